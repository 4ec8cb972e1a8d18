//! What `strongroom reveal` says if the caller may be the wrong person, or is refused.

use strongroom_client::ClientError;
use strongroom_domain::callers::denial::DenialCause;
use strongroom_domain::callers::reason::Reason;
use strongroom_protocol::metadata::{DENIAL_KEY, EXPLANATION_KEY};
use strongroom_protocol::proto::RevealWarning;
use strongroom_util::error::sentence;
use strongroom_values::ids::Timestamp;

use super::Failure;

/// The warning for whoever approves or reveals a key of a lost computer, in lines that fit beside their label.
pub(super) const LOST_WARNING: &str = "this key unlocks a LOST OR STOLEN computer;\nbefore it is given out, call the user back on a known number";

/// The warning for the advanced help desk, in lines that fit beside their label.
pub(super) fn caution_text(stranger: &str, caution: &RevealWarning) -> Option<String> {
    if let Some(at) = caution.removed_at_ms {
        return Some(format!(
            "an officer removed a user from this computer on {:.10};\nrepeat this with --user before you read the key out",
            Timestamp(at).to_string()
        ));
    }
    match Reason::from_code(&caution.reason) {
        _ if stranger.is_empty() => None,
        None | Some(Reason::NoUser) => Some(format!("{stranger} is not recorded as a user of this key")),
        Some(reason) => {
            let order = if reason.is_decided() { ";\ndo not give this person the key" } else { "" };
            Some(format!("{stranger} {}{order}", caution.explanation.replacen(", ", ",\n", 1)))
        }
    }
}

/// The failure of a reveal, with the next step.
pub(super) fn refusal(error: ClientError, names_user: bool, is_escalated: bool) -> Failure {
    let (cause, explanation) = (cause_of(&error), detail(&error, EXPLANATION_KEY).map(str::to_owned));
    let failure = Failure::from(error);
    if failure.approval.is_some() {
        return failure;
    }
    let failure = match cause {
        _ if names_user => explained(cause, failure),
        Some(DenialCause::User) if failure.message.contains("Give the caller's user name") => {
            failure.with_hint(r"name the person who is locked out, for example --user 'CORP\jane'")
        }
        _ => failure,
    };
    let mut failure = match next_step(cause, &failure.message, is_escalated) {
        Some(step) => {
            let hint = failure
                .hint
                .as_ref()
                .map(|hint| format!("{}. {}", hint.trim_end_matches('.'), sentence(step)));
            failure.with_hint(hint.unwrap_or_else(|| step.to_owned()))
        }
        None => failure,
    };
    // The message has the stored reason, which several causes share.
    if let Some((reason, explanation)) = Reason::in_refusal(&failure.message).zip(explanation) {
        failure.message = failure.message.replace(&reason.to_string(), &explanation);
    }
    failure
}

/// Whether a reveal was denied because of the user. Its hint then advises adding that user, or escalating.
pub(super) fn is_about_user(error: &ClientError) -> bool {
    matches!(cause_of(error), Some(DenialCause::User | DenialCause::NoUsers))
}

/// Puts the warning about a lost computer before any other advice.
pub(super) fn with_lost_warning(failure: Failure) -> Failure {
    let rest = failure.hint.as_ref().map(|hint| format!("; {hint}")).unwrap_or_default();
    failure.with_hint(LOST_WARNING.replace('\n', " ") + &rest)
}

fn cause_of(error: &ClientError) -> Option<DenialCause> {
    let ClientError::Denied(_) = error else { return None };
    detail(error, DENIAL_KEY).and_then(DenialCause::from_code)
}

fn detail<'a>(error: &'a ClientError, key: &str) -> Option<&'a str> {
    let ClientError::Denied(answer) = error else { return None };
    answer.status.metadata().get(key)?.to_str().ok()
}

/// Adds the remedy to a denial for the wrong user. The text of a denial is part of the audit trail, and cannot change.
fn explained(cause: Option<DenialCause>, failure: Failure) -> Failure {
    match (cause, Reason::in_refusal(&failure.message)) {
        (_, Some(Reason::Disabled)) => failure.with_hint(
            "do not give this person the key. If the account is enabled again in the directory, access returns with the next import. If the same person has a new account with the old name, an officer can run `strongroom person release NAME --keep-machines`",
        ),
        (_, Some(reason)) if reason.is_decided() => {
            failure.with_hint("do not give this person the key. Only an officer can change this decision")
        }
        // The node has found the exact cause, and its next step.
        (_, Some(_)) if failure.hint.is_some() => failure,
        (_, Some(_)) => failure.with_hint(
            "the user name is correct. Check the key ID with the caller, or ask an officer to run `strongroom machine show`",
        ),
        (Some(DenialCause::User | DenialCause::NoUsers), None) => failure.with_hint(
            r"check the user name (write a local user as '.\NAME'). If it is right, an officer can assign the user with `strongroom machine user add`",
        ),
        _ => failure,
    }
}

/// The way to a second person. Several denials share a cause, so their texts tell them apart.
fn next_step(cause: Option<DenialCause>, message: &str, is_escalated: bool) -> Option<&'static str> {
    let can_be_overruled = match cause? {
        DenialCause::Limit(_) if !message.contains("the limit is reached") => {
            return Some("an officer can lift this block with `strongroom access unblock NAME`");
        }
        DenialCause::Limit(_) | DenialCause::NoUsers => true,
        DenialCause::User => {
            message.contains("that you are a user of")
                || (message.contains("the user who was named")
                    && Reason::in_refusal(message) != Some(Reason::Disabled))
        }
        DenialCause::Role if message.contains("may not recover keys") => {
            return Some(
                "only help desk roles can reveal keys. `strongroom custody KEY_ID` verifies a key without showing it",
            );
        }
        DenialCause::Role | DenialCause::Scope => false,
    };
    (can_be_overruled && !is_escalated)
        .then_some("to ask an approver for an exception, repeat the command with --escalate")
}

#[cfg(test)]
mod tests {
    use strongroom_domain::callers::denial::Denial;
    use strongroom_values::ids::Role;

    use super::*;
    use crate::Exit;

    #[test]
    fn only_a_denial_for_the_user_says_how_to_add_one() {
        let hint = |denial: &str| {
            explained(DenialCause::of(denial), Failure::new(Exit::Denied, denial)).hint.unwrap_or_default()
        };
        assert!(hint("no user is on record for this machine yet").contains("machine user add"));
        assert!(!hint("role auditor may not reveal keys").contains("machine user add"));
    }

    #[test]
    fn a_role_that_reveals_nothing_is_told_how_to_check_a_key() {
        let step = next_step(Some(DenialCause::Role), "role officer may not recover keys", false);
        assert!(step.is_some_and(|step| step.contains("strongroom custody")));
    }

    #[test]
    fn exactly_the_denials_that_can_be_overruled_hint_at_escalating() {
        let (role, again) = (Role::Helpdesk, Timestamp(1_700_000_000_000));
        let step = |denial: Denial, is_escalated| {
            next_step(denial.cause(), &denial.to_string(), is_escalated).unwrap_or_default()
        };
        let limit = serde_json::json!({ "Limit": { "which": "PersonPerDay", "limit": 2, "again": again } });
        for denial in [
            Denial::Role(role),
            Denial::Lost,
            Denial::NotYourMachine,
            Denial::NotInGroups,
            Denial::NeedsUser(role),
            Denial::NoUserNamed(role),
            Denial::WrongUser(role),
            Denial::NotTheirs(role, Reason::NeverUser),
            Denial::NoUsers,
            serde_json::from_value(limit).unwrap(),
            Denial::TooManyDenials { again },
            Denial::QueueFull,
        ] {
            assert_eq!(step(denial, false).contains("--escalate"), denial.can_be_overruled(), "{denial}");
            assert!(!step(denial, true).contains("--escalate"), "{denial}");
        }
        assert!(step(Denial::TooManyDenials { again }, false).contains("access unblock"));
    }
}
