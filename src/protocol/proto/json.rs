//! Messages as JSON, for the command line and the JSON API alike. `build.rs` says which field has which format.

use serde::ser::Error as _;
use serde::{Serialize, Serializer};
use serde_json::Value;
use strongroom_values::ids::Timestamp;
use utoipa::ToSchema;

use super::{Freshness, RecoverResponse, ReportColumn};

/// A reveal without its secret. Scripts rely on the names.
#[derive(Serialize, ToSchema)]
pub struct RevealDetails<'a> {
    key_id: &'a str,
    machine: &'a str,
    volume: &'a str,
    users: &'a [String],
    /// The user whom the advanced help desk has named, if the key does not go to that person.
    #[serde(skip_serializing_if = "Option::is_none")]
    stranger: Option<&'a str>,
    /// Why it does not, as in `KeyAnswer`.
    #[serde(skip_serializing_if = "Option::is_none")]
    stranger_reason: Option<&'a str>,
    /// When an officer removed a user from the machine, if that was within 30 days and the advanced help desk names nobody.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(format = DateTime)]
    user_removed_at: Option<String>,
    /// True if the key unlocks a machine that is reported lost or stolen; otherwise absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<bool>,
    kind: &'a str,
    state: &'a str,
    replaced_by: Option<&'a str>,
    #[schema(format = DateTime)]
    escrowed_at: String,
    #[schema(format = DateTime)]
    revealed_at: String,
    /// The audit record. A reveal without a quorum has a place in a journal instead.
    audit_sequence: Option<u64>,
    journal: Option<JournalReport<'a>>,
    freshness: Option<&'a Freshness>,
}

impl<'a> RevealDetails<'a> {
    /// The details of an answer.
    pub fn of(details: &'a RecoverResponse) -> Self {
        let warning = details.warning.as_ref();
        Self {
            key_id: &details.key_id,
            machine: &details.machine,
            volume: &details.volume,
            users: &details.users,
            stranger: known(&details.stranger),
            stranger_reason: warning.and_then(|warning| known(&warning.reason)),
            user_removed_at: warning.and_then(|warning| Some(Timestamp(warning.removed_at_ms?).to_string())),
            lost: warning.and_then(|warning| warning.lost.then_some(true)),
            kind: &details.kind,
            state: &details.state,
            replaced_by: known(&details.replaced_by),
            escrowed_at: Timestamp(details.escrowed_at_ms).to_string(),
            revealed_at: Timestamp(details.revealed_at_ms).to_string(),
            audit_sequence: (details.audit_sequence > 0).then_some(details.audit_sequence),
            journal: JournalReport::of(&details.journal, details.journal_sequence),
            freshness: details.freshness.as_ref(),
        }
    }
}

/// The place of a reveal or a decision in the journal of a node, if it was made without a quorum.
#[derive(Serialize, ToSchema)]
pub struct JournalReport<'a> {
    id: &'a str,
    sequence: u64,
}

impl<'a> JournalReport<'a> {
    /// `None` if a quorum decided.
    pub fn of(id: &'a str, sequence: u64) -> Option<Self> {
        (sequence > 0).then_some(Self { id, sequence })
    }
}

/// A text that is empty if it is unknown, as an option.
pub fn known(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// A text, or `null` if it is unknown.
pub(super) fn text_or_null<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    known(text).serialize(serializer)
}

/// Milliseconds since 1970 as RFC 3339, or `null` if there are none.
pub(super) fn time<S: Serializer>(
    ms: &(impl Into<Option<u64>> + Copy),
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let ms: Option<u64> = (*ms).into();
    ms.map(|ms| Timestamp(ms).to_string()).serialize(serializer)
}

/// A JSON document as a part of the output.
pub(super) fn document<S: Serializer>(text: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serde_json::from_str::<Value>(text).map_err(S::Error::custom)?.serialize(serializer)
}

/// The names of columns.
pub(super) fn names<S: Serializer>(columns: &[ReportColumn], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(columns.iter().map(|column| &column.name))
}

#[cfg(test)]
mod tests {
    use super::super::*;
    use super::*;

    /// A message with a value in every field except nested messages. The values differ by the tags of the fields.
    fn filled<M: prost::Message + Default + Clone>() -> M {
        let mut message = M::default();
        for tag in 1..100_u32 {
            let (mut number, mut text) = (Vec::new(), Vec::new());
            prost::encoding::uint64::encode(tag, &(1_700_000_000_000 + u64::from(tag)), &mut number);
            prost::encoding::string::encode(tag, &format!("t{tag}"), &mut text);
            for field in [number, text] {
                let mut next = message.clone();
                if next.merge(&*field).is_ok() {
                    message = next;
                    break;
                }
            }
        }
        message
    }

    /// The JSON of a message with and without values.
    fn printed<M: Serialize>(messages: [M; 2]) -> String {
        let name = std::any::type_name::<M>().rsplit("::").next().unwrap();
        let json = messages.map(|message| serde_json::to_value(message).unwrap());
        json.map(|json| format!("{name} {json:#}\n")).concat()
    }

    /// Scripts rely on this output: its names, formats and `null`s must not change.
    #[test]
    fn messages_are_printed_as_ever() {
        let freshness = || Some(filled::<Freshness>());
        let policy = |text: &str| text.to_owned();
        let full = r#"{"b":1,"a":[2]}"#;
        let printed = [
            printed([
                FindResponse { keys: vec![filled(), Key::default()], freshness: freshness(), ..filled() },
                FindResponse::default(),
            ]),
            printed([filled(), ConfirmKeyResponse::default()]),
            printed([
                RotationResponse {
                    keys: vec![filled(), RotationKey::default()],
                    freshness: freshness(),
                    ..filled()
                },
                RotationResponse::default(),
            ]),
            printed([
                ListExemptionsResponse {
                    exemptions: vec![filled(), Exemption::default()],
                    freshness: freshness(),
                    ..filled()
                },
                ListExemptionsResponse::default(),
            ]),
            printed([
                ListApprovalsResponse {
                    approvals: vec![filled(), Approval::default()],
                    freshness: freshness(),
                },
                ListApprovalsResponse::default(),
            ]),
            printed([
                ShowPolicyResponse { policy: policy(full), freshness: freshness(), ..filled() },
                ShowPolicyResponse { policy: policy("{}"), ..Default::default() },
            ]),
            printed([
                ShowCompliancePolicyResponse { policy: policy(full), freshness: freshness(), ..filled() },
                ShowCompliancePolicyResponse { policy: policy("{}"), ..Default::default() },
            ]),
            printed([
                CustodyResponse { nodes: vec![filled(), CustodyAnswer::default()], ..filled() },
                CustodyResponse::default(),
            ]),
            printed([filled(), KeyringStatus::default()]),
            printed([filled(), Members::default()]),
            printed([
                ReportHeader { columns: vec![filled()], freshness: freshness(), ..filled() },
                ReportHeader::default(),
            ]),
            printed([filled(), ReportTotals::default()]),
        ];
        assert_eq!(printed.concat(), include_str!("json.txt"));
    }
}
