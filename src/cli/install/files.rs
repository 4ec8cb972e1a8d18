//! The list of installed files, for the installer, the Debian package and the archive.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use self::FileSource::{Generated, Program, Text};

pub(super) const PROGRAM: &str = "/usr/bin/strongroom";
pub(super) const CONFIGURATION: &str = "/etc/strongroom";
pub(super) const BACKUPS: &str = "/var/backups/strongroom";
/// Not under `/usr/share/doc`, which minimal systems leave out.
pub(super) const EXAMPLES: &str = "/usr/share/strongroom";
/// The folders that no other software uses. Uninstalling removes the empty ones.
pub(super) const OWN_FOLDERS: [&str; 4] = [CONFIGURATION, BACKUPS, EXAMPLES, "/usr/share/doc/strongroom"];

macro_rules! cluster {
    ($path:literal) => {
        Text(include_str!(concat!("../../../cluster/", $path)))
    };
}

const HOOK: FileSource = cluster!("hooks/backup-hook");
const LICENCES: &str = concat!(
    "Strongroom is under the MIT licence or the Apache licence 2.0, at your option.\n\n",
    include_str!("../../../LICENSE-MIT"),
    "\n",
    include_str!("../../../LICENSE-APACHE"),
);

/// Path, mode and content. The program is last: the hooks do nothing without it, and an interrupted removal
/// needs it to be run again.
const FILES: &[(&str, u32, FileSource)] = &[
    ("/usr/lib/systemd/system/strongroom.service", 0o644, cluster!("systemd/strongroom.service")),
    ("/usr/lib/systemd/system/strongroom-init@.service", 0o644, cluster!("systemd/strongroom-init@.service")),
    (
        "/usr/lib/systemd/system/strongroom-import.service",
        0o644,
        cluster!("systemd/strongroom-import.service"),
    ),
    ("/usr/lib/systemd/system/strongroom-import.timer", 0o644, cluster!("systemd/strongroom-import.timer")),
    ("/usr/lib/systemd/system/strongroom-agent.service", 0o644, cluster!("agent/strongroom-agent.service")),
    ("/usr/lib/sysusers.d/strongroom.conf", 0o644, cluster!("systemd/strongroom.sysusers")),
    ("/usr/share/strongroom/node.toml", 0o644, cluster!("package/node.toml")),
    ("/usr/share/strongroom/agent.toml", 0o644, cluster!("agent/agent.toml")),
    (
        "/usr/share/strongroom/cluster-ca.conf",
        0o644,
        cluster!("systemd/strongroom.service.d/cluster-ca.conf"),
    ),
    (
        "/usr/share/strongroom/sealed-identity.conf",
        0o644,
        cluster!("systemd/strongroom.service.d/sealed-identity.conf"),
    ),
    ("/usr/share/doc/strongroom/copyright", 0o644, Text(LICENCES)),
    ("/usr/share/man/man1/strongroom.1", 0o644, Generated(|files| &files.manual)),
    ("/usr/share/bash-completion/completions/strongroom", 0o644, Generated(|files| &files.bash)),
    ("/usr/share/fish/vendor_completions.d/strongroom.fish", 0o644, Generated(|files| &files.fish)),
    // Debian's folder, then that of other systems; the same for the QEMU guest agent.
    ("/usr/share/zsh/vendor-completions/_strongroom", 0o644, Generated(|files| &files.zsh)),
    ("/usr/share/zsh/site-functions/_strongroom", 0o644, Generated(|files| &files.zsh)),
    ("/etc/qemu/fsfreeze-hook.d/strongroom", 0o755, HOOK),
    ("/etc/qemu-ga/fsfreeze-hook.d/strongroom", 0o755, HOOK),
    ("/etc/vmware-tools/backupScripts.d/strongroom", 0o755, HOOK),
    (PROGRAM, 0o755, Program),
];

enum FileSource {
    Text(&'static str),
    Generated(fn(&ProgramFiles) -> &[u8]),
    Program,
}

/// The program, and the files that are generated from its flags.
#[derive(Debug)]
pub struct ProgramFiles {
    /// The executable to copy.
    pub program: PathBuf,
    /// The manual page, in roff.
    pub manual: Vec<u8>,
    /// The completions for bash.
    pub bash: Vec<u8>,
    /// The completions for fish.
    pub fish: Vec<u8>,
    /// The completions for zsh.
    pub zsh: Vec<u8>,
}

impl ProgramFiles {
    /// The content that belongs at `path`.
    pub(super) fn open(&self, path: &Path) -> io::Result<Box<dyn Read + '_>> {
        let listed = FILES.iter().find(|(listed, ..)| path == Path::new(listed));
        let (.., source) = listed.ok_or(io::ErrorKind::NotFound)?;
        Ok(match source {
            Text(text) => Box::new(text.as_bytes()),
            Generated(select) => Box::new(select(self)),
            Program => Box::new(File::open(&self.program)?),
        })
    }
}

/// The path and mode of each file, in the order of installation.
pub(super) fn all() -> impl Iterator<Item = (&'static Path, u32)> {
    FILES.iter().map(|(path, mode, _)| (Path::new(*path), *mode))
}
