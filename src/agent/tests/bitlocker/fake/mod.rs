//! A Windows whose BitLocker behaves as Microsoft documents `Win32_EncryptableVolume`. Where the documents are silent,
//! it does what is worse for the agent. It restarts, and knows what its user knows and holds.
#![allow(dead_code, reason = "each test program uses a part of it")]

mod disks;

use std::cell::{Cell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;

use strongroom_agent::bitlocker::{Drive, Fault, MachineFacts, Outputs, Value, Windows};
use strongroom_values::ids::{KeyId, Timestamp};
use strongroom_values::words::{MachineType, TpmState, VolumeKind};

pub use self::disks::*;

pub const FVE: &str = r"SOFTWARE\Policies\Microsoft\FVE";
pub const MBAM: &str = r"SOFTWARE\Policies\Microsoft\FVE\MDOPBitLockerManagement";
pub const MBAM_CLIENT: &str = r"SOFTWARE\Microsoft\MBAM";
pub const PIN_EXCEPTION: &str = "OSEnablePreBootPinExceptionOnDECapableDevice";
pub const INPUT_ON_SLATES: &str = "OSEnablePrebootInputProtectorsOnSlates";

pub const START_MS: u64 = 1_800_000_000_000;

const INVALID_ARGUMENT: Fault = Fault(0x8007_0057);
const NOT_ACTIVATED: Fault = Fault(0x8031_0008);
const ID: &str = "VolumeKeyProtectorID";

/// The methods with their inputs: `#` marks a `uint32`, `!` a `boolean`, and `?` one that may be left out.
const METHODS: [(&str, &str); 30] = [
    ("BackupRecoveryInformationToActiveDirectory", ID),
    ("BackupRecoveryInformationToCloudDomain", ID),
    ("ChangePIN", "VolumeKeyProtectorID NewPIN"),
    ("ChangePassphrase", "VolumeKeyProtectorID NewPassphrase"),
    ("DeleteKeyProtector", ID),
    ("DisableAutoUnlock", ""),
    ("EnableAutoUnlock", ID),
    ("EnableKeyProtectors", ""),
    ("Encrypt", "?#EncryptionMethod ?#EncryptionFlags"),
    ("EncryptAfterHardwareTest", "?#EncryptionMethod ?#EncryptionFlags"),
    ("GetConversionStatus", "#PrecisionFactor"),
    ("GetEncryptionMethod", ""),
    ("GetHardwareTestStatus", ""),
    ("GetKeyPackage", ID),
    ("GetKeyProtectorCertificate", ID),
    ("GetKeyProtectorNumericalPassword", ID),
    ("GetKeyProtectorType", ID),
    ("GetKeyProtectors", "?#KeyProtectorType"),
    ("GetProtectionStatus", ""),
    ("GetSecureBootBindingState", ""),
    ("GetSuspendCount", ""),
    ("IsAutoUnlockEnabled", ""),
    ("Lock", "?!ForceDismount"),
    ("PrepareVolume", "DiscoveryVolumeType #ForceEncryptionType"),
    ("ProtectKeyWithExternalKey", "?FriendlyName"),
    ("ProtectKeyWithNumericalPassword", "?FriendlyName ?NumericalPassword"),
    ("ProtectKeyWithPassphrase", "?FriendlyName Passphrase"),
    ("ProtectKeyWithTPM", "?FriendlyName"),
    ("ProtectKeyWithTPMAndPIN", "?FriendlyName PIN"),
    ("UnlockWithNumericalPassword", "NumericalPassword"),
];

/// Called around each call that changes a disk, with the method, the disk before, and afterwards the disk after.
pub type Watcher = Box<dyn Fn(&str, &Disk, Option<&Disk>)>;

pub struct FakeWindows {
    pub disks: RefCell<Vec<Disk>>,
    pub user: Rc<User>,
    pub tpm: Cell<TpmState>,
    pub machine_type: Cell<MachineType>,
    /// A tablet has no keyboard before Windows starts.
    pub has_keyboard: Cell<bool>,
    /// The hardware complies with InstantGo or HSTI, so Windows' exception from the PIN can apply.
    pub is_instant_go: Cell<bool>,
    pub has_bitlocker: Cell<bool>,
    pub is_restart_pending: Cell<bool>,
    pub other_encryption: Cell<Option<&'static str>>,
    pub now: Cell<u64>,
    /// A method that fails, with its code.
    pub failing: Cell<Option<(&'static str, u32)>>,
    /// The methods that have changed a disk or a directory.
    pub changes: RefCell<Vec<String>>,
    pub watcher: Watcher,
    registry: RefCell<BTreeMap<String, u32>>,
}

impl Disk {
    fn add(&mut self, kind: u32, secret: Option<&str>) -> Result<Outputs, Fault> {
        if ![RECOVERY, KEY_FILE].contains(&kind) && !self.of(kind).is_empty() {
            return Err(Fault(0x8031_0031));
        }
        let mut protector = Protector::new(kind);
        protector.secret = secret.map_or(protector.secret, str::to_owned);
        let id = braced(protector.id);
        self.protectors.push(protector);
        self.is_prepared = true;
        one(ID, Value::Text(id))
    }
}

impl FakeWindows {
    pub fn with(disks: Vec<Disk>) -> Self {
        Self {
            disks: RefCell::new(disks),
            user: Rc::new(User {
                secrets: RefCell::new([USUAL_SECRET.to_owned()].into()),
                has_working_tpm: Cell::new(true),
            }),
            tpm: Cell::new(TpmState::Ready),
            machine_type: Cell::default(),
            has_keyboard: Cell::new(true),
            is_instant_go: Cell::new(true),
            has_bitlocker: Cell::new(true),
            is_restart_pending: Cell::new(false),
            other_encryption: Cell::new(None),
            now: Cell::new(START_MS),
            failing: Cell::new(None),
            changes: RefCell::default(),
            watcher: Box::new(|_, _, _| {}),
            registry: RefCell::default(),
        }
    }

    pub fn set(&self, key: &str, values: &[(&str, u32)]) {
        self.registry.borrow_mut().extend(values.iter().map(|(name, value)| (folded(key, name), *value)));
    }

    pub fn disk(&self, letter: char) -> RefMut<'_, Disk> {
        let has_letter = |disk: &&mut Disk| disk.drive.letter == Some(format!("{letter}:"));
        RefMut::map(self.disks.borrow_mut(), |disks| disks.iter_mut().find(has_letter).expect("such a disk"))
    }

    /// Lets time pass, in which conversions end.
    pub fn wait(&self, hours: u64) {
        self.now.set(self.now.get() + hours * 3_600_000);
        for disk in self.disks.borrow_mut().iter_mut() {
            match disk.conversion {
                ENCRYPTING => disk.conversion = ENCRYPTED,
                DECRYPTING => *disk = Disk { drive: disk.drive.clone(), ..Disk::plain('C') },
                _ => {}
            }
        }
    }

    /// Its user knows this PIN, password or recovery password from now on.
    pub fn learn(&self, secret: &str) {
        self.user.secrets.borrow_mut().insert(secret.to_owned());
    }

    /// Runs a pending hardware test, and ends a suspension that was counted. The data drives that the user cannot open are
    /// locked afterwards. Returns whether the user gets into all drives.
    pub fn restart(&self) -> bool {
        self.is_restart_pending.set(false);
        let mut gets_in = true;
        for disk in self.disks.borrow_mut().iter_mut() {
            let tested = |kinds: &[u32]| {
                let own = disk.protectors.iter().filter(|own| kinds.contains(&own.kind));
                Vec::from_iter(own.map(|own| self.user.opens(disk, own)))
            };
            // Every key file must be at hand, also beside the TPM.
            let files = tested(&[KEY_FILE, TPM_AND_KEY_FILE, PIN_AND_KEY_FILE]);
            let passes =
                !files.contains(&false) && (!files.is_empty() || tested(&[TPM, PIN]).contains(&true));
            match std::mem::take(&mut disk.hardware_test) {
                TEST_PENDING if passes => (disk.conversion, disk.has_clear_key) = (ENCRYPTING, true),
                TEST_PENDING => {
                    disk.has_failed_pin = self.user.has_working_tpm.get() && !disk.of(PIN).is_empty();
                    (disk.hardware_test, disk.protectors, disk.method) = (TEST_FAILED, Vec::new(), 0)
                }
                _ => {}
            }
            gets_in &= self.user.gets_into(disk);
            disk.is_locked = !disk.is_system() && !self.user.gets_into(disk);
            disk.has_clear_key &= disk.suspend_count != 1;
            disk.has_stale_seal &= disk.suspend_count != 1;
            disk.suspend_count = disk.suspend_count.saturating_sub(1);
        }
        gets_in
    }

    fn policy(&self, name: &str) -> Option<u32> {
        self.registry_number(FVE, name)
    }

    fn read(&self, disk: &Disk, method: &str, inputs: &Inputs<'_>) -> Result<Outputs, Fault> {
        match method {
            "GetProtectionStatus" => one(
                "ProtectionStatus",
                Value::Number(if disk.is_locked { 2 } else { disk.is_protected().into() }),
            ),
            "GetKeyProtectors" | "IsAutoUnlockEnabled" if !disk.is_prepared => Err(NOT_ACTIVATED),
            "GetKeyProtectors" => {
                let kind = inputs.number("KeyProtectorType");
                let found = if kind == 0 { disk.protectors.clone() } else { disk.of(kind) };
                let ids = Vec::from_iter(found.iter().map(|protector| braced(protector.id)));
                if ids.is_empty() { Ok(Outputs::new()) } else { one(ID, Value::Texts(ids)) }
            }
            "GetKeyProtectorType" => {
                one("KeyProtectorType", Value::Number(inputs.protector(disk, None)?.kind))
            }
            _ if disk.is_locked => Err(Fault(0x8031_0000)),
            "GetConversionStatus" => {
                let percent = [0, 100].get(disk.conversion as usize).copied().unwrap_or(40);
                let outputs = [("ConversionStatus", disk.conversion), ("EncryptionPercentage", percent)];
                Ok(outputs.map(|(name, number)| (name.to_owned(), Value::Number(number))).into())
            }
            "GetEncryptionMethod" => one("EncryptionMethod", Value::Number(disk.method)),
            "GetKeyProtectorNumericalPassword" => {
                one("NumericalPassword", Value::Text(inputs.protector(disk, Some(RECOVERY))?.secret))
            }
            "GetHardwareTestStatus" => {
                let error = match disk.hardware_test {
                    TEST_FAILED if disk.has_failed_pin => 0x8031_0043,
                    TEST_FAILED => 0x8031_0041,
                    _ => 0,
                };
                let outputs = [("TestStatus", disk.hardware_test), ("TestError", error)];
                Ok(outputs.map(|(name, number)| (name.to_owned(), Value::Number(number))).into())
            }
            "GetKeyProtectorCertificate" => {
                let is_of_agent = inputs.protector(disk, Some(CERTIFICATE))?.secret == LOST_SECRET;
                one("CertType", Value::Number(if is_of_agent { 1 } else { 2 }))
            }
            "GetSecureBootBindingState" => {
                one("BindingState", Value::Number(2 + u32::from(disk.is_protected())))
            }
            "GetKeyPackage" => one(
                "KeyPackage",
                Value::Bytes(inputs.protector(disk, Some(RECOVERY))?.id.0.as_bytes().repeat(30)),
            ),
            "GetSuspendCount" if disk.is_system() && disk.has_clear_key => {
                one("SuspendCount", Value::Number(disk.suspend_count))
            }
            "GetSuspendCount" => Err(Fault(0x8007_0032)),
            "IsAutoUnlockEnabled" if disk.is_system() => Err(Fault(0x8031_0019)),
            _ => one("IsAutoUnlockEnabled", Value::Flag(disk.auto_unlock.is_some())),
        }
    }

    fn change(&self, disk: &mut Disk, method: &str, inputs: &Inputs<'_>) -> Result<Outputs, Fault> {
        let refuse = |holds: bool, code: u32| if holds { Err(Fault(code)) } else { Ok(()) };
        refuse(disk.is_locked && method != "UnlockWithNumericalPassword", 0x8031_0000)?;
        match method {
            "PrepareVolume" => refuse(std::mem::replace(&mut disk.is_prepared, true), 0x8031_0039)?,
            "ProtectKeyWithNumericalPassword" => {
                refuse(disk.is_system() && self.policy("OSRecoveryPassword") == Some(0), 0x8031_005C)?;
                return disk.add(RECOVERY, None);
            }
            "ProtectKeyWithExternalKey" => return disk.add(KEY_FILE, None),
            "ProtectKeyWithPassphrase" => {
                check_passphrase(inputs.text("Passphrase"))?;
                return disk.add(PASSPHRASE, Some(inputs.text("Passphrase")));
            }
            "ChangePassphrase" => {
                let (id, passphrase) =
                    (inputs.protector(disk, Some(PASSPHRASE))?.id, inputs.text("NewPassphrase"));
                check_passphrase(passphrase)?;
                disk.protectors
                    .iter_mut()
                    .filter(|own| own.id == id)
                    .for_each(|own| passphrase.clone_into(&mut own.secret));
            }
            "ProtectKeyWithTPM" => {
                self.check_tpm(disk)?;
                let is_excepted = self.is_instant_go.get() && self.policy(PIN_EXCEPTION) == Some(1);
                let is_advanced = self.policy("UseAdvancedStartup") == Some(1) && !is_excepted;
                refuse(is_advanced && self.policy("UseTPMPIN") == Some(1), 0x8031_0061)?;
                refuse(is_advanced && self.policy("UseTPM") == Some(0), 0x8031_0066)?;
                return disk.add(TPM, None);
            }
            "ProtectKeyWithTPMAndPIN" => {
                self.check_tpm(disk)?;
                refuse(
                    self.policy("UseAdvancedStartup") != Some(1) || self.policy("UseTPMPIN") == Some(0),
                    0x8031_0060,
                )?;
                self.check_pin(inputs.text("PIN"))?;
                return disk.add(PIN, Some(inputs.text("PIN")));
            }
            "ChangePIN" => {
                let (id, pin) = (inputs.protector(disk, Some(PIN))?.id, inputs.text("NewPIN"));
                self.check_tpm(disk).and(self.check_pin(pin))?;
                disk.protectors
                    .iter_mut()
                    .filter(|own| own.id == id)
                    .for_each(|own| pin.clone_into(&mut own.secret));
            }
            "EnableAutoUnlock" => {
                refuse(disk.is_system(), 0x8031_0019)?;
                let key = inputs.protector(disk, Some(KEY_FILE))?.id;
                let system = self.disk('C').clone();
                refuse(!system.is_protected() && system.conversion != ENCRYPTING, 0x8031_0020)?;
                refuse(disk.auto_unlock.replace(key).is_some(), 0x8031_001F)?;
            }
            "DisableAutoUnlock" => refuse(disk.auto_unlock.take().is_none(), 0x8031_0017)?,
            "DeleteKeyProtector" => {
                let id = inputs.protector(disk, None)?.id;
                refuse(
                    disk.protectors.len() == 1 && disk.conversion != DECRYPTED && !disk.has_clear_key,
                    0x8031_001D,
                )?;
                refuse(disk.auto_unlock == Some(id), 0x8031_001F)?;
                disk.protectors.retain(|own| own.id != id);
            }
            "Encrypt" => {
                self.encrypt(disk, inputs.number("EncryptionMethod"), inputs.number("EncryptionFlags"))?;
                disk.hardware_test = 0;
            }
            "EncryptAfterHardwareTest" => {
                refuse(!disk.is_system(), 0x8031_0028)?;
                refuse(disk.conversion != DECRYPTED, 0x8031_0039)?;
                refuse(
                    disk.kinds().iter().all(|kind| [RECOVERY, CERTIFICATE, PASSPHRASE].contains(kind)),
                    0x8031_003B,
                )?;
                self.encrypt(disk, inputs.number("EncryptionMethod"), inputs.number("EncryptionFlags"))?;
                (disk.conversion, disk.has_clear_key, disk.hardware_test) = (DECRYPTED, false, TEST_PENDING);
            }
            "EnableKeyProtectors" => {
                refuse(disk.protectors.is_empty(), 0x8031_0007)?;
                (disk.has_clear_key, disk.suspend_count, disk.has_stale_seal) = (false, 0, false);
            }
            "Lock" => {
                refuse(!disk.is_protected(), 0x8031_0021)?;
                disk.is_locked = true;
            }
            "UnlockWithNumericalPassword" => {
                refuse(
                    disk.of(RECOVERY).iter().all(|own| own.secret != inputs.text("NumericalPassword")),
                    0x8031_0027,
                )?;
                disk.is_locked = false;
            }
            _ => drop(inputs.protector(disk, Some(RECOVERY))?),
        }
        Ok(Outputs::new())
    }

    fn encrypt(&self, disk: &mut Disk, method: u32, flags: u32) -> Result<(), Fault> {
        let name = ["EncryptionMethodWithXtsOs", "EncryptionMethodWithXtsFdv", "EncryptionMethodWithXtsRdv"];
        let named = self.policy(name[disk.drive.kind as usize]);
        let is_new = disk.conversion == DECRYPTED;
        let wrong_flags = [(1, 1), (2, 0)].map(|(kind, flags)| (Some(kind), flags));
        let is_wrong_type =
            is_new && disk.is_system() && wrong_flags.contains(&(self.policy("OSEncryptionType"), flags));
        if method > 7
            || flags > 1
            || is_wrong_type
            || (method != 0 && named.is_some_and(|named| named != method))
        {
            return Err(INVALID_ARGUMENT);
        }
        let needs_password =
            disk.drive.kind == VolumeKind::Fixed && self.policy("FDVEnforcePassphrase") == Some(1);
        match () {
            () if is_new && needs_password && disk.of(PASSPHRASE).is_empty() => {
                return Err(Fault(0x8031_006B));
            }
            () if disk.protectors.is_empty() && !disk.has_clear_key => return Err(Fault(0x8031_002E)),
            () if !is_new && method != 0 && method != disk.method => return Err(Fault(0x8031_002D)),
            () if is_new && disk.is_thin && flags == 0 => return Err(Fault(0x8031_00A5)),
            () if is_new => {
                disk.method = if method == 0 { named.unwrap_or(6) } else { method };
                // Microsoft's own script does not rely on `Encrypt` to leave none.
                (disk.used_space_only, disk.has_clear_key) = (flags == 1, true);
            }
            () => {}
        }
        disk.conversion = if disk.conversion == ENCRYPTED { ENCRYPTED } else { ENCRYPTING };
        Ok(())
    }

    fn check_tpm(&self, disk: &Disk) -> Result<(), Fault> {
        match self.tpm.get() {
            _ if !disk.is_system() => Err(Fault(0x8031_0023)),
            TpmState::Ready => Ok(()),
            TpmState::NotReady => Err(Fault(0x8031_0018)),
            _ => Err(Fault(0x8028_4008)),
        }
    }

    fn check_pin(&self, pin: &str) -> Result<(), Fault> {
        if !self.has_keyboard.get() && self.policy(INPUT_ON_SLATES) != Some(1) {
            return Err(Fault(0x8031_00B5));
        }
        if !(self.policy("MinimumPIN").unwrap_or(6) as usize..=20).contains(&pin.len()) {
            return Err(Fault(0x8031_0068));
        }
        let is_allowed =
            self.policy("UseEnhancedPin") == Some(1) || pin.bytes().all(|byte| byte.is_ascii_digit());
        if is_allowed { Ok(()) } else { Err(Fault(0x8031_009A)) }
    }
}

impl Windows for FakeWindows {
    fn drives(&self) -> Result<Vec<Drive>, Fault> {
        let drives = self.disks.borrow().iter().rev().map(|disk| disk.drive.clone()).collect();
        if self.has_bitlocker.get() { Ok(drives) } else { Err(Fault(0x8004_100E)) }
    }

    fn call(&self, drive: &Drive, method: &str, inputs: &[(&str, Value)]) -> Result<Outputs, Fault> {
        let inputs = Inputs::checked(method, inputs);
        if let Some((_, code)) = self.failing.get().filter(|(failing, _)| *failing == method) {
            return Err(Fault(code));
        }
        let place = self
            .disks
            .borrow()
            .iter()
            .position(|disk| disk.drive.id == drive.id)
            .ok_or(Fault(0x8004_1002))?;
        let before = self.disks.borrow()[place].clone();
        if method.starts_with("Get") || method.starts_with("Is") {
            return self.read(&before, method, &inputs);
        }
        (self.watcher)(method, &before, None);
        let mut after = before.clone();
        let outputs = self.change(&mut after, method, &inputs)?;
        self.disks.borrow_mut()[place] = after.clone();
        if method != "EnableKeyProtectors" || !before.is_protected() || before.has_stale_seal {
            self.changes.borrow_mut().push(method.to_owned());
        }
        (self.watcher)(method, &before, Some(&after));
        Ok(outputs)
    }

    fn tpm(&self) -> TpmState {
        self.tpm.get()
    }

    fn registry_number(&self, key: &str, name: &str) -> Option<u32> {
        self.registry.borrow().get(&folded(key, name)).copied()
    }

    fn is_restart_pending(&self) -> bool {
        self.is_restart_pending.get()
    }

    fn other_encryption(&self) -> Option<String> {
        self.other_encryption.get().map(str::to_owned)
    }

    fn volumes_seen(&self) -> Vec<String> {
        self.disks.borrow().iter().map(|disk| format!("{} {}", disk.drive.id, disk.is_locked)).collect()
    }

    fn facts(&self) -> MachineFacts {
        let users = vec![r"CORP\user1".parse().expect("a user")];
        let machine_type = self.machine_type.get();
        MachineFacts { os: "Windows 11".to_owned(), machine_type, users, ..MachineFacts::default() }
    }

    fn now(&self) -> Timestamp {
        Timestamp(self.now.get())
    }
}

struct Inputs<'a>(&'a [(&'a str, Value)]);

impl<'a> Inputs<'a> {
    /// Panics unless names and types are those of the documentation.
    fn checked(method: &str, inputs: &'a [(&'a str, Value)]) -> Self {
        let mut methods = METHODS.into_iter();
        let (_, declared) =
            methods.find(|(name, _)| *name == method).unwrap_or_else(|| panic!("no method {method}"));
        let given = Vec::from_iter(inputs.iter().map(|(name, value)| match value {
            Value::Number(_) => format!("#{name}"),
            Value::Flag(_) => format!("!{name}"),
            Value::Text(_) => (*name).to_owned(),
            _ => panic!("{method} takes no array"),
        }));
        let declared = Vec::from_iter(declared.split_ascii_whitespace());
        let declared = || declared.iter().copied();
        let is_declared = |name: &String| declared().any(|own| own.trim_start_matches('?') == name);
        let is_given = |name: &str| name.starts_with('?') || given.iter().any(|own| own == name);
        assert!(given.iter().all(is_declared) && declared().all(is_given), "{method}: {given:?}");
        Self(inputs)
    }

    fn number(&self, name: &str) -> u32 {
        let found = self.0.iter().find(|(own, _)| *own == name);
        if let Some((_, Value::Number(number))) = found { *number } else { 0 }
    }

    fn text(&self, name: &str) -> &'a str {
        let found = self.0.iter().find(|(own, _)| *own == name);
        if let Some((_, Value::Text(text))) = found { text } else { "" }
    }

    fn protector(&self, disk: &Disk, kind: Option<u32>) -> Result<Protector, Fault> {
        let found = disk.protectors.iter().find(|own| braced(own.id) == self.text(ID));
        found.filter(|own| kind.is_none_or(|kind| own.kind == kind)).cloned().ok_or(INVALID_ARGUMENT)
    }
}

fn check_passphrase(passphrase: &str) -> Result<(), Fault> {
    match passphrase {
        _ if passphrase.len() < 8 => Err(Fault(0x8031_0080)),
        _ if passphrase.bytes().all(|byte| byte.is_ascii_lowercase()) => Err(Fault(0x8031_0081)),
        _ => Ok(()),
    }
}

fn one(name: &str, value: Value) -> Result<Outputs, Fault> {
    Ok(Outputs::from([(name.to_owned(), value)]))
}

fn braced(id: KeyId) -> String {
    format!("{{{id}}}").to_uppercase()
}

fn folded(key: &str, name: &str) -> String {
    format!(r"{key}\{name}").to_lowercase()
}
