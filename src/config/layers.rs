//! The sources of values: the file, environment variables that override it, and flags that override both.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;

use serde::Serialize;
use strongroom_values::ids::Invalid;

/// Prefix of all environment variables that set a field: `STRONGROOM_NODE__LISTEN__API` sets `listen.api`.
/// The two underscores distinguish them from the client's variables, and from those that container platforms
/// derive from service names.
pub const ENVIRONMENT_PREFIX: &str = "STRONGROOM_NODE__";
/// Separates section and field in the name of a variable.
const ENVIRONMENT_SEPARATOR: &str = "__";

/// The source of a value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ValueSource {
    /// The value was not set.
    Default,
    /// This environment variable.
    Environment(String),
    /// The file.
    File,
    /// The flag `--set`.
    Flag,
}

impl ValueSource {
    /// A problem with `field`, whose value comes from here. A source other than the default is named.
    pub fn problem(&self, field: &str, expected: &str) -> Invalid {
        let invalid = Invalid::new(field, expected);
        let source: &str = match self {
            Self::Default => return invalid,
            Self::Environment(name) => &format!("the environment variable {name}"),
            Self::File => "the configuration file",
            Self::Flag => "--set",
        };
        Invalid::new(field, format!("{} The setting comes from {source}.", invalid.problem()))
    }
}

impl fmt::Display for ValueSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::Environment(name) => write!(f, "environment {name}"),
            Self::File => f.write_str("file"),
            Self::Flag => f.write_str("--set"),
        }
    }
}

impl Serialize for ValueSource {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// Values that override the file. By default there are none.
#[derive(Debug, Default)]
pub struct Overrides {
    /// The text and source of each field.
    pub(super) values: BTreeMap<String, (String, ValueSource)>,
    /// Overrides that are no field with a value.
    pub(super) problems: Vec<Invalid>,
}

impl Overrides {
    /// The variables in `environment` whose names begin with [`ENVIRONMENT_PREFIX`], overridden by `flags`
    /// (`field=value`; of several for one field, the last counts).
    pub fn new(environment: impl IntoIterator<Item = (OsString, OsString)>, flags: &[String]) -> Self {
        let mut overrides = Self::default();
        for (name, value) in environment {
            let Some(name) = name.to_str().filter(|name| name.starts_with(ENVIRONMENT_PREFIX)) else {
                continue;
            };
            overrides.take_variable(name, value);
        }
        for flag in flags {
            overrides.take_flag(flag);
        }
        overrides
    }

    fn take_variable(&mut self, name: &str, value: OsString) {
        let source = ValueSource::Environment(name.to_owned());
        let Some(field) = field_of(name) else {
            return self.refuse(
                name,
                "This environment variable does not match a setting. Write its name in capitals, such as \
                 STRONGROOM_NODE__LISTEN__API for listen.api.",
            );
        };
        match value.into_string() {
            Ok(value) => drop(self.values.insert(field, (value, source))),
            Err(_) => self.problems.push(source.problem(&field, "text in UTF-8")),
        }
    }

    fn take_flag(&mut self, flag: &str) {
        match flag.split_once('=') {
            Some((field, value)) if !field.trim().is_empty() => {
                let set = (value.trim().to_owned(), ValueSource::Flag);
                self.values.insert(field.trim().to_owned(), set);
            }
            // The text is left out, because it may be a secret.
            _ => self.refuse("--set", "a setting and its value, such as listen.api=0.0.0.0:7420"),
        }
    }

    fn refuse(&mut self, what: &str, expected: &str) {
        self.problems.push(Invalid::new(what, expected));
    }
}

/// The field a variable names.
fn field_of(name: &str) -> Option<String> {
    let rest = name.strip_prefix(ENVIRONMENT_PREFIX)?;
    if rest.is_empty() || rest.bytes().any(|byte| byte.is_ascii_lowercase()) {
        return None;
    }
    Some(rest.to_ascii_lowercase().replace(ENVIRONMENT_SEPARATOR, "."))
}

/// The variable that sets `field`.
pub fn variable_of(field: &str) -> String {
    format!("{ENVIRONMENT_PREFIX}{}", field.to_ascii_uppercase().replace('.', ENVIRONMENT_SEPARATOR))
}
