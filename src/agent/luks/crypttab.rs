//! What `crypttab(5)` says about the start of a volume.

use std::path::{Path, PathBuf};

use uuid::Uuid;

use super::header::volume_on;

/// mkinitcpio has a file of its own for the system volume.
const FILES: [&str; 2] = ["/etc/crypttab", "/etc/crypttab.initramfs"];

/// One line of these files.
#[derive(Debug)]
pub(super) struct CrypttabLine {
    pub name: String,
    /// The key file that is looked for. It may be a socket, or on a stick that is not plugged in.
    pub key_file: PathBuf,
    /// It names no key and no program that gives one.
    pub asks_person: bool,
    /// systemd tries the volume's tokens. It does not if the line names a key and no TPM.
    pub tries_tokens: bool,
}

impl CrypttabLine {
    pub fn all(volume: Uuid) -> Vec<Self> {
        let texts = FILES.map(|file| std::fs::read_to_string(file).unwrap_or_default());
        Self::all_in(&texts.join("\n"), volume)
    }

    fn all_in(crypttab: &str, volume: Uuid) -> Vec<Self> {
        let is_volume = |source: &str| {
            let path = match source.replace('"', "").split_once('=') {
                Some(("UUID", uuid)) => return uuid.parse() == Ok(volume),
                Some((tag, value)) => format!("/dev/disk/by-{}/{value}", tag.to_lowercase()),
                None => source.to_owned(),
            };
            volume_on(Path::new(&path)) == Ok(Some(volume))
        };
        let read = |line: &str| {
            let mut fields = line.split_whitespace();
            let name = fields.next().filter(|name| !name.starts_with('#'))?;
            fields.next().filter(|source| is_volume(source))?;
            let (key, options) = (fields.next().filter(|key| !["none", "-"].contains(key)), fields.next());
            let has =
                |name: &str| options.is_some_and(|all| all.split(',').any(|option| option.starts_with(name)));
            let file = key.filter(|file| file.starts_with('/')).map(PathBuf::from);
            Some(Self {
                name: name.to_owned(),
                key_file: file.unwrap_or_else(|| format!("/etc/cryptsetup-keys.d/{name}.key").into()),
                asks_person: key.is_none() && !has("keyscript="),
                tries_tokens: key.is_none() || has("tpm2-device="),
            })
        };
        crypttab.lines().filter_map(read).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lines_of_this_volume_are_taken() {
        let (ours, other) = (Uuid::from_u128(1), Uuid::from_u128(2));
        let crypttab = format!(
            "#old UUID={ours} /old\n\nhome\tUUID=\"{ours}\"  /etc/home.key luks\ndata UUID={other} /data\nroot UUID={ours} none\n\
             a UUID={ours} - luks,keyscript=/bin/key\nb UUID={ours} /b.key tpm2-device=auto"
        );
        let lines = CrypttabLine::all_in(&crypttab, ours);
        let found =
            lines.iter().map(|line| (line.key_file.to_str().unwrap(), line.asks_person, line.tries_tokens));
        let expected = [
            ("/etc/home.key", false, false),
            ("/etc/cryptsetup-keys.d/root.key", true, true),
            ("/etc/cryptsetup-keys.d/a.key", false, true),
            ("/b.key", false, true),
        ];
        assert_eq!(Vec::from_iter(found), expected);
    }
}
