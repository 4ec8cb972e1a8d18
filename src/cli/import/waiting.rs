//! The end of an importer's command whose changes were left out for want of a second person.

use strongroom_protocol::proto::WaitingUsers;

use crate::{Exit, Failure};

/// Turns a success into exit code 4 if users wait. A failure keeps its code, and tells of them too. `done` says what has
/// taken effect.
pub(crate) fn finish(
    ended: Result<(), Failure>,
    waiting: Option<WaitingUsers>,
    done: &str,
) -> Result<(), Failure> {
    let Some(WaitingUsers { request, reason }) = waiting else { return ended };
    let first_step = match request.as_str() {
        "" => "wait until a new approval request can be made".to_owned(),
        id => format!(
            "ask an approver to run `strongroom approval show {id}` and `strongroom approval grant {id}`"
        ),
    };
    let way = format!("{first_step}, then run the same command again");
    let failure = ended.err().unwrap_or_else(|| Failure::new(Exit::Denied, done));
    let message = format!("{}. Some changes were not applied: {reason}", failure.message);
    let hint = failure
        .hint
        .as_ref()
        .map_or_else(|| way.clone(), |hint| format!("{hint}. For the remaining changes, {way}"));
    Err(Failure { message, hint: Some(hint), ..failure })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_keeps_its_code_and_names_the_request() {
        let waiting = WaitingUsers { request: "0a1b".to_owned(), reason: "it waits".to_owned() };
        assert!(finish(Ok(()), None, "stored").is_ok());
        for (ended, exit) in [(Ok(()), Exit::Denied), (Err(Failure::failed("rejected")), Exit::Failed)] {
            let failure = finish(ended, Some(waiting.clone()), "stored").unwrap_err();
            assert_eq!(failure.exit, exit);
            assert!(failure.hint.unwrap().contains("approval grant 0a1b"));
        }
    }
}
