//! What the commands that read a disk say about its damage.

use strongroom_node::server::offline::OfflineDisk;

use crate::{Failure, Printer};

/// The advice if a disk may have keys that did not come out.
pub(super) const KEEP_DISK: &str = "keep this disk, and try the disk of another node";

/// Warns about everything that could not be read.
pub(super) fn warn_of_unread(copy: &OfflineDisk, printer: Printer) {
    copy.unread().iter().for_each(|what| printer.note(&format!("warning: could not be read: {what}")));
}

/// Fails if the disk may have keys that could not be read.
pub(super) fn check_all_read(copy: &OfflineDisk) -> Result<(), Failure> {
    let Some(why) = copy.unread().first().filter(|_| copy.may_hide_keys()) else { return Ok(()) };
    Err(Failure::failed(format!("part of this disk cannot be read, so some keys may be missing: {why}"))
        .with_hint(KEEP_DISK))
}
