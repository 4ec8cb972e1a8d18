//! The configuration of the agent on a device.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::Duration;

use strongroom_values::ids::{LOCAL_DOMAIN, MachineId, UserName};
use strongroom_values::limits::USERS_MAX;
use strongroom_values::text::Utf8;

use super::load::syntax;
use super::read::FieldReader;
use super::{ConfigError, Overrides};

/// The file that the agent reads unless it is given another.
pub const AGENT_CONFIG_FILE: &str = "/etc/strongroom/agent.toml";
const DEFAULT_PROFILE: &str = "/var/lib/strongroom-agent";

/// The settings of the agent. `docs/reference/agents.md` has their ranges and defaults.
#[derive(Debug, Clone)]
pub struct AgentSettings {
    /// Host and port of the API of each node.
    pub endpoints: Vec<String>,
    /// The nodes of this zone are preferred.
    pub zone: Option<String>,
    /// The directory of the credentials.
    pub profile: PathBuf,
    /// The directory of the state, if it is not the profile.
    pub state_dir: Option<PathBuf>,
    /// The directory for secrets, on a memory file system, if it is not the usual one.
    pub runtime_dir: Option<PathBuf>,
    /// The name to enrol under, if it is not the host name.
    pub machine: Option<MachineId>,
    /// The users of the machine. If there are none, those at its screen are reported.
    pub users: Vec<UserName>,
    /// The volumes to take over. If there are none, the built-in ones that are in use.
    pub devices: Vec<PathBuf>,
    /// Files that open a volume, besides those in `/etc/crypttab`.
    pub unlock_key_files: Vec<PathBuf>,
    /// The age at which a key is replaced although nobody saw it.
    pub rotate_days: Option<u64>,
    /// How long a revealed key waits for a user who may know no other.
    pub recovery_days: u64,
    /// The longest time between two rounds.
    pub interval: Duration,
    /// The longest random delay before the first round.
    pub start_delay: Duration,
}

impl AgentSettings {
    /// Reads the file at `path`. Relative paths in it are relative to its directory.
    ///
    /// # Errors
    /// [`ConfigError::Read`], [`ConfigError::Syntax`], or [`ConfigError::Invalid`] with all problems.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text =
            File::open(path).map(Utf8::new).and_then(std::io::read_to_string).map_err(ConfigError::Read)?;
        Self::parse(&text, path.parent().unwrap_or(Path::new("")))
    }

    fn parse(text: &str, base_dir: &Path) -> Result<Self, ConfigError> {
        let table = text.parse().map_err(|error| syntax(text, &error))?;
        let mut reader = FieldReader::new(table, Overrides::default(), base_dir);
        let paths = |texts: Vec<String>| texts.iter().map(|text| base_dir.join(text)).collect();
        let users = reader.texts("users");
        if users.len() > USERS_MAX {
            reader.refuse("users", format!("The list is too long. List at most {USERS_MAX} users."));
        }
        let user = |text: &str| UserName::typed(text, Some(LOCAL_DOMAIN));
        let settings = Self {
            endpoints: reader.texts("endpoints"),
            zone: reader.text("zone"),
            profile: reader.path("profile").unwrap_or_else(|| DEFAULT_PROFILE.into()),
            state_dir: reader.path("state_dir"),
            runtime_dir: reader.path("runtime_dir"),
            machine: reader
                .text("machine")
                .and_then(|text| reader.checked("machine", text, MachineId::called)),
            users: users.into_iter().filter_map(|text| reader.checked("users", text, user)).collect(),
            devices: paths(reader.texts("devices")),
            unlock_key_files: paths(reader.texts("unlock_key_files")),
            rotate_days: reader.optional_number("rotate_days", 1..=3_650),
            recovery_days: reader.number("recovery_days", 0..=30, 3),
            interval: Duration::from_secs(60 * reader.number("interval_minutes", 1..=1_440, 90)),
            start_delay: Duration::from_secs(reader.number("start_delay_seconds", 0..=3_600, 120)),
        };
        let (problems, _) = reader.finish();
        if problems.is_empty() { Ok(settings) } else { Err(ConfigError::Invalid(problems)) }
    }

    /// The directory of the state.
    pub fn state_dir(&self) -> &Path {
        self.state_dir.as_ref().unwrap_or(&self.profile)
    }
}

impl Default for AgentSettings {
    fn default() -> Self {
        Self::parse("", Path::new("")).expect("every setting has a default")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_is_valid_with_and_without_its_optional_lines() {
        let example = include_str!("../../cluster/agent/agent.toml");
        assert_eq!(AgentSettings::parse(example, Path::new("")).unwrap().rotate_days, None);
        let all = example.replace("\n#r", "\nr").replace("\n#u", "\nu");
        assert_eq!(AgentSettings::parse(&all, Path::new("")).unwrap().rotate_days, Some(180));
    }

    #[test]
    fn all_problems_are_named_at_once() {
        let error = AgentSettings::parse("rotate_days = 0\nendpoint = 'a:1'\nusers = 7", Path::new(""))
            .unwrap_err()
            .to_string();
        let fields: Vec<_> = error.lines().filter_map(|line| line.split(':').next()).collect();
        assert_eq!(fields, ["endpoint", "rotate_days", "users"]);
    }
}
