//! Golden vectors of receivers and sign-ins.

use strongroom_domain::notify::{GivenUp, NotifyAction, NotifyEvent, ReceiverRecord};
use strongroom_domain::people::PersonEvent;
use strongroom_domain::people::sessions::{NoteSignIn, SignInWay};
use strongroom_values::ids::Role;

use super::{OldReply, *};

/// The variants and tables that have their vectors here.
pub(super) const PINNED: [&str; 6] =
    ["Notify", "NoteSignIn", "Noted", "Receiver", "ReceiverForgotten", "SignedIn"];

#[test]
fn receivers_keep_decoding() {
    let (name, given_up) = (|| "a".to_owned(), GivenUp { count: 2, why: "b".to_owned() });
    let advance = NotifyAction::Advance { receiver: name(), to: 3, given_up: Some(given_up.clone()) };
    let actions = [NotifyAction::Register(name()), advance, NotifyAction::Forget(name())].map(Action::Notify);
    let event = AuditEvent::Notify(NotifyEvent::ReceiverForgotten { receiver: name(), position: 3 });
    let row = ReceiverRecord { name: name(), position: 3, given_up: Some((Timestamp(4), given_up)) };
    assert_eq!((ReceiverRecord::TABLE as u8, row.key()), (80, b"a".to_vec()));
    check("receivers", &(actions, OldReply::Noted, event, row));
}

#[test]
fn sign_ins_keep_decoding() {
    let (way, roles, at) = (SignInWay::Link, vec![Role::Auditor], Timestamp(4));
    let event = AuditEvent::People(PersonEvent::SignedIn {
        way,
        roles: roles.clone(),
        signed_in_at: at,
        over_limit: 5,
    });
    let ways = [SignInWay::Certificate, SignInWay::Link, SignInWay::Provider];
    check("sign-ins", &(Action::NoteSignIn(NoteSignIn { way, roles, at }), event, ways));
}
