//! What authorises a new key. LUKS adds a key only for somebody who has another, so the agent tries everything
//! that needs no person. If that fails it leaves a question in the state: a round never waits for an answer.

use std::io::Read as _;
use std::path::PathBuf;

use strongroom_dialog::Topic;
use strongroom_util::shell;
use strongroom_values::secret::Secret;
use strongroom_values::secrets::{SecretKind, canonical};
use strongroom_values::text::Utf8;
use zeroize::Zeroizing;

use super::VolumeWork;
use crate::error::AgentError;
use crate::error::AgentErrorKind::{Away, NeedsPerson};
use crate::luks::asking::{Asking, reason};
use crate::luks::cryptsetup::{Unlocker, has_cryptsetup};
use crate::luks::crypttab::CrypttabLine;
use crate::luks::header::{LuksHeader, LuksToken};
use crate::luks::key_files::KeyFile;
use crate::luks::program;

impl VolumeWork<'_> {
    /// Something that opens the volume.
    pub(super) async fn unlocker(&mut self) -> Result<Unlocker, AgentError> {
        let header = self.cryptsetup.header().await?;
        if let Some(unlocker) = self.silent_unlocker(&header).await? {
            return Ok(unlocker);
        }
        // Ask the recovery's question even after its deadline. Otherwise the user would answer with the revealed key, and
        // know no key once that is removed.
        let topic = self.recovery_topic().await?;
        if topic.is_none()
            && self.volume().opening_keys().next().is_some()
            && header.has_token("clevis")
            && matches!(self.round.asking, Asking::Once)
        {
            return Err(Away.because(format!(
                "Clevis cannot unlock the volume. Its Tang server may be offline. {}",
                self.how_to_answer()
            )));
        }
        let error = self.needs_person(topic.unwrap_or(Topic::Authorise));
        Err(match self.round.asking {
            Asking::Answered(_) => {
                NeedsPerson.because(format!("the key that was given does not open the volume. {error}"))
            }
            _ => error,
        })
    }

    /// Something that opens the volume without a question.
    pub(super) async fn silent_unlocker(&self, header: &LuksHeader) -> Result<Option<Unlocker>, AgentError> {
        let mut key = self.volume().opening_keys().find_map(|key| self.round.keys.find(key.id));
        if key.is_none() {
            key = self.any_own_key(header).await?;
        }
        if let (None, Asking::Answered(given)) = (&key, &self.round.asking) {
            key = self.try_secret(given).await?;
        }
        if let Some(key) = key {
            return Ok(Some(Unlocker::Key(key)));
        }
        // Before 2.6, `luksAddKey` takes no token. clevis gives a passphrase.
        let takes_tokens = has_cryptsetup().await;
        self.try_files_and_tokens(self.key_files(), header, |token| takes_tokens || token.kind == "clevis")
            .await
    }

    /// Stores a question for the user, and returns the error that reports it.
    pub(super) fn needs_person(&mut self, topic: Topic) -> AgentError {
        self.luks().question = Some(topic);
        let failure =
            self.volume().luks.answer_problem.iter().map(|why| format!(" The last answer failed: {why}."));
        NeedsPerson.because(format!(
            "{}.{} {}",
            reason(self.volume()),
            String::from_iter(failure),
            self.how_to_answer()
        ))
    }

    /// Tries `secret` as it is, as a line of text, and as a recovery key that a person has typed.
    pub(super) async fn try_secret(&self, secret: &Secret) -> Result<Option<KeyFile>, AgentError> {
        let mut text = Zeroizing::new(String::with_capacity(2 * secret.expose().len()));
        let line = Utf8::new(secret.expose())
            .read_to_string(&mut text)
            .ok()
            .map(|_| Secret::from(text.trim_end_matches(['\r', '\n']).to_owned()));
        let typed = line.as_ref().and_then(|line| canonical(SecretKind::LuksRecovery, line).ok());
        let mut forms: Vec<&[u8]> =
            [secret].into_iter().chain(&line).chain(&typed).map(Secret::expose).collect();
        forms.dedup();
        for form in forms.into_iter().filter(|form| !form.is_empty()) {
            let file = self.round.keys.temporary(form)?;
            if self.cryptsetup.opens(&file, None).await? {
                return Ok(Some(file));
            }
        }
        Ok(None)
    }

    pub(super) fn crypttab_key_files(&self) -> Vec<PathBuf> {
        self.crypttab().into_iter().map(|line| line.key_file).filter(|file| file.is_file()).collect()
    }

    pub(super) fn crypttab(&self) -> Vec<CrypttabLine> {
        CrypttabLine::all(self.volume().volume)
    }

    pub(super) fn key_files(&self) -> Vec<PathBuf> {
        let configured = self.round.settings.unlock_key_files.iter().filter(|file| file.is_file());
        configured.cloned().chain(self.crypttab_key_files()).collect()
    }

    /// Tries the key files, and then the tokens that `counts` accepts. It skips a PIN and a FIDO2 key: they need a person,
    /// and wrong PINs lock a TPM.
    pub(super) async fn try_files_and_tokens(
        &self,
        files: Vec<PathBuf>,
        header: &LuksHeader,
        counts: impl Fn(&LuksToken) -> bool,
    ) -> Result<Option<Unlocker>, AgentError> {
        for content in files.into_iter().filter_map(|file| KeyFile::from(file).read().ok()) {
            if let Some(key) = self.try_secret(&content).await? {
                return Ok(Some(Unlocker::Key(key)));
            }
        }
        for (number, token) in header.tokens.iter().filter(|(_, token)| counts(token)) {
            match (token.kind.as_str(), token.slots().next()) {
                ("systemd-tpm2" | "luks2-keyring", Some(_))
                    if !token.needs_pin() && self.cryptsetup.token_opens(*number).await? =>
                {
                    return Ok(Some(Unlocker::Token(*number)));
                }
                ("clevis", Some(slot)) => {
                    let mut clevis = program::command("clevis");
                    clevis.args(["luks", "pass", "-s", &slot.to_string(), "-d"]).arg(&self.cryptsetup.device);
                    if let Ok(passphrase) = program::stdout(&mut clevis).await
                        && let Some(key) = self.try_secret(&Secret::new(passphrase)).await?
                    {
                        return Ok(Some(Unlocker::Key(key)));
                    }
                }
                _ => {}
            }
        }
        Ok(None)
    }

    fn how_to_answer(&self) -> String {
        let answer = if self.volume().encrypt.is_none() { "`strongroom agent answer`, or " } else { "" };
        format!(
            "Run {answer}`{}` in a terminal or with --unlock-key-file",
            shell::command("sudo strongroom agent rotate {}", &[&self.cryptsetup.device.display()])
        )
    }
}
