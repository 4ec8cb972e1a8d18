//! Notes which cipher suites a client offers. Nothing else on the wire tells the programs of the two releases of
//! version 0.1.0 apart: the first was built without TLS 1.2, and the second offers its suites without using them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use rustls::server::{ClientHello, ResolvesServerCert, ServerConfig};
use rustls::sign::CertifiedKey;

/// The first byte of every cipher suite of TLS 1.3 (RFC 8446, B.4).
const TLS13_SUITES: u8 = 0x13;

/// Observes one handshake. rustls shows the client's hello to the resolver of certificates.
#[derive(Debug)]
pub(super) struct HelloObserver {
    resolver: Arc<dyn ResolvesServerCert>,
    only_tls13: AtomicBool,
}

impl HelloObserver {
    /// An observer, and the copy of `config` that reports to it.
    pub(super) fn of(config: &ServerConfig) -> (Arc<Self>, Arc<ServerConfig>) {
        let observer = Arc::new(Self { resolver: config.cert_resolver.clone(), only_tls13: false.into() });
        let mut config = config.clone();
        config.cert_resolver = observer.clone();
        (observer, Arc::new(config))
    }

    pub(super) fn saw_only_tls13_suites(&self) -> bool {
        self.only_tls13.load(Ordering::Relaxed)
    }
}

impl ResolvesServerCert for HelloObserver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let only_tls13 = hello.cipher_suites().iter().all(|suite| suite.to_array()[0] == TLS13_SUITES);
        self.only_tls13.store(only_tls13, Ordering::Relaxed);
        self.resolver.resolve(hello)
    }
}
