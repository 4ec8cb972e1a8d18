//! Where an export stands, and the file that remembers it for `--cursor`.

use std::path::Path;
use std::{fs, io};

use data_encoding::HEXLOWER;
use serde::{Deserialize, Serialize};
use strongroom_trail::ChainHead;
use strongroom_values::ids::ClusterId;

use super::file::unreadable;
use crate::output::shown_path;
use crate::whole_file::{IfExists, WholeFile};
use crate::{Exit, Failure};

/// The last record that was exported.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Cursor {
    pub sequence: u64,
    /// Unknown after `--after`.
    pub hash: Option<[u8; 32]>,
    /// The cluster that it came from. A restore makes a new one.
    pub cluster: Option<ClusterId>,
}

/// The content of the file.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StoredCursor {
    seq: u64,
    hash: String,
    cluster: Option<ClusterId>,
}

impl Cursor {
    pub fn at(head: ChainHead, cluster: Option<ClusterId>) -> Self {
        Self { sequence: head.sequence, hash: Some(head.hash), cluster }
    }

    /// The cursor in the file at `path`; `None` if there is no file yet.
    pub fn load(path: &Path) -> Result<Option<Self>, Failure> {
        // Before anything is exported: if the cursor could not be saved, every run would repeat the records.
        WholeFile::prepare("--cursor", path, IfExists::Replace)?;
        let bytes = match fs::read(path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| unreadable(path, &error))?,
        };
        let cursor = serde_json::from_slice(&bytes).ok().and_then(|StoredCursor { seq, hash, cluster }| {
            let hash = HEXLOWER.decode(hash.as_bytes()).ok()?.try_into().ok()?;
            Some(Self::at(ChainHead { sequence: seq, hash }, cluster))
        });
        cursor.map(Some).ok_or_else(|| {
            Failure::new(
                Exit::Invalid,
                format!("--cursor: {} is not a cursor file of `strongroom audit export`", shown_path(path)),
            )
            .with_hint(
                "to write the records to a file, use --append FILE instead. --cursor is optional: it names \
                 a small separate file in which the export remembers where it stopped. Give it the file of \
                 an earlier run, or a new name",
            )
        })
    }

    pub fn save(&self, path: &Path) -> Result<(), Failure> {
        let hash = HEXLOWER.encode(&self.hash.unwrap_or_default());
        let text = serde_json::json!(StoredCursor { seq: self.sequence, hash, cluster: self.cluster });
        WholeFile::prepare("--cursor", path, IfExists::Replace)?
            .write(format!("{text}\n").as_bytes())
            .map_err(|error| {
                Failure::failed(format!(
                    "cannot save the export position to the --cursor file {}: {error}. Check its permissions \
                     and the free disk space",
                    shown_path(path)
                ))
            })
    }
}
