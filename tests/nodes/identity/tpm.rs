//! `keyring reseal-identity`, with the real `systemd-creds` and a software TPM. `tests/systems/hosts` runs it in an upgrade.

use std::os::unix::fs::{MetadataExt as _, symlink};
use std::path::PathBuf;
use std::process::Command;

use strongroom_node::seal::NodeKey;
use tempfile::TempDir;

use super::recipes::{WITH_SOFTWARE_TPM, block, has_software_tpm, install};
use super::*;
use crate::nemesis::shim::{Fails, Shim, Times};

/// How release 0.2.0 seals.
const RELEASED: &str = "--with-key=tpm2 --tpm2-pcrs=7";
const RESEAL: &str = "exec \"$0\" keyring reseal-identity --file etc/identity.cred --output json";

struct Host(TempDir);

impl Host {
    fn new() -> Option<Self> {
        let host = has_software_tpm().then(|| Self(tempfile::tempdir().expect("made")))?;
        install(&host.at("systemd-creds"), WITH_SOFTWARE_TPM);
        host.sh("mkdir tpm etc");
        NodeKey::load_or_create(&host.at("etc/identity.key")).expect("made");
        Some(host)
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn shell(&self, script: &str) -> Command {
        super::recipes::shell(self.0.path(), script)
    }

    #[track_caller]
    fn sh(&self, script: &str) -> Vec<u8> {
        let output = run(self.shell(script), "");
        assert!(output.status.success(), "{output:?}");
        output.stdout
    }

    fn seal(&self, flags: &str) -> Vec<u8> {
        self.sh(&format!("systemd-creds encrypt {flags} --name=identity etc/identity.key etc/identity.cred"));
        self.credential()
    }

    fn credential(&self) -> Vec<u8> {
        fs::read(self.at("etc/identity.cred")).expect("read")
    }

    #[track_caller]
    fn reseal(&self, flags: &str) -> Value {
        serde_json::from_slice::<Value>(&self.sh(&format!("{RESEAL} {flags}"))).expect("JSON")["sealing"]
            .take()
    }

    fn opens(&self) -> bool {
        let script = "systemd-creds decrypt --name=identity etc/identity.cred - | cmp - etc/identity.key";
        run(self.shell(script), "").status.success()
    }

    /// Checks that `command` ends with `code`, names `part`, and leaves the files as they were.
    #[track_caller]
    fn refuses(&self, command: Command, code: i32, part: &str) {
        let before = (self.credential(), self.sh("ls -A etc"));
        let (found, error) = failure(&run(command, ""));
        assert!(found == code && error.to_string().contains(part), "{found}: {error}");
        assert!(before == (self.credential(), self.sh("ls -A etc")));
    }
}

#[test]
fn an_identity_that_is_sealed_again_outlives_an_update_of_secure_boot() {
    let Some(host) = Host::new() else { return };
    let old = host.seal(RELEASED);
    host.sh("chmod 640 etc/identity.cred && mv etc/identity.cred linked && touch updated");
    symlink("../linked", host.at("etc/identity.cred")).expect("linked");
    host.refuses(host.shell(RESEAL), 1, "the TPM cannot decrypt");
    host.sh("rm updated");
    assert!(host.reseal("--dry-run") == "outdated" && host.credential() == old);

    assert_eq!(host.reseal(""), "resealed");
    let new = host.credential();
    host.sh("test -L etc/identity.cred && touch updated");
    assert!(host.opens() && host.reseal("") == "current" && host.credential() == new);
    assert_eq!(host.at("linked").metadata().expect("there").mode() & 0o777, 0o640);
    host.sh("rm -r tpm && mkdir tpm");
    host.refuses(host.shell(RESEAL), 1, "the TPM cannot decrypt");
}

#[test]
fn the_recipe_of_the_manual_outlives_an_update_of_secure_boot() {
    let Some(host) = Host::new() else { return };
    host.sh(&(block("systemd-creds encrypt", &host.at("etc")) + "touch updated"));
    assert!(host.opens() && host.reseal("") == "current");
}

#[test]
fn a_sealing_that_the_operator_has_chosen_stays() {
    let Some(host) = Host::new() else { return };
    let stays = |flags: &str| {
        let old = host.seal(flags);
        assert!(host.reseal("") == "custom" && host.credential() == old, "{flags}");
    };
    stays("--with-key=tpm2 --tpm2-pcrs=0+7");
    // systemd has no key of the host without the id of the machine.
    if fs::read("/etc/machine-id").is_ok_and(|id| id.len() > 32) {
        stays("--with-key=host+tpm2 --tpm2-pcrs=7");
        stays("--with-key=host");
    }
    host.sh("touch etc/identity.keep-pcrs");
    stays(RELEASED);
    host.sh("truncate -s 40 etc/identity.cred");
    host.refuses(host.shell(RESEAL), 2, "not an encrypted systemd credential");
}

#[test]
fn the_old_credential_stays_until_the_new_one_has_opened() {
    let Some(host) = Host::new() else { return };
    host.seal(RELEASED);
    NodeKey::load_or_create(&host.at("other.key")).expect("made");
    for (fault, part) in [
        ("exit 1", "no longer depends on Secure Boot (PCR 7)"),
        ("exec echo AAAA", "it failed"),
        ("exec <other.key", "did not match the original"),
    ] {
        let faulty = WITH_SOFTWARE_TPM.replacen('\n', &format!("\n[ $1 != encrypt ] || {fault}\n"), 1);
        install(&host.at("systemd-creds"), &faulty);
        host.refuses(host.shell(RESEAL), 1, part);
    }
    install(&host.at("systemd-creds"), WITH_SOFTWARE_TPM);
    for fails in [Fails::Writes, Fails::Syncs] {
        let mut reseal = host.shell(RESEAL);
        Shim::of_command(&mut reseal, host.0.path()).fail(fails, &host.at("etc"), Times::Always);
        host.refuses(reseal, 1, "reseal-identity");
    }
    // Before the file is replaced, and after that.
    for (nth, left) in [(1, "outdated"), (2, "current")] {
        let mut reseal = host.shell(RESEAL);
        Shim::of_command(&mut reseal, host.0.path()).kill_at_sync(nth);
        assert_eq!(run(reseal, "").status.code(), None);
        assert!(host.opens() && host.reseal("--dry-run") == left, "{nth}");
    }
}
