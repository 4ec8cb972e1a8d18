//! The released names of the methods that authorise a gRPC request.

use strongroom_domain::policy::Operation;
use strongroom_domain::values::ids::NodeId;
use tonic::{Request, Status};

use super::authz::PeerCaller;
use super::caller_of;
use crate::service::Service;
use crate::service::authz::Caller;

impl Service {
    #[doc(hidden)]
    #[deprecated(note = "use `authorize`")]
    pub fn admit<T>(&self, request: &Request<T>, operation: Operation) -> Result<Caller, Status> {
        let caller = caller_of(self, request, &[operation])?;
        self.authorize(&caller, operation)?;
        Ok(caller)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `authorize_or_deny`")]
    pub fn admit_or_deny<T>(
        &self,
        request: &Request<T>,
        operation: Operation,
    ) -> Result<(Caller, Option<Status>), Status> {
        let caller = caller_of(self, request, &[operation])?;
        let denied = self.authorize_or_deny(&caller, operation)?;
        Ok((caller, denied.map(Status::from)))
    }

    #[doc(hidden)]
    #[deprecated(note = "use `authorize_peer`")]
    pub fn admit_peer<T>(&self, request: &Request<T>) -> Result<PeerCaller, Status> {
        Ok(self.authorize_peer(request)?)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `authorize_stranger`")]
    pub fn admit_stranger<T>(&self, request: &Request<T>) -> Result<PeerCaller, Status> {
        Ok(self.authorize_stranger(request)?)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `authorize_reporter`")]
    pub fn admit_reporter<T>(&self, request: &Request<T>) -> Result<NodeId, Status> {
        Ok(self.authorize_reporter(request)?)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `authorize_member`")]
    pub fn admit_member<T>(&self, request: &Request<T>) -> Result<PeerCaller, Status> {
        Ok(self.authorize_member(request)?)
    }
}
