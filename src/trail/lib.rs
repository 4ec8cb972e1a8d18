//! The audit trail as its readers see it: lines of JSON, each with the hash of the one before it. Whoever holds the
//! newest hash can find a record that was altered, removed, moved or inserted.
//!
//! This crate knows no rule and no stored row, so it checks the records of earlier and later releases alike.
//!
//! | module | what it is for |
//! |---|---|
//! | [`check`] | checks an export line by line, and says how it was tampered with |
//! | [`line`](mod@line) | checks one line, and reads its place in the chain |
//! | [`record`] | the fields of a line, and its hash |
//! | [`fields`] | the hash of the events of version 0.1.0 |

pub mod check;
pub mod fields;
pub mod line;
pub mod record;

use std::convert::Infallible;
use std::fmt;

use serde::{Deserialize, Serialize};

use self::line::Link;

/// The newest record of a chain, or of a part of it. All zeros before the first record.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChainHead {
    /// Its sequence; 0 if there is none yet.
    pub sequence: u64,
    /// Its hash.
    pub hash: [u8; 32],
}

impl ChainHead {
    /// The head of the chain if `next` comes after this one.
    ///
    /// # Errors
    /// [`BrokenChain`] if `next` is not genuine, or does not follow this head.
    pub fn follow(self, next: &Link) -> Result<Self, BrokenChain> {
        let sequence = self.sequence + 1;
        let follows = next.genuine && next.sequence == sequence && next.previous == self.hash;
        if follows { Ok(Self { sequence, hash: next.hash }) } else { Err(BrokenChain(sequence)) }
    }
}

impl fmt::Debug for ChainHead {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ChainHead({}, {})", self.sequence, data_encoding::HEXLOWER.encode(&self.hash))
    }
}

/// The record at which a chain does not hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the audit chain is broken at record {0}")]
pub struct BrokenChain(pub u64);

/// A copy of the audit trail, such as a table in your database. A slice of [`Link`]s is one too.
pub trait StoredTrail {
    /// Why the storage failed.
    type Error;

    /// The next records after the one numbered `sequence`, in order. Empty only at the end.
    fn links_after(&self, sequence: u64) -> Result<Vec<Link>, Self::Error>;

    /// The newest record.
    fn head(&self) -> Result<ChainHead, Self::Error>;
}

impl StoredTrail for [Link] {
    type Error = Infallible;

    fn links_after(&self, sequence: u64) -> Result<Vec<Link>, Infallible> {
        Ok(self.iter().skip_while(|link| link.sequence <= sequence).copied().collect())
    }

    fn head(&self) -> Result<ChainHead, Infallible> {
        Ok(self.last().map(|last| ChainHead { sequence: last.sequence, hash: last.hash }).unwrap_or_default())
    }
}

/// Follows the next page of stored records after `from`, and returns the head that they lead to. At the end of the
/// chain the head stays the same.
///
/// Anybody can compute a new chain, so compare the last head with a signed checkpoint.
///
/// # Errors
/// The outer error is that of the storage. The inner one names the first record that does not fit.
pub fn follow_stored<T: StoredTrail + ?Sized>(
    trail: &T,
    from: ChainHead,
) -> Result<Result<ChainHead, BrokenChain>, T::Error> {
    let page = trail.links_after(from.sequence)?;
    let is_cut = page.is_empty() && trail.head()? != from;
    Ok(if is_cut { Err(BrokenChain(from.sequence)) } else { page.iter().try_fold(from, ChainHead::follow) })
}

#[cfg(test)]
mod tests;
