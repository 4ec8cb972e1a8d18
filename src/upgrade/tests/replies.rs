//! The remembered replies of the first release.

use super::*;

#[test]
fn remembered_replies_keep_decoding() {
    let Escrow { key_id, machine, volume, fingerprint, .. } = escrow();
    let escrowed = Escrowed {
        key_id,
        machine,
        volume,
        fingerprint,
        at: Timestamp(4),
        position: position(),
        already_escrowed: true,
    };
    let revealed = Revealed { key_id, audit_sequence: 13, at: Timestamp(9), position: position() };
    let asked = ApprovalAsked { approval: RequestId(Uuid::from_u128(0x12)), expires_at: Timestamp(9) };
    let confirmed = KeyConfirmed {
        key_id,
        state: KeyState::Active,
        replaced: vec![KeyId(Uuid::from_u128(0x23))],
        rotation_owed_since: Some(Timestamp(8)),
    };
    let many = vec![
        EscrowAnswer::Escrowed(escrowed.clone()),
        EscrowAnswer::OldDataKey { current: 2 },
        EscrowAnswer::Refused(Refusal::Denied("no".to_owned())),
    ];
    let uploads = vec![
        UploadOutcome::Taken { merged: Merged::Repeated, rotation_owed_since: Some(Timestamp(8)) },
        UploadOutcome::Refused(Refusal::Denied("no".to_owned())),
    ];
    let refusal = Refusal::Denied("no".to_owned());
    let salvaged = vec![
        SalvageOutcome::Kept,
        SalvageOutcome::KnownBefore,
        SalvageOutcome::Differs,
        SalvageOutcome::Refused(refusal),
    ];
    let replies = [
        ("row request escrowed", Reply::Escrowed(escrowed)),
        ("row request admitted", Reply::Done),
        ("row request initialized", Reply::Done),
        ("row request recovered", Reply::Done),
        ("row request feature-level", Reply::FeatureLevel(FeatureLevel(2))),
        ("row request removed", Reply::Done),
        ("row request policy", Reply::PolicySet { version: 3 }),
        ("row request approval-decided", Reply::ApprovalDecided),
        ("row request old-data-key", Reply::OldDataKey { current: 2 }),
        ("row request rotated", Reply::KeyringRotated { key_version: 2 }),
        ("row request resealed", Reply::Resealed(reseal_record())),
        ("row request data-keys-dropped", Reply::Done),
        ("reply escrowed-many", Reply::EscrowedMany(many)),
        ("reply compliance-noted", Reply::ComplianceNoted(uploads)),
        ("reply salvaged", Reply::Salvaged(salvaged)),
        ("reply reviewed", Reply::Done),
        ("reply signed-out", Reply::Done),
        ("reply enrolment-changed", Reply::Done),
        ("reply backup-recorded", Reply::Done),
    ];
    replies.iter().for_each(|(name, reply)| check_reply(name, &Remembered::of(reply)));
    let limit = RepeatLimit { shown_at: revealed.at, approved_until: None, policy_version: 0 };
    let reveals = [
        ("row request revealed", EarlierReveal::Shown { shown: revealed, limit, is_for_other_user: false }),
        ("row request approval-asked", EarlierReveal::Asked(asked)),
        ("row request reconciled", EarlierReveal::Audited(Some(13))),
    ];
    reveals.iter().for_each(|(name, earlier)| check_reply(name, &Remembered::of(earlier)));
    check_reply("row request key-confirmed", &Remembered::of(&confirmed));
    let refusals = [
        ("row request refused", Refusal::Denied("no".to_owned())),
        ("row request conflict", Refusal::Conflict("no".to_owned())),
        ("row request invalid", Refusal::Invalid(Invalid::new("reason", "one"))),
        ("row request not-found", Refusal::NotFound("no".to_owned())),
    ];
    refusals.into_iter().for_each(|(name, refusal)| check_reply(name, &Remembered::Refused(refusal)));
}
