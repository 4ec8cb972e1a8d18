//! Loading a configuration: from text to values, or to a list of problems.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::Path;

use strongroom_values::ids::Invalid;
use strongroom_values::text::Utf8;

use super::layers::{Overrides, ValueSource};
use super::read::FieldReader;
use super::{Config, DirectorySettings};

const IGNORE: &str = "status.ignore";
/// The checks whose warnings may describe a site's own choice.
const IGNORABLE_CHECKS: [&str; 2] = ["directory-import", "sign-in-settings"];

/// The reason why a configuration cannot be used. It does not name the file, which the caller knows.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// All invalid fields, each with the source of its value. Prints one a line.
    #[error("{}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
    Invalid(Vec<Invalid>),
    /// The file cannot be read.
    #[error("cannot read the configuration file")]
    Read(#[source] io::Error),
    /// The configuration cannot be written as TOML: a path in it is not UTF-8.
    #[error("cannot write the configuration as TOML, because a path in it is not valid UTF-8")]
    Render(#[source] toml::ser::Error),
    /// The file is not TOML: the position and the reason. The text itself is left out, because it may be a
    /// misplaced secret.
    #[error("the file is not valid TOML. Correct the syntax at {0}")]
    Syntax(String),
}

/// A configuration, and the source of each value.
#[derive(Debug, Clone)]
pub struct Loaded {
    /// The configuration.
    pub config: Config,
    pub(super) directory: Option<DirectorySettings>,
    ignored_checks: Vec<String>,
    pub(super) sources: BTreeMap<String, ValueSource>,
}

impl Loaded {
    /// Reads the file at `path` and applies `overrides`. Relative paths in the file are relative to its
    /// directory, those in `overrides` to the working directory.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Syntax`], or [`ConfigError::Invalid`] with all problems.
    pub fn load(path: &Path, overrides: Overrides) -> Result<Self, ConfigError> {
        Self::load_with_problems(path, overrides).and_then(Self::if_valid)
    }

    /// As [`Loaded::load`], but returns the problems beside the configuration, which has placeholders in the
    /// invalid fields. So a check can go on with what the other fields name.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Syntax`].
    pub fn load_with_problems(
        path: &Path,
        overrides: Overrides,
    ) -> Result<(Self, Vec<Invalid>), ConfigError> {
        let text = File::open(path).map(Utf8::new).and_then(io::read_to_string).map_err(ConfigError::Read)?;
        Self::parse_with_problems(&text, overrides, path.parent().unwrap_or(Path::new("")))
    }

    pub(super) fn parse(text: &str, overrides: Overrides, base_dir: &Path) -> Result<Self, ConfigError> {
        Self::parse_with_problems(text, overrides, base_dir).and_then(Self::if_valid)
    }

    fn parse_with_problems(
        text: &str,
        overrides: Overrides,
        base_dir: &Path,
    ) -> Result<(Self, Vec<Invalid>), ConfigError> {
        let table = text.parse().map_err(|error| syntax(text, &error))?;
        let mut reader = FieldReader::new(table, overrides, base_dir);
        let config = Config::read(&mut reader);
        let directory = reader.has_section("directory").then(|| DirectorySettings::read(&mut reader));
        if config.web.is_none() && directory.as_ref().is_some_and(|directory| !directory.roles.is_empty()) {
            reader.refuse(
                "directory.roles",
                "Sign-in with domain accounts needs the portal. Add a [web] section to turn the portal on, \
                 or remove this setting.",
            );
        }
        let ignored_checks = reader.texts(IGNORE);
        if ignored_checks.iter().any(|name| !IGNORABLE_CHECKS.contains(&name.as_str())) {
            reader.refuse(IGNORE, format!("one or more of these checks: {}", IGNORABLE_CHECKS.join(", ")));
        }
        let (problems, sources) = reader.finish();
        Ok((Self { config, directory, ignored_checks, sources }, problems))
    }

    /// The configuration, if there are no problems.
    fn if_valid((loaded, problems): (Self, Vec<Invalid>)) -> Result<Self, ConfigError> {
        if problems.is_empty() { Ok(loaded) } else { Err(ConfigError::Invalid(problems)) }
    }

    /// The section `[directory]`. It stands beside [`Config`], whose fields are fixed.
    pub fn directory(&self) -> Option<&DirectorySettings> {
        self.directory.as_ref()
    }

    /// The setting `status.ignore`: the checks that the node leaves out.
    pub fn ignored_checks(&self) -> &[String] {
        &self.ignored_checks
    }

    /// The source of the value of `field`.
    pub fn source(&self, field: &str) -> ValueSource {
        // The entries of a table of texts have the source of the table.
        let names = field.match_indices('.').map(|(end, _)| &field[..end]).chain([field]);
        names.filter_map(|name| self.sources.get(name)).next_back().cloned().unwrap_or(ValueSource::Default)
    }

    /// Every field that has a value, with the value and its source, section by section.
    ///
    /// # Errors
    /// [`ConfigError::Render`] if a path in it is not UTF-8.
    pub fn fields(&self) -> Result<Vec<(String, toml::Value, ValueSource)>, ConfigError> {
        let mut table = toml::Table::try_from(&self.config).map_err(ConfigError::Render)?;
        if let Some(directory) = &self.directory {
            table.insert(
                "directory".to_owned(),
                toml::Value::try_from(directory).map_err(ConfigError::Render)?,
            );
        }
        if !self.ignored_checks.is_empty() {
            table.insert(IGNORE.to_owned(), self.ignored_checks.clone().into());
        }
        Ok(flattened("", table)
            .into_iter()
            .map(|(field, value)| (field.clone(), value, self.source(&field)))
            .collect())
    }
}

/// The fields of `table` with their full names, then those of its sections.
fn flattened(prefix: &str, table: toml::Table) -> Vec<(String, toml::Value)> {
    let (mut fields, mut below) = (Vec::new(), Vec::new());
    for (name, value) in table {
        match value {
            toml::Value::Table(section) => below.extend(flattened(&format!("{prefix}{name}."), section)),
            value => fields.push((format!("{prefix}{name}"), value)),
        }
    }
    fields.extend(below);
    fields
}

/// The error for a text that is not TOML, with its position.
pub(super) fn syntax(text: &str, error: &toml::de::Error) -> ConfigError {
    let before = error.span().and_then(|span| text.get(..span.start)).unwrap_or_default();
    let (line, column) =
        (before.matches('\n').count() + 1, before.chars().rev().take_while(|c| *c != '\n').count() + 1);
    let says = |words: &str| error.message().contains(words);
    let problem = if says("must be quoted") {
        r#"text must be in quotes, as in name = "text""#.to_owned()
    } else if says("escaped value") || says("unicode value") {
        r#"a backslash between double quotes must be doubled, as in "CORP\\Helpdesk""#.to_owned()
    } else if says("duplicate key") {
        "this setting or section appears twice. Keep only one".to_owned()
    } else {
        format!(r#"{}. Write a section as [name], and a setting as name = "text""#, error.message())
    };
    ConfigError::Syntax(format!("line {line}, column {column}: {problem}"))
}
