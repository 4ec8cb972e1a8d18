//! The status with and without its round trips, which the released message lacks.

use prost::Message as _;

use super::StatusResponse;
use super::latest::{self, RoundTrip};

impl latest::StatusResponse {
    /// Adds `round_trips` to `status`.
    pub fn joined(status: &StatusResponse, round_trips: Vec<RoundTrip>) -> Self {
        Self { round_trips, ..Self::decode(&status.encode_to_vec()[..]).expect("twins read each other") }
    }

    /// The released message, and the round trips.
    pub fn split(self) -> (StatusResponse, Vec<RoundTrip>) {
        (StatusResponse::decode(&self.encode_to_vec()[..]).expect("twins read each other"), self.round_trips)
    }
}
