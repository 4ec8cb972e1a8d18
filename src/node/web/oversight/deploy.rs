//! What a computer needs to join: the files to download, and the install lines with the addresses of this cluster.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use axum::response::Response;
use futures_util::stream::{StreamExt as _, iter, try_unfold};
use strongroom_domain::callers::Operation;
use strongroom_protocol::tls::pem;
use strongroom_util::task::spawn_blocking;

use super::Overseer;
use super::download::download;
use crate::service::ServiceError;

/// The folder of the files for Windows.
pub const WINDOWS_FOLDER: &str = "/usr/share/strongroom/windows";
/// The only files of that folder that are served. Each is downloaded under the last part of its path.
const WINDOWS_FILES: [&str; 4] =
    ["strongroom.msi", "strongroom.exe", "Strongroom.admx", "en-US/Strongroom.adml"];
/// Most bytes of a file in memory at once.
const PIECE_BYTES: u64 = 256 * 1024;

const MBAM_EXPORT: &[u8] = include_bytes!("../../../../cluster/mbam/Export-MbamKeys.ps1");
const AGENT_ENROL: &str =
    r#""%ProgramW6432%\Strongroom Agent\strongroom.exe" agent enrol --key-file rollout.key"#;

pub struct Deployment {
    /// The API addresses of the nodes.
    endpoints: Vec<String>,
    /// DER.
    authorities: Vec<Vec<u8>>,
    /// The files for Windows that this node has.
    files: Vec<PathBuf>,
}

impl Deployment {
    pub async fn read(by: Overseer<'_>) -> Result<Self, ServiceError> {
        let directory = by.service().directory_for_devices(&by.caller(Operation::ReadCompliance))?;
        // People paste these lines into a shell of root, and each node chooses its own address.
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || ":._-[]".contains(letter);
        Ok(Self {
            endpoints: directory
                .endpoints
                .into_iter()
                .filter(|address| address.chars().all(is_plain))
                .collect(),
            authorities: directory.authorities,
            files: spawn_blocking(windows_files).await.map_err(unread)?,
        })
    }

    pub fn has(&self, name: &str) -> bool {
        self.path_of(name).is_some()
    }

    pub fn lacks_files(&self) -> bool {
        self.files.len() < WINDOWS_FILES.len()
    }

    /// The setting `Endpoints` of the Windows agent.
    pub fn endpoints(&self) -> String {
        self.endpoints.join(",")
    }

    /// For `cmd.exe`, which does not wait for `msiexec` by itself outside a script. `&&` would take exit code 3010 for a failure.
    pub fn windows_line(&self) -> String {
        format!("start /wait {} & {AGENT_ENROL} && del rollout.key", self.msiexec())
    }

    /// The lines of `install.cmd`. Exit code 3010 is a success.
    pub fn intune_script(&self) -> [String; 3] {
        [
            format!("{} DIRECTORYBACKUP=entra", self.msiexec()),
            "if %errorlevel% neq 0 if %errorlevel% neq 3010 exit /b %errorlevel%".to_owned(),
            AGENT_ENROL.to_owned(),
        ]
    }

    /// The file that an enrolled Windows computer has. Intune installs again until it finds it.
    pub fn certificate_file(&self) -> &'static str {
        r"%ProgramFiles%\Strongroom Agent\data\client.crt"
    }

    /// For Debian's packages, and for RPM.
    pub fn linux_lines(&self) -> [String; 2] {
        ["apt install -y ./strongroom-agent_*.deb", "dnf install -y ./strongroom-agent-*.rpm"]
            .map(|install| self.linux_line(install))
    }

    fn linux_line(&self, install: &str) -> String {
        format!(
            "{install} && (test -e /etc/strongroom/agent.toml || echo 'endpoints = [\"{}\"]' > /etc/strongroom/agent.toml) \
             && install -D -m 600 rollout.key /var/lib/strongroom-agent/enrolment.key && rm rollout.key \
             && systemctl enable --now strongroom-agent",
            self.endpoints.join("\", \"")
        )
    }

    /// Sends `ca.crt`, `install.cmd`, the export script for MBAM, or one of [`WINDOWS_FILES`].
    pub async fn send(self, by: Overseer<'_>, name: &str) -> Result<Response, ServiceError> {
        let whole = |content: Vec<u8>| iter([Ok((content, true))]).boxed();
        let pieces = match name {
            "ca.crt" => whole(pem(&self.authorities)),
            "install.cmd" => whole((self.intune_script().join("\r\n") + "\r\n").into_bytes()),
            "Export-MbamKeys.ps1" => whole(MBAM_EXPORT.to_vec()),
            _ => {
                let path = self
                    .path_of(name)
                    .ok_or_else(|| {
                        ServiceError::not_found(
                            "this node has no installation file with this name. Reload the page to see the \
                     available downloads",
                        )
                    })?
                    .clone();
                let file = spawn_blocking(move || File::open(path)).await.map_err(unread)?.map_err(unread)?;
                try_unfold(file, |file| async move {
                    spawn_blocking(move || next_piece(file)).await.map_err(unread)?.map(Some).map_err(unread)
                })
                .boxed()
            }
        };
        download(by, name, pieces).await
    }

    fn msiexec(&self) -> String {
        format!("msiexec /i strongroom.msi /qn ENDPOINTS=\"{}\"", self.endpoints())
    }

    fn path_of(&self, name: &str) -> Option<&PathBuf> {
        self.files.iter().find(|path| path.file_name().is_some_and(|own| own == name))
    }
}

/// A program in `PREFIX/bin`, as from the archive, looks below its own prefix first.
fn windows_files() -> Vec<PathBuf> {
    let program = std::env::current_exe().unwrap_or_default();
    let own = program.ancestors().nth(2).map(|prefix| prefix.join("share/strongroom/windows"));
    let folders = || own.as_deref().into_iter().chain([Path::new(WINDOWS_FOLDER)]);
    let find = |file: &&str| folders().map(|folder| folder.join(file)).find(|path| path.is_file());
    WINDOWS_FILES.iter().filter_map(find).collect()
}

/// The next piece, whether it is the last, and the file again.
fn next_piece(file: File) -> io::Result<((Vec<u8>, bool), File)> {
    let mut piece = Vec::new();
    let read = (&file).take(PIECE_BYTES).read_to_end(&mut piece)?;
    Ok(((piece, (read as u64) < PIECE_BYTES), file))
}

fn unread(error: impl std::fmt::Display) -> ServiceError {
    ServiceError::internal(format!(
        "the node cannot read the installation file for Windows: {error}. Download it again. If that fails \
         too, check the file and the disk on the node"
    ))
}
