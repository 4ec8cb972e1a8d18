//! Reads files on a disk with unreadable sectors.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// Bytes that are read at once.
const PIECE_BYTES: usize = 1024 * 1024;
/// Bytes that are given up after an error: a page of the kernel's cache.
const SECTOR_BYTES: usize = 4096;
/// Longest thing that [`search`] finds: a keyring, or a block of rows with the largest key.
const FOUND_MAX_BYTES: usize = 2 * 1024 * 1024;

/// Hands the content of a file to `each`, with zeros in place of unreadable sectors. Returns how many bytes those are.
///
/// # Errors
/// The file cannot be opened; errors of `each`.
pub(crate) fn read_past_errors(path: &Path, each: impl FnMut(&[u8]) -> io::Result<()>) -> io::Result<u64> {
    let file = File::open(path)?;
    read_pieces(file.metadata()?.len(), |piece, offset| file.read_exact_at(piece, offset), each)
}

fn read_pieces(
    length: u64,
    read: impl Fn(&mut [u8], u64) -> io::Result<()>,
    mut each: impl FnMut(&[u8]) -> io::Result<()>,
) -> io::Result<u64> {
    let (mut buffer, mut holes) = (vec![0; PIECE_BYTES], 0);
    for start in (0..length).step_by(PIECE_BYTES) {
        let piece = &mut buffer[..(length - start).min(PIECE_BYTES as u64) as usize];
        if read(piece, start).is_err() {
            for (offset, sector) in (start..).step_by(SECTOR_BYTES).zip(piece.chunks_mut(SECTOR_BYTES)) {
                if read(sector, offset).is_err() {
                    sector.fill(0);
                    holes += sector.len() as u64;
                }
            }
        }
        each(piece)?;
    }
    Ok(holes)
}

/// Calls `take` at each offset of a file. If it finds something there, it returns its length, and that is skipped.
pub(super) fn search(path: &Path, mut take: impl FnMut(&[u8]) -> Option<usize>) -> io::Result<()> {
    let mut window = Vec::new();
    let mut advance = |window: &mut Vec<u8>, ahead: usize| {
        let mut at = 0;
        while at + ahead < window.len() {
            at += take(&window[at..]).unwrap_or(1);
        }
        window.drain(..at);
    };
    read_past_errors(path, |piece| {
        window.extend_from_slice(piece);
        advance(&mut window, FOUND_MAX_BYTES);
        Ok(())
    })?;
    advance(&mut window, 0);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_sector_costs_no_other() {
        let (length, bad) = (2 * PIECE_BYTES + 100, PIECE_BYTES + 3 * SECTOR_BYTES);
        let read = |piece: &mut [u8], offset: u64| {
            piece.fill(7);
            let is_bad = (offset..offset + piece.len() as u64).contains(&(bad as u64 + 9));
            if is_bad { Err(rustix::io::Errno::IO.into()) } else { Ok(()) }
        };
        let mut content = Vec::new();
        let holes = read_pieces(length as u64, read, |piece| io::Write::write_all(&mut content, piece));
        let mut expected = vec![7; length];
        expected[bad..bad + SECTOR_BYTES].fill(0);
        assert_eq!(holes.unwrap(), SECTOR_BYTES as u64);
        assert!(content == expected);
    }

    #[test]
    fn what_lies_across_two_pieces_is_found_once() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut content = vec![0; 4 * PIECE_BYTES];
        for piece in 1..4 {
            content[piece * PIECE_BYTES - 2..][..4].copy_from_slice(b"keys");
        }
        std::fs::write(file.path(), content).unwrap();
        let mut count = 0;
        search(file.path(), |bytes| bytes.starts_with(b"keys").then_some(4).inspect(|_| count += 1)).unwrap();
        assert_eq!(count, 3);
    }
}
