//! A report as its device sends it: with the serial number and the state of the TPM, which are stored with
//! the machine's [names](crate::computers::names::labels) and not with the report. Names and times that scripts print
//! in their own way are rewritten here, before the report is read.

use serde_json::{Map, Value};
use strongroom_values::ids::{Invalid, MachineId};
use strongroom_values::json;
use strongroom_values::limits::{TEXT_MAX_BYTES, check_text};
use strongroom_values::secrets::check_is_none;
use strongroom_values::times::DateOrder;
use strongroom_values::typed::letters;
use strongroom_values::words::TpmState;

use super::MachineReport;

const MACHINE: &str = "machine";
const SERIAL: &str = "serial";
const TPM: &str = "tpm";
const AT: &str = "at";
const SEEN_AT: &str = "seen_at";
const AUTO_UNLOCK: &str = "auto_unlock";
const PROTECTORS: &str = "protectors";
/// The fields that are rewritten if the report does not take them as they are.
const REWRITTEN: [&str; 7] = [MACHINE, SERIAL, TPM, AT, SEEN_AT, AUTO_UNLOCK, PROTECTORS];

/// The JSON document of a device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ComplianceDocument {
    /// Everything but the serial number and the state of the TPM.
    pub report: MachineReport,
    /// The serial number as the device reads it; empty if it has none.
    pub serial: String,
    /// The state of the TPM.
    pub tpm: TpmState,
}

impl ComplianceDocument {
    /// Reads a document and checks it.
    ///
    /// # Errors
    /// [`Invalid`] with the path of the field that is wrong: `volumes[1].percent`.
    pub fn from_json(text: &str) -> Result<Self, Invalid> {
        match MachineReport::from_json(text) {
            Err(invalid) if is_rewritten(&invalid.field) => {}
            read => return read.map(|report| Self { report, serial: String::new(), tpm: TpmState::Unknown }),
        }
        let fields = serde_json::from_str(text.trim_start_matches('\u{feff}'));
        let mut fields: Map<String, Value> =
            fields.map_err(|error| json::unreadable("document", &json::fault(&error)))?;
        // The name is read as at every other entrance.
        if let Some(Value::String(machine)) = fields.get_mut(MACHINE) {
            *machine = MachineId::called(machine)?.into();
        }
        rewrite_time(&mut fields, AT)?;
        match fields.get_mut("volumes") {
            Some(Value::Array(volumes)) => volumes.iter_mut().try_for_each(rewrite_volume)?,
            Some(volume) => rewrite_volume(volume)?,
            None => {}
        }
        let serial = match fields.remove(SERIAL) {
            Some(Value::String(serial)) => serial,
            Some(Value::Number(serial)) => serial.to_string(),
            None | Some(Value::Null) => String::new(),
            Some(_) => return Err(Invalid::new(SERIAL, "one text in double quotation marks")),
        };
        check_text(SERIAL, serial.trim(), TEXT_MAX_BYTES).and(check_is_none(SERIAL, &serial))?;
        let tpm = match fields.remove(TPM) {
            None | Some(Value::Null) => TpmState::Unknown,
            Some(word) => word.as_str().unwrap_or_default().parse()?,
        };
        let report =
            MachineReport::from_json(&Value::Object(fields).to_string()).map_err(without_position)?;
        Ok(Self { report, serial: serial.trim().to_owned(), tpm })
    }

    /// Writes the document on one line. Nodes before 0.2.0 accept it only without `serial` and `tpm`.
    pub fn to_json(&self) -> String {
        let mut text = self.report.to_json();
        if self.tpm != TpmState::Unknown {
            text.insert_str(1, &format!("\"{TPM}\":\"{}\",", self.tpm));
        }
        if !self.serial.is_empty() {
            text.insert_str(1, &format!("\"{SERIAL}\":{},", Value::from(self.serial.as_str())));
        }
        text
    }
}

/// Removes the line and column from an error, because they refer to the rewritten text and not to the sender's.
fn without_position(invalid: Invalid) -> Invalid {
    let Some((fault, rest)) = invalid.expected.split_once(" at line ") else { return invalid };
    let advice = rest.split_once('.').map_or("", |(_, advice)| advice);
    Invalid::new(invalid.field.as_str(), format!("{fault}.{advice}"))
}

/// Whether the field at this path is one of [`REWRITTEN`].
fn is_rewritten(path: &str) -> bool {
    let name = path.rsplit('.').next().and_then(|name| name.split('[').next());
    name.is_some_and(|name| REWRITTEN.contains(&name))
}

/// Rewrites what `manage-bde -status` prints.
fn rewrite_volume(volume: &mut Value) -> Result<(), Invalid> {
    let Value::Object(fields) = volume else { return Ok(()) };
    if let Some(value) = fields.get_mut(AUTO_UNLOCK) {
        match value.as_str().map(letters).as_deref() {
            Some("enabled" | "true") => *value = true.into(),
            Some("disabled" | "false" | "") => *value = false.into(),
            _ => {}
        }
    }
    if let Some(value) = fields.get_mut(PROTECTORS) {
        if let Value::String(list) = value {
            *value = list.split([',', ';', '\n']).collect();
        }
        if let Value::Array(list) = value {
            list.retain(|word| !matches!(word.as_str().map(letters).as_deref(), Some("" | "nonefound")));
        }
    }
    rewrite_time(fields, SEEN_AT)
}

/// Rewrites a time as RFC 3339. A text that is no time stays, and the report refuses it.
fn rewrite_time(fields: &mut Map<String, Value>, name: &str) -> Result<(), Invalid> {
    let Some(value) = fields.get_mut(name) else { return Ok(()) };
    // Windows PowerShell writes the result of `Get-Date` as an object.
    let text = match value.get("value").unwrap_or(value) {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    match DateOrder::default().read(&text) {
        // A report that is dated months ahead or back would hide newer ones, or be hidden.
        Some(time) if time.is_guessed => {
            let expected = "a date that shows whether day or month comes first, such as 2030-01-31T12:00:00Z";
            return Err(Invalid::new(name, expected));
        }
        Some(time) => *value = time.at.to_string().into(),
        None => {}
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::computers::reported::facts::MachineReport;
    use crate::testing::report;

    #[test]
    fn times_and_words_are_read_as_scripts_print_them() {
        let read = |at: &str| {
            ComplianceDocument::from_json(&format!(
                r#"{{"machine": "PC-1", "at": {at}, "policy": {{"enforcement": "enforced"}}, "volumes": {{
                "volume": "C:", "kind": "OS Volume", "protection": "Protection On", "conversion": "Fully Encrypted",
                "percent": "99,5%", "auto_unlock": "Disabled", "protectors": "TPM, Numerical Password"}}}}"#
            ))
        };
        for at in [
            r#""2026-01-31 10:15:30""#,
            r#""1/31/2026 10:15:30 AM""#,
            "1769854530",
            r#"{"value": "/Date(1769854530000)/"}"#,
        ] {
            let MachineReport { at, volumes, .. } = read(at).unwrap().report;
            assert_eq!(
                (at.0, volumes[0].percent, volumes[0].protectors.len()),
                (1_769_854_530_000, Some(99), 2)
            );
        }
        for at in [r#""3/12/2026 10:15""#, r#""yesterday""#] {
            assert_eq!(read(at).unwrap_err().field, "at");
        }
    }

    #[test]
    fn a_document_may_have_the_state_of_the_tpm() {
        for (tpm, serial) in TpmState::ALL.into_iter().zip(["", "A1"].into_iter().cycle()) {
            let document =
                ComplianceDocument { report: report("PC-1", 1, 0), serial: serial.to_owned(), tpm };
            assert_eq!(document.to_json().contains("\"tpm\":"), tpm != TpmState::Unknown);
            assert_eq!(ComplianceDocument::from_json(&document.to_json()), Ok(document));
        }
        for wrong in ["\"2.0\"", "true", "1"] {
            let text = report("PC-1", 1, 0).to_json().replacen('{', &format!("{{\"tpm\": {wrong},"), 1);
            assert_eq!(ComplianceDocument::from_json(&text).unwrap_err().field, "tpm");
        }
    }

    #[test]
    fn a_document_may_have_a_serial_number() {
        for serial in ["", "5CG3045AAA", "VMware-56 4d \"1\""] {
            let document = ComplianceDocument {
                report: report("PC-1", 1, 0),
                serial: serial.to_owned(),
                tpm: TpmState::Unknown,
            };
            assert_eq!(ComplianceDocument::from_json(&document.to_json()), Ok(document));
        }
        let with = |serial: &str| {
            let text =
                report("PC-1", 1, 0).to_json().replacen('{', &format!("\u{feff}{{\"serial\": {serial},"), 1);
            ComplianceDocument::from_json(&text)
                .map(|document| document.serial)
                .map_err(|invalid| invalid.field)
        };
        assert_eq!(
            [with("null"), with("4711"), with("\" A1 \"")],
            ["", "4711", "A1"].map(|serial| Ok(serial.to_owned()))
        );
        assert_eq!(
            [with("[]"), with("1, \"other\": 2")],
            ["serial", "other"].map(|field| Err(field.to_owned()))
        );
    }
}
