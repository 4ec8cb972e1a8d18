//! What the answers of Windows mean: about a disk, a driver, the computer, its user and its certificates.

use std::cmp::Reverse;

use strongroom_protocol::tls::{CertificateFacts, computer_of};
use strongroom_values::ids::{MachineId, UserName};
use strongroom_values::words::{MachineType, VolumeKind};

/// The `BusType` of a mounted VHD.
pub const BUS_OF_FILES: u32 = 15;
/// The SIDs of Entra accounts begin with this.
const ENTRA_SID: &str = "S-1-12-1-";

/// The drivers with which other products encrypt a system disk, by the names of their services. A product that only
/// manages BitLocker, such as MBAM or Sophos Central, has none of them.
const ENCRYPTION_DRIVERS: [(&str, &str); 9] = [
    ("dcrypt", "DiskCryptor"),
    ("dlpfde", "ESET Full Disk Encryption"),
    ("eedDiskEncryptionDriver", "Symantec Endpoint Encryption"),
    ("MfeEpePc", "Trellix Drive Encryption"),
    ("PGPwded", "Symantec Encryption Desktop"),
    ("prot_2k", "Check Point Full Disk Encryption"),
    ("SDDisk2K", "WinMagic SecureDoc"),
    ("truecrypt", "TrueCrypt"),
    ("veracrypt", "VeraCrypt"),
];
/// The `Start` of a driver that the boot loader loads.
const BOOT_START: u32 = 0;

/// An instance of `MSFT_Disk`.
#[derive(Debug, Clone)]
pub struct Disk {
    /// Its `BusType`.
    pub bus: u32,
    /// The running Windows is on it.
    pub is_boot: bool,
    /// For a mounted file, its path.
    pub location: String,
}

/// The kind of a volume with this `VolumeType` on `disk`, and whether it is virtual. A data volume of which too little is
/// known counts as virtual, because the agent leaves those alone.
pub fn placement(volume_type: Option<u32>, disk: Option<&Disk>) -> (VolumeKind, bool) {
    match (volume_type, disk) {
        (Some(0), _) => (VolumeKind::Os, false),
        (Some(2), disk) => (VolumeKind::Removable, disk.is_none_or(|disk| disk.bus == BUS_OF_FILES)),
        (Some(1), Some(Disk { is_boot: true, .. })) => (VolumeKind::Fixed, false),
        // FireWire, USB and SD cards.
        (Some(1), Some(Disk { bus: 4 | 7 | 12, .. })) => (VolumeKind::Removable, false),
        // SCSI, ATAPI, ATA, RAID, SAS, SATA, eMMC, Storage Spaces, NVMe, persistent memory and UFS.
        (Some(1), Some(Disk { bus: 1..=3 | 8 | 10 | 11 | 13 | 16..=19, .. })) => (VolumeKind::Fixed, false),
        _ => (VolumeKind::Fixed, true),
    }
}

/// Another product that may have encrypted the system disk. `number(key, name)` reads the registry.
///
/// Windows can start from such a disk only if the boot loader loads the driver. VeraCrypt and TrueCrypt load theirs later
/// as long as they only mount containers.
pub fn other_encryption(number: impl Fn(&str, &str) -> Option<u32>) -> Option<&'static str> {
    let start = |driver| number(&format!(r"SYSTEM\CurrentControlSet\Services\{driver}"), "Start");
    let found = ENCRYPTION_DRIVERS.into_iter().find(|(driver, _)| start(*driver) == Some(BOOT_START));
    found.map(|(_, product)| product)
}

/// The type of a computer, from `Win32_ComputerSystem`. `HypervisorPresent` would not do: it is true on every PC with
/// virtualisation-based security.
pub fn machine_type(make: &str, model: &str, system_type: Option<u32>) -> MachineType {
    const VIRTUAL: [&str; 13] = [
        "virtual",
        "vmware",
        "qemu",
        "kvm",
        "xen ",
        "parallels",
        "amazon ec2",
        "google compute",
        "openstack",
        "nutanix ahv",
        "ovirt",
        "kubevirt",
        "red hat",
    ];
    let names = format!("{make} {model}").to_lowercase();
    match system_type {
        _ if VIRTUAL.iter().any(|word| names.contains(word)) => MachineType::Virtual,
        Some(2) => MachineType::Portable,
        Some(1 | 3 | 6) => MachineType::Desktop,
        Some(4 | 5 | 7) => MachineType::Server,
        _ => MachineType::Unknown,
    }
}

/// The host name with its primary DNS suffix, or without it if the cluster would refuse the whole name.
pub fn dns_name(host: &str, suffix: &str) -> String {
    let whole = format!("{host}.{suffix}");
    let is_usable = MachineId::called(&whole).is_ok_and(|machine| !machine.parts().1.is_empty());
    if is_usable && !suffix.is_empty() { whole } else { host.to_owned() }
}

/// The names of the user with this `account` (`DOMAIN\NAME`) on `computer`: the SID, the UPN and the account. The
/// cluster shows the last one as the user who was seen last.
///
/// `cached_name` is what Windows has cached for the SID. Only for an Entra account is that the UPN. For others it may be
/// the address of a Microsoft account, which its user has chosen.
pub fn user_names(
    account: &str,
    computer: &str,
    sid: Option<&str>,
    cached_name: Option<&str>,
) -> Vec<UserName> {
    let Ok(account) = account.parse::<UserName>() else { return Vec::new() };
    if account.domain().eq_ignore_ascii_case("MicrosoftAccount") || account.name().contains('@') {
        return Vec::new();
    }
    // All copies of an image have the same local SIDs.
    let sid = sid.filter(|_| !account.domain().eq_ignore_ascii_case(computer));
    let is_upn = |name: &&str| name.matches('@').count() == 1 && !name.contains(['\\', '/']);
    let upn = cached_name.filter(is_upn).filter(|_| sid.is_some_and(|sid| sid.starts_with(ENTRA_SID)));
    [sid, upn].into_iter().filter_map(|name| name?.parse().ok()).chain([account]).collect()
}

/// The indices of the `certificates` (DER) with which `host` can enrol at `now` (Unix seconds), the newest first. A host
/// without a domain accepts a certificate of any domain.
pub fn computer_certificates(
    certificates: &[&[u8]],
    host: &MachineId,
    issuer: Option<&str>,
    now: u64,
) -> Vec<usize> {
    let issuer = issuer.unwrap_or_default().to_lowercase();
    let issued_at = |der: &[u8]| {
        let (named, facts) = (computer_of(der)?, CertificateFacts::parse(der).ok()?);
        let ((name, domain), (own_name, own_domain)) = (named.parts(), host.parts());
        let fits = name.eq_ignore_ascii_case(own_name)
            && (own_domain.is_empty() || domain.eq_ignore_ascii_case(own_domain))
            && facts.is_valid_at(now)
            // Windows signs certificates for its own name, as for remote management.
            && facts.issuer != facts.subject
            && facts.issuer.to_lowercase().contains(&issuer);
        fits.then_some(facts.not_before)
    };
    let all = certificates.iter().enumerate();
    let mut fit: Vec<_> = all.filter_map(|(place, der)| Some((Reverse(issued_at(der)?), place))).collect();
    fit.sort_unstable();
    fit.into_iter().map(|(_, place)| place).collect()
}

#[cfg(test)]
mod tests {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    use rcgen::{CertificateParams, DnType, Issuer, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn only_a_disk_that_is_known_to_be_built_in_is_fixed() {
        let on = |bus, is_boot| placement(Some(1), Some(&Disk { bus, is_boot, location: String::new() }));
        assert_eq!([on(17, false), on(7, true)], [(VolumeKind::Fixed, false); 2]);
        assert_eq!(on(7, false), (VolumeKind::Removable, false));
        for unknown in [on(0, false), on(9, false), on(15, false), on(99, false), placement(Some(1), None)] {
            assert!(unknown.1);
        }
        assert!(placement(None, None).1);
        assert_eq!(placement(Some(0), None), (VolumeKind::Os, false));
    }

    #[test]
    fn only_a_known_driver_that_starts_before_windows_is_other_encryption() {
        let with = |driver: &str, start| {
            let service = format!(r"SYSTEM\CurrentControlSet\Services\{driver}");
            other_encryption(|key, name| {
                (key.eq_ignore_ascii_case(&service) && name == "Start").then_some(start)
            })
        };
        assert_eq!(with("veracrypt", 0), Some("VeraCrypt"));
        assert_eq!(with("MfeEpePC", 0), Some("Trellix Drive Encryption"));
        // Containers, a driver that is turned off, BitLocker's own, and a manager of BitLocker.
        for (driver, start) in [("veracrypt", 1), ("MfeEpePC", 4), ("fvevol", 0), ("MBAMAgent", 2)] {
            assert_eq!(with(driver, start), None, "{driver}");
        }
    }

    #[test]
    fn a_virtual_machine_is_told_by_its_names() {
        for (make, model) in
            [("Microsoft Corporation", "Virtual Machine"), ("Xen", "HVM domU"), ("oVirt", "RHEL")]
        {
            assert_eq!(machine_type(make, model, Some(1)), MachineType::Virtual);
        }
        assert_eq!(machine_type("Microsoft Corporation", "Surface Pro", Some(2)), MachineType::Portable);
    }

    #[test]
    fn a_suffix_is_left_out_if_the_name_cannot_have_it() {
        assert_eq!(dns_name("PC-7", "corp.example"), "PC-7.corp.example");
        assert_eq!([dns_name("PC-7", ""), dns_name("PC-7", &"long.".repeat(60))], ["PC-7"; 2]);
    }

    #[test]
    fn no_name_is_reported_that_a_user_has_chosen() {
        let names = |account, sid, cached| {
            let names = user_names(account, "PC-7", Some(sid), Some(cached));
            names.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        };
        let (domain, entra) = ("S-1-5-21-1-2-3-1001", "S-1-12-1-1-2-3-4");
        assert_eq!(names(r"CORP\ada l", domain, "boss@corp.example"), r"SID\S-1-5-21-1-2-3-1001, CORP\ada l");
        assert_eq!(names(r"pc-7\ada", domain, "boss@corp.example"), r"pc-7\ada");
        assert_eq!(
            names(r"AzureAD\Ada", entra, "ada@corp.example"),
            r"SID\S-1-12-1-1-2-3-4, corp.example\ada, AzureAD\Ada"
        );
        assert_eq!(names(r"AzureAD\Ada", entra, r"CORP\boss"), r"SID\S-1-12-1-1-2-3-4, AzureAD\Ada");
        for nobody in ["", r"MicrosoftAccount\boss@corp.example", r"NT AUTHORITY\SYSTEM"] {
            assert_eq!(names(nobody, domain, ""), "");
        }
    }

    #[test]
    fn the_newest_certificate_of_this_computer_comes_first() {
        let key = KeyPair::generate().unwrap();
        let issue = |name: &str, issuer: &str, year, usage| {
            let (mut params, mut ca) =
                (CertificateParams::new([name.to_owned()]).unwrap(), CertificateParams::default());
            (params.not_before, params.not_after) =
                (date_time_ymd(year, 1, 1), date_time_ymd(year + 5, 1, 1));
            params.extended_key_usages = vec![usage];
            params.distinguished_name.push(DnType::CommonName, name);
            ca.distinguished_name.push(DnType::CommonName, issuer);
            params.signed_by(&key, &Issuer::new(ca, &key)).unwrap()
        };
        let own = "pc-7.corp.example";
        let store = [
            issue(own, "Corp CA", 2022, ClientAuth),
            issue(own, "Wi-Fi CA", 2023, ClientAuth),
            issue("pc-7.lab.example", "Corp CA", 2021, ClientAuth),
            issue("pc-8.corp.example", "Corp CA", 2023, ClientAuth),
            issue(own, "Corp CA", 2023, ServerAuth),
            issue(own, own, 2023, ClientAuth),
            issue(own, "Corp CA", 2010, ClientAuth),
            issue(own, "Corp CA", 2030, ClientAuth),
        ];
        let store: Vec<&[u8]> = store.iter().map(|certificate| certificate.der().as_ref()).collect();
        let in_2024 = 1_720_000_000;
        let chosen =
            |host: &str, issuer| computer_certificates(&store, &host.parse().unwrap(), issuer, in_2024);
        assert_eq!(chosen("PC-7.corp.example", None), [1, 0]);
        assert_eq!(chosen("PC-7.corp.example", Some("corp ca")), [0]);
        assert_eq!(chosen("PC-7", None), [1, 0, 2]);
    }
}
