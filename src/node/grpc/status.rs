//! Errors as gRPC statuses. Nowhere else does an error of the service become one.

use tonic::metadata::{Ascii, MetadataValue};
use tonic::{Code, Status};

use crate::raft::NodeError;
use crate::service::ServiceError;

impl From<ServiceError> for Status {
    fn from(error: ServiceError) -> Self {
        let mut status = Self::new(Code::from_i32(error.kind().number()), error.message());
        for (key, value) in error.details() {
            // A value with control characters cannot be a header.
            if let Ok(value) = value.parse::<MetadataValue<Ascii>>() {
                status.metadata_mut().insert(key, value);
            }
        }
        status
    }
}

/// For the peer service, which calls the node directly.
impl From<NodeError> for Status {
    fn from(error: NodeError) -> Self {
        ServiceError::from(error).into()
    }
}

/// The value under `key` in the metadata of `status`.
pub fn detail<'a>(status: &'a Status, key: &str) -> Option<&'a str> {
    status.metadata().get(key)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use strongroom_protocol::metadata::{
        APPROVAL_KEY, DEGRADED_KEY, FIELD_KEY, HINT_KEY, NOT_BEGUN_KEY, REMOVED_KEY,
    };
    use strongroom_values::ids::RequestId;
    use uuid::Uuid;

    use super::*;
    use crate::service::ErrorKind;

    #[test]
    fn each_kind_becomes_the_code_of_its_name() {
        for number in 1..=16 {
            let kind = ErrorKind::from_number(number);
            let status = Status::from(ServiceError::new(kind, "why"));
            assert_eq!((i32::from(status.code()), status.message()), (number, "why"));
            assert_eq!(format!("{:?}", status.code()), format!("{kind:?}"));
            assert!(status.metadata().is_empty());
        }
    }

    #[test]
    fn the_status_of_another_node_is_passed_on_with_its_details() {
        let approval = RequestId(Uuid::from_u128(7)).to_string();
        let details = [
            (APPROVAL_KEY, approval.as_str()),
            (DEGRADED_KEY, "true"),
            (FIELD_KEY, "reason"),
            (HINT_KEY, "ask again"),
            (NOT_BEGUN_KEY, "true"),
            (REMOVED_KEY, "true"),
        ];
        let mut received = Status::permission_denied("why");
        for (key, value) in details {
            received.metadata_mut().insert(key, value.parse().unwrap());
        }
        let sent = Status::from(ServiceError::from(received));
        assert_eq!((sent.code(), sent.message()), (Code::PermissionDenied, "why"));
        for (key, value) in details {
            assert_eq!(detail(&sent, key), Some(value), "{key}");
        }
    }
}
