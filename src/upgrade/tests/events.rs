//! The audit records of the first release.

use super::*;

#[test]
fn audit_records_keep_decoding() {
    let key_id = key_id();
    let approval = RequestId(Uuid::from_u128(0x12));
    let user = Some(r"CORP\d01".parse().unwrap());
    let reveal = AuditEvent::Reveals(RevealEvent::Reveal {
        key_id,
        machine: Some(machine()),
        user: None,
        reason: "lost PIN".to_owned(),
        denied: Some("not a user of this machine".to_owned()),
    });
    let recovered = AuditEvent::Backups(BackupEvent::ClusterRecovered {
        survivor: 2,
        lost: vec![1, 3],
        previous: ClusterId(Uuid::from_u128(0x44)),
    });
    let asked = AuditEvent::Reveals(RevealEvent::ApprovalAsked {
        approval,
        key_id,
        machine: machine(),
        user: user.clone(),
        reason: "lost PIN".to_owned(),
        expires_at: Timestamp(9),
    });
    let decided = AuditEvent::Reveals(RevealEvent::ApprovalDecided {
        approval,
        key_id,
        machine: machine(),
        user: user.clone(),
        asked_by: asked_by(),
        granted: true,
    });
    let used = AuditEvent::Reveals(RevealEvent::ApprovalUsed {
        approval,
        key_id,
        machine: machine(),
        user: user.clone(),
        asked_by: asked_by(),
        granted_by: asked_by(),
    });
    let refused = AuditEvent::Reveals(RevealEvent::ApprovalRefused {
        approval,
        key_id: Some(key_id),
        machine: Some(machine()),
        user,
        asked_by: Some(asked_by()),
        granted: true,
        denied: "no".to_owned(),
    });
    let confirmed = AuditEvent::Keys(KeyEvent::KeyConfirmed {
        key_id,
        machine: machine(),
        replaced: vec![KeyId(Uuid::from_u128(0x23))],
        rotation_owed_since: Some(Timestamp(8)),
    });
    let reconciled = AuditEvent::Reveals(RevealEvent::RevealReconciled {
        place: place(),
        reveal: Box::new(degraded_reveal()),
    });
    let asked_alone = AuditEvent::Reveals(RevealEvent::ApprovalAskReconciled {
        place: place(),
        ask: Box::new(degraded_ask()),
    });
    let decision = Box::new(degraded_decision());
    let repeated = AuditEvent::Reveals(RevealEvent::RevealRepeated {
        place: place(),
        key_id,
        node: 3,
        at: Timestamp(8),
        audit_sequence: 12,
    });
    let decided_alone =
        AuditEvent::Reveals(RevealEvent::ApprovalDecisionReconciled { place: place(), decision });
    let again = AuditEvent::Reveals(RevealEvent::ApprovalAskedAgain {
        approval,
        key_id,
        machine: machine(),
        user: Some(r"CORP\d01".parse().unwrap()),
        times: 10,
    });
    let used_again = AuditEvent::Reveals(RevealEvent::ApprovalUsedAgain {
        approval,
        key_id,
        machine: Some(machine()),
        user: Some(r"CORP\d01".parse().unwrap()),
        used_by: asked_by(),
        first_use: 12,
    });
    let salvaged = AuditEvent::Keys(KeyEvent::KeySalvaged {
        key_id,
        machine: machine(),
        escrowed_at: Timestamp(4),
        position: position(),
        instead_of: Some(key_id),
    });
    let events = vec![
        ("row audit initialized", AuditEvent::Cluster(ClusterEvent::ClusterInitialized)),
        ("row audit conflict", AuditEvent::Keys(KeyEvent::EscrowConflict { key_id, machine: machine() })),
        ("row audit node", AuditEvent::Cluster(ClusterEvent::NodeAdmitted { node: 2 })),
        ("row audit reveal", reveal),
        ("row audit recovered", recovered),
        (
            "row audit feature-level",
            AuditEvent::Cluster(ClusterEvent::FeatureLevelRaised { level: FeatureLevel(2) }),
        ),
        ("row audit removed", AuditEvent::Cluster(ClusterEvent::NodeRemoved { node: 2 })),
        (
            "row audit policy",
            AuditEvent::Policy(PolicyEvent::PolicySet { version: 3, policy: "{}".to_owned() }),
        ),
        ("row audit approval-asked", asked),
        ("row audit approval-decided", decided),
        ("row audit approval-used", used),
        ("row audit reveal-reconciled", reconciled),
        ("row audit key-salvaged", salvaged),
        ("row audit rotated", AuditEvent::Cluster(ClusterEvent::KeyringRotated { key_version: 2 })),
        (
            "row audit data-keys-dropped",
            AuditEvent::Cluster(ClusterEvent::DataKeysDropped { key_version: 2 }),
        ),
        ("row audit key-confirmed", confirmed),
        ("row audit approval-refused", refused),
        ("row audit approval-ask-reconciled", asked_alone),
        ("row audit approval-decision-reconciled", decided_alone),
        ("row audit approval-asked-again", again),
        ("row audit approval-used-again", used_again),
        (
            "row audit denials-unrecorded",
            AuditEvent::Denials(DenialEvent::DenialsUnrecorded { count: 10, until: Timestamp(9) }),
        ),
        ("row audit reveal-repeated", repeated),
        (
            "row audit machines-joined",
            AuditEvent::Computers(ComputerEvent::MachinesJoined {
                machine: machine(),
                name: "pc-1".parse().unwrap(),
            }),
        ),
        (
            "row audit enrolment-key-created",
            AuditEvent::Enrolment(EnrolmentEvent::EnrolmentKeyCreated {
                enrolment_key: ENROLMENT_KEY,
                scope: EnrolmentScope::Machine(machine()),
                devices: 1,
                expires_at: Timestamp(7),
            }),
        ),
        (
            "row audit enrolment-key-revoked",
            AuditEvent::Enrolment(EnrolmentEvent::EnrolmentKeyRevoked {
                enrolment_key: ENROLMENT_KEY,
                with_devices: true,
            }),
        ),
        (
            "row audit device-enrolled",
            AuditEvent::Enrolment(EnrolmentEvent::DeviceEnrolled {
                machine: machine(),
                public_key: "05".to_owned(),
                enrolment_key: ENROLMENT_KEY,
                key_created_by: "spiffe://acme/officer/olga".parse().unwrap(),
                denied: Some("no".to_owned()),
            }),
        ),
        (
            "row audit device-revoked",
            AuditEvent::Enrolment(EnrolmentEvent::DeviceRevoked { machine: machine() }),
        ),
        ("row audit backup-exported", AuditEvent::Backups(BackupEvent::BackupExported)),
        (
            "row audit backup-drilled",
            AuditEvent::Backups(BackupEvent::BackupDrilled {
                backup_index: 300,
                keys_opened: 2,
                fault: drill().fault,
            }),
        ),
        (
            "row audit cluster-restored",
            AuditEvent::Backups(BackupEvent::ClusterRestored {
                previous: cluster().id,
                backup_index: 300,
                backup_at: Timestamp(7),
            }),
        ),
    ];
    check_every(events, audit_record);
}
