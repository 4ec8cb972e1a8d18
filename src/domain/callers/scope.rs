//! The scope of a help desk: the names of the policy's groups that its role is limited to. It comes from a profile, or from
//! the claims of a sign-in.

use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Invalid, Role};

/// Most groups in a scope, which has to fit into a cookie.
pub const SCOPE_GROUPS_MAX: usize = 16;
/// The roles that can be limited. Every other role changes or audits the whole cluster, and so could escape a scope.
pub const SCOPED_ROLES: [Role; 2] = [Role::HelpdeskAdvanced, Role::Helpdesk];
/// Longest name of a group and longest pattern, in bytes.
pub const PATTERN_MAX_BYTES: usize = 63;

/// The names of groups, in lower case. An empty set means no limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Scope(BTreeSet<String>);

impl Scope {
    /// No limit.
    pub const ALL: Self = Self(BTreeSet::new());

    /// The scope of these groups, which need not exist.
    ///
    /// # Errors
    /// [`Invalid`] for the field `group`.
    pub fn new<T: AsRef<str>>(groups: impl IntoIterator<Item = T>) -> Result<Self, Invalid> {
        let scope =
            Self(groups.into_iter().map(|group| group.as_ref().trim().to_ascii_lowercase()).collect());
        scope.check().map(|()| scope)
    }

    /// Parses the `Display` form. `None` is unlimited, and text that is not a list of groups matches no computer.
    pub fn stated(text: Option<&str>) -> Self {
        Self(text.iter().flat_map(|text| text.split(',')).map(str::to_owned).collect())
    }

    pub(crate) fn check(&self) -> Result<(), Invalid> {
        if self.0.len() > SCOPE_GROUPS_MAX {
            return Err(Invalid::new("group", format!("at most {SCOPE_GROUPS_MAX} groups")));
        }
        self.0.iter().try_for_each(|group| check_group_name("group", group))
    }

    /// Whether the scope is limited to certain groups.
    pub fn is_limited(&self) -> bool {
        !self.0.is_empty()
    }

    /// The names of the groups.
    pub fn groups(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Whether the scope includes all computers of `group`.
    pub fn covers(&self, group: &str) -> bool {
        !self.is_limited() || self.0.contains(&group.to_ascii_lowercase())
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.groups().collect::<Vec<_>>().join(","))
    }
}

/// Checks the name of a group.
pub(crate) fn check_group_name(field: &str, name: &str) -> Result<(), Invalid> {
    if is_group_name(name) {
        return Ok(());
    }
    let expected = format!(
        "The name is not valid. Use 1 to {PATTERN_MAX_BYTES} letters, digits, dots, hyphens or \
         underscores, without spaces. * and ? are wildcards."
    );
    Err(Invalid::new(field, expected))
}

/// Whether `pattern` can be the name of a group.
pub(super) fn is_group_name(pattern: &str) -> bool {
    (1..=PATTERN_MAX_BYTES).contains(&pattern.len())
        && pattern.bytes().all(|b| b.is_ascii_alphanumeric() || b"._-*?".contains(&b))
}
