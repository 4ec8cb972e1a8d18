use strongroom_domain::command::Refusal;
use strongroom_domain::ids::{Invalid, Timestamp};
use strongroom_protocol::proto::peer::RelayedRefusal;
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
fn a_denial_by_role_has_its_cause() {
    for why in [
        "role auditor may not reveal keys",
        "role helpdesk may not reveal secrets of kind tpm-owner",
        "this machine is reported lost, so role self-service may not reveal its keys: call the help desk",
    ] {
        assert_eq!(denial(why).denial_cause(), Some(DenialCause::Role), "{why}");
    }
}

#[test]
fn a_denial_for_the_wrong_user_has_its_cause() {
    let rule = r"role helpdesk reveals a key only to a user of its machine, named as DOMAIN\NAME";
    for why in [
        rule,
        &format!("no user was named: {rule}"),
        &format!("the user who was named is not on record for this machine: {rule}"),
        "there is no key of this id on a machine that you are recorded as a user of",
    ] {
        assert_eq!(denial(why).denial_cause(), Some(DenialCause::User), "{why}");
    }
}

#[test]
fn a_denial_for_a_machine_without_users_has_its_cause() {
    let why = "no user is on record for this machine yet, so role helpdesk cannot reveal its keys: ask somebody with the \
               role helpdesk-advanced, or import the machine's users";
    assert_eq!(denial(why).denial_cause(), Some(DenialCause::NoUsers));
}

#[test]
fn a_denial_by_a_limit_says_when_it_ends() {
    for why in [
        "the limit is reached: you have revealed 2 keys, as many as policy allows in an hour; the next one is possible at",
        "the limit is reached: everybody together has revealed 4 keys, as many as policy allows in a day; the next one is \
         possible at",
        "100 of your requests came to nothing within an hour: this one was not looked at; the next one is at",
    ] {
        assert_eq!(denial(&format!("{why} {AGAIN}")).denial_cause(), limit(), "{why}");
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
