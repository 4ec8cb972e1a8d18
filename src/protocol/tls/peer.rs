//! The other end of a live connection.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use rustls::CommonState;
use rustls::pki_types::CertificateDer;
use strongroom_values::certificates::{ComputerCertificate, PublicKeyHash};
use strongroom_values::ids::{ClusterName, DeviceId, Identity, Role};
use tokio::sync::Notify;

use super::certificate::leaf_facts;
use super::error::{CertificateFault, TlsError};
use super::trust::{PathSerials, Purpose, TrustAnchors};
use super::verifier::PeerVerifier;
use super::{computer, unix_now};

/// The certificate of the other end. Clones share what was last judged of it.
#[derive(Clone)]
pub struct PeerCertificate {
    /// The identity in it.
    pub identity: Identity,
    /// Its serial number, lower-case hexadecimal.
    pub serial: String,
    /// Its last valid second (Unix).
    pub not_after: u64,
    /// Its public key, if the cluster issued it. The certificate then counts only if the state has this key.
    pub device_key: Option<PublicKeyHash>,
    /// The id of an agent that may have chosen its own name: the cluster issued its certificate, or a CA for agents only.
    pub device: Option<DeviceId>,
    /// The generation of our credentials that the connection was made with.
    pub(super) connected_under: u64,
    judged: Arc<JudgedChain>,
}

struct JudgedChain {
    chain: Vec<CertificateDer<'static>>,
    verifier: Arc<PeerVerifier>,
    /// Last valid second of the whole path as last judged, and the generation of credentials that judged it.
    expires_at: AtomicU64,
    generation: AtomicU64,
    is_related: AtomicBool,
    dismissal: Arc<Notify>,
}

impl PeerCertificate {
    /// Whether it is the one that all holders of tokens share.
    pub fn is_invited(&self) -> bool {
        self.device_key.is_some()
            && self.identity.role == Role::Agent
            && self.identity.name == super::replicated::INVITED_NAME
    }

    /// Whether it counted only as a node of a related cluster when it was last checked. Its id then says nothing about the
    /// node with the same id in this cluster.
    pub fn is_related(&self) -> bool {
        self.judged.is_related.load(Ordering::Acquire)
    }

    /// Its first valid second (Unix).
    pub fn not_before(&self) -> u64 {
        leaf_facts(&self.judged.chain).map_or(0, |facts| facts.not_before)
    }

    /// The serial numbers of a client's path to a CA of `trust`; `None` if it has no valid one now.
    pub fn serials(&self, trust: &TrustAnchors) -> Option<PathSerials> {
        trust.verify_path(&self.judged.chain, Purpose::Client, unix_now()).ok().map(|path| path.serials)
    }

    /// The id of its profile, if the cluster issued it to a person or a service.
    pub fn profile(&self) -> Option<DeviceId> {
        self.device_key.filter(|_| self.identity.role != Role::Agent).map(|key| DeviceId::of(&key))
    }

    pub(super) fn judged(
        connection: &CommonState,
        verifier: Arc<PeerVerifier>,
        generation: u64,
    ) -> Result<Self, TlsError> {
        let chain = connection.peer_certificates().ok_or(TlsError::NoPeerCertificate)?;
        let verified = verifier.judge_once(chain, unix_now()).map_err(TlsError::Peer)?;
        let judged = JudgedChain {
            chain: chain.iter().map(|der| der.clone().into_owned()).collect(),
            verifier,
            expires_at: AtomicU64::new(verified.expires_at),
            generation: AtomicU64::new(generation),
            is_related: AtomicBool::new(verified.is_related),
            dismissal: Arc::default(),
        };
        Ok(Self {
            identity: verified.identity,
            serial: verified.serial,
            not_after: verified.not_after,
            device_key: verified.device_key,
            device: verified.device,
            connected_under: generation,
            judged: Arc::new(judged),
        })
    }

    /// The certificate, if it is that of a computer. It is good for an enrolment and for nothing else.
    pub fn computer(&self) -> Option<ComputerCertificate> {
        computer::read(&leaf_facts(&self.judged.chain).ok()?)
    }

    /// The port waits for this, and then closes the connection after its current requests.
    pub fn dismissal(&self) -> &Arc<Notify> {
        &self.judged.dismissal
    }

    pub(super) fn check(
        &self,
        trust: &Arc<TrustAnchors>,
        cluster: &ClusterName,
        generation: u64,
        now: u64,
    ) -> Result<(), TlsError> {
        let judged = &self.judged;
        if judged.generation.load(Ordering::Acquire) == generation {
            let expires_at = judged.expires_at.load(Ordering::Acquire);
            return match now > expires_at {
                true => Err(TlsError::Peer(CertificateFault::Expired { since: expires_at })),
                false => Ok(()),
            };
        }
        let verifier = judged.verifier.under(trust.clone(), cluster.clone());
        let verified = verifier.judge(&judged.chain, now).map_err(TlsError::Peer)?;
        // In this order: a thread that sees the new generation must see its expiry too.
        judged.expires_at.store(verified.expires_at, Ordering::Release);
        judged.is_related.store(verified.is_related, Ordering::Release);
        judged.generation.store(generation, Ordering::Release);
        Ok(())
    }
}

impl fmt::Debug for PeerCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PeerCertificate({}, serial {})", self.identity, self.serial)
    }
}
