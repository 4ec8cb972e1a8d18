//! The error of a refused membership change: the reason, and what to do instead.

use std::fmt;

/// The hint for a change that can be repeated.
pub(super) const REPEAT_HINT: &str = "run the same command again: it continues where it stopped";

/// What prevents a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// The state of the cluster or of a node.
    Conflict,
    /// The named node does not exist.
    NotFound,
    /// Something temporary: a node does not answer, or the leadership is moving.
    Unavailable,
}

/// A refused change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// What prevents the change.
    pub obstacle: Obstacle,
    /// Why it was refused.
    pub reason: String,
    /// What to do instead.
    pub instead: String,
}

impl Refused {
    /// The state of the cluster or of a node does not allow the change.
    pub fn conflict(reason: impl Into<String>, instead: impl Into<String>) -> Self {
        Self { obstacle: Obstacle::Conflict, reason: reason.into(), instead: instead.into() }
    }

    /// The named node does not exist.
    pub fn not_found(reason: impl Into<String>, instead: impl Into<String>) -> Self {
        Self { obstacle: Obstacle::NotFound, reason: reason.into(), instead: instead.into() }
    }

    /// The change may be possible later.
    pub fn unavailable(reason: impl Into<String>, instead: impl Into<String>) -> Self {
        Self { obstacle: Obstacle::Unavailable, reason: reason.into(), instead: instead.into() }
    }

    /// The leadership moved, or no majority answered, during the change.
    pub fn interrupted(reason: impl fmt::Display) -> Self {
        Self::unavailable(format!("the membership change was interrupted: {reason}"), REPEAT_HINT)
    }
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.reason)
    }
}

impl std::error::Error for Refused {}
