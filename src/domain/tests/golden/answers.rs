//! Words the replies.

use super::*;

pub(super) fn describe(reply: &Reply) -> String {
    match reply {
        Reply::Done => "done".to_owned(),
        Reply::Escrowed(kept) => escrowed(kept),
        Reply::EscrowedMany(answers) => {
            let mut lines: Vec<String> = answers.iter().map(answered).collect();
            // Of many that are the same, one is enough to read.
            lines.dedup();
            lines.join("\n")
        }
        Reply::Salvaged(outcomes) => salvage::describe(outcomes),

        Reply::PeopleImported(_) | Reply::Unfinished => format!("{reply:?}"),
        Reply::FeatureLevel(level) => format!("feature level {level}"),
        Reply::PolicySet { version } => format!("policy version {version}"),
        Reply::ApprovalAsked(asked) => {
            format!("needs approval {} until {}", asked.approval, asked.expires_at)
        }
        Reply::ComplianceNoted(outcomes) => compliance::describe(outcomes),
        Reply::MachinesImported(outcomes) => compliance::describe_import(outcomes),
        Reply::ExemptionRequested { exemption } => format!("exemption {exemption} requested"),
        Reply::ExemptionDecided => "exemption decided".to_owned(),
        Reply::CompliancePolicySet { version } => format!("compliance policy version {version}"),
        Reply::ApprovalDecided => "decided".to_owned(),
        Reply::Reconciled { audit_sequence } => format!("reconciled audit={}", or_none(*audit_sequence)),
        Reply::KeyringRotated { key_version } => format!("rotated to data key {key_version}"),
        Reply::Resealed(pass) => format!(
            "resealed={} left={} remaining={} after={}{}",
            pass.resealed,
            pass.left,
            pass.remaining(),
            or_none(pass.after),
            if pass.done { " done" } else { "" }
        ),
        Reply::OldDataKey { current } => old_data_key(*current),
        Reply::KeyConfirmed(confirmed) => format!(
            "confirmed key={} {} replaced={} owed-since={}",
            confirmed.key_id,
            confirmed.state,
            ids(&confirmed.replaced),
            or_none(confirmed.rotation_owed_since)
        ),
        Reply::Refused(refusal) => refused(refusal),
        Reply::Revealed(shown) => format!(
            "revealed key={} audit={} at={} index={}",
            shown.key_id, shown.audit_sequence, shown.at, shown.position.index
        ),
    }
}

/// The fields of an audit event that are not empty.
pub(super) fn details(fields: &Value) -> String {
    let shown = fields.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    let shown = shown.map(|(name, value)| match (value, value.as_u64()) {
        (_, Some(at)) if at >= BEGINNING_MS => format!(" {name}={}", Timestamp(at)),
        (Value::Object(_), _) => format!(" {name}={{{} }}", details(value)),
        // A whole policy.
        (Value::String(text), _) if text.len() > 300 => format!(" {name}={} bytes", text.len()),
        _ => format!(" {name}={value}"),
    });
    shown.collect()
}

pub(super) fn answered(answer: &EscrowAnswer) -> String {
    match answer {
        EscrowAnswer::Escrowed(kept) => escrowed(kept),
        EscrowAnswer::Deferred | EscrowAnswer::Unfinished => format!("{answer:?}"),
        EscrowAnswer::OldDataKey { current } => old_data_key(*current),
        EscrowAnswer::Refused(refusal) => refused(refusal),
    }
}

pub(super) fn escrowed(kept: &Escrowed) -> String {
    format!(
        "escrowed key={} {} {} fp={} at={} index={}{}",
        kept.key_id,
        kept.machine,
        kept.volume,
        &kept.fingerprint.to_string()[..8],
        kept.at,
        kept.position.index,
        if kept.already_escrowed { " already" } else { "" }
    )
}

pub(super) fn old_data_key(current: u32) -> String {
    format!("sealed with an old data key, the current one is {current}")
}

pub(super) fn refused(refusal: &Refusal) -> String {
    let kind = format!("{refusal:?}");
    format!("refused, {}: {refusal}", kind.split('(').next().unwrap())
}
