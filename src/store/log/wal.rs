//! How our log ids, votes and payloads look in the records of raft-log.

use std::io::{self, Read, Write};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use raft_log::codeq::{Decode, Encode};
use strongroom_values::ids::LogPosition;

use super::StoredVote;
use crate::decision::RECORD_MAX_BYTES;

/// Our log ids, votes and payloads for raft-log.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(super) struct Wal;

impl raft_log::Types for Wal {
    type LogId = LogId;
    type LogPayload = EntryBytes;
    type Vote = StoredVote;
    type Callback = OnFlush;
    type UserData = Unused;

    fn log_index(log_id: &LogId) -> u64 {
        log_id.0.index
    }

    fn payload_size(payload: &EntryBytes) -> u64 {
        payload.0.len() as u64
    }
}

/// The position of an entry, with the encoding that raft-log asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogId(pub LogPosition);

/// The bytes of one entry. Shared: the log keeps recent ones in memory and hands them to every reader.
#[derive(Debug, Clone)]
pub(super) struct EntryBytes(pub Bytes);

/// raft-log can carry data of its user; we have none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Unused;

/// The error that stopped a log. Later writes fail because of it, and only the first error says what to do.
#[derive(Debug, Clone, Default)]
pub(super) struct FirstError(Arc<OnceLock<(io::ErrorKind, String)>>);

impl FirstError {
    /// The first error if there was one; otherwise `error`, which becomes the first.
    pub(super) fn or(&self, error: io::Error) -> io::Error {
        let first = self.get();
        self.note(&error);
        first.unwrap_or(error)
    }

    fn get(&self) -> Option<io::Error> {
        let (kind, why) = self.0.get()?;
        Some(io::Error::new(*kind, format!("writing stopped after an earlier error: {why}")))
    }

    fn note(&self, error: &io::Error) {
        // Only the first call has an effect.
        let _ = self.0.set((error.kind(), error.to_string()));
    }
}

/// Called once, with the result of a flush. After an error, raft-log drops the callbacks in its queue. The
/// drop reports an error, so that nobody waits for ever for an entry that was never written.
pub(super) struct OnFlush {
    tell: Option<Box<dyn FnOnce(io::Result<()>) + Send>>,
    first_error: FirstError,
}

impl OnFlush {
    pub(super) fn new(first_error: FirstError, tell: impl FnOnce(io::Result<()>) + Send + 'static) -> Self {
        Self { tell: Some(Box::new(tell)), first_error }
    }
}

impl raft_log::Callback for OnFlush {
    fn send(mut self, result: Result<(), io::Error>) {
        if let Err(error) = &result {
            self.first_error.note(error);
        }
        if let Some(tell) = self.tell.take() {
            tell(result);
        }
    }
}

impl Drop for OnFlush {
    fn drop(&mut self) {
        if let Some(tell) = self.tell.take() {
            let unknown = || {
                io::Error::other(
                    "writing stopped after an earlier error, before this change reached the disk",
                )
            };
            tell(Err(self.first_error.get().unwrap_or_else(unknown)));
        }
    }
}

fn read_u32(reader: &mut impl Read) -> io::Result<u32> {
    let mut bytes = [0; 4];
    reader.read_exact(&mut bytes)?;
    Ok(u32::from_be_bytes(bytes))
}

fn read_u64(reader: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; 8];
    reader.read_exact(&mut bytes)?;
    Ok(u64::from_be_bytes(bytes))
}

impl Encode for LogId {
    fn encode<W: Write>(&self, mut writer: W) -> io::Result<usize> {
        writer.write_all(&self.0.term.to_be_bytes())?;
        writer.write_all(&self.0.index.to_be_bytes())?;
        Ok(16)
    }
}

impl Decode for LogId {
    fn decode<R: Read>(mut reader: R) -> io::Result<Self> {
        Ok(Self(LogPosition { term: read_u64(&mut reader)?, index: read_u64(&mut reader)? }))
    }
}

impl Encode for StoredVote {
    fn encode<W: Write>(&self, mut writer: W) -> io::Result<usize> {
        writer.write_all(&self.term.to_be_bytes())?;
        writer.write_all(&[u8::from(self.committed)])?;
        writer.write_all(&self.node.to_be_bytes())?;
        Ok(17)
    }
}

impl Decode for StoredVote {
    fn decode<R: Read>(mut reader: R) -> io::Result<Self> {
        let term = read_u64(&mut reader)?;
        let mut committed = [0];
        reader.read_exact(&mut committed)?;
        let committed = match committed[0] {
            0 => false,
            1 => true,
            other => return Err(invalid(format!("the record of a vote is damaged (its flag is {other})"))),
        };
        Ok(Self { term, committed, node: read_u64(&mut reader)? })
    }
}

/// The length, its complement, the bytes.
///
/// raft-log reads the length before the record's checksum, and takes a record that runs past the end of the
/// file for a torn one. Without the complement, one flipped bit in a length would silently cut off every
/// entry behind it, and the vote.
impl Encode for EntryBytes {
    fn encode<W: Write>(&self, mut writer: W) -> io::Result<usize> {
        let length = u32::try_from(self.0.len())
            .ok()
            .filter(|_| self.0.len() <= RECORD_MAX_BYTES)
            .ok_or_else(|| invalid(format!("an entry of {} bytes is too large for the log", self.0.len())))?;
        writer.write_all(&length.to_be_bytes())?;
        writer.write_all(&(!length).to_be_bytes())?;
        writer.write_all(&self.0)?;
        Ok(8 + self.0.len())
    }
}

impl Decode for EntryBytes {
    fn decode<R: Read>(mut reader: R) -> io::Result<Self> {
        let length = read_u32(&mut reader)?;
        if read_u32(&mut reader)? != !length {
            return Err(invalid("the length of an entry is damaged".to_owned()));
        }
        let length = length as usize;
        if length > RECORD_MAX_BYTES {
            // The checksum comes after the record: a damaged length must not make us allocate.
            return Err(invalid(format!(
                "an entry is damaged: it claims an impossible length of {length} bytes"
            )));
        }
        let mut bytes = vec![0; length];
        reader.read_exact(&mut bytes)?;
        Ok(Self(bytes.into()))
    }
}

impl Encode for Unused {
    fn encode<W: Write>(&self, _writer: W) -> io::Result<usize> {
        Ok(0)
    }
}

impl Decode for Unused {
    fn decode<R: Read>(_reader: R) -> io::Result<Self> {
        Ok(Self)
    }
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(value: &impl Encode) -> String {
        let mut bytes = Vec::new();
        value.encode(&mut bytes).unwrap();
        data_encoding::HEXLOWER.encode(&bytes)
    }

    /// These bytes are on disks and must not change.
    #[test]
    fn records_keep_their_bytes() {
        let position = LogId(LogPosition { term: 2, index: 258 });
        assert_eq!(hex(&position), "00000000000000020000000000000102");
        let vote = StoredVote { term: 2, committed: true, node: 3 };
        let bytes = "0000000000000002010000000000000003";
        assert_eq!(hex(&vote), bytes);
        assert_eq!(
            StoredVote::decode(&data_encoding::HEXLOWER.decode(bytes.as_bytes()).unwrap()[..]).unwrap(),
            vote
        );
        let record = EntryBytes(Bytes::from_static(b"ab"));
        assert_eq!(hex(&record), "00000002fffffffd6162");
    }

    #[test]
    fn a_forged_length_does_not_make_us_allocate() {
        let kind = |bytes: &[u8]| EntryBytes::decode(bytes).unwrap_err().kind();
        assert_eq!(kind(&[0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0, 1]), io::ErrorKind::InvalidData);
        assert_eq!(kind(&[0, 0, 0, 9, 0xff, 0xff, 0xff, 0xf6, 1]), io::ErrorKind::UnexpectedEof);
    }

    #[test]
    fn a_damaged_length_is_no_torn_record() {
        let whole = [0, 0, 0, 2, 0xff, 0xff, 0xff, 0xfd, b'a', b'b'];
        assert_eq!(EntryBytes::decode(&whole[..]).unwrap().0, b"ab"[..]);
        for bit in 0..64 {
            let mut damaged = whole;
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(EntryBytes::decode(&damaged[..]).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }

    #[test]
    fn a_callback_that_is_dropped_tells_an_error() {
        let (tell, told) = std::sync::mpsc::channel();
        drop(OnFlush::new(FirstError::default(), move |result| tell.send(result.is_err()).unwrap()));
        assert!(told.recv().unwrap());
    }
}
