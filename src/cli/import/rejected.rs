//! Reports about rejected records: the line and the reason, never the content.

use std::fmt;
use std::fs::OpenOptions;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use serde::Serialize;
use strongroom_client::BulkRefused;
use strongroom_values::ids::{Invalid, KeyId, MachineId};
use tonic::Code;

use crate::{Exit, Failure};

/// A rejected record. Scripts rely on the names.
#[derive(Debug, Serialize)]
pub(super) struct Rejection {
    /// The line where it begins.
    line: u64,
    /// The machine; unknown for a malformed record, in which any field may hold a secret.
    machine: Option<MachineId>,
    /// The key id, if the record was valid and had one.
    key_id: Option<KeyId>,
    /// `invalid`, `conflict`, `not-found`, `denied` or `failed`, as in errors.
    code: Exit,
    /// The field at fault, if any.
    field: Option<String>,
    /// What would have been accepted, or what the record contradicts.
    reason: String,
}

impl Rejection {
    /// A malformed record.
    pub(super) fn of_record(line: u64, invalid: Invalid) -> Self {
        let (reason, field) = (invalid.problem(), invalid.field);
        Self { line, machine: None, key_id: None, code: Exit::Invalid, field: Some(field), reason }
    }

    /// A record that the cluster refused.
    pub(super) fn of_answer(
        line: u64,
        machine: &MachineId,
        key_id: Option<KeyId>,
        refused: BulkRefused,
    ) -> Self {
        let code = match refused.code {
            Code::AlreadyExists | Code::FailedPrecondition => Exit::Conflict,
            Code::InvalidArgument => Exit::Invalid,
            Code::NotFound => Exit::NotFound,
            Code::PermissionDenied => Exit::Denied,
            _ => Exit::Failed,
        };
        let BulkRefused { field, message, .. } = refused;
        Self { line, machine: Some(machine.clone()), key_id, code, field, reason: message }
    }

    /// For a directory, which has no lines. It names the computer instead, if that is known.
    pub(super) fn without_line(&self) -> String {
        let place =
            self.machine.as_ref().map_or("an Active Directory object".to_owned(), ToString::to_string);
        format!("{place}: {}", self.why())
    }

    fn why(&self) -> String {
        match &self.field {
            Some(field) if !self.reason.starts_with(field.as_str()) => format!("{field}: {}", self.reason),
            _ => self.reason.clone(),
        }
    }
}

impl fmt::Display for Rejection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(machine) = self.machine.as_ref().filter(|own| !own.is_stand_in()) {
            write!(f, "{machine}, ")?;
        }
        write!(f, "line {}: {}", self.line, self.why())
    }
}

/// A new file of rejections, with a JSON document on each line.
pub(super) struct RejectionFile {
    path: PathBuf,
    out: BufWriter<std::fs::File>,
}

impl RejectionFile {
    /// # Errors
    /// [`Exit::Conflict`] if the file exists: a report of an earlier run must not be lost.
    pub(super) fn create(path: &Path) -> Result<Self, Failure> {
        let file = OpenOptions::new().write(true).create_new(true).open(path).map_err(|error| {
            let file = format!("the --rejected-out file {}", path.display());
            match error.kind() {
                io::ErrorKind::AlreadyExists => {
                    Failure::new(Exit::Conflict, format!("{file} already exists and will not be overwritten"))
                        .with_hint("give --rejected-out a file name that does not exist yet")
                }
                _ => Failure::new(Exit::Invalid, format!("cannot create {file}: {error}"))
                    .with_hint("check that the directory exists and that you can write to it"),
            }
        })?;
        Ok(Self { path: path.to_owned(), out: BufWriter::new(file) })
    }

    pub(super) fn write(&mut self, rejection: &Rejection) -> Result<(), Failure> {
        let written = serde_json::to_writer(&mut self.out, rejection).map_err(io::Error::from);
        let written = written.and_then(|()| self.out.write_all(b"\n"));
        written.map_err(|error| failed(&self.path, &error))
    }

    pub(super) fn flush(&mut self) -> Result<(), Failure> {
        self.out.flush().map_err(|error| failed(&self.path, &error))
    }
}

fn failed(path: &Path, error: &io::Error) -> Failure {
    Failure::failed(format!("cannot write the --rejected-out file {}: {error}", path.display()))
        .with_hint("check the free disk space, and run the command again with a new file for --rejected-out")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_names_its_field_once() {
        let rejection = Rejection::of_record(7, Invalid::new("secret", "8 groups"));
        assert_eq!(rejection.to_string(), "line 7: secret: The value is not valid. Expected 8 groups.");
        let refused = |message: &str| BulkRefused {
            code: Code::InvalidArgument,
            field: Some("user".to_owned()),
            message: message.to_owned(),
        };
        let machine = "PC-1".parse().unwrap();
        let rejection = Rejection::of_answer(7, &machine, None, refused("user: no spaces"));
        assert_eq!(rejection.to_string(), "PC-1, line 7: user: no spaces");
        assert_eq!(rejection.code, Exit::Invalid);
    }

    #[test]
    fn the_report_of_an_earlier_run_is_not_written_over() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rejected");
        let mut file = RejectionFile::create(&path).unwrap();
        file.write(&Rejection::of_record(3, Invalid::new("row", "Too long."))).unwrap();
        file.flush().unwrap();
        let failure = RejectionFile::create(&path).err().unwrap();
        assert_eq!(failure.exit, Exit::Conflict);
        let expected = concat!(
            r#"{"line":3,"machine":null,"key_id":null,"code":"invalid","field":"row","reason":"Too long."}"#,
            "\n"
        );
        assert_eq!(std::fs::read_to_string(&path).unwrap(), expected);
    }
}
