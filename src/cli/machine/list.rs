//! Reads the file of `--from`.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use strongroom_lists::computer_list::{ComputerList, Purpose};
use strongroom_values::text::Utf8;

use crate::{Exit, Failure};

/// Largest file, in MiB: room for the JSON of a report on the most computers that a list may have.
const FILE_MAX_MIB: u64 = 64;

/// The computers in a file, of which there is at least one.
pub(crate) fn read(path: &Path, purpose: Purpose) -> Result<ComputerList, Failure> {
    let invalid =
        |what: String| Failure::new(Exit::Invalid, format!("cannot use the computer list in --from: {what}"));
    let file = if path == Path::new("-") { crate::input::stdin_unbuffered() } else { File::open(path) };
    let (mut bytes, max_bytes) = (Vec::new(), FILE_MAX_MIB << 20);
    let read = file.and_then(|file| Utf8::new(file).take(max_bytes + 1).read_to_end(&mut bytes));
    if read.map_err(|error: io::Error| {
        invalid(format!("the file cannot be read: {error}. Check the path and its permissions"))
    })? as u64
        > max_bytes
    {
        return Err(invalid(format!(
            "the file is larger than {FILE_MAX_MIB} MiB. Remove all columns except the computer names"
        )));
    }
    // Excel's plain CSV is in a code page, but only the other cells have letters that this changes.
    let list = ComputerList::read(&String::from_utf8_lossy_owned(bytes), purpose)
        .map_err(|fault| invalid(fault.to_string()))?;
    match (list.computers.first(), list.skipped.first()) {
        (Some(_), _) => Ok(list),
        (None, Some(fault)) => Err(invalid(fault.to_string())),
        (None, None) => {
            Err(invalid("the file names no computers. Put one computer name on each line".to_owned()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_in_every_encoding_that_windows_saves() {
        let (file, text) = (tempfile::NamedTempFile::new().unwrap(), "\u{feff}Name;Room\r\nPC-1;Büro\r\n");
        let wide = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        for bytes in [text.as_bytes(), &wide, b"Name;Room\r\nPC-1;B\xfcro\r\n"] {
            std::fs::write(file.path(), bytes).unwrap();
            assert_eq!(read(file.path(), Purpose::Change(None)).unwrap().names(), ["PC-1"]);
        }
    }
}
