//! Golden vectors of revocation lists and computer certificates.

use strongroom_domain::enrolment::EnrolmentEvent;
use strongroom_domain::enrolment::certificates::UsedCertificates;
use strongroom_domain::revocation::{ArrivingList, ListPart, ListRecord, RevocationEvent};
use strongroom_values::certificates::{ComputerCertificate, ListHeading, ListVersion};
use strongroom_values::ids::DeviceId;

use super::{OldReply, *};

/// The variants and tables that have their vectors here.
#[rustfmt::skip]
pub(super) const PINNED: [&str; 8] = [
    "StoreList", "ListPartStored", "RevocationListStored", "RevocationList", "RevocationPart",
    "EnrolComputer", "ComputerEnrolled", "UsedCertificates",
];

#[test]
fn revocation_lists_keep_decoding() {
    let version = ListVersion { number: Some([2; 32]), made_at: Timestamp(3) };
    let heading =
        ListHeading { scope: [1; 32], version, name: "a".to_owned(), entries: 4, bytes: 1, digest: [5; 32] };
    let part = ListPart { list: [5; 32], place: 6, content: vec![7] };
    let arriving = Some(ArrivingList { heading: heading.clone(), parts: 8, at: Timestamp(9) });
    let record = ListRecord { scope: [1; 32], stored: Some(heading.clone()), arriving };
    assert_eq!((ListRecord::TABLE as u8, record.key()), (55, vec![1; 32]));
    assert_eq!((ListPart::TABLE as u8, part.key()), (56, [&[5; 32][..], &6_u64.to_be_bytes()].concat()));
    let event =
        AuditEvent::Revocation(RevocationEvent::RevocationListStored { list: "a".to_owned(), entries: 4 });
    check("revocation lists", &(Action::StoreList(heading, part), OldReply::ListPartStored, event, record));
}

#[test]
fn computer_certificates_keep_decoding() {
    let (holder, issued_at, name) = (DeviceId(Uuid::from_u128(1)), Timestamp(2), || "a".to_owned());
    let certificate = ComputerCertificate { machine: machine(), holder, issued_at, name: name() };
    let action = Action::Enrolment(EnrolmentAction::EnrolComputer { certificate, public_key: [3; 32] });
    let event = AuditEvent::Enrolment(EnrolmentEvent::ComputerEnrolled {
        machine: machine(),
        public_key: "03".to_owned(),
        certificate: name(),
        denied: None,
    });
    let row = UsedCertificates { name: [4; 32], issued_at, holders: vec![holder] };
    assert_eq!((UsedCertificates::TABLE as u8, row.key()), (57, vec![4; 32]));
    check("computer certificates", &(action, event, row));
}
