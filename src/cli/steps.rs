//! Runs a correction that the nodes make in steps, and prints what it has changed.

use serde_json::json;
use strongroom_client::ClientError;
use strongroom_protocol::proto::{CorrectionStep, StepChange};

use super::output::{cell, table};
use super::{Exit, Failure, Printer};

/// Most changes that are listed. The audit trail has all.
const LISTED_MAX: usize = 1_000;

/// Calls `step` with the place where the last step ended, until there is none.
pub(super) async fn run<F: Future<Output = Result<CorrectionStep, ClientError>>>(
    step: impl Fn(String) -> F,
    dry_run: bool,
    printer: Printer,
) -> Result<(), Failure> {
    let (mut listed, mut count, mut after) = (Vec::new(), 0, String::new());
    loop {
        let is_first = after.is_empty();
        let CorrectionStep { changes, next, .. } =
            step(after).await.map_err(|error| match Failure::from(error) {
                failure if is_first || dry_run => failure,
                failure => unfinished(failure),
            })?;
        count += changes.len();
        listed.extend(changes.into_iter().take(LISTED_MAX - listed.len()));
        after = next;
        if after.is_empty() {
            break;
        }
    }
    let known = |text: &str| cell(Some(text).filter(|text| !text.is_empty()));
    let row = |change: &StepChange| {
        vec![known(&change.machine), format!("{:.8}", known(&change.key_id)), change.what.clone()]
    };
    printer.result(&json!({ "dry_run": dry_run, "count": count, "changes": listed }), || {
        let before = if dry_run { "dry run: nothing was changed. This would be the result:\n\n" } else { "" };
        let more =
            if count > listed.len() { format!("\nand {} more", count - listed.len()) } else { String::new() };
        match listed.as_slice() {
            [] => "there is nothing to change".to_owned(),
            all => format!(
                "{before}{}{more}",
                table(&["MACHINE", "KEY", "CHANGE"], &[], all.iter().map(row).collect())
            ),
        }
    })
}

/// The failure of a step after the first. A refusal keeps its own hint, because the same command would be refused again.
fn unfinished(failure: Failure) -> Failure {
    if failure.exit == Exit::Denied {
        return Failure {
            message: format!("{}. Only part of the change was made", failure.message),
            ..failure
        };
    }
    failure.with_hint("only part of the change was made. Run the same command again to finish it")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_correction_that_is_refused_halfway_says_that_it_is_not_finished() {
        let refused = unfinished(Failure::new(Exit::Denied, "no").with_hint("ask an officer"));
        assert_eq!(refused.message, "no. Only part of the change was made");
        assert_eq!((refused.exit, refused.hint.as_deref()), (Exit::Denied, Some("ask an officer")));
    }
}
