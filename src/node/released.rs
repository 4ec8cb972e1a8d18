//! Methods and conversions of released versions that no node uses. Only this crate can add them to its types.

use strongroom_domain::latest::{Credential, Source};
use strongroom_domain::reports::kept::KeptCensus;
use strongroom_domain::values::ids::{DeviceId, Identity};
use tonic::Status;

use crate::backup::BackupError;
use crate::raft::network::PeerError;
use crate::service::authz::Caller;
use crate::service::report::census;
use crate::service::{Service, ServiceError};

impl Caller {
    /// A caller whose credential was checked. Unless `source` names another, that is a certificate issued by hand.
    #[deprecated(note = "use `checked`, which trusts nobody by default")]
    pub fn verified(identity: Identity, source: impl Into<Source>) -> Self {
        Self::checked(identity, source.into().to_released().into())
    }
}

impl Service {
    /// `source`, for a call that may be of a `device`.
    #[deprecated(note = "use `Source::with`")]
    pub fn with_device(&self, source: Source, device: Option<DeviceId>) -> Source {
        device.map(Credential::Device).into_iter().fold(source, Source::with)
    }

    /// Keeps the census up to date and follows the audit chain.
    #[deprecated(note = "use `keep_census` and `keep_checking_chain`")]
    pub async fn keep_figures(self) {
        tokio::join!(self.clone().keep_census(), self.keep_checking_chain());
    }

    /// Why `census` does not describe the present, if there is a reason.
    #[deprecated(note = "use `FleetPart::why_outdated`")]
    pub fn why_outdated(&self, census: &KeptCensus) -> Result<Option<String>, Status> {
        Ok(census::why_outdated(census).map(str::to_owned))
    }
}

impl PeerError {
    /// The former name of a variant. It works as a value, but not as a pattern.
    #[deprecated(note = "use `Recovering`")]
    #[allow(non_upper_case_globals)]
    pub const InDoubt: Self = Self::Recovering;
}

impl From<BackupError> for Status {
    fn from(error: BackupError) -> Self {
        ServiceError::from(error).into()
    }
}
