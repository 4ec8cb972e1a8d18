//! The files of a node on this host, while `setup` or `join` makes them.
//!
//! Three states survive a kill:
//!
//! | `node.toml` | `unfinished.json` | meaning |
//! |---|---|---|
//! | missing | missing | no node; data that is found belongs to somebody else |
//! | missing | exists | the data is that of the command in the note, which can go on with it |
//! | exists | exists | the data is complete, and is never made again; `setup` may still owe the profile and the token |
//! | exists | missing | the command has finished |
//!
//! A run that fails removes what it has made itself, until [`Host::keep`]. The installer's journal does not fit
//! here: it also takes back a run that was killed, and by then the cluster may have admitted the node.

use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use strongroom_config::Config;
use strongroom_store::aside;
use strongroom_store::directory::DataDir;
use strongroom_store::staging::discard;
use strongroom_util::error::chain;
use strongroom_util::shell;
use strongroom_values::ids::{ClusterName, NodeId};

use super::settings::{Addresses, HostFlags};
use super::systemd;
use crate::host::tpm::SEALED_IDENTITY;
use crate::whole_file::{IfExists, WholeFile};
use crate::{Exit, Failure};

const CONFIG_FILE: &str = "node.toml";
const NOTE_FILE: &str = "unfinished.json";
/// The only entry of an empty file system.
const LOST_AND_FOUND: &str = "lost+found";

/// This host, locked against another `setup` or `join`.
pub(super) struct Host {
    /// The folder of the configuration.
    pub(super) dir: PathBuf,
    /// Whether systemd runs the node. If not, everything is below `dir`.
    pub(super) is_service: bool,
    /// The file of the node's identity, if it is kept apart from the data.
    node_key: Option<PathBuf>,
    /// What a failure removes, the last first. `None` once the node must stay.
    made: Option<Vec<Made>>,
    lock: File,
}

/// Something that this run has made.
enum Made {
    File(PathBuf),
    /// It is removed only if it is empty.
    Folder(PathBuf),
    /// The entries of a folder that had none.
    Contents(PathBuf),
    Service,
}

/// What the data is being made for. Only the same work may go on with it.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Work {
    pub(super) cluster: ClusterName,
    /// The address of the API.
    pub(super) address: String,
    pub(super) purpose: Purpose,
    /// As in [`Host`]. The data cannot be opened with an identity in another file.
    node_key: Option<PathBuf>,
    /// The administrator has a profile. People may have revoked it since, so no later run makes another.
    #[serde(default)]
    has_administrator: bool,
}

impl Work {
    pub(super) fn owes_administrator(&self) -> bool {
        self.purpose != Purpose::Join && !self.has_administrator
    }
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Purpose {
    Create { offline_recipient: String },
    Restore { digest: String, is_copy: bool },
    Join,
}

impl Host {
    /// Locks `--dir`, or the configuration folder of the service.
    pub(super) fn open(HostFlags { dir, node_key, .. }: &HostFlags) -> Result<Self, Failure> {
        let is_service = dir.is_none();
        if is_service {
            if node_key.is_some() {
                return Err(Failure::new(Exit::Invalid, "--node-key needs --dir")
                    .with_hint("give --dir DIR, or leave out --node-key to set up the service"));
            }
            systemd::check_usable()?;
        }
        let dir = dir.as_deref().unwrap_or(Path::new(systemd::CONFIG_DIR));
        let unusable = |error| {
            Failure::new(
                Exit::Invalid,
                format!(
                    "cannot use the configuration directory {}: {error}. Check its permissions, or give \
                     another with --dir",
                    dir.display()
                ),
            )
        };
        let dir = std::path::absolute(dir).map_err(unusable)?;
        let node_key =
            node_key.as_ref().map(|file| std::path::absolute(file).map_err(failed_at(file))).transpose()?;
        let made = create_folder(&dir, if is_service { 0o755 } else { 0o700 }).map_err(unusable)?;
        // The folder itself is locked, because a lock file would be left behind.
        let lock = File::open(&dir).map_err(unusable)?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Failure::new(
                Exit::Unavailable,
                "another `strongroom setup` or `strongroom join` is running on this host",
            )
            .with_hint("try again when it has finished"),
            TryLockError::Error(error) => unusable(error),
        })?;
        Ok(Self { dir, is_service, node_key, made: Some(made), lock })
    }

    pub(super) fn work(&self, cluster: &ClusterName, at: &Addresses, purpose: Purpose) -> Work {
        let (cluster, node_key) = (cluster.clone(), self.node_key.clone());
        Work { cluster, address: at.api(), purpose, node_key, has_administrator: false }
    }

    pub(super) fn config_path(&self) -> PathBuf {
        self.dir.join(CONFIG_FILE)
    }

    pub(super) fn data_dir(&self) -> PathBuf {
        if self.is_service { systemd::DATA_DIR.into() } else { self.dir.join("data") }
    }

    /// The command that starts the node.
    pub(super) fn start_command(&self) -> String {
        shell::command("strongroom server --config {}", &[&self.config_path().display()])
    }

    /// The configuration of the node that this host has already.
    pub(super) fn existing(&mut self) -> Result<Option<Config>, Failure> {
        let path = self.config_path();
        if path.symlink_metadata().is_err() {
            return Ok(None);
        }
        self.keep();
        let shown = path.display();
        let config = Config::load(&path)
            .map_err(|error| Failure::new(Exit::Invalid, format!("{shown}: {}", chain(&error))))?;
        if !config.tls.is_from_cluster() {
            return Err(conflict(format!(
                "this host already has a node that uses your own certificate files, configured in {shown}"
            ))
            .with_hint(
                "to switch that cluster to a built-in CA, use `strongroom cert adopt`. To set up a new \
                 node, move the configuration file away",
            ));
        }
        if !strongroom_store::directory::holds_data(&config.data_dir) {
            let data_dir = config.data_dir.display();
            return Err(conflict(format!(
                "a node is configured in {shown}, but its data directory {data_dir} is empty or missing"
            ))
            .with_hint(format!(
                "mount the data disk. To set up a new node instead, {}",
                self.how_to_clear()
            )));
        }
        Ok(Some(config))
    }

    /// What to do before this host can become another node.
    pub(super) fn how_to_clear(&self) -> String {
        let mut paths = vec![self.config_path(), self.data_dir()];
        paths.extend(self.leftovers());
        let paths: Vec<_> = paths.iter().map(|path| shell::word(path.display())).collect();
        format!("stop the old node, and move these to another place: {}", paths.join(" "))
    }

    /// Files of another node that a new one would use.
    pub(super) fn leftovers(&self) -> impl Iterator<Item = PathBuf> {
        let sealing = systemd::sealing_files().filter(|_| self.is_service);
        sealing.chain([self.dir.join("tls/ca.crt")]).chain(self.node_key.clone()).filter(|path| path.exists())
    }

    /// The work of a run that was interrupted.
    pub(super) fn unfinished(&self) -> Result<Option<Work>, Failure> {
        unfinished_in(&self.dir)
    }

    /// Notes that `work` has made its administrator.
    pub(super) fn note_administrator(&self, work: Work) -> Result<(), Failure> {
        DataDir::write_file(&self.dir.join(NOTE_FILE), &Work { has_administrator: true, ..work })
            .map_err(|error| Failure::failed(chain(&error)))
    }

    /// Whether the data directory holds anything.
    pub(super) fn has_data(&self) -> Result<bool, Failure> {
        let path = self.data_dir();
        Ok(!entries(&path).map_err(failed_at(&path))?.is_empty())
    }

    /// Checks that the host is free for `work`, or that an earlier run of it was interrupted. Changes nothing.
    pub(super) fn check_free(&self, work: Option<&Work>) -> Result<(), Failure> {
        let data_dir = self.data_dir();
        let shown = data_dir.display();
        match (self.unfinished()?, self.has_data()?) {
            (Some(begun), true) if work.is_some_and(|work| *work != begun) => {
                let Work { cluster, address, purpose, .. } = begun;
                let command = match purpose {
                    Purpose::Create { offline_recipient } => format!("setup for {offline_recipient}"),
                    Purpose::Restore { digest, .. } => {
                        format!("restore of the data with digest {digest:.12}")
                    }
                    Purpose::Join => "join".to_owned(),
                };
                let what = format!(
                    "the directory {shown} contains an interrupted {command}, for cluster {cluster} at \
                     {address}"
                );
                Err(conflict(what).with_hint(
                    "run that command again with the same options to finish it, or move the directory away",
                ))
            }
            (Some(_), _) => Ok(()),
            (None, true) => Err(conflict(format!(
                "the data directory {shown} is not empty, and a new node needs an empty one"
            ))
            .with_hint(
                "move the directory away, but keep it: `strongroom salvage` can recover keys from an old \
                 node's data",
            )),
            (None, false) => match self.leftovers().next() {
                Some(path) => Err(conflict(format!(
                    "the file {} was left by an earlier node on this host",
                    path.display()
                ))
                .with_hint("move the file away, and keep it for as long as you keep that node's data")),
                None => Ok(()),
            },
        }
    }

    /// A new identity that is sealed to the TPM. `None` if it is to be a plain file, or an interrupted run has chosen.
    pub(super) fn seal_identity(&self, flags: &HostFlags) -> Result<Option<Vec<u8>>, Failure> {
        if !self.is_service || flags.no_tpm || self.is_sealed() || self.has_data()? {
            return Ok(None);
        }
        systemd::seal_new_identity(false)
    }

    /// Notes that `work` begins, and stores the `sealed` identity.
    pub(super) fn begin(&mut self, work: &Work, sealed: Option<Vec<u8>>) -> Result<(), Failure> {
        self.check_free(Some(work))?;
        if self.has_data()? {
            self.keep();
            return Ok(());
        }
        let note = serde_json::to_vec_pretty(work).map_err(|error| Failure::failed(error.to_string()))?;
        self.write(&self.dir.join(NOTE_FILE), &note, 0o600)?;
        let backups = Some(self.dir.join("backups")).filter(|path| !self.is_service && !path.exists());
        for folder in backups.into_iter().chain([self.data_dir()]) {
            self.create_folder(&folder, 0o700)?;
            self.note(Made::Contents(folder));
        }
        if let Some(file) = self.node_key.clone().filter(|file| !file.exists()) {
            self.create_folder(strongroom_util::private_file::directory_of(&file), 0o700)?;
            self.note_file(&file);
        }
        if let Some(sealed) = sealed.filter(|_| !self.is_sealed()) {
            self.write(Path::new(SEALED_IDENTITY), &sealed, 0o600)?;
        }
        Ok(())
    }

    /// Whether the node's identity is sealed to the TPM.
    pub(super) fn is_sealed(&self) -> bool {
        self.is_service && Path::new(SEALED_IDENTITY).exists()
    }

    /// Where the node's identity is, for a person.
    pub(super) fn identity_text(&self) -> &'static str {
        match self.is_sealed() {
            true => "sealed to the TPM",
            false => {
                "not sealed to a TPM; `strongroom status` shows whether a copy of the disk\ncan decrypt the \
                 keys"
            }
        }
    }

    /// The configuration of a new node, which is not written yet.
    pub(super) fn draft(&self, cluster: &ClusterName, id: NodeId, at: &Addresses) -> Result<Draft, Failure> {
        let (data_dir, backups) =
            if self.is_service { (systemd::DATA_DIR, systemd::BACKUPS) } else { ("data", "backups") };
        let identity = match &self.node_key {
            Some(file) => format!("\n[identity]\nnode_key = {}\n", serde_json::json!(file.to_string_lossy())),
            None if self.is_sealed() => systemd::IDENTITY_SECTION.to_owned(),
            None => String::new(),
        };
        let zone = at.zone.as_ref().map(|zone| format!("zone = {zone:?}\n")).unwrap_or_default();
        let text = format!(
            "# docs/reference/settings.md has every setting.\n\
             cluster = \"{cluster}\"\nnode_id = {id}\n{zone}data_dir = \"{data_dir}\"\n\n{}\n\
             [backup]\nfolder = \"{backups}\"\nevery = \"6h\"\nkeep = 7\ndrill_every = \"7d\"\n{identity}",
            at.sections()
        );
        let config = Config::parse(&text, &self.dir);
        Ok(Draft { config: config.map_err(|error| Failure::new(Exit::Invalid, chain(&error)))?, text })
    }

    /// Declares the data complete, and gives it to the service.
    pub(super) fn commit(&mut self, draft: Draft) -> Result<Config, Failure> {
        if self.is_service {
            systemd::give_data_to_service()?;
            self.create_folder(Path::new(systemd::DROP_INS), 0o755)?;
            for (path, text) in systemd::drop_ins(self.is_sealed()) {
                self.write(&path, text.as_bytes(), 0o644)?;
            }
        }
        self.write(&self.config_path(), draft.text.as_bytes(), 0o644)?;
        Ok(draft.config)
    }

    /// Enables the service, starts it, and waits until it serves.
    pub(super) fn start_service(&mut self) -> Result<(), Failure> {
        self.note(Made::Service);
        systemd::start()
    }

    /// Writes a file whole, with exactly this mode.
    pub(super) fn write(&mut self, path: &Path, content: &[u8], mode: u32) -> Result<(), Failure> {
        let is_new = path.symlink_metadata().is_err();
        let mut file = WholeFile::prepare("file", path, IfExists::Replace)?;
        if is_new {
            self.note_file(path);
        }
        let permitted = file.unfinished().as_file().set_permissions(Permissions::from_mode(mode));
        permitted.and_then(|()| file.write(content)).map_err(failed_at(path))
    }

    /// Notes that this run has made a file that the data depends on. An undo that is interrupted must leave it.
    pub(super) fn note_lasting_file(&mut self, path: &Path) {
        if let Some(all) = &mut self.made {
            let after_folders = all.iter().take_while(|made| matches!(made, Made::Folder(_))).count();
            all.insert(after_folders, Made::File(path.to_owned()));
        }
    }

    /// Notes that this run has made a file.
    fn note_file(&mut self, path: &Path) {
        self.note(Made::File(path.to_owned()));
    }

    /// Makes a folder that a failure removes with all that is in it, unless it exists already.
    pub(super) fn create_own_folder(&mut self, path: &Path) -> Result<(), Failure> {
        if !path.exists() {
            self.create_folder(path, 0o700)?;
            self.note(Made::Contents(path.to_owned()));
        }
        Ok(())
    }

    /// From now on a failure removes nothing: the node may hold a key, or be known to the cluster.
    pub(super) fn keep(&mut self) {
        self.made = None;
    }

    /// Ends a trial run, which has made at most the folder of the configuration.
    pub(super) fn leave(self) {
        self.made.iter().flatten().rev().for_each(|made| drop(made.undo()));
    }

    /// Ends the run. After a failure it removes what it has made, or else says how to go on.
    pub(super) fn end<T>(self, outcome: Result<T, Failure>) -> Result<T, Failure> {
        let note = self.dir.join(NOTE_FILE);
        let failure = match outcome {
            Ok(done) => {
                // If a power cut brought the note back, the next `setup` would act as the first one.
                let _ = fs::remove_file(note).and_then(|()| self.lock.sync_all());
                return Ok(done);
            }
            Err(failure) => failure,
        };
        let state = match self.made.map(|made| made.iter().rev().try_for_each(Made::undo)) {
            Some(Ok(())) => "Nothing was changed".to_owned(),
            Some(Err(error)) => format!("The changes could not be rolled back either: {error}"),
            None if note.exists() && failure.exit != Exit::Conflict => {
                "Run the same command again to continue".to_owned()
            }
            None => return Err(failure),
        };
        if failure.message.to_lowercase().contains(&state.to_lowercase()) {
            return Err(failure);
        }
        Err(Failure { message: format!("{}. {state}", failure.message.trim_end_matches('.')), ..failure })
    }

    fn create_folder(&mut self, path: &Path, mode: u32) -> Result<(), Failure> {
        create_folder(path, mode).map_err(failed_at(path))?.into_iter().for_each(|made| self.note(made));
        Ok(())
    }

    fn note(&mut self, made: Made) {
        if let Some(all) = &mut self.made {
            all.push(made);
        }
    }
}

/// A configuration, and the text of its file.
pub(super) struct Draft {
    pub(super) config: Config,
    text: String,
}

impl Made {
    fn undo(&self) -> Result<(), String> {
        let remove = |path: &PathBuf| discard(path).map_err(|error| chain(&error));
        match self {
            Self::File(path) => remove(path),
            Self::Folder(path) => {
                // This fails if somebody else has put something there, and then it must stay.
                let _ = fs::remove_dir(path);
                Ok(())
            }
            Self::Contents(path) => {
                entries(path).map_err(|error| failed_at(path)(error).message)?.iter().try_for_each(remove)
            }
            Self::Service => systemd::stop().map_err(|failure| failure.message),
        }
    }
}

/// The work of an interrupted run, in the folder of the configuration.
pub(super) fn unfinished_in(dir: &Path) -> Result<Option<Work>, Failure> {
    DataDir::read_file(&dir.join(NOTE_FILE)).map_err(|error| Failure::failed(chain(&error)))
}

/// Makes the missing folders of `path`, and returns them, the outermost first.
fn create_folder(path: &Path, mode: u32) -> io::Result<Vec<Made>> {
    let mut missing: Vec<_> = path.ancestors().take_while(|folder| !folder.exists()).collect();
    missing.retain(|folder| !folder.as_os_str().is_empty());
    fs::create_dir_all(path)?;
    for folder in &missing {
        // The umask may have cleared bits.
        fs::set_permissions(folder, Permissions::from_mode(mode))?;
        // Without this, a power cut could lose the folder with a node that the cluster has admitted.
        File::open(strongroom_util::private_file::directory_of(folder))?.sync_all()?;
    }
    Ok(missing.into_iter().rev().map(|folder| Made::Folder(folder.to_owned())).collect())
}

/// The entries of a folder that may be missing, or the root of a file system. Data that a restore has moved aside
/// is not among them, so it is never in the way and never removed.
fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let all = match fs::read_dir(folder) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        all => all?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?,
    };
    let aside = aside::folders(folder);
    // Moving data aside leaves the lock behind.
    let is_left = |path: &PathBuf| aside.contains(path) || (!aside.is_empty() && path.ends_with("lock"));
    Ok(all.into_iter().filter(|path| !path.ends_with(LOST_AND_FOUND) && !is_left(path)).collect())
}

pub(super) fn conflict(message: String) -> Failure {
    Failure::new(Exit::Conflict, message)
}

fn failed_at(path: &Path) -> impl Fn(io::Error) -> Failure {
    move |error| {
        Failure::failed(format!(
            "cannot access {}: {error}. Check its permissions, and that its disk is writable and has free \
             space",
            path.display()
        ))
    }
}
