//! An identity that a person brings to open a keyring: from the safe, a hardware token, or several shares.

use std::fmt;
use std::sync::Arc;

use age::plugin::IdentityPluginV1;
use strongroom_values::secret::Secret;
use zeroize::Zeroizing;

use super::error::SealError;
use super::node_key::NodeKey;
use super::plugin;

/// A private identity that may open a keyring.
pub trait Opener {
    /// The identity, as age takes it.
    fn age_identity(&self) -> &dyn age::Identity;

    /// A copy, with which the keyring opens a root later.
    fn to_offline(&self) -> OfflineIdentity;

    /// The age file that it opens in the place of the `sealed` keyring.
    fn readable<'a>(&'a self, sealed: &'a [u8]) -> &'a [u8] {
        sealed
    }
}

impl Opener for NodeKey {
    fn age_identity(&self) -> &dyn age::Identity {
        self.age()
    }

    fn to_offline(&self) -> OfflineIdentity {
        self.clone().into()
    }

    fn readable<'a>(&'a self, sealed: &'a [u8]) -> &'a [u8] {
        self.stand_in.as_ref().and_then(|stand_in| stand_in.in_place_of(sealed)).unwrap_or(sealed)
    }
}

/// An age X25519 identity, or that of an age plugin.
#[derive(Clone)]
pub struct OfflineIdentity {
    identity: Arc<dyn age::Identity + Send + Sync>,
    name: String,
}

impl OfflineIdentity {
    /// Reads the text of an identity file: one identity, empty lines and `#` comments. Case and spaces do not matter,
    /// because it may be typed from paper. A plugin asks for a PIN or a touch through `person`.
    ///
    /// # Errors
    /// [`SealError::IdentityMalformed`]; [`SealError::Plugin`] if its plugin is not installed.
    pub fn parse(text: &Secret, person: impl age::Callbacks) -> Result<Self, SealError> {
        let malformed = SealError::IdentityMalformed;
        let text = text.expose_text().ok_or(malformed("it is not text"))?;
        let mut lines = text.split(['\r', '\n']).filter(|line| !Self::is_comment(line));
        let line = lines.next().ok_or(malformed("it is empty"))?;
        if lines.next().is_some() {
            return Err(malformed("it has more than one line that is not a comment"));
        }
        // With this capacity the buffer never moves, and leaves no unwiped copy.
        let mut word = Zeroizing::new(String::with_capacity(line.len()));
        word.extend(line.chars().filter(|letter| !letter.is_whitespace()));
        word.make_ascii_uppercase();
        if let Ok(identity) = word.parse::<age::x25519::Identity>() {
            return Ok(Self { name: identity.to_public().to_string(), identity: Arc::new(identity) });
        }
        let identity: age::plugin::Identity = word.parse().map_err(|_| match word.as_str() {
            word if word.starts_with("AGE1") => malformed("it is a public key (a recipient)"),
            word if word.starts_with("AGE-") => malformed("a character is wrong or missing"),
            _ => malformed("it does not look like an age key"),
        })?;
        let name = plugin::program(identity.plugin());
        let missing = |_| SealError::Plugin {
            program: name.clone(),
            reason: "it is not on the PATH. Install this plugin on this host".to_owned(),
        };
        let plugin = IdentityPluginV1::new(identity.plugin(), std::slice::from_ref(&identity), person)
            .map_err(missing)?;
        Ok(Self { identity: Arc::new(plugin), name })
    }

    /// Whether a line of an identity file is empty or a comment.
    pub fn is_comment(line: &str) -> bool {
        line.trim_start().chars().next().is_none_or(|first| first == '#')
    }

    /// Its recipient, or the name of its plugin: only the plugin knows the recipient.
    pub fn name(&self) -> &str {
        &self.name
    }
}

impl Opener for OfflineIdentity {
    fn age_identity(&self) -> &dyn age::Identity {
        &*self.identity
    }

    fn to_offline(&self) -> OfflineIdentity {
        self.clone()
    }
}

impl From<NodeKey> for OfflineIdentity {
    fn from(key: NodeKey) -> Self {
        Self { name: key.recipient(), identity: Arc::new(key.age().clone()) }
    }
}

impl fmt::Debug for OfflineIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OfflineIdentity({})", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<OfflineIdentity, SealError> {
        OfflineIdentity::parse(&Secret::from(text.to_owned()), age::NoCallbacks)
    }

    #[test]
    fn an_identity_is_read_as_people_type_it_and_no_error_repeats_it() {
        let key = NodeKey::generate();
        let file = key.to_text().expose_text().unwrap().to_owned();
        let line = file.lines().last().unwrap();
        let grouped = format!(" {} {}\t{} ", &line[..20], &line[20..40], &line[40..]);
        for text in [&file, &file.replace('\n', "\r\n"), line, &line.to_lowercase(), &grouped] {
            assert_eq!(parse(text).unwrap().name(), key.recipient());
        }
        for (text, said) in [
            ("# nothing\n", "empty"),
            (&file.repeat(2), "more than one"),
            (&line[..line.len() - 1], "wrong or missing"),
            (&key.recipient(), "public key"),
            (&line[4..], "does not look like an age key"),
        ] {
            let error = parse(text).unwrap_err().to_string();
            assert!(error.contains(said) && !error.contains(&line[20..40]), "{error}");
        }
    }
}
