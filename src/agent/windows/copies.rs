//! Notices that the agent's folder was copied with an image. All copies would be one device, and could replace each
//! other's keys.

use std::path::Path;
use std::{fs, io};

use serde::{Deserialize, Serialize};
use strongroom_protocol::tls::TlsPaths;
use strongroom_util::private_file;

use crate::error::{AgentError, at};
use crate::state::STATE_FILE;

const ORIGIN_FILE: &str = "origin.json";

/// The computer to which a profile belongs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    /// The UUID in its firmware.
    pub hardware: String,
    /// `MachineGuid`, which Sysprep replaces.
    pub installation: String,
    /// Its host name.
    pub name: String,
}

impl Origin {
    /// Empties `profile` if it is a copy from another computer than this one. Returns whether it was.
    ///
    /// Other hardware alone is a repair. The device must stay itself then, because its name is taken.
    pub fn forget_if_copied(&self, profile: &Path) -> Result<bool, AgentError> {
        let path = profile.join(ORIGIN_FILE);
        let known: Option<Self> = match fs::read(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            text => serde_json::from_slice(&text.map_err(at(&path))?).ok(),
        };
        let is_copy = match known {
            Some(known) if known == *self => return Ok(false),
            Some(known) if known.hardware != self.hardware => {
                // The record stays, because a copy may get its own name later.
                if known.installation == self.installation && known.name.eq_ignore_ascii_case(&self.name) {
                    return Ok(false);
                }
                true
            }
            // Some makers give all their boards one UUID.
            Some(known) => {
                known.installation != self.installation && !known.name.eq_ignore_ascii_case(&self.name)
            }
            None => false,
        };
        if is_copy {
            let TlsPaths { cert, key, .. } = TlsPaths::profile(profile);
            // An enrolment key that still waits stays, so that the copy can enrol under its own name.
            [cert, key, profile.join(STATE_FILE), profile.join(super::ENROLMENT_NAME_FILE)]
                .iter()
                .try_for_each(|file| super::remove_file(file))?;
        }
        // Write the record last, so that a crash does not leave the old key under the new record.
        let text = serde_json::to_vec_pretty(self).map_err(io::Error::other);
        text.and_then(|text| private_file::write(&path, &text, 0o644, true)).map_err(at(&path))?;
        Ok(is_copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the key is still there after starts on these computers: hardware, installation and name.
    fn keeps_its_key(starts: &[[&str; 3]]) -> bool {
        let dir = tempfile::tempdir().unwrap();
        let key = TlsPaths::profile(dir.path()).key;
        fs::write(&key, "").unwrap();
        for start in starts {
            let [hardware, installation, name] = start.map(str::to_owned);
            Origin { hardware, installation, name }.forget_if_copied(dir.path()).unwrap();
        }
        key.exists()
    }

    #[test]
    fn a_copy_forgets_the_key_of_its_image() {
        assert!(!keeps_its_key(&[["1", "a", "IMAGE"], ["2", "b", "IMAGE"]]));
        assert!(!keeps_its_key(&[["1", "a", "IMAGE"], ["1", "b", "PC-2"]]));
        assert!(!keeps_its_key(&[["1", "a", "IMAGE"], ["2", "a", "IMAGE"], ["2", "a", "PC-2"]]));
    }

    /// A record that cannot be read would be replaced without a word.
    #[test]
    fn the_record_of_0_2_0_is_read() {
        let record = r#"{"hardware": "1", "installation": "a", "name": "IMAGE"}"#;
        let origin: Origin = serde_json::from_str(record).unwrap();
        assert_eq!([origin.hardware, origin.installation, origin.name], ["1", "a", "IMAGE"]);
    }

    #[test]
    fn a_computer_that_is_renamed_and_then_repaired_stays_itself() {
        assert!(keeps_its_key(&[["1", "a", "PC-1"], ["1", "a", "PC-2"], ["2", "a", "pc-2"]]));
    }
}
