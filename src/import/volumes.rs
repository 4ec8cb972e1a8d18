//! Volumes as exports name them. A row number or a type of drive is not the name that the device has for its
//! volume. It becomes a name [of a directory](VolumeId::is_of_directory), which the device's name replaces.

use strongroom_values::ids::{Invalid, VolumeId};
use strongroom_values::typed::letters;
use uuid::Uuid;

use super::guid;

/// The names that Microsoft Graph has for types of drives, in the order of its numbers for them.
const DRIVE_TYPES: [&str; 3] = ["operatingSystemVolume", "fixedDataVolume", "removableDataVolume"];
/// The words of other systems for [`DRIVE_TYPES`], without a [`DRIVE_WORDS`] after them.
const TYPE_WORDS: [&[&str]; 3] = [
    &["operatingsystem", "os", "system", "boot"],
    &["fixeddata", "fixed", "data"],
    &["removabledata", "removable"],
];
/// Words that stand before a drive letter, or after a type.
const DRIVE_WORDS: [&str; 5] = ["drive", "volume", "disk", "laufwerk", "lecteur"];

/// The volume in `text`. Other systems than Windows may really call a volume `data` or `system`.
///
/// # Errors
/// [`Invalid`] if the text names none.
pub(super) fn read(text: &str, is_of_windows: bool) -> Result<VolumeId, Invalid> {
    if let Ok(number) = text.parse::<u64>() {
        // As a GUID, the number still keeps the volumes of one machine apart.
        return Uuid::from_u128(number.into()).to_string().parse();
    }
    if let Some(name) = drive_type(text).filter(|_| is_of_windows) {
        return name.parse();
    }
    guid::volume(text).parse().or_else(|invalid| match drive_letters(text)[..] {
        [(_, letter)] => format!("{letter}:").parse(),
        _ => Err(invalid),
    })
}

/// The type of drive that has this number in Microsoft Graph; empty if it is unknown.
pub(super) fn graph_type(number: usize) -> &'static str {
    number.checked_sub(1).and_then(|place| DRIVE_TYPES.get(place)).copied().unwrap_or_default()
}

/// Whether `text` is the type of a removable drive.
pub(super) fn is_removable(text: &str) -> bool {
    drive_type(text) == Some(DRIVE_TYPES[2])
}

/// The one of [`DRIVE_TYPES`] that `text` means.
pub(super) fn drive_type(text: &str) -> Option<&'static str> {
    let text = letters(text);
    let word = DRIVE_WORDS.iter().find_map(|suffix| text.strip_suffix(suffix)).unwrap_or(&text);
    TYPE_WORDS.iter().position(|words| words.contains(&word)).map(|place| DRIVE_TYPES[place])
}

/// The drive letters in `text`, each with its place: `C:`, `C=` and `Drive C`.
pub(super) fn drive_letters(text: &str) -> Vec<(usize, char)> {
    let (mut found, mut at, mut follows_word) = (Vec::new(), 0, false);
    for part in text.split_inclusive(|letter: char| !letter.is_alphanumeric()) {
        let word = part.trim_end_matches(|letter: char| !letter.is_alphanumeric());
        if let [letter] = word.as_bytes()
            && letter.is_ascii_alphabetic()
            && (follows_word || part.ends_with([':', '=']))
        {
            found.push((at, char::from(letter.to_ascii_uppercase())));
        }
        if !word.is_empty() {
            follows_word = DRIVE_WORDS.iter().any(|known| known.eq_ignore_ascii_case(word));
        }
        at += part.len();
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_number_or_a_type_is_a_name_that_the_device_replaces() {
        let names = ["4417", "4418", "OS Volume", "Fixed Data Drive", "Removable"];
        let volumes = names.map(|text| read(text, true).unwrap());
        for (place, volume) in volumes.iter().enumerate() {
            assert!(volume.is_of_directory() && !volumes[..place].contains(volume), "{volume}");
        }
        for (text, name) in [("data", "data"), ("Local Disk (c:)", "C:"), ("/dev/sda2", "/dev/sda2")] {
            assert_eq!(read(text, false).unwrap().as_str(), name);
        }
        assert!(read("C: D:", true).is_err() && read("Macintosh HD", false).is_err());
    }
}
