//! The commands that have another shape today.

use strongroom_domain::callers::scope::Scope;
use strongroom_domain::callers::source::{Credential, RecordedSource, Source, Subject};
use strongroom_domain::dispatch::Action;
use strongroom_domain::imports::key_rows::ImportedKey;
use strongroom_domain::testing::{imported, plain};
use strongroom_values::ids::{DeviceId, RequestId, Timestamp};
use uuid::Uuid;

use super::{Logged, command, escrow, stored};
use crate::commands::{Filing, OldCommand, Replaced, Sealings};
use crate::old::testing::{decode_vector, encode};

/// Today's action for the command in the golden vector `name`.
pub(super) fn action_of(name: &str) -> Action {
    OldCommand::decode(&stored(name).unwrap()).unwrap().unwrap().command.action
}

#[test]
fn both_old_ways_to_import_keys_become_one() {
    let key = imported(RequestId(Uuid::from_u128(0x12)), escrow());
    assert_eq!(action_of("command escrow-many"), Action::ImportKeys(plain([key.clone()])));
    let key = ImportedKey { domain: "corp.example".to_owned(), made_at: Some(Timestamp(7)), ..key };
    assert_eq!(action_of("command import-keys"), Action::ImportKeys(plain([key])));
}

#[test]
fn the_sealings_of_a_command_keep_decoding() {
    let Replaced::Filing(Filing::IndexSecrets, Sealings { copies, .. }) =
        decode_vector(&stored("filing action").unwrap())
    else {
        panic!("another action")
    };
    let sent = escrow();
    assert_eq!((copies[0].key.was, &copies[0].key.sealed), ([3; 32], &sent.sealed));
    assert_eq!((copies[0].to.key_id, &copies[0].to.machine), (sent.key_id, &sent.machine));
}

#[test]
fn up_to_level_12_the_credential_is_read_from_the_address() {
    let id = DeviceId::of(b"key");
    let account = |subject: &str, scope| Credential::Account { subject: Subject(subject.to_owned()), scope };
    for (text, credential) in [
        (String::new(), Credential::Unstated),
        (format!(" device={id}"), Credential::Device(id)),
        (format!(" profile={id}"), Credential::Profile(id)),
        (format!(" subject=i#a device={id}"), account(&format!("i#a device={id}"), Scope::ALL)),
        (" scope=a,b subject=i#a".to_owned(), account("i#a", Scope::new(["a", "b"]).unwrap())),
    ] {
        let source = RecordedSource { node: 2, address: format!("192.0.2.7:4000{text}") };
        let bytes = encode("Command", &Logged { source, ..command(Action::SignOut(1)) });
        let decoded = OldCommand::decode(&bytes).unwrap().unwrap().command.source;
        assert_eq!(decoded, Source::new(2, "192.0.2.7:4000").with(credential), "{text}");
    }
}

#[test]
fn the_review_of_names_keeps_decoding() {
    assert_eq!(action_of("command review"), Action::Review(vec!["pc-1".parse().unwrap()]));
}
