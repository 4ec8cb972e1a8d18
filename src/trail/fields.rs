//! The hash of the events of version 0.1.0, which covers their fields one by one instead of the text of their line.
//!
//! Such a hash leaves out the fields of a line that repeat others, and the names of all fields. So a line has this
//! hash only if its details have exactly the listed fields, and its repeated fields say what the details imply.
//!
//! `EVENTS` is closed, and nothing in it may change: stored trails and signed checkpoints depend on it.

use serde_json::Value;
use strongroom_values::digest::Canonical;
use strongroom_values::ids::{Identity, Timestamp};
use uuid::Uuid;

use self::Field::*;
use crate::record::{Details, Fields, RecordLine, Recorded, parse_hash};

/// Names what is hashed and the version of its layout.
const RECORD_LABEL: &str = "strongroom audit record v1";

/// The JSON type of a field, which determines its bytes.
#[derive(Clone, Copy)]
enum Field {
    Number,
    /// A boolean, as the number 0 or 1.
    Flag,
    Text,
    /// An identity, as text. Version 0.1.0 could not write a name with an apostrophe or a non-ASCII letter.
    Person,
    /// A UUID, as its 16 bytes.
    Id,
    /// A number, as its decimal digits.
    Digits,
    /// The number 0 for `null`, or the number 1 and the value.
    Optional(&'static Field),
    /// The number of items, and each of them.
    List(&'static Field),
    Object(Layout),
    /// The kind of a refusal, and its text.
    Refusal,
    /// The machines that an enrolment key may enrol.
    Scope,
    /// The decision about an exemption, and its end.
    Ruling,
}

/// The fields of an object, in the order in which they are hashed.
type Layout = &'static [(&'static str, Field)];

const MAYBE_TEXT: Field = Optional(&Text);
const PLACE: Field = Object(&[("journal", Id), ("sequence", Number)]);
const POSITION: Field = Object(&[("term", Number), ("index", Number)]);
const SOURCE: Field = Object(&[("node", Number), ("address", Text)]);
const KNOWLEDGE: Field =
    Object(&[("position", POSITION), ("policy_version", Number), ("quorum_age_ms", Optional(&Number))]);

/// The name of each event, its number, and its details.
#[rustfmt::skip]
const EVENTS: &[(&str, u64, Layout)] = &[
    ("cluster-initialized", 1, &[]),
    ("escrow-conflict", 2, &[("key_id", Id), ("machine", Text)]),
    ("node-admitted", 3, &[("node", Number)]),
    ("reveal", 4, &[("key_id", Id), ("machine", MAYBE_TEXT), ("user", MAYBE_TEXT), ("reason", Text), ("denied", MAYBE_TEXT)]),
    ("cluster-recovered", 5, &[("survivor", Number), ("lost", List(&Number)), ("previous", Id)]),
    ("feature-level-raised", 6, &[("level", Number)]),
    ("node-removed", 7, &[("node", Number)]),
    ("policy-set", 8, &[("version", Number), ("policy", Text)]),
    ("approval-asked", 9, &[
        ("approval", Id), ("key_id", Id), ("machine", Text), ("user", MAYBE_TEXT), ("reason", Text), ("expires_at", Number),
    ]),
    ("approval-decided", 10, &[
        ("approval", Id), ("key_id", Id), ("machine", Text), ("user", MAYBE_TEXT), ("asked_by", Person), ("granted", Flag),
    ]),
    ("approval-used", 11, &[
        ("approval", Id), ("key_id", Id), ("machine", Text), ("user", MAYBE_TEXT), ("asked_by", Person), ("granted_by", Person),
    ]),
    ("reveal-reconciled", 12, &[("place", PLACE), ("reveal", Object(&[
        ("request", Id), ("at", Number), ("by", Person), ("source", SOURCE), ("key_id", Id), ("machine", MAYBE_TEXT),
        ("user", MAYBE_TEXT), ("reason", Text), ("denied", Refusal), ("approval", MAYBE_TEXT), ("knowledge", KNOWLEDGE),
    ]))]),
    ("key-confirmed", 13, &[
        ("key_id", Id), ("machine", Text), ("replaced", List(&Id)), ("rotation_owed_since", Optional(&Digits)),
    ]),
    ("approval-refused", 14, &[
        ("approval", Id), ("key_id", MAYBE_TEXT), ("machine", MAYBE_TEXT), ("user", MAYBE_TEXT),
        ("asked_by", Optional(&Person)), ("granted", Flag), ("denied", Text),
    ]),
    ("approval-ask-reconciled", 15, &[("place", PLACE), ("ask", Object(&[
        ("request", Id), ("at", Number), ("by", Person), ("source", SOURCE), ("approval", Id), ("key_id", Id),
        ("machine", Text), ("user", MAYBE_TEXT), ("reason", Text), ("expires_at", Number), ("knowledge", KNOWLEDGE),
    ]))]),
    ("approval-decision-reconciled", 16, &[("place", PLACE), ("decision", Object(&[
        ("request", Id), ("at", Number), ("by", Person), ("source", SOURCE), ("approval", Id), ("key_id", Id),
        ("asked_by", Person), ("granted", Flag), ("denied", Refusal), ("knowledge", KNOWLEDGE),
    ]))]),
    ("denials-unrecorded", 17, &[("count", Number), ("until", Number)]),
    ("approval-asked-again", 18, &[
        ("approval", Id), ("key_id", Id), ("machine", Text), ("user", MAYBE_TEXT), ("times", Number),
    ]),
    ("approval-used-again", 19, &[
        ("approval", Id), ("key_id", Id), ("machine", MAYBE_TEXT), ("user", MAYBE_TEXT), ("used_by", Person),
        ("first_use", Number),
    ]),
    ("keyring-rotated", 20, &[("key_version", Number)]),
    ("data-keys-dropped", 21, &[("key_version", Number)]),
    ("exemption-requested", 30, &[("exemption", Id), ("machine", Text), ("reason", Text), ("until", Optional(&Digits))]),
    ("exemption-decided", 31, &[("exemption", Id), ("machine", Text), ("asked_by", Person), ("decision", Ruling)]),
    ("compliance-policy-set", 32, &[("version", Number), ("policy", Text)]),
    ("reveal-repeated", 33, &[("place", PLACE), ("key_id", Id), ("node", Number), ("at", Number), ("audit_sequence", Number)]),
    ("key-salvaged", 34, &[
        ("key_id", Id), ("machine", Text), ("escrowed_at", Number), ("position", POSITION), ("instead_of", MAYBE_TEXT),
    ]),
    ("machines-joined", 35, &[("machine", Text), ("name", Text)]),
    ("enrolment-key-created", 36, &[("enrolment_key", Id), ("devices", Number), ("expires_at", Number), ("scope", Scope)]),
    ("enrolment-key-revoked", 37, &[("enrolment_key", Id), ("with_devices", Flag)]),
    ("device-enrolled", 38, &[
        ("machine", Text), ("public_key", Text), ("enrolment_key", Id), ("key_created_by", Person), ("denied", MAYBE_TEXT),
    ]),
    ("device-revoked", 39, &[("machine", Text)]),
    ("backup-exported", 40, &[]),
    ("backup-drilled", 41, &[("backup_index", Number), ("keys_opened", Number), ("fault", MAYBE_TEXT)]),
    ("cluster-restored", 42, &[("previous", Id), ("backup_index", Number), ("backup_at", Number)]),
];

/// The hash of a record that version 0.1.0 could have written, and `None` for any other line.
pub(crate) fn hash<D: Details>(line: &RecordLine<D>) -> Option<[u8; 32]> {
    let (_, number, layout) = EVENTS.iter().find(|(name, ..)| *name == line.event)?;
    let details = line.details.fields().filter(|details| details.len() == layout.len())?;
    let caller = Recorded { by: line.actor.clone(), node: line.node, address: line.address.clone() };
    let recorded = line.recorded.as_ref().unwrap_or(&caller);
    let at = line.time.parse::<Timestamp>().ok().filter(|at| at.to_string() == line.time)?;
    // Version 0.1.0 had no accounts. The one of whoever recorded the line is a part of the address.
    if line.subject.is_some() || recorded.address.contains(" subject=") || !recorded.by.is_plain() {
        return None;
    }
    let canonical = Canonical::new(RECORD_LABEL)
        .number(line.seq)
        .bytes(&parse_hash("previous_hash", &line.previous_hash).ok()?)
        .number(at.0)
        .text(&recorded.by.to_string())
        .number(recorded.node)
        .text(&recorded.address)
        .number(line.term)
        .number(line.index)
        .number(*number);
    let canonical = layout
        .iter()
        .try_fold(canonical, |canonical, (name, field)| field.add(canonical, details.get(*name)?))?;

    let implied = Implied::by(&line.event, details, recorded)?;
    let says_the_same = line.outcome == if implied.is_denied { "denied" } else { "allowed" }
        && line.source == if implied.is_degraded { "degraded" } else { "quorum" }
        && line.decided_at == implied.decided_at.map(|at| at.to_string())
        && caller == implied.caller
        && line.recorded.is_some() == (caller != *recorded);
    says_the_same.then(|| canonical.sha256())
}

impl Field {
    /// Adds `value`; `None` if it is not of this type.
    fn add(self, canonical: Canonical, value: &Value) -> Option<Canonical> {
        Some(match self {
            Number => canonical.number(value.as_u64()?),
            Flag => canonical.number(value.as_bool()?.into()),
            Text => canonical.text(value.as_str()?),
            Person => canonical
                .text(value.as_str().filter(|text| text.parse().is_ok_and(|who: Identity| who.is_plain()))?),
            Id => {
                canonical.uuid(Uuid::try_parse(value.as_str()?).ok().filter(|id| *value == id.to_string())?)
            }
            Digits => canonical.text(&value.as_u64()?.to_string()),
            Optional(_) if value.is_null() => canonical.number(0),
            Optional(field) => field.add(canonical.number(1), value)?,
            List(field) => {
                let items = value.as_array()?;
                let canonical = canonical.number(items.len() as u64);
                items.iter().try_fold(canonical, |canonical, item| field.add(canonical, item))?
            }
            Object(layout) => {
                let object = value.as_object().filter(|object| object.len() == layout.len())?;
                layout.iter().try_fold(canonical, |canonical, (name, field)| {
                    field.add(canonical, object.get(*name)?)
                })?
            }
            Refusal if value.is_null() => canonical.number(0).number(0),
            Refusal => {
                let (kind, content) = variant(value)?;
                let place =
                    ["Conflict", "Denied", "Invalid", "NotFound"].iter().position(|own| *own == kind)?;
                let text = match kind {
                    "Invalid" if content.as_object()?.len() == 2 => {
                        format!("{}: {}", content["field"].as_str()?, content["expected"].as_str()?)
                    }
                    "Invalid" => return None,
                    _ => content.as_str()?.to_owned(),
                };
                canonical.number(place as u64 + 1).number(1).text(&text)
            }
            Scope => match (value.as_str(), variant(value)) {
                (Some("new-machines"), _) => canonical.number(0),
                (Some("known-machines"), _) => canonical.number(1),
                (_, Some(("machine", machine))) => Text.add(canonical.number(2), machine)?,
                _ => return None,
            },
            Ruling => match (value.as_str(), variant(value)) {
                (Some(word @ ("reject" | "revoke")), _) => canonical.text(word).number(0),
                (_, Some(("grant", end))) => {
                    Object(&[("until", Optional(&Digits))]).add(canonical.text("grant"), end)?
                }
                _ => return None,
            },
        })
    }
}

/// The name and the content of an enum's variant.
fn variant(value: &Value) -> Option<(&str, &Value)> {
    let (name, content) = value.as_object().filter(|object| object.len() == 1)?.iter().next()?;
    Some((name, content))
}

/// What the details of an event up to version 0.4.0 imply for the other fields of its line.
pub struct Implied {
    /// Its `outcome`.
    pub is_denied: bool,
    /// Its `source`.
    pub is_degraded: bool,
    /// Its `decided_at`.
    pub decided_at: Option<Timestamp>,
    /// Its `actor`, `node` and `address`.
    pub caller: Recorded,
}

impl Implied {
    /// For an event that was `recorded` by this caller. `None` if the details lack something.
    pub fn by(event: &str, details: &Fields, recorded: &Recorded) -> Option<Self> {
        // A decision without a quorum has its caller and its outcome in an object of its own.
        let decision = match event {
            "reveal-reconciled" => details.get("reveal")?.as_object(),
            "approval-ask-reconciled" => details.get("ask")?.as_object(),
            "approval-decision-reconciled" => details.get("decision")?.as_object(),
            _ => None,
        };
        let field = |name: &str| decision.map_or_else(|| details.get(name), |decision| decision.get(name));
        let person = |name: &str| field(name)?.as_str()?.parse().ok();
        let caller = match (event, decision) {
            (_, Some(decision)) => Recorded {
                by: person("by")?,
                node: decision["source"]["node"].as_u64()?,
                address: decision["source"]["address"].as_str()?.to_owned(),
            },
            ("approval-used", _) => Recorded { by: person("asked_by")?, ..recorded.clone() },
            ("approval-used-again", _) => Recorded { by: person("used_by")?, ..recorded.clone() },
            _ => recorded.clone(),
        };
        Some(Self {
            is_denied: matches!(event, "escrow-conflict" | "denials-unrecorded")
                || field("denied").is_some_and(|why| !why.is_null())
                || field("granted").or(field("accepted")).is_some_and(|granted| granted == false)
                || field("decision").is_some_and(|ruling| ruling == "reject"),
            is_degraded: decision.is_some() || matches!(event, "approval-used-again" | "reveal-repeated"),
            decided_at: decision.and_then(|decision| decision["at"].as_u64()).map(Timestamp),
            caller,
        })
    }
}
