//! The files of an installed PowerShell module, the second Windows agent of releases up to 0.4.0.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use strongroom_protocol::proto::DeviceCertificate;
use strongroom_values::text::Utf8;

use super::remove_file;
use crate::error::AgentErrorKind::Failed;
use crate::error::{AgentError, at};

const CONFIG_FILE: &str = "agent.json";
const CERTIFICATES_FILE: &str = "certificates.json";
const STATE_FILE: &str = "agent-state.json";
/// The module's configuration in the program's profile, once the program has taken over.
const INHERITED_FILE: &str = "module.json";
const FILE_MAX_BYTES: u64 = 1024 * 1024;

/// The folder of a module that has not been taken over.
pub struct Module(PathBuf);

/// What the module was installed with.
#[derive(Debug, Default, Deserialize)]
pub struct ModuleConfig {
    /// The name under which it enrols.
    pub machine: Option<String>,
    /// Its certificate in `LocalMachine\My`, if it does not enrol. Empty if it does.
    pub thumbprint: Option<String>,
    /// `-RotateDays`; 0 is never.
    pub rotate_days: Option<u64>,
}

/// PowerShell writes a list of one item as that item in some cases.
#[derive(Deserialize)]
#[serde(untagged)]
enum List<T> {
    Many(Vec<T>),
    One(T),
}

impl Module {
    /// The module in `folder`, if one is installed there.
    pub fn in_folder(folder: PathBuf) -> Result<Option<Self>, AgentError> {
        let is_installed = folder.join(CONFIG_FILE).try_exists().map_err(at(&folder))?;
        Ok(is_installed.then_some(Self(folder)))
    }

    /// Its folder.
    pub fn folder(&self) -> &Path {
        &self.0
    }

    /// Its configuration.
    pub fn config(&self) -> Result<ModuleConfig, AgentError> {
        read(&self.0.join(CONFIG_FILE))
    }

    /// Its own certificates, which are none unless it has enrolled, and the CAs of the nodes.
    pub fn certificates(&self) -> Result<DeviceCertificate, AgentError> {
        #[derive(Default, Deserialize)]
        struct Stored {
            certificates: Option<List<String>>,
            authorities: Option<List<String>>,
        }
        let path = self.0.join(CERTIFICATES_FILE);
        let decode = |list| {
            let all = items(list).into_iter().map(|text: String| BASE64.decode(text.as_bytes()));
            all.collect::<Result<_, _>>().map_err(|_| damaged(&path))
        };
        let Stored { certificates, authorities } = read(&path)?;
        Ok(DeviceCertificate { certificates: decode(certificates)?, authorities: decode(authorities)? })
    }

    /// The drives that it was ordered to encrypt, and has not begun with. A damaged state has none.
    pub fn waiting_orders(&self) -> Vec<String> {
        #[derive(Default, Deserialize)]
        struct State {
            volumes: Option<List<serde_json::Value>>,
        }
        let State { volumes } = read(&self.0.join(STATE_FILE)).unwrap_or_default();
        let waiting = items(volumes).into_iter().filter(|volume| volume["encrypt"].is_object());
        waiting.filter_map(|volume| Some(volume["device"].as_str()?.to_owned())).collect()
    }

    /// Ends the module for good, and keeps its configuration in `profile`. The caller holds the module's lock.
    pub fn retire(self, profile: &Path) -> Result<(), AgentError> {
        // A command that waits for the lock has read the configuration already. Without the CAs it reaches no node, and
        // so changes no volume.
        remove_file(&self.0.join(CERTIFICATES_FILE))?;
        remove_file(&self.0.join(crate::ENROLMENT_KEY_FILE))?;
        // The last step: until it is done, the take-over is repeated.
        std::fs::rename(self.0.join(CONFIG_FILE), profile.join(INHERITED_FILE)).map_err(at(&self.0))
    }
}

impl ModuleConfig {
    /// The configuration of the module that the program in `profile` has replaced. It is empty if there was no module.
    pub fn inherited(profile: &Path) -> Result<Self, AgentError> {
        read(&profile.join(INHERITED_FILE))
    }
}

fn items<T>(list: Option<List<T>>) -> Vec<T> {
    match list {
        Some(List::Many(items)) => items,
        Some(List::One(item)) => vec![item],
        None => Vec::new(),
    }
}

fn read<T: DeserializeOwned + Default>(path: &Path) -> Result<T, AgentError> {
    match File::open(path).and_then(|file| io::read_to_string(Utf8::new(file).take(FILE_MAX_BYTES))) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        text => serde_json::from_str(&text.map_err(at(path))?).map_err(|_| damaged(path)),
    }
}

fn damaged(path: &Path) -> AgentError {
    Failed.because(format!(
        "the PowerShell module's file {} is damaged, so the agent cannot read the settings that it takes \
         over from the module. Restore the file from a backup, or correct its JSON, and try again",
        path.display()
    ))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_retired_module_leaves_its_settings_and_cannot_reach_a_node() {
        let [folder, profile] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let write = |name, text| fs::write(folder.path().join(name), text).unwrap();
        let find = || Module::in_folder(folder.path().to_owned()).unwrap();
        assert!(find().is_none());
        write(
            CONFIG_FILE,
            r#"{"endpoints": ["a:7443"], "machine": "PC-1", "thumbprint": "", "rotate_days": 30}"#,
        );
        write(CERTIFICATES_FILE, r#"{"certificates": ["AQ==", "Ag=="], "authorities": "Aw=="}"#);
        write(
            STATE_FILE,
            r#"{"volumes": [{"device": "C:", "encrypt": null}, {"device": "D:", "encrypt": {}}]}"#,
        );

        let module = find().unwrap();
        let DeviceCertificate { certificates, authorities } = module.certificates().unwrap();
        assert_eq!((certificates, authorities), (vec![vec![1], vec![2]], vec![vec![3]]));
        assert_eq!(module.waiting_orders(), ["D:"]);
        assert_eq!(ModuleConfig::inherited(profile.path()).unwrap().rotate_days, None);

        module.retire(profile.path()).unwrap();
        assert!(find().is_none() && !folder.path().join(CERTIFICATES_FILE).exists());
        assert_eq!(ModuleConfig::inherited(profile.path()).unwrap().rotate_days, Some(30));
    }
}
