//! Reads fields from the layers of a configuration, and collects all problems.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use strongroom_values::ids::Invalid;
use strongroom_values::order::Order as _;
use toml::{Table, Value};

use super::layers::{Overrides, ValueSource};

/// How the content of a private file begins. Somebody may paste it where its path belongs.
const SECRET_MARKS: [&str; 2] = ["-----BEGIN", "AGE-SECRET-KEY-"];

/// Reads fields by names like `raft.heartbeat_ms`. An invalid field is recorded as a problem and replaced by
/// a placeholder, so that reading can go on. The values are valid only if [`FieldReader::finish`] returns no
/// problems.
pub(super) struct FieldReader<'a> {
    table: Table,
    overrides: BTreeMap<String, (String, ValueSource)>,
    /// The source of each field that is set.
    sources: BTreeMap<String, ValueSource>,
    /// The sections that exist.
    sections: BTreeSet<String>,
    base_dir: &'a Path,
    problems: Vec<Invalid>,
}

impl<'a> FieldReader<'a> {
    pub(super) fn new(table: Table, overrides: Overrides, base_dir: &'a Path) -> Self {
        let Overrides { values, problems } = overrides;
        Self {
            table,
            overrides: values,
            sources: BTreeMap::new(),
            sections: BTreeSet::new(),
            base_dir,
            problems,
        }
    }

    /// Records a problem with `field`.
    pub(super) fn refuse(&mut self, field: &str, expected: impl Into<String>) {
        let expected = expected.into();
        self.problems.push(match self.sources.get(field) {
            Some(source) => source.problem(field, &expected),
            None => Invalid::new(field, expected),
        });
    }

    /// Whether `field`, or any field of the section `field`, has no problem so far.
    pub(super) fn accepts(&self, field: &str) -> bool {
        !self.problems.iter().any(|problem| {
            problem.field.strip_prefix(field).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
        })
    }

    /// Whether the file has `section`, or an override sets a field of it. Ask before its fields are read.
    pub(super) fn has_section(&self, section: &str) -> bool {
        let mut names = section.split('.');
        let top = names.next().and_then(|name| self.table.get(name));
        top.and_then(|top| names.try_fold(top, |value, name| value.get(name))).is_some()
            || self.overrides.keys().any(|field| field.starts_with(&format!("{section}.")))
    }

    /// The names of the sections within `section`, in the file and in overrides. Ask before their fields are read.
    pub(super) fn subsections(&mut self, section: &str) -> BTreeSet<String> {
        self.sections.insert(section.to_owned());
        let within = self.table.get(section).and_then(Value::as_table).into_iter().flatten();
        let in_file = within.filter(|(_, value)| value.is_table()).map(|(name, _)| name.as_str());
        let prefix = format!("{section}.");
        let overridden =
            self.overrides.keys().filter_map(|field| field.strip_prefix(&prefix)?.split_once('.'));
        in_file.chain(overridden.map(|(name, _)| name)).map(str::to_owned).collect()
    }

    /// Whether `field` is given. Ask before it is read.
    pub(super) fn has(&self, field: &str) -> bool {
        self.has_section(field) || self.overrides.contains_key(field)
    }

    /// A default `path`, relative to the configuration file.
    pub(super) fn beside_file(&self, path: &str) -> PathBuf {
        self.base_dir.join(path)
    }

    /// `true` or `false`; `false` if it is missing.
    pub(super) fn switch(&mut self, field: &str) -> bool {
        let Some(value) = self.take(field) else { return false };
        value.as_bool().or_else(|| value.as_str()?.parse().ok()).unwrap_or_else(|| {
            self.refuse(field, format!("true or false, not {value}"));
            false
        })
    }

    /// One text or a list of them; empty if it is missing. Variables and flags write a list as TOML does.
    pub(super) fn texts(&mut self, field: &str) -> Vec<String> {
        let items = match self.take(field) {
            None => Some(Vec::new()),
            Some(Value::String(text)) if text.starts_with('[') => {
                text.parse::<Value>().ok().and_then(|list| list.as_array().cloned())
            }
            Some(Value::Array(items)) => Some(items),
            Some(one) => Some(vec![one]),
        };
        let text = |item: &Value| item.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
        items.and_then(|items| items.iter().map(text).collect()).unwrap_or_else(|| {
            self.refuse(field, r#"a text in quotes, or a list of them: ["one", "two"]"#);
            Vec::new()
        })
    }

    /// A table of texts; empty if it is missing. Variables and flags write it as an inline table.
    pub(super) fn text_table(&mut self, field: &str) -> BTreeMap<String, String> {
        let table = match self.take(field) {
            None => return BTreeMap::new(),
            Some(Value::String(text)) => text.parse::<Value>().ok(),
            other => other,
        };
        let texts = table.and_then(|table| table.try_into::<BTreeMap<String, String>>().ok());
        texts.filter(|texts| texts.values().all(|text| !text.trim().is_empty())).unwrap_or_else(|| {
            self.refuse(field, r#"a table of texts: { "name" = "text" }"#);
            BTreeMap::new()
        })
    }

    /// A text that may be missing.
    pub(super) fn text(&mut self, field: &str) -> Option<String> {
        match self.take(field)? {
            Value::String(text) => Some(text),
            other => {
                self.refuse(field, format!("a text in quotes, not {other}"));
                None
            }
        }
    }

    /// A text that may not be missing or empty.
    pub(super) fn required(&mut self, field: &str) -> Option<String> {
        let text = self.text(field).filter(|text| !text.is_empty());
        if text.is_none() && self.accepts(field) {
            self.refuse(
                field,
                "This setting is required and must not be empty. Add it to the configuration file.",
            );
        }
        text
    }

    /// The result of `check` for `text`. An error is recorded as a problem with `field`, together with the
    /// text.
    pub(super) fn checked<T>(
        &mut self,
        field: &str,
        text: String,
        check: impl FnOnce(&str) -> Result<T, Invalid>,
    ) -> Option<T> {
        check(&text)
            .map_err(|problem| self.refuse(field, format!("{} Found {text:?}.", problem.problem())))
            .ok()
    }

    /// A path that may be missing but not be empty.
    pub(super) fn path(&mut self, field: &str) -> Option<PathBuf> {
        let text = self.text(field)?;
        if text.is_empty() {
            self.refuse(field, "The path is empty. Enter a path, or remove the setting.");
        }
        Some(self.resolved(field, text))
    }

    /// One path or a list of them; empty if it is missing.
    pub(super) fn paths(&mut self, field: &str) -> Vec<PathBuf> {
        self.texts(field).into_iter().map(|text| self.resolved(field, text)).collect()
    }

    /// A program and its arguments; empty if it is missing. A program with a slash in its name is a path.
    pub(super) fn command(&mut self, field: &str) -> Vec<String> {
        let mut words = self.texts(field);
        if words.iter().any(|word| SECRET_MARKS.iter().any(|mark| word.contains(mark))) {
            self.refuse(
                field,
                "The command contains a private key, which every user of this host could read in the \
                 process list. Use a command that prints the key instead.",
            );
            return Vec::new();
        }
        match words.first_mut() {
            Some(program) if program.contains('/') => {
                let path = self.resolved(field, program.clone());
                *program = path.to_string_lossy().into_owned();
            }
            None if self.sources.contains_key(field) && self.accepts(field) => {
                self.refuse(field, r#"a program and its arguments: ["program", "argument"]"#);
            }
            _ => {}
        }
        words
    }

    /// A path that may not be missing or empty.
    pub(super) fn required_path(&mut self, field: &str) -> PathBuf {
        self.required(field).map(|text| self.resolved(field, text)).unwrap_or_default()
    }

    /// A path in the file is relative to the file's directory. Any other is relative to the working
    /// directory, as usual on a command line.
    fn resolved(&mut self, field: &str, text: String) -> PathBuf {
        if SECRET_MARKS.iter().any(|mark| text.contains(mark)) || text.contains('\n') {
            // The text is left out, because it may be a key.
            self.refuse(
                field,
                "The value looks like the content of a key or certificate. Save it in a file, and enter the \
                 path of that file.",
            );
            return PathBuf::new();
        }
        match self.sources.get(field) {
            Some(ValueSource::File) => self.base_dir.join(text),
            _ => PathBuf::from(text),
        }
    }

    /// An IP address and port to listen on.
    pub(super) fn address(&mut self, field: &str, default: SocketAddr) -> SocketAddr {
        let expected = "an IP address and a port from 1 to 65535, such as 127.0.0.1:7420 or [::]:7420";
        let parse = |text: &str| {
            let address = text.parse().ok().filter(|address: &SocketAddr| address.port() > 0);
            address.ok_or_else(|| Invalid::new(field, expected))
        };
        self.text(field).and_then(|text| self.checked(field, text, parse)).unwrap_or(default)
    }

    /// A whole number within `range`.
    pub(super) fn number(&mut self, field: &str, range: RangeInclusive<u64>, default: u64) -> u64 {
        self.optional_number(field, range).unwrap_or(default)
    }

    /// A whole number within `range` that may be missing.
    pub(super) fn optional_number(&mut self, field: &str, range: RangeInclusive<u64>) -> Option<u64> {
        let value = self.take(field)?;
        let number = match &value {
            // In variables and flags, numbers are text.
            Value::String(text) if self.sources.get(field) != Some(&ValueSource::File) => text.parse().ok(),
            value => value.as_integer().and_then(|number| u64::try_from(number).ok()),
        };
        let number = number.filter(|number| range.contains(number));
        if number.is_none() {
            let (least, most) = range.into_inner();
            self.refuse(field, format!("a whole number from {least} to {most}, not {value}"));
        }
        number
    }

    /// A whole number within `range` that may not be missing.
    pub(super) fn required_number(&mut self, field: &str, range: RangeInclusive<u64>) -> u64 {
        // Outside of every range in use, so it cannot be the value of a valid field.
        const MISSING: u64 = 0;
        let number = self.number(field, range, MISSING);
        if number == MISSING && self.accepts(field) {
            self.refuse(field, "This setting is required. Add it to the configuration file.");
        }
        number
    }

    /// All problems, including unknown fields, sorted by field, and the source of each field that is set.
    pub(super) fn finish(mut self) -> (Vec<Invalid>, BTreeMap<String, ValueSource>) {
        let unread = std::mem::take(&mut self.table);
        self.refuse_unknown("", unread);
        for (field, (_, source)) in std::mem::take(&mut self.overrides) {
            self.problems
                .push(source.problem(&field, "There is no such setting. Check the spelling, or remove it."));
        }
        self.problems.order_by(|one, other| one.field.cmp(&other.field));
        (self.problems, self.sources)
    }

    /// Removes `field` from all layers, and records the source that counts.
    fn take(&mut self, field: &str) -> Option<Value> {
        let (value, source) = match (self.take_from_file(field), self.overrides.remove(field)) {
            (_, Some((text, source))) => (Value::String(text), source),
            (Some(value), None) => (value, ValueSource::File),
            (None, None) => return None,
        };
        self.sources.insert(field.to_owned(), source);
        Some(value)
    }

    /// Removes `field` from the table: a name, after those of its sections.
    fn take_from_file(&mut self, field: &str) -> Option<Value> {
        let (mut table, mut begin) = (&mut self.table, 0);
        for (end, _) in field.match_indices('.') {
            let (section, name) = (&field[..end], &field[begin..end]);
            self.sections.insert(section.to_owned());
            if !table.get(name)?.is_table() {
                let problem = format!("a section [{section}], not {}", table.remove(name)?);
                self.problems.push(ValueSource::File.problem(section, &problem));
            }
            (table, begin) = (table.get_mut(name)?.as_table_mut()?, end + 1);
        }
        table.remove(&field[begin..])
    }

    fn refuse_unknown(&mut self, prefix: &str, unread: Table) {
        for (name, value) in unread {
            let name = format!("{prefix}{name}");
            match value {
                Value::Table(section) if self.sections.contains(&name) => {
                    self.refuse_unknown(&format!("{name}."), section);
                }
                Value::Table(_) => self.problems.push(
                    ValueSource::File
                        .problem(&name, "There is no such section. Check the spelling, or remove it."),
                ),
                _ => self.problems.push(
                    ValueSource::File
                        .problem(&name, "There is no such setting. Check the spelling, or remove it."),
                ),
            }
        }
    }
}
