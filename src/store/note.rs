//! A note in the data directory that must outlive a restart.
//!
//! The file is written before anything else is done about its subject, and removed only after all is done. So
//! a crash at any step leaves a node that still knows.

use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use super::StoreError;
use super::directory::DataDir;
use super::files::{read_if_present, remove_durably};

/// The content of a note.
pub trait NoteValue: Copy + Display + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Stands for a note that cannot be read: it was written for a reason.
    const UNREADABLE: Self;
}

/// A note, on disk and in memory. Clones share it.
#[derive(Debug, Clone)]
pub struct Note<T>(Arc<SharedNote<T>>);

#[derive(Debug)]
struct SharedNote<T> {
    current: watch::Sender<Option<T>>,
    path: PathBuf,
}

impl<T: NoteValue> Note<T> {
    /// Reads the note at `path`, if there is one.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let found = read_if_present(path)?;
        let found = found.map(|bytes| serde_json::from_slice(&bytes).unwrap_or(T::UNREADABLE));
        if let Some(found) = &found {
            tracing::error!(
                why = %found,
                "a fault that this node found before its restart is still unresolved. Follow the advice in \
                 `strongroom status`"
            );
        }
        Ok(Self(Arc::new(SharedNote { current: watch::Sender::new(found), path: path.to_owned() })))
    }

    /// The content; `None` for a healthy node.
    pub fn current(&self) -> Option<T> {
        *self.0.current.borrow()
    }

    /// Writes the note, replacing an earlier one. It takes effect even if the write fails, but then it does
    /// not outlive this process.
    pub fn set(&self, noted: T) -> Result<(), StoreError> {
        self.0.current.send_replace(Some(noted));
        DataDir::write_file(&self.0.path, &noted)
    }

    /// Removes the note: the node is healthy again.
    ///
    /// # Errors
    /// [`StoreError::Io`] if the file cannot be removed: then the note stays in force.
    pub fn lift(&self) -> Result<(), StoreError> {
        // If a power loss brought the note back, the node would be repaired without need.
        remove_durably(&self.0.path)?;
        self.0.current.send_replace(None);
        Ok(())
    }

    /// Resolves when there is no note.
    pub async fn lifted(&self) {
        self.until(Option::is_none).await;
    }

    /// Resolves when the content is as wanted.
    pub async fn until(&self, is_wanted: impl FnMut(&Option<T>) -> bool) {
        let mut current = self.0.current.subscribe();
        // The sender lives as long as this handle.
        drop(current.wait_for(is_wanted).await);
    }
}
