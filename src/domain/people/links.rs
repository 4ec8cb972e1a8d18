//! The approval patterns that apply to a person. One that a link of names has given stays when the link ends.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_rows::StateError;
use strongroom_values::digest::Canonical;
use strongroom_values::ids::UserName;

use super::UserNames;
use crate::approvals::{RequestedAction, consent};
use crate::context::{ApplyError, Context};
use crate::policy;
use crate::policy::approval_patterns::ApprovalPatterns;
use crate::policy::patterns::PatternTargets;
use crate::state::keyed::KeyedRow;
use crate::state::{Rows, Table};

/// The patterns that matched a person through a name that is no longer linked to this one. The row key is only a digest
/// of the name, so the row can remain after the person is erased.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FormerLinks {
    /// The patterns.
    pub patterns: Vec<String>,
}

impl KeyedRow for FormerLinks {
    const TABLE: Table = Table::FormerLinks;
}

impl FormerLinks {
    pub(crate) fn row_key(name: &UserName) -> [u8; 32] {
        Canonical::new("strongroom former links v1").text(&name.folded()).sha256()
    }
}

impl<'a> ApprovalPatterns<'a> {
    /// The patterns that match the person called `user`, or that did through a former link.
    pub fn on_user(&self, rows: &dyn Rows, user: &UserName) -> Result<BTreeSet<String>, StateError> {
        let names = UserNames::of(rows, &self.policy.domains, user)?;
        let user_names = names.iter().map(UserName::folded).collect();
        let mut found = self.matching(&PatternTargets { user_names, ..PatternTargets::default() });
        for name in names.iter() {
            let former = FormerLinks::read(rows, &FormerLinks::row_key(name))?.unwrap_or_default();
            found.extend(self.still(&former.patterns));
        }
        Ok(found)
    }
}

/// Runs `change`, which may link or unlink `names`, and stores with each name the approval patterns that no longer
/// match it.
pub(crate) fn keep_with_names<'a>(
    context: &mut Context<'a>,
    names: &[UserName],
    change: impl FnOnce(&mut Context<'a>),
) -> Result<(), StateError> {
    let policy = policy::in_force(context.state)?;
    let demands = ApprovalPatterns::of(&policy);
    let mut before = Vec::new();
    if demands.names_people() {
        // A new link can also disprove the assumption that the same name in two domains is one person.
        for name in BTreeSet::from_iter(names.iter().flat_map(|name| policy.domains.names_of(name))) {
            before.push((demands.on_user(context.state, &name)?, name));
        }
    }
    change(context);
    let mut lost = Vec::new();
    for (patterns, name) in before.into_iter().filter(|(patterns, _)| !patterns.is_empty()) {
        lost.push((&patterns - &demands.on_user(context.state, &name)?, name));
    }
    for (patterns, name) in lost.into_iter().filter(|(patterns, _)| !patterns.is_empty()) {
        let key = FormerLinks::row_key(&name);
        let mut former = FormerLinks::read(context.state, &key)?.unwrap_or_default();
        demands.keep(&mut former.patterns, patterns);
        former.put(context.state, &key);
    }
    Ok(())
}

/// Deletes the approval patterns that `names` retain from former links, for example after a wrong import. Returns
/// whether there were any.
pub(crate) fn forget_links(context: &mut Context<'_>, names: &[UserName]) -> Result<bool, ApplyError> {
    let mut marked = BTreeSet::new();
    for name in names {
        marked.extend(FormerLinks::read(context.state, &FormerLinks::row_key(name))?.map(|_| name.clone()));
    }
    if !marked.is_empty() {
        consent::require_approval(context, RequestedAction::ForgetLinks { names: marked.clone() }, None)?;
    }
    marked.iter().for_each(|name| FormerLinks::delete(context.state, &FormerLinks::row_key(name)));
    Ok(!marked.is_empty())
}
