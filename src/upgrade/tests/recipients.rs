//! Golden vectors of the offline recipients.

use strongroom_domain::cluster::ClusterEvent;
use strongroom_domain::cluster::recipients::{OfflineRecipient, OfflineRecipients, RecipientChange};

use super::{OldReply, *};

/// The variants and tables that have their vectors here.
#[rustfmt::skip]
pub(super) const PINNED: [&str; 6] = [
    "ChangeRecipients", "RecipientsChanged", "OfflineRecipients", "RecipientRequested", "RecipientAdded", "RecipientRemoved",
];

#[test]
fn the_offline_recipients_keep_decoding() {
    let (recipient, officer) =
        (|| "age1new".to_owned(), || "spiffe://acme/officer/o".parse::<Identity>().unwrap());
    let actions = [
        Action::ChangeRecipients(RecipientChange::Add(recipient()), None),
        Action::ChangeRecipients(RecipientChange::Remove(vec![recipient()]), Some(keyring())),
    ];
    let events = [
        AuditEvent::Cluster(ClusterEvent::RecipientRequested { recipient: recipient() }),
        AuditEvent::Cluster(ClusterEvent::RecipientAdded { recipient: recipient(), asked_by: officer() }),
        AuditEvent::Cluster(ClusterEvent::RecipientRemoved { recipient: recipient(), key_version: Some(2) }),
    ];
    let one = OfflineRecipient {
        recipient: recipient(),
        since: Timestamp(5),
        asked_by: Some(officer()),
        agreed_by: None,
    };
    let row = OfflineRecipients(vec![one]);
    assert_eq!((OfflineRecipients::TABLE as u8, row.key()), (46, Vec::new()));
    check("recipients", &(actions, OldReply::RecipientsChanged, events, row));
}
