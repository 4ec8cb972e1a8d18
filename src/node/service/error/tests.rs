use strongroom_domain::callers::denial::Denial;
use strongroom_protocol::proto::peer::RelayedRefusal;
use strongroom_values::ids::{Invalid, Timestamp};
use strongroom_values::refusal::Refusal;
use uuid::Uuid;

use super::*;

const AGAIN: &str = "2026-01-01T01:10:00.000Z";

fn denial(why: &str) -> ServiceError {
    Refusal::Denied(why.to_owned()).into()
}

fn limit() -> Option<DenialCause> {
    Some(DenialCause::Limit(AGAIN.parse::<Timestamp>().unwrap()))
}

#[test]
fn a_denial_has_the_cause_that_the_domain_finds_in_its_text() {
    assert_eq!(denial("role auditor may not reveal keys").denial_cause(), Some(DenialCause::Role));
}

#[test]
fn a_typed_denial_keeps_its_cause_on_the_way_whatever_its_text_says() {
    let text = Refusal::Denied("a later wording about a user of it".to_owned());
    let denied = ServiceError::refused(text, Some(Denial::NotInGroups));
    let (relayed, sent) = (RelayedRefusal::from(denied.clone()), tonic::Status::from(denied.clone()));
    for error in [denied, relayed.into(), sent.into()] {
        assert_eq!(error.denial_cause(), Some(DenialCause::Scope));
    }
}

#[test]
fn other_refusals_have_no_cause() {
    assert_eq!(denial("the enrolment key has expired").denial_cause(), None);
    let conflict = ServiceError::from(Refusal::Conflict("it is a user of another machine".to_owned()));
    assert_eq!((conflict.kind(), conflict.denial_cause()), (ErrorKind::AlreadyExists, None));
}

#[test]
fn a_relayed_refusal_keeps_its_details() {
    let limited = denial(&format!("the limit is reached; the next one is possible at {AGAIN}")).degraded();
    assert_eq!(limited.denial_cause(), limit());
    let waiting =
        denial("another person must approve").with_approval(RequestId(Uuid::from_u128(7))).with_hint("wait");
    for refusal in [limited, waiting, Invalid::new("reason", "required").into()] {
        assert_eq!(ServiceError::from(RelayedRefusal::from(refusal.clone())), refusal);
    }
}

#[test]
fn a_relayed_refusal_never_says_that_nothing_was_begun() {
    let relayed = RelayedRefusal::from(ServiceError::unavailable("no quorum").not_begun());
    assert!(!ServiceError::from(relayed).is_not_begun());
}

#[test]
fn a_relayed_refusal_keeps_its_denial() {
    let denied = ServiceError::refused(Denial::NoUsers.into(), Some(Denial::NoUsers)).degraded();
    assert_eq!(ServiceError::from(RelayedRefusal::from(denied)).denial(), Some(Denial::NoUsers));
}

#[test]
fn a_command_that_waits_names_its_request_also_through_another_node() {
    let request = RequestId(Uuid::from_u128(7));
    let waits = crate::raft::NodeError::Denied(Denial::Waits { request, until: Timestamp(0) });
    let error = ServiceError::from(tonic::Status::from(waits));
    assert_eq!((error.kind(), error.approval()), (ErrorKind::PermissionDenied, Some(request)));
    assert!(error.hint().unwrap().contains(&format!("approval grant {request}")));
}
