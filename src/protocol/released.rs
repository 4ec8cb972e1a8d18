//! Methods and traits of commit 5651a1f that no program of ours uses. Only this crate can add them to its types.

use std::hash::{Hash, Hasher};

use prost::Message as _;
use strongroom_domain::command::Escrowed;
use strongroom_domain::state::LogPosition;
use strongroom_domain::values::ids::{ClusterId, Invalid};

use crate::proto;
use crate::signed::Signed;
use crate::signed::receipt::disclosure::{DisclosureReceipt, DisclosureStatement};
use crate::signed::receipt::{EscrowStatement, Receipt};
use crate::tls::{Tls, TlsError};

#[doc(hidden)]
impl Signed<EscrowStatement> {
    pub fn sign(escrowed: &Escrowed, cluster: ClusterId, tls: &Tls) -> Result<Self, TlsError> {
        Receipt::sign(escrowed, cluster, tls).map(Self::from)
    }

    pub fn position(&self) -> LogPosition {
        LogPosition { term: self.term, index: self.index }
    }
}

impl From<Signed<DisclosureStatement>> for proto::DisclosureReceipt {
    fn from(signed: Signed<DisclosureStatement>) -> Self {
        DisclosureReceipt::from(signed).into()
    }
}

impl TryFrom<proto::Receipt> for Signed<EscrowStatement> {
    type Error = Invalid;

    fn try_from(message: proto::Receipt) -> Result<Self, Invalid> {
        Receipt::try_from(message).map(Self::from)
    }
}

impl TryFrom<proto::DisclosureReceipt> for Signed<DisclosureStatement> {
    type Error = Invalid;

    fn try_from(message: proto::DisclosureReceipt) -> Result<Self, Invalid> {
        DisclosureReceipt::try_from(message).map(Self::from)
    }
}

// prost derives neither trait for a message that has a list of messages.
impl Eq for proto::NodeStatus {}

impl Hash for proto::NodeStatus {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.encode_to_vec().hash(state);
    }
}
