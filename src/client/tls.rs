//! The credentials of a caller, and the CAs that it trusts.

pub use strongroom_protocol::tls::ca::{FileNames, RequestedKey};
pub use strongroom_protocol::tls::{
    CertificateFacts, CertificateFault, DeviceKey, EnrolmentKey, ExpectedPeer, PeerCertificate,
    RevocationFile, RevocationList, Signer, SigningTime, Tls, TlsError, TlsPaths, Token, TrustAnchors,
};
