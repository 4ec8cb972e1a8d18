//! The key that seals the tickets with which clients resume their sessions. It is in memory only.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::server::ProducesTickets;
use strongroom_util::mutex::lock;

/// A resumed session earns a new ticket. Without this bound, a stolen ticket could stand in for a private key for as
/// long as the certificate is valid.
const KEY_LIFETIME: Duration = Duration::from_secs(24 * 3_600);

/// A key that is made when it is first needed, and after it was forgotten or has grown old.
#[derive(Debug, Default)]
pub(super) struct TicketKey(Mutex<Option<(Instant, Arc<dyn ProducesTickets>)>>);

impl TicketKey {
    /// Makes all tickets void.
    pub(super) fn forget(&self) {
        *lock(&self.0) = None;
    }

    /// `None` if there is no randomness: then nobody resumes.
    fn at(&self, now: Instant) -> Option<Arc<dyn ProducesTickets>> {
        let mut key = lock(&self.0);
        if key.as_ref().is_none_or(|(made, _)| now.duration_since(*made) >= KEY_LIFETIME) {
            *key = Ticketer::new().ok().map(|ticketer| (now, ticketer));
        }
        key.as_ref().map(|(_, ticketer)| ticketer.clone())
    }
}

impl ProducesTickets for TicketKey {
    fn enabled(&self) -> bool {
        true
    }

    fn lifetime(&self) -> u32 {
        self.at(Instant::now()).map_or(0, |key| key.lifetime())
    }

    fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>> {
        self.at(Instant::now())?.encrypt(plain)
    }

    fn decrypt(&self, cipher: &[u8]) -> Option<Vec<u8>> {
        self.at(Instant::now())?.decrypt(cipher)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_ticket_outlives_its_key() {
        let key = TicketKey::default();
        let ticket = key.encrypt(b"session").unwrap();
        let opens_after = |age| key.at(Instant::now() + age).unwrap().decrypt(&ticket).is_some();
        assert!(opens_after(KEY_LIFETIME / 2));
        assert!(!opens_after(KEY_LIFETIME));
    }
}
