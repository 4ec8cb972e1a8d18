//! The nodes of related clusters: the original of a restored cluster, and other restores of the same backups.
//!
//! They are accepted on the peer port, and in calls that ask for them. [`PeerCertificate::is_related`] tells them from the
//! nodes of this cluster.
//!
//! [`PeerCertificate::is_related`]: super::PeerCertificate::is_related

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_values::certificates::PublicKeyHash;
use strongroom_values::ids::NodeId;

use super::{Replicated, Tls, TrustAnchors};

/// How a node recognises the nodes of related clusters.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Related {
    /// The CAs that vouch for them, DER.
    pub authorities: Vec<Vec<u8>>,
    /// The keys of the members before a restore.
    pub node_keys: BTreeMap<NodeId, PublicKeyHash>,
}

impl Related {
    pub(super) fn trust(&self) -> Arc<TrustAnchors> {
        let replicated = Replicated { node_keys: self.node_keys.clone(), ..Replicated::default() };
        Arc::new(TrustAnchors::of(&self.authorities, replicated))
    }
}

impl Tls {
    /// The same credentials. A connection to any node may now lead to one of a related cluster too.
    pub fn reaching_related(&self) -> Self {
        Self { reaches_related: true, ..self.clone() }
    }
}
