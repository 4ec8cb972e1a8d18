//! Checks an export line by line: whether it is the trail that the nodes signed, and if not, where it first
//! departs from it and how.
//!
//! The chain of hashes finds damage. It does not help against somebody who computes all hashes anew: only
//! checkpoints do, in which a node signed the head of the chain, and with it every record up to there.
//!
//! A wrong line is found at once, but only the lines after it show what was done. So the check goes on, looks
//! for the record that belongs there, and decides at the end. It stores no records.

use std::collections::VecDeque;

use strongroom_values::ids::{Invalid, NodeId};
use strongroom_values::named;
use strongroom_values::order::Order as _;

use super::ChainHead;
use super::line::{Link, last_expired_in, link};

/// How an export was tampered with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Tampering {
    /// A record was changed.
    Altered,
    /// Records are missing between others.
    Deleted,
    /// A line was added that is not part of the trail.
    Inserted,
    /// Records are in another order.
    Reordered,
    /// The last records are missing.
    Truncated,
    /// No node has signed the records.
    Unsigned,
}

named!(Tampering:
    Altered = "altered",
    Deleted = "deleted",
    Inserted = "inserted",
    Reordered = "reordered",
    Truncated = "truncated",
    Unsigned = "unsigned",
);

/// The first place where an export departs from the trail.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("record {sequence}: {kind}: {why}")]
pub struct Fault {
    /// The record that belongs there.
    pub sequence: u64,
    /// What was done to it.
    pub kind: Tampering,
    /// The evidence, in words.
    pub why: String,
    /// The number of the wrong line, from 1; `None` at the end of the export.
    pub line: Option<u64>,
}

/// A checkpoint: a node has signed the trail up to here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SignedHead {
    /// The head of the chain.
    pub head: ChainHead,
    /// The node.
    pub node: NodeId,
}

/// What the records must fulfil.
#[derive(Debug, Clone, Default)]
pub struct Expectation {
    /// The record before the first one; 0 for the whole trail.
    pub after: u64,
    /// The hash of that record, if it is known.
    pub after_hash: Option<[u8; 32]>,
    /// Checkpoints with valid signatures.
    pub signed: Vec<SignedHead>,
    /// Whether a checkpoint must cover every record.
    pub all_signed: bool,
    /// The trail reaches at least to this record; 0 if that is not known.
    pub reaches: u64,
}

/// The result of a check that found no fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Checked {
    /// The number of records.
    pub records: u64,
    /// The record before the first one.
    pub after: u64,
    /// The last record.
    pub head: ChainHead,
    /// The last record that a node has signed; `None` if there is no checkpoint.
    pub signed_to: Option<u64>,
}

/// A check of a trail, or of a part of it.
#[derive(Debug)]
pub struct Checker {
    expected: Expectation,
    /// Checkpoints that are not reached yet, in order.
    signed: VecDeque<SignedHead>,
    after: u64,
    sequence: u64,
    /// The hash of record `sequence`. Unknown only before the first record of a part.
    hash: Option<[u8; 32]>,
    signed_to: Option<u64>,
    lines: u64,
    readable: u64,
    condition: TrailCondition,
    /// The last record that is said to have expired, until a record of the trail confirms that.
    unconfirmed_expiry: Option<ChainHead>,
}

#[derive(Debug)]
enum TrailCondition {
    Good,
    /// The lines that follow will tell what was done.
    Suspected(Suspicion),
    Broken(Fault),
}

/// A line in the place of another one.
#[derive(Debug)]
struct Suspicion {
    misfit: Misfit,
    line: u64,
    /// The record that belongs there was found later.
    met: bool,
    /// The line was found again, where it belongs.
    met_again: bool,
    /// The record is part of the trail: another one follows it, or a node has signed it.
    followed: bool,
}

#[derive(Debug)]
enum Misfit {
    /// A record whose hash is wrong, or no record at all.
    Damaged(String),
    /// A valid record with a higher number.
    Later { sequence: u64, hash: [u8; 32] },
    /// A valid record with the right number that does not follow the one before it.
    Unconnected { hash: [u8; 32] },
}

impl Checker {
    /// Begins a check.
    pub fn new(mut expected: Expectation) -> Self {
        let mut signed = std::mem::take(&mut expected.signed);
        signed.order_by_key(|one| one.head.sequence);
        let after = expected.after;
        // A checkpoint of the record before the first one has the hash that the first one must follow.
        let at_start = signed.iter().find(|one| one.head.sequence == after).map(|one| one.head.hash);
        let hash = if after == 0 { Some([0; 32]) } else { expected.after_hash.or(at_start) };
        let mut checker = Self {
            expected,
            signed: signed.into_iter().filter(|one| one.head.sequence >= after).collect(),
            after,
            sequence: after,
            hash,
            signed_to: None,
            lines: 0,
            readable: 0,
            condition: TrailCondition::Good,
            unconfirmed_expiry: None,
        };
        checker.meet_signed();
        checker
    }

    /// Begins a check of a whole trail whose records are said to have expired up to `last`; zeros if none has. One of
    /// the remaining records must confirm that.
    pub fn after_expiry(last: ChainHead, expected: Expectation) -> Self {
        let checker =
            Self::new(Expectation { after: last.sequence, after_hash: Some(last.hash), ..expected });
        Self { unconfirmed_expiry: (last.sequence > 0).then_some(last), ..checker }
    }

    /// Checks the next line, without its line end.
    pub fn line(&mut self, text: &str) {
        self.lines += 1;
        let stated = link(text);
        if stated.is_ok() {
            self.readable += 1;
        }
        // If this line is not part of the chain, the check fails for that reason.
        self.unconfirmed_expiry.take_if(|last| last_expired_in(text) == Some(*last));
        match &mut self.condition {
            TrailCondition::Good => self.judge(stated),
            TrailCondition::Suspected(suspicion) => {
                if let Ok(stated) = stated
                    && stated.genuine
                {
                    suspicion.look_at(&stated, self.sequence, self.hash);
                }
            }
            TrailCondition::Broken(_) => {}
        }
    }

    /// Counts a line that is no record, so that later lines keep their numbers.
    pub fn skip(&mut self) {
        self.lines += 1;
    }

    /// The number of lines that were records, valid or not.
    pub fn readable(&self) -> u64 {
        self.readable
    }

    /// The last record without a fault so far.
    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// Whether a fault was found. [`Checker::finish`] says which.
    pub fn is_in_trouble(&self) -> bool {
        !matches!(self.condition, TrailCondition::Good)
    }

    /// Ends the check.
    ///
    /// # Errors
    /// [`Fault`] at the first record that does not fit.
    pub fn finish(self) -> Result<Checked, Fault> {
        let at_end = |sequence, kind, why| Fault { sequence, kind, why, line: None };
        match self.condition {
            TrailCondition::Broken(fault) => return Err(fault),
            TrailCondition::Suspected(suspicion) => {
                return Err(suspicion.decide(self.sequence, self.after, self.signed_to));
            }
            TrailCondition::Good => {}
        }
        let next = self.sequence + 1;
        if let Some(SignedHead { head, node }) = self.signed.back() {
            let why = format!(
                "the export ends before this record, but node {node} has signed up to record {}",
                head.sequence
            );
            return Err(at_end(next, Tampering::Truncated, why));
        }
        if self.sequence < self.expected.reaches {
            let why = format!(
                "the export ends before this record, but should reach record {}",
                self.expected.reaches
            );
            return Err(at_end(next, Tampering::Truncated, why));
        }
        if let Some(last) = self.unconfirmed_expiry {
            let why = format!(
                "records 1 to {} are missing, and no record says that they have expired",
                last.sequence
            );
            return Err(at_end(1, Tampering::Deleted, why));
        }
        if self.expected.all_signed && self.signed_to != Some(self.sequence) {
            let fault = match self.signed_to {
                Some(signed) => at_end(
                    signed + 1,
                    Tampering::Inserted,
                    format!("no node has signed the records after record {signed}"),
                ),
                None => at_end(
                    self.after + 1,
                    Tampering::Unsigned,
                    "the export contains no signature of a node: its checkpoints are missing".to_owned(),
                ),
            };
            return Err(fault);
        }
        Ok(Checked {
            records: self.sequence - self.after,
            after: self.after,
            head: ChainHead { sequence: self.sequence, hash: self.hash.unwrap_or_default() },
            signed_to: self.signed_to,
        })
    }

    fn judge(&mut self, stated: Result<Link, Invalid>) {
        let Link { sequence, previous, hash, genuine } = match stated {
            Ok(stated) => stated,
            Err(_) => {
                let why = "the line cannot be read as an audit record, so the export was edited or damaged";
                return self.suspect(Misfit::Damaged(why.to_owned()));
            }
        };
        if !genuine {
            return self.suspect(Misfit::Damaged("its content does not match its hash".to_owned()));
        }
        let next = self.sequence + 1;
        if sequence > next {
            self.suspect(Misfit::Later { sequence, hash });
        } else if sequence == self.sequence {
            self.fault(sequence, Tampering::Inserted, format!("two records are numbered {sequence}"));
        } else if sequence < next {
            self.fault(next, Tampering::Inserted, format!("record {sequence} was found in its place"));
        } else if self.hash.is_some_and(|before| before != previous) {
            self.suspect(Misfit::Unconnected { hash });
        } else {
            (self.sequence, self.hash) = (sequence, Some(hash));
            self.meet_signed();
        }
    }

    /// Compares the current record with the checkpoints about it.
    fn meet_signed(&mut self) {
        while let Some(SignedHead { head, node }) =
            self.signed.front().copied().filter(|signed| signed.head.sequence == self.sequence)
        {
            self.signed.pop_front();
            if self.hash != Some(head.hash) {
                let from = match self.signed_to {
                    Some(signed) => format!("; records up to {signed} match their signature"),
                    None => String::new(),
                };
                let why = format!("it does not match the signature of node {node}{from}");
                return self.fault(head.sequence, Tampering::Altered, why);
            }
            self.signed_to = Some(head.sequence);
        }
    }

    fn suspect(&mut self, misfit: Misfit) {
        // If a checkpoint covers the record, the record is genuine, and so is the one that it follows.
        let followed = match (&misfit, self.signed.front()) {
            (Misfit::Unconnected { hash }, Some(SignedHead { head, .. })) => {
                *head == ChainHead { sequence: self.sequence + 1, hash: *hash }
            }
            _ => false,
        };
        let line = self.lines;
        self.condition =
            TrailCondition::Suspected(Suspicion { misfit, line, met: false, met_again: false, followed });
    }

    fn fault(&mut self, sequence: u64, kind: Tampering, why: String) {
        self.condition = TrailCondition::Broken(Fault { sequence, kind, why, line: Some(self.lines) });
    }
}

impl Suspicion {
    /// Looks at a valid record further on. `before` is the last record without a fault.
    fn look_at(&mut self, later: &Link, before: u64, before_hash: Option<[u8; 32]>) {
        let follows = before_hash.is_none_or(|hash| hash == later.previous);
        self.met |= later.sequence == before + 1 && follows;
        match self.misfit {
            Misfit::Damaged(_) => {}
            Misfit::Later { hash, .. } => self.met_again |= later.hash == hash,
            Misfit::Unconnected { hash } => self.followed |= later.previous == hash,
        }
    }

    /// `before` is the last record without a fault; checkpoints reach up to `signed_to`.
    fn decide(self, before: u64, after: u64, signed_to: Option<u64>) -> Fault {
        let next = before + 1;
        let (sequence, kind, why) = match self.misfit {
            Misfit::Damaged(why) if self.met => {
                (next, Tampering::Inserted, format!("an extra line comes before it: {why}"))
            }
            Misfit::Damaged(why) => (next, Tampering::Altered, why),
            Misfit::Later { sequence, .. } if self.met && self.met_again => {
                (next, Tampering::Inserted, format!("a copy of record {sequence} comes before it"))
            }
            Misfit::Later { sequence, .. } if self.met => (
                next,
                Tampering::Reordered,
                format!("record {sequence} was found in its place, and it comes later in the file"),
            ),
            Misfit::Later { sequence, .. } => {
                let range = if sequence - next > 1 {
                    format!("{next} to {}", sequence - 1)
                } else {
                    next.to_string()
                };
                (
                    next,
                    Tampering::Deleted,
                    format!("missing: {range}; the file continues with record {sequence}"),
                )
            }
            Misfit::Unconnected { .. } if self.met => (
                next,
                Tampering::Inserted,
                format!("an extra record comes before it, which does not link to record {before}"),
            ),
            // The rest of the trail follows this record. So the one before it was replaced, hash and all,
            // unless a checkpoint covers that one.
            Misfit::Unconnected { .. } if self.followed && before > after && signed_to != Some(before) => (
                before,
                Tampering::Altered,
                format!("its hash differs from the one that record {next} links to"),
            ),
            Misfit::Unconnected { .. } if before == 0 => {
                (next, Tampering::Altered, "it is not a valid first record of the audit trail".to_owned())
            }
            Misfit::Unconnected { .. } => {
                (next, Tampering::Altered, format!("it does not link to the hash of record {before}"))
            }
        };
        Fault { sequence, kind, why, line: Some(self.line) }
    }
}
