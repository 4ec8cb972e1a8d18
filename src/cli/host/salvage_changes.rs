//! The part of `strongroom salvage` that returns everything but keys, and lists it.

use std::collections::{BTreeMap, HashSet};

use serde::Serialize;
use strongroom_client::Client;
use strongroom_domain::salvage::LostChange;
use strongroom_node::server::offline::OfflineDisk;
use strongroom_protocol::proto::ChangeOutcome;
use strongroom_protocol::wording;

use super::salvage_messages::offer_changes;
use crate::Failure;

/// Most changes of one kind in the text.
const SHOWN_MAX: usize = 20;

/// A change that the cluster lacks, or lacked at first. Scripts rely on the names.
#[derive(Serialize)]
pub(super) struct LackingChange {
    pub kind: &'static str,
    pub about: String,
    pub made_at: String,
    pub made_by: Option<String>,
    pub outcome: Outcome,
    /// What a person must do, or why the cluster refuses it.
    pub reason: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Outcome {
    Kept,
    Lacking,
    NeedsAPerson,
    Refused,
}

/// Offers every change of `source` to the cluster, and returns those that it lacked.
pub(super) async fn offer(
    client: &Client,
    proof: &[u8; 32],
    source: &OfflineDisk,
    apply: bool,
) -> Result<Vec<LackingChange>, Failure> {
    let (mut lacking, mut listed) = (Vec::new(), HashSet::new());
    for page in source.changes() {
        let page = page?;
        let answers = offer_changes(client, proof, &page, apply).await?;
        for (LostChange { at, by, change, .. }, answer) in page.into_iter().zip(answers) {
            let (outcome, reason) = match answer.outcome() {
                ChangeOutcome::Known => continue,
                ChangeOutcome::Kept => (if apply { Outcome::Kept } else { Outcome::Lacking }, None),
                ChangeOutcome::NeedsAPerson => {
                    (Outcome::NeedsAPerson, Some(wording::with_quoted_commands(&change.advice())))
                }
                ChangeOutcome::Refused => (Outcome::Refused, Some(answer.reason)),
            };
            let (kind, made_by) = (change.kind(), by.map(|by| by.to_string()));
            // A damaged or forged source must not write to the terminal.
            let plain = |text: String| text.replace(char::is_control, "?");
            let about = plain(change.to_string());
            // Several files may have one change, and a long erasure has several records.
            if listed.insert((kind, about.clone(), reason.is_none().then_some(at))) {
                let (made_at, reason) = (at.to_string(), reason.map(plain));
                lacking.push(LackingChange { kind, about, made_at, made_by, outcome, reason });
            }
        }
    }
    Ok(lacking)
}

/// The changes by kind, each with a blank line after it. Those that need a person are never left out.
pub(super) fn text(changes: &[LackingChange]) -> String {
    let mut kinds = BTreeMap::<_, Vec<_>>::new();
    changes.iter().for_each(|change| kinds.entry(change.kind).or_default().push(change));
    let mut text = String::new();
    for (kind, changes) in kinds {
        text.push_str(&format!("{kind}: {}\n", changes.len()));
        let (open, done): (Vec<&LackingChange>, Vec<_>) =
            changes.iter().partition(|one| one.reason.is_some());
        for LackingChange { about, outcome, reason, .. } in open.iter().chain(done.iter().take(SHOWN_MAX)) {
            text.push_str(&format!("  {about}\n"));
            let word = if *outcome == Outcome::Refused { "refused" } else { "to do" };
            text.extend(reason.iter().map(|reason| format!("    {word}: {reason}\n")));
        }
        if done.len() > SHOWN_MAX {
            text.push_str(&format!("  and {} more: --output json lists all\n", done.len() - SHOWN_MAX));
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use strongroom_domain::salvage::Change;
    use strongroom_protocol::wording::with_quoted_commands;

    #[test]
    fn the_name_of_a_forgotten_person_stays_one_argument() {
        let advice = Change::PersonForgotten { name: r"CORP\a `b` c".parse().unwrap() }.advice();
        assert_eq!(with_quoted_commands(&advice), r"run `strongroom person forget 'CORP\a `b` c'`");
    }
}
