//! Tokens: small values that a browser holds for the cluster, such as a session. Every member can open them.
//! Nobody else can read or change them.
//!
//! ```text
//! binding = "strongroom/token/v1\0" purpose "\0" salt (16 random bytes)
//! token   = base64url(salt, AES-256-GCM(record key of the binding, zero nonce, JSON))
//! ```
//!
//! The salt gives each token a key of its own, so the nonce may be constant, and strangers may ask for any
//! number of tokens. Only the current data key opens a token: a removed node knows the older ones.

use aws_lc_rs::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use aws_lc_rs::rand;
use data_encoding::BASE64URL_NOPAD;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::error::SealError;
use super::keyring::Keyring;
use super::sealed::record_key;

const LABEL: &[u8] = b"strongroom/token/v1";
const SALT_BYTES: usize = 16;

/// A value that can be sealed as a token.
pub trait Token: Serialize + DeserializeOwned {
    /// A name that no other type of token has, so that none opens as another.
    const PURPOSE: &'static str;
}

impl Keyring {
    /// Seals `value` as text for a cookie or a URL.
    ///
    /// # Errors
    /// [`SealError::Crypto`] if the random source or the cryptographic library fails.
    pub fn seal_token<T: Token>(&self, value: &T) -> Result<String, SealError> {
        let mut salt = [0; SALT_BYTES];
        rand::fill(&mut salt).map_err(SealError::Crypto)?;
        let mut sealed = serde_json::to_vec(value).expect("tokens hold names and numbers");
        let (key, nonce) = self.token_key(T::PURPOSE, &salt)?;
        key.seal_in_place_append_tag(nonce, Aad::empty(), &mut sealed).map_err(SealError::Crypto)?;
        Ok(BASE64URL_NOPAD.encode(&[&salt[..], &sealed].concat()))
    }

    /// The value in `token`; `None` unless it was sealed as a `T` under the current data key.
    pub fn open_token<T: Token>(&self, token: &str) -> Option<T> {
        let mut bytes = BASE64URL_NOPAD.decode(token.as_bytes()).ok()?;
        let (salt, sealed) = bytes.split_at_mut_checked(SALT_BYTES)?;
        let (key, nonce) = self.token_key(T::PURPOSE, salt).ok()?;
        serde_json::from_slice(key.open_in_place(nonce, Aad::empty(), sealed).ok()?).ok()
    }

    fn token_key(&self, purpose: &str, salt: &[u8]) -> Result<(LessSafeKey, Nonce), SealError> {
        let (_, data_key) = self.current();
        let key = record_key(data_key, &[LABEL, purpose.as_bytes(), salt].join(&0))?;
        Ok((key, Nonce::assume_unique_for_key([0; NONCE_LEN])))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Token for u32 {
        const PURPOSE: &'static str = "one";
    }

    impl Token for u64 {
        const PURPOSE: &'static str = "other";
    }

    #[test]
    fn a_token_opens_only_for_its_purpose_and_under_the_current_data_key() {
        let keyring = Keyring::generate().unwrap();
        let token = keyring.seal_token(&7_u32).unwrap();
        assert_eq!(keyring.open_token(&token), Some(7_u32));
        assert_ne!(keyring.seal_token(&7_u32).unwrap(), token);
        assert_eq!(keyring.open_token::<u64>(&token), None);
        assert_eq!(keyring.rotated().unwrap().open_token::<u32>(&token), None);
        assert_eq!(Keyring::generate().unwrap().open_token::<u32>(&token), None);
    }

    #[test]
    fn a_changed_or_shortened_token_does_not_open() {
        let keyring = Keyring::generate().unwrap();
        let token = keyring.seal_token(&7_u32).unwrap();
        for place in 0..token.len() {
            let mut changed = token.clone();
            changed.replace_range(place..=place, if &token[place..=place] == "A" { "B" } else { "A" });
            assert_eq!(keyring.open_token::<u32>(&changed), None, "{place}");
            assert_eq!(keyring.open_token::<u32>(&token[..place]), None, "{place}");
        }
    }
}
