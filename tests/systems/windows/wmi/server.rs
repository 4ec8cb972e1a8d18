//! The fake of BitLocker as a provider of WMI, for `tests/systems/windows/bitlocker`. It prints its port on loopback.
//!
//! Each connection brings one line of fields, separated by tabs. `locator.c` sends a verb, the namespace, the level of
//! authentication, a query or class or path, a method, and the inputs. It gets an HRESULT, and a line for each object.
//! A property has three fields: its name, its CIM type, and `=` with its value unless that is null.
//!
//! The test itself sends the commands of [`act`].

#[path = "../../../../src/agent/tests/bitlocker/fake/mod.rs"]
mod fake;

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use strongroom_agent::bitlocker::{Drive, Fault, Outputs, Value, Windows as _};
use strongroom_values::words::{TpmState, VolumeKind};

use self::fake::{Disk, FakeWindows};

const METHODS: &str = include_str!("methods.txt");
const VOLUME: &str = "Win32_EncryptableVolume";
const TPM_PATH: &str = "Win32_Tpm=@";
/// Each namespace with its classes, and whether it demands packet privacy.
const NAMESPACES: [(&str, &[&str], bool); 3] = [
    (r"root\CIMV2\Security\MicrosoftVolumeEncryption", &[VOLUME], true),
    (r"root\CIMV2\Security\MicrosoftTpm", &["Win32_Tpm"], true),
    (r"root\Microsoft\Windows\Storage", &["MSFT_Disk", "MSFT_Partition"], false),
];
const PACKET_PRIVACY: &str = "6";
const TYPES: [(&str, &str); 6] = [
    ("string", "8"),
    ("boolean", "11"),
    ("uint16", "18"),
    ("uint32", "19"),
    ("string[]", "8200"),
    ("uint8[]", "8209"),
];

const NOT_FOUND: Fault = Fault(0x8004_1002);
const ACCESS_DENIED: Fault = Fault(0x8004_1003);
const INVALID_NAMESPACE: Fault = Fault(0x8004_100E);
const INVALID_CLASS: Fault = Fault(0x8004_1010);

/// Its name, its type and its value.
type Property = (&'static str, &'static str, Option<Value>);

fn main() -> io::Result<()> {
    let windows = FakeWindows::with(vec![Disk::plain('C'), Disk::plain('D')]);
    let listener = TcpListener::bind("127.0.0.1:0")?;
    println!("{}", listener.local_addr()?.port());
    loop {
        let (mut stream, mut line) = (listener.accept()?.0, String::new());
        // The service may be stopped in the middle of a call.
        if BufReader::new(&stream).read_line(&mut line).is_err() || line.pop() != Some('\n') {
            continue;
        }
        let answer = match &Vec::from_iter(line.split('\t'))[..] {
            [verb @ ("open" | "query" | "inputs" | "call"), request @ ..] => {
                match wmi(&windows, verb, request) {
                    Ok(objects) => {
                        format!("0\n{}", String::from_iter(objects.iter().map(|object| encode(object))))
                    }
                    Err(Fault(code)) => format!("{code:X}\n"),
                }
            }
            command => act(&windows, command),
        };
        let _ = stream.write_all(answer.as_bytes());
    }
}

/// Does what a person does at the computer, or shows a drive.
fn act(windows: &FakeWindows, command: &[&str]) -> String {
    let letter = |text: &str| text.parse().expect("a letter");
    match *command {
        ["policy", name, value] => windows.set(fake::FVE, &[(name, value.parse().expect("a number"))]),
        ["plug", drive] => windows
            .disks
            .borrow_mut()
            .push(Disk::encrypted(letter(drive), &[fake::PASSPHRASE, fake::RECOVERY])),
        ["replace"] => *windows.disks.borrow_mut() = vec![Disk::encrypted('C', &[fake::TPM, fake::RECOVERY])],
        ["learn", secret] => windows.learn(secret),
        ["forget"] => windows.user.secrets.borrow_mut().clear(),
        ["restart"] => return if windows.restart() { "opens" } else { "locked out" }.to_owned(),
        ["wait"] => windows.wait(1),
        ["show", drive] => return serde_json::json!(*windows.disk(letter(drive))).to_string(),
        _ => panic!("no such command: {command:?}"),
    }
    String::new()
}

fn wmi(windows: &FakeWindows, verb: &str, request: &[&str]) -> Result<Vec<Vec<Property>>, Fault> {
    let [namespace, level, subject, method, inputs @ ..] = request else { panic!("too few fields") };
    let found = NAMESPACES.into_iter().find(|(name, ..)| name.eq_ignore_ascii_case(namespace));
    let (_, classes, is_private) = found.ok_or(INVALID_NAMESPACE)?;
    if verb == "open" {
        return Ok(Vec::new());
    }
    if is_private && *level != PACKET_PRIVACY {
        return Err(ACCESS_DENIED);
    }
    let class = subject.trim_start_matches("SELECT * FROM ").split(['.', '=']).next();
    let class = class.filter(|class| classes.contains(class)).ok_or(INVALID_CLASS)?;
    Ok(match verb {
        "query" => instances(windows, class)?,
        "inputs" => Vec::from_iter(Some(parameters(class, method, "in:")?).filter(|all| !all.is_empty())),
        _ => vec![call(windows, class, subject, method, inputs)?],
    })
}

/// Each volume has a disk of its own. BitLocker calls a USB disk fixed, and only its bus tells.
fn instances(windows: &FakeWindows, class: &str) -> Result<Vec<Vec<Property>>, Fault> {
    let text = |name, text: String| (name, "string", Some(Value::Text(text)));
    let number = |name, kind, number| (name, kind, Some(Value::Number(number)));
    if class == "Win32_Tpm" {
        let tpm = vec![text("__RELPATH", TPM_PATH.to_owned())];
        return Ok(Vec::from_iter((windows.tpm() != TpmState::Absent).then_some(tpm)));
    }
    let instance = |(drive, disk): (&Drive, u32)| match class {
        VOLUME => vec![
            text("DeviceID", device_id(drive)),
            ("DriveLetter", "string", drive.letter.clone().map(Value::Text)),
            number("VolumeType", "uint32", (drive.kind != VolumeKind::Os).into()),
        ],
        "MSFT_Disk" => vec![
            number("Number", "uint32", disk),
            number("BusType", "uint16", if drive.kind == VolumeKind::Removable { 7 } else { 17 }),
            ("IsBoot", "boolean", Some(Value::Flag(drive.kind == VolumeKind::Os))),
            ("Location", "string", None),
        ],
        _ => {
            let paths = drive.letter.iter().map(|letter| format!(r"{letter}\")).chain([device_id(drive)]);
            vec![
                number("DiskNumber", "uint32", disk),
                ("AccessPaths", "string[]", Some(Value::Texts(paths.collect()))),
            ]
        }
    };
    Ok(windows.drives()?.iter().zip(0..).map(instance).collect())
}

/// A method that fails has null outputs.
fn call(
    windows: &FakeWindows,
    class: &str,
    path: &str,
    method: &str,
    inputs: &[&str],
) -> Result<Vec<Property>, Fault> {
    let mut properties = parameters(class, method, "out:")?;
    let outcome = if path == TPM_PATH {
        let is_on = windows.tpm() == TpmState::NotReady && ["IsEnabled", "IsActivated"].contains(&method);
        Ok(Outputs::from([(method.to_owned(), Value::Flag(is_on || windows.tpm() == TpmState::Ready))]))
    } else {
        let is_at_path = |drive: &Drive| path == format!("{VOLUME}.DeviceID={:?}", device_id(drive));
        let drive = windows.drives()?.into_iter().find(is_at_path).ok_or(NOT_FOUND)?;
        windows.call(&drive, method, &Vec::from_iter(inputs.chunks(3).map(decode)))
    };
    let code = outcome.as_ref().err().map_or(0, |fault| fault.0);
    for (name, value) in outcome.unwrap_or_default() {
        let declared = properties.iter_mut().find(|property| property.0 == name);
        declared.unwrap_or_else(|| panic!("on Windows, {method} has no output {name}")).2 = Some(value);
    }
    properties.push(("ReturnValue", "uint32", Some(Value::Number(code))));
    Ok(properties)
}

fn parameters(class: &str, method: &str, direction: &str) -> Result<Vec<Property>, Fault> {
    let is_wanted = |words: &Vec<&str>| words[0] == class && words[1].eq_ignore_ascii_case(method);
    let words = METHODS.lines().map(|line| line.split(' ').collect()).find(is_wanted).ok_or(NOT_FOUND)?;
    let declared = words.into_iter().filter_map(|word| word.strip_prefix(direction)?.split_once(':'));
    Ok(declared.map(|(kind, name)| (name, kind, None)).collect())
}

fn device_id(drive: &Drive) -> String {
    format!(r"\\?\Volume{}\", drive.id.braced())
}

fn encode(object: &[Property]) -> String {
    let field = |(name, kind, value): &Property| {
        let (_, cim) = TYPES.into_iter().find(|(own, _)| own == kind).expect("a known type");
        let value = match (value, *kind) {
            (None, _) => String::new(),
            (Some(Value::Number(number)), "uint16" | "uint32") => format!("={number}"),
            (Some(Value::Flag(flag)), "boolean") => format!("={}", u8::from(*flag)),
            (Some(Value::Text(text)), "string") => format!("={text}"),
            (Some(Value::Texts(texts)), "string[]") => format!("={}", texts.join(",")),
            (Some(Value::Bytes(bytes)), "uint8[]") => {
                format!("={}", Vec::from_iter(bytes.iter().map(u8::to_string)).join(","))
            }
            _ => panic!("on Windows, {name} is a {kind}"),
        };
        format!("{name}\t{cim}\t{value}")
    };
    Vec::from_iter(object.iter().map(field)).join("\t") + "\n"
}

fn decode<'a>(fields: &[&'a str]) -> (&'a str, Value) {
    let text = &fields[2][1..];
    let value = match TYPES.into_iter().find(|(_, cim)| *cim == fields[1]).expect("a known type").0 {
        "string" => Value::Text(text.to_owned()),
        "boolean" => Value::Flag(text != "0"),
        _ => Value::Number(text.parse::<i32>().expect("a VT_I4").cast_unsigned()),
    };
    (fields[0], value)
}
