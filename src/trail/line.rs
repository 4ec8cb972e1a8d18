//! Checks one line of an audit export.
//!
//! A line is genuine only if its hash covers all of it. Nothing in it can be changed, doubled or added, not even a
//! field that only repeats others, such as `outcome`.

use serde::Deserialize;
use strongroom_values::ids::Invalid;
use strongroom_values::json;

use crate::ChainHead;
use crate::record::{HASH_FIELD, RecordLine, parse_hash, sha256, with_hash};

/// Longest line, in bytes: tens of times the length of a reveal with the longest reason.
pub const LINE_MAX_BYTES: usize = 256 * 1024;
/// The `type` of a record among the lines of an export.
pub const RECORD_TYPE: &str = "record";

/// The place of a record in the chain, as read from a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// The number of the record.
    pub sequence: u64,
    /// The hash of the record before it.
    pub previous: [u8; 32],
    /// The hash in the line.
    pub hash: [u8; 32],
    /// Whether that hash covers everything in the line.
    pub genuine: bool,
}

/// The fields that the lines of all releases have, and that tie a record to the chain.
#[derive(Deserialize)]
struct LinkFields {
    r#type: String,
    seq: u64,
    previous_hash: String,
    hash: String,
}

/// Reads the place of a record from a line, also if a later release wrote it.
///
/// An unknown event is never taken on trust. Otherwise a forger could hide a reveal by renaming its event.
///
/// # Errors
/// [`Invalid`] if the line holds no record.
pub fn link(line: &str) -> Result<Link, Invalid> {
    let fields: LinkFields =
        serde_json::from_str(line).map_err(|error| json::unreadable("record", &json::fault(&error)))?;
    if fields.r#type != RECORD_TYPE {
        return Err(Invalid::new("record", format!("a line of type {RECORD_TYPE}")));
    }
    let previous = parse_hash("previous_hash", &fields.previous_hash)?;
    let hash = parse_hash("hash", &fields.hash)?;
    let genuine =
        line.rsplit_once(HASH_FIELD).is_some_and(|(text, _)| with_hash(text, &sha256(text)) == line)
            || serde_json::from_str::<RecordLine>(line).is_ok_and(|record| record.render() == line);
    Ok(Link { sequence: fields.seq, previous, hash, genuine })
}

/// The last expired record that a line names, if it is a genuine record of an expiry.
pub fn last_expired_in(line: &str) -> Option<ChainHead> {
    // Saves parsing all other lines.
    if !line.contains(r#""event":"audit-expired""#) || !link(line).ok()?.genuine {
        return None;
    }

    #[derive(Deserialize)]
    struct Expiry {
        event: String,
        details: Last,
    }
    #[derive(Deserialize)]
    struct Last {
        last_seq: u64,
        last_hash: String,
    }
    let Expiry { event, details } = serde_json::from_str(line).ok()?;
    let hash = parse_hash("last_hash", &details.last_hash).ok()?;
    (event == "audit-expired").then_some(ChainHead { sequence: details.last_seq, hash })
}
