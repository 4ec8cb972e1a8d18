//! A JSON value, and an object of no known shape as flat records: its own fields, and a record for each key in it.
//!
//! An inner object is read only if it holds a key or a field that `--map` names, or is a known wrapper. In any other,
//! `name` and `user` may be about anything.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use strongroom_values::ids::Invalid;
use strongroom_values::json::fault;
use strongroom_values::secrets::check_is_none;
use strongroom_values::typed::letters;
use zeroize::Zeroizing;

use super::record::{JsonRecord, UNREAD};
use crate::columns::{ColumnMapping, ImportColumn, TableHeader};
use crate::dropped::DroppedFields;
use crate::lines::LINE_MAX_BYTES;
use crate::table::FIELD;
use crate::{notes, volumes};

/// Names of objects that are the record itself. In any other, `enabled` and `status` are about something else.
const WRAPPERS: [&str; 8] =
    ["fields", "host", "device", "computer", "general", "properties", "hardware", "location"];
/// The fields with the name of a user in an object about one, the best first.
const USER_NAMES: [&str; 4] = ["userprincipalname", "idpusername", "username", "email"];

/// Most bytes that the keys of one object get from the fields around them, all together. Each key gets a copy, so the
/// work grows with the product of both numbers. This is enough for 1,000 keys with 40 fields, or 40 keys with 1,000.
const INHERITED_MAX_BYTES: usize = 32 * LINE_MAX_BYTES;
/// Most characters of an object's name that go before the names of its fields.
const WITHIN_MAX_CHARS: usize = 128;

/// A parsed value. `serde_json::Value` would not wipe its texts.
pub(super) enum JsonValue {
    Text(Zeroizing<String>),
    List(Vec<Self>),
    Object(Members),
}

type Members = Vec<(String, JsonValue)>;

impl JsonValue {
    pub(super) fn parse(object: &[u8]) -> Result<Self, Invalid> {
        serde_json::from_slice(object).map_err(|error| {
            Invalid::new(
                "json",
                format!(
                    "The record is not valid JSON: {}. Correct it, or export the file again.",
                    fault(&error)
                ),
            )
        })
    }

    /// The records of an object: at least one. Lists without keys are not read, and go into `dropped`.
    pub(super) fn records(
        self,
        mappings: &[ColumnMapping],
        dropped: &mut DroppedFields,
    ) -> Result<Vec<JsonRecord>, Invalid> {
        let Self::Object(members) = self else { return Ok(Vec::new()) };
        flattened(members, None, mappings, dropped, &mut 0)
    }

    /// The fields of an object; none of any other value.
    pub(super) fn members(&self) -> &[(String, Self)] {
        match self {
            Self::Object(members) => members,
            Self::Text(_) | Self::List(_) => &[],
        }
    }

    /// The value at a path such as `general.name`. PowerShell changes the case of names, so that does not count.
    pub(super) fn member(&self, path: &str) -> Option<&Self> {
        path.split('.').try_fold(self, |value, wanted| {
            value.members().iter().find(|(name, _)| name.eq_ignore_ascii_case(wanted)).map(|(_, value)| value)
        })
    }

    /// The text at `path`; empty if there is none.
    pub(super) fn text(&self, path: &str) -> &str {
        match self.member(path) {
            Some(Self::Text(text)) => text.as_str(),
            _ => "",
        }
    }

    /// Whether it has a mark: `PATH`, `PATH=TEXT`, or one of several with `|` between them.
    pub(super) fn has(&self, mark: &str) -> bool {
        mark.split('|').any(|mark| match mark.split_once('=') {
            Some((path, text)) => self.text(path) == text,
            None => self.member(mark).is_some(),
        })
    }

    /// Whether it has no other fields than `names`, and those of OData.
    pub(super) fn has_only(&self, names: &[&str]) -> bool {
        let is_known = |name: &str| names.iter().any(|known| known.eq_ignore_ascii_case(name));
        self.members().iter().all(|(name, _)| name.starts_with('@') || is_known(name))
    }

    /// A field whose name `is_wanted`, at any depth. An own field comes before an inner one.
    pub(super) fn find(&self, is_wanted: &dyn Fn(&str) -> bool) -> Option<&Self> {
        let own = self.members().iter().find(|(name, _)| is_wanted(name)).map(|(_, value)| value);
        own.or_else(|| self.inner().find_map(|value| value.find(is_wanted)))
    }

    pub(super) fn any_text(&self, is_wanted: &dyn Fn(&str) -> bool) -> bool {
        match self {
            Self::Text(text) => is_wanted(text.as_str()),
            _ => self.inner().any(|value| value.any_text(is_wanted)),
        }
    }

    /// Whether any other text than `secret` has a recovery key.
    pub(super) fn has_recovery_key_beside(&self, secret: &str) -> bool {
        self.any_text(&|text| text != secret && check_is_none("", text).is_err())
    }

    /// Whether a field inside it is named like a secret or a key id, or by `--map`.
    fn holds_key(&self, mappings: &[ColumnMapping]) -> bool {
        match self {
            Self::Text(_) => false,
            Self::List(values) => values.iter().any(|value| value.holds_key(mappings)),
            Self::Object(members) => members.iter().any(|member| holds_key(member, mappings)),
        }
    }

    /// The values in a list or an object.
    fn inner(&self) -> impl Iterator<Item = &Self> {
        let listed: &[Self] = if let Self::List(values) = self { values } else { &[] };
        listed.iter().chain(self.members().iter().map(|(_, value)| value))
    }
}

/// The keys in the lists of an object, each with the fields around it, and the object if it is a key or has
/// none. `within` is the name of the list that it lies in. `inherited` counts towards [`INHERITED_MAX_BYTES`].
fn flattened(
    members: Members,
    within: Option<&str>,
    mappings: &[ColumnMapping],
    dropped: &mut DroppedFields,
    inherited: &mut usize,
) -> Result<Vec<JsonRecord>, Invalid> {
    let (mut own, mut lists) = (JsonRecord::default(), Vec::new());
    gather(members, within, mappings, &mut own, &mut lists);
    own.merge_repeats();
    let mut records = Vec::new();
    for (name, objects) in lists {
        let mut below = DroppedFields::default();
        let before = records.len();
        for members in objects {
            records.extend(
                flattened(members, Some(&name), mappings, &mut below, inherited)?
                    .into_iter()
                    .filter(JsonRecord::is_key),
            );
        }
        if records.len() > before {
            below.names().iter().for_each(|name| dropped.add(name));
        } else if !names_owner(&name) {
            dropped.add(name.trim_start_matches(UNREAD));
        }
    }
    *inherited += records.len() * own.bytes();
    if *inherited > INHERITED_MAX_BYTES {
        let expected = format!(
            "The record is too large, because its {} keys share too many other fields. Export one record \
             for each key.",
            records.len()
        );
        return Err(Invalid::new(FIELD, expected));
    }
    // A protector in a list may have only the id of the secret that stands outside the list.
    let is_inherited = records.iter().any(|record| !record.has_secret() && !record.has_recovery_key());
    for record in &mut records {
        record.inherit(&own);
    }
    if records.is_empty() || (own.has_secret() && !is_inherited) {
        records.insert(0, own);
    }
    Ok(records)
}

/// Puts the fields of an object, and of objects in it, into `own`. Objects that may be keys of their own go
/// into `lists`.
fn gather(
    members: Members,
    within: Option<&str>,
    mappings: &[ColumnMapping],
    own: &mut JsonRecord,
    lists: &mut Vec<(String, Vec<Members>)>,
) {
    let mut inner = Vec::new();
    for (name, value) in members {
        let values = match value {
            JsonValue::Text(text) => {
                match within.filter(|_| notes::can_retire(&letters(&name))) {
                    Some(within) => own.add(format!("{within:.WITHIN_MAX_CHARS$}.{name}"), text),
                    None => own.add(name, text),
                }
                continue;
            }
            JsonValue::Object(members) => {
                if let Some(user) = names_owner(&name).then(|| user_name(&members)).flatten() {
                    own.add(name.clone(), Zeroizing::new(user.to_owned()));
                }
                inner.push((name, members));
                continue;
            }
            JsonValue::List(values) => without_lists(values),
        };
        let are_owners = names_owner(&name);
        let texts = values.iter().filter_map(|value| match value {
            JsonValue::Text(text) => Some(text.as_str()),
            JsonValue::Object(members) if are_owners => user_name(members),
            _ => None,
        });
        // `join` allocates once, so it leaves no copies that are not wiped.
        let texts = Zeroizing::new(texts.filter(|text| !text.is_empty()).collect::<Vec<_>>().join(";"));
        if !texts.is_empty() {
            own.add(name.clone(), texts);
        }
        let objects = values.into_iter().filter_map(|value| match value {
            JsonValue::Object(members) => Some(members),
            _ => None,
        });
        let objects: Vec<Members> = objects.collect();
        if !objects.is_empty() {
            lists.push((name, objects));
        }
    }
    // In one record, the secret of the first object would hide those of the others.
    let are_several =
        usize::from(own.has_secret()) + inner.iter().filter(|(_, one)| has_secret(one)).count() > 1;
    for (name, mut members) in inner {
        let is_wrapper = WRAPPERS.contains(&letters(&name).as_str());
        if !is_wrapper && !members.iter().any(|member| holds_key(member, mappings)) {
            for (field, _) in &mut members {
                *field = format!("{UNREAD}{name:.WITHIN_MAX_CHARS$}.{field}");
            }
            gather(members, None, mappings, own, lists);
            continue;
        }
        if let [(_, letter)] = volumes::drive_letters(&format!("{name}:"))[..] {
            members.push(("drive".to_owned(), text(format!("{letter}:"))));
        }
        if are_several && has_secret(&members) {
            lists.push((name, vec![members]));
        } else {
            gather(members, if is_wrapper { within } else { Some(&name) }, mappings, own, lists);
        }
    }
}

/// The values of a list, and of the lists in it.
fn without_lists(values: Vec<JsonValue>) -> Vec<JsonValue> {
    let own = |value| if let JsonValue::List(inner) = value { without_lists(inner) } else { vec![value] };
    values.into_iter().flat_map(own).collect()
}

/// Whether a field, or one inside it, is named like a secret or a key id, or by `--map`.
fn holds_key((name, value): &(String, JsonValue), mappings: &[ColumnMapping]) -> bool {
    let name = letters(name);
    TableHeader::is_secret(&name)
        || TableHeader::is_key_id(&name)
        || mappings.iter().any(|mapping| mapping.is_called_folded(&name))
        || value.holds_key(mappings)
}

fn has_secret(members: &Members) -> bool {
    members.iter().any(|(name, value)| {
        matches!(value, JsonValue::Text(text) if !text.is_empty()) && TableHeader::is_secret(&letters(name))
    })
}

/// Whether the objects under this name are owners. Fleet lists every local account under `users`.
fn names_owner(name: &str) -> bool {
    let name = letters(name);
    ImportColumn::User.is_called(&name) && name != "users"
}

fn user_name(members: &Members) -> Option<&str> {
    let field = |wanted: &str| {
        members.iter().find_map(|(name, value)| match value {
            JsonValue::Text(text) if letters(name) == wanted && !text.is_empty() => Some(text.as_str()),
            _ => None,
        })
    };
    // Fleet also lists whoever has a profile in the browser.
    let is_guest = field("source").is_some_and(|source| source.contains("chrome"));
    USER_NAMES.into_iter().find_map(field).filter(|_| !is_guest)
}

impl<'de> Deserialize<'de> for JsonValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(AnyValue)
    }
}

struct AnyValue;

impl<'de> Visitor<'de> for AnyValue {
    type Value = JsonValue;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E>(self) -> Result<JsonValue, E> {
        Ok(text(""))
    }

    fn visit_bool<E>(self, value: bool) -> Result<JsonValue, E> {
        Ok(text(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<JsonValue, E> {
        Ok(text(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<JsonValue, E> {
        Ok(text(value))
    }

    fn visit_f64<E>(self, value: f64) -> Result<JsonValue, E> {
        Ok(text(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<JsonValue, E> {
        Ok(text(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut values: A) -> Result<JsonValue, A::Error> {
        let mut list = Vec::new();
        while let Some(value) = values.next_element()? {
            list.push(value);
        }
        Ok(JsonValue::List(list))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<JsonValue, A::Error> {
        let mut object = Vec::new();
        while let Some((name, value)) = members.next_entry::<String, JsonValue>()? {
            if name.len() > LINE_MAX_BYTES {
                return Err(A::Error::custom("a field name is too long"));
            }
            object.push((name, value));
        }
        Ok(JsonValue::Object(object))
    }
}

fn text(value: impl ToString) -> JsonValue {
    JsonValue::Text(Zeroizing::new(value.to_string()))
}
