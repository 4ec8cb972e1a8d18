//! The kinds of errors.

/// What went wrong, as far as a caller must know to decide what to do next.
///
/// The numbers are those of the gRPC status codes. They are released: refused records, relayed refusals and metrics
/// use them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ErrorKind {
    /// The caller went away.
    Cancelled = 1,
    /// A connection failed, or another node gave an error of no known kind.
    Unknown = 2,
    /// The request is malformed.
    InvalidArgument = 3,
    /// Another node did not answer in time.
    DeadlineExceeded = 4,
    /// The request names something that does not exist.
    NotFound = 5,
    /// The request contradicts what is stored.
    AlreadyExists = 6,
    /// The caller may not do this, or not now.
    PermissionDenied = 7,
    /// There is no disk space or no free slot.
    ResourceExhausted = 8,
    /// The cluster or the node must be changed first.
    FailedPrecondition = 9,
    /// The state changed during the request.
    Aborted = 10,
    /// A message is too long.
    OutOfRange = 11,
    /// There is no such operation.
    Unimplemented = 12,
    /// The node has a fault.
    Internal = 13,
    /// The node cannot answer now. Another node may.
    Unavailable = 14,
    /// Another node reports lost data.
    DataLoss = 15,
    /// The caller has not proved an identity.
    Unauthenticated = 16,
}

impl ErrorKind {
    const ALL: [Self; 16] = [
        Self::Cancelled,
        Self::Unknown,
        Self::InvalidArgument,
        Self::DeadlineExceeded,
        Self::NotFound,
        Self::AlreadyExists,
        Self::PermissionDenied,
        Self::ResourceExhausted,
        Self::FailedPrecondition,
        Self::Aborted,
        Self::OutOfRange,
        Self::Unimplemented,
        Self::Internal,
        Self::Unavailable,
        Self::DataLoss,
        Self::Unauthenticated,
    ];

    /// The kind with this number; [`Unknown`](Self::Unknown) if there is none.
    pub fn from_number(number: i32) -> Self {
        Self::ALL.into_iter().find(|kind| kind.number() == number).unwrap_or(Self::Unknown)
    }

    /// The number on the wire.
    pub fn number(self) -> i32 {
        self as i32
    }
}
