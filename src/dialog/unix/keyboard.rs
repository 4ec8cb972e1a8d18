//! Reading a secret from a terminal.

use std::fs::File;
use std::io::{self, Read as _};

use rustix::termios::{LocalModes, OptionalActions, SpecialCodeIndex, tcgetattr, tcsetattr};
use zeroize::Zeroizing;

use super::conversation::MAX_TYPED_BYTES;

const CTRL_C: u8 = 3;

/// Runs `ask` while `terminal` does not show what is typed.
pub fn without_echo<T>(terminal: &File, ask: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let before = tcgetattr(terminal)?;
    let mut hidden = before.clone();
    // Ctrl-C ends the line instead of the process, which would leave the terminal without echo.
    hidden.local_modes.remove(LocalModes::ECHO | LocalModes::ISIG);
    hidden.special_codes[SpecialCodeIndex::VEOL] = CTRL_C;
    tcsetattr(terminal, OptionalActions::Now, &hidden)?;
    let answer = ask();
    // The rest of a paste is dropped. The shell would run it, and keep it in its history.
    tcsetattr(terminal, OptionalActions::Flush, &before)?;
    answer
}

/// Reads one line, byte by byte, so that no buffer keeps a copy. `None` after Ctrl-C or Ctrl-D.
pub fn read_line(mut terminal: &File) -> io::Result<Option<Zeroizing<Vec<u8>>>> {
    let (mut line, mut byte) = (Zeroizing::new(Vec::with_capacity(MAX_TYPED_BYTES)), [0]);
    while line.len() < MAX_TYPED_BYTES {
        match (terminal.read(&mut byte)?, byte) {
            (0, _) | (_, [CTRL_C]) => return Ok(None),
            (_, [b'\n']) => return Ok(Some(line)),
            (_, [byte]) => line.push(byte),
        }
    }
    Err(io::Error::other(format!(
        "the input is longer than {MAX_TYPED_BYTES} bytes. Run the command again, and type a shorter answer"
    )))
}
