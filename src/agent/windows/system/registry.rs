//! What the agent reads from `HKEY_LOCAL_MACHINE`.

use std::path::PathBuf;

use windows_registry::{LOCAL_MACHINE, Type};

use crate::AgentError;
use crate::AgentErrorKind::Failed;
use crate::windows::facts::dns_name;
use crate::windows::settings::{RawValue, Settings};

/// `ERROR_FILE_NOT_FOUND`, as an HRESULT.
const NOT_FOUND: u32 = 0x8007_0002;

/// The settings as they are now.
pub(super) fn settings() -> Result<Settings, AgentError> {
    Settings::read(value)
}

/// The folder Program Files. It is read from the registry, because a caller can change the environment.
pub(super) fn program_files() -> Result<PathBuf, AgentError> {
    let folder = text(r"SOFTWARE\Microsoft\Windows\CurrentVersion", "ProgramFilesDir");
    folder.map(PathBuf::from).ok_or_else(|| {
        Failed.because(
            "cannot find the Program Files folder. Check the registry value ProgramFilesDir in \
             HKLM\\SOFTWARE\\Microsoft\\Windows\\CurrentVersion",
        )
    })
}

/// The DNS name that is in effect. A new name counts from the next restart.
pub(super) fn host_name() -> String {
    let part = |name| text(r"SYSTEM\CurrentControlSet\Services\Tcpip\Parameters", name);
    let host = part("Hostname").or_else(|| winsafe::GetComputerName().ok());
    dns_name(&host.unwrap_or_default(), &part("Domain").unwrap_or_default())
}

/// `None` if it is missing, empty or unreadable.
pub(super) fn text(key: &str, name: &str) -> Option<String> {
    value(key, name).ok().flatten().filter(|text| !text.is_empty())
}

fn value(key: &str, name: &str) -> RawValue {
    let read = LOCAL_MACHINE.open(key).and_then(|key| match key.get_type(name)? {
        Type::U32 => key.get_u32(name).map(|number| Some(number.to_string())),
        Type::String | Type::ExpandString => key.get_string(name).map(Some),
        _ => Ok(None),
    });
    match read {
        Ok(None) => Err("must be of the type REG_SZ or REG_DWORD".to_owned()),
        Ok(text) => Ok(text),
        Err(error) if error.code().0.cast_unsigned() == NOT_FOUND => Ok(None),
        Err(error) => Err(format!("cannot be read: {error}")),
    }
}
