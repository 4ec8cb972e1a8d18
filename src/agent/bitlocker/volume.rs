//! The methods of `Win32_EncryptableVolume`, with types.

use strongroom_dialog::Typed;
use strongroom_domain::computers::reported::agent::{HardwareTest, SecureBootBinding};
use strongroom_values::ids::KeyId;
use strongroom_values::secret::Secret;
use strongroom_values::words::{Cipher, Conversion, Protection, Protector, VolumeKind};
use uuid::Uuid;

use super::codes::{CallError, NOT_ACTIVATED};
use super::{Drive, Fault, Outputs, Value, Windows};

/// The parameter that names a protector.
const ID: &str = "VolumeKeyProtectorID";
/// The `KeyProtectorType` of recovery passwords.
const NUMERICAL_PASSWORD: u32 = 3;
/// The `CertType` of a certificate that is not that of a data recovery agent.
const USERS_CERTIFICATE: u32 = 2;
/// `ERROR_INVALID_DATA`, for an answer that lacks a documented value.
const BAD_ANSWER: Fault = Fault(0x8007_000D);

/// One volume of Windows.
#[derive(Clone, Copy)]
pub(super) struct Volume<'a> {
    pub windows: &'a dyn Windows,
    pub drive: &'a Drive,
}

/// What Windows says of a volume at one moment.
#[derive(Debug, Clone)]
pub(super) struct Facts {
    /// Unknown while the volume is locked. All other fields except the protectors are then unknown too.
    pub protection: Protection,
    pub conversion: Conversion,
    pub percent: Option<u8>,
    pub method: Cipher,
    pub protectors: Vec<(KeyId, Protector)>,
    /// How many protectors are, or may be, certificates of data recovery agents. A user cannot unlock with those.
    pub recovery_agents: usize,
    pub auto_unlock: bool,
    /// The state of the hardware test, and its error code. It is read only for an unencrypted system volume.
    pub hardware_test: (HardwareTest, u32),
}

impl Facts {
    pub const UNKNOWN: Self = Self {
        protection: Protection::Unknown,
        conversion: Conversion::Unknown,
        percent: None,
        method: Cipher::Unknown,
        protectors: Vec::new(),
        recovery_agents: 0,
        auto_unlock: false,
        hardware_test: (HardwareTest::None, 0),
    };

    /// The first protector of one of these types.
    pub fn find(&self, types: &[Protector]) -> Option<KeyId> {
        self.protectors.iter().find(|(_, kind)| types.contains(kind)).map(|(id, _)| *id)
    }

    pub fn has(&self, types: &[Protector]) -> bool {
        self.find(types).is_some()
    }

    pub fn has_smart_card(&self) -> bool {
        self.protectors.iter().filter(|(_, kind)| *kind == Protector::PublicKey).count()
            > self.recovery_agents
    }

    /// Whether it has no protectors except those of data recovery agents, which Windows adds by group policy.
    pub fn is_bare(&self) -> bool {
        self.protectors.len() == self.recovery_agents
    }

    /// The ids of the recovery passwords.
    pub fn passwords(&self) -> Vec<KeyId> {
        self.protectors
            .iter()
            .filter(|(_, kind)| *kind == Protector::RecoveryPassword)
            .map(|(id, _)| *id)
            .collect()
    }
}

/// The protectors that ask for a PIN.
pub(super) const WITH_PIN: [Protector; 2] = [Protector::TpmPin, Protector::TpmPinStartupKey];
/// The protectors that need the TPM. Only a system volume can get one.
pub(super) const WITH_TPM: [Protector; 4] =
    [Protector::Tpm, Protector::TpmPin, Protector::TpmStartupKey, Protector::TpmPinStartupKey];

impl Volume<'_> {
    pub fn facts(self) -> Result<Facts, CallError> {
        let protection = self.protection()?;
        if protection == Protection::Unknown {
            return Ok(Facts { protectors: self.protectors().unwrap_or_default(), ..Facts::UNKNOWN });
        }
        let status = self.call("GetConversionStatus", &[("PrecisionFactor", Value::Number(0))])?;
        let conversion = status.parsed("ConversionStatus").unwrap_or(Conversion::Unknown);
        // No failure of these calls may keep a password out of escrow.
        let is_system = self.drive.kind == VolumeKind::Os;
        let auto_unlock = (!is_system).then(|| self.call("IsAutoUnlockEnabled", &[]).ok()).flatten();
        let test =
            (is_system && conversion == Conversion::Decrypted).then(|| self.hardware_test().ok()).flatten();
        let protectors = self.protectors()?;
        let is_agent =
            |(id, kind): &&(KeyId, Protector)| *kind == Protector::PublicKey && !self.is_smart_card(*id);
        let method =
            self.call("GetEncryptionMethod", &[]).and_then(|answer| answer.parsed("EncryptionMethod"));
        Ok(Facts {
            protection,
            conversion,
            percent: status.number("EncryptionPercentage").ok().map(|percent| percent.min(100) as u8),
            method: method.unwrap_or(Cipher::Unknown),
            recovery_agents: protectors.iter().filter(is_agent).count(),
            protectors,
            hardware_test: test.unwrap_or_default(),
            auto_unlock: auto_unlock
                .is_some_and(|answer| answer.outputs.get("IsAutoUnlockEnabled") == Some(&Value::Flag(true))),
        })
    }

    pub fn protection(self) -> Result<Protection, CallError> {
        self.call("GetProtectionStatus", &[])?.parsed("ProtectionStatus")
    }

    /// The ids of the recovery passwords, in one call.
    pub fn passwords(self) -> Result<Vec<KeyId>, CallError> {
        self.ids(NUMERICAL_PASSWORD)
    }

    pub fn password(self, id: KeyId) -> Result<Secret, CallError> {
        let answer = self.call("GetKeyProtectorNumericalPassword", &[id_parameter(id)])?;
        Ok(Secret::new(answer.text("NumericalPassword")?.as_bytes().to_vec()))
    }

    pub fn package(self, id: KeyId) -> Result<Secret, CallError> {
        let answer = self.call("GetKeyPackage", &[id_parameter(id)])?;
        match answer.outputs.get("KeyPackage") {
            Some(Value::Bytes(bytes)) if !bytes.is_empty() => Ok(Secret::new(bytes.clone())),
            _ => Err(answer.malformed()),
        }
    }

    /// The restarts after which Windows resumes protection by itself; 0 if it will not.
    pub fn suspend_count(self) -> u32 {
        self.call("GetSuspendCount", &[]).and_then(|answer| answer.number("SuspendCount")).unwrap_or(0)
    }

    pub fn secure_boot_binding(self) -> SecureBootBinding {
        match self.call("GetSecureBootBindingState", &[]).and_then(|answer| answer.number("BindingState")) {
            Ok(0) => SecureBootBinding::NotPossible,
            Ok(1) => SecureBootBinding::Disabled,
            Ok(2) => SecureBootBinding::Possible,
            Ok(3) => SecureBootBinding::Bound,
            _ => SecureBootBinding::Unknown,
        }
    }

    /// Prepares the volume for software encryption, because a drive's hardware encryption cannot be checked. This fails if
    /// the volume is prepared already.
    pub fn prepare(self) -> Result<(), CallError> {
        let inputs = [
            ("DiscoveryVolumeType", Value::Text("<default>".to_owned())),
            ("ForceEncryptionType", Value::Number(1)),
        ];
        self.call("PrepareVolume", &inputs).map(drop)
    }

    pub fn add_password(self) -> Result<KeyId, CallError> {
        self.call(
            "ProtectKeyWithNumericalPassword",
            &[("FriendlyName", Value::Text("Strongroom".to_owned()))],
        )?
        .id()
    }

    pub fn add_tpm(self) -> Result<KeyId, CallError> {
        self.call("ProtectKeyWithTPM", &[])?.id()
    }

    pub fn add_pin(self, pin: &Typed) -> Result<KeyId, CallError> {
        self.call("ProtectKeyWithTPMAndPIN", &[("PIN", Value::Text(pin.0.clone()))])?.id()
    }

    pub fn change_pin(self, id: KeyId, pin: &Typed) -> Result<(), CallError> {
        self.call("ChangePIN", &[id_parameter(id), ("NewPIN", Value::Text(pin.0.clone()))]).map(drop)
    }

    pub fn add_passphrase(self, passphrase: &Typed) -> Result<KeyId, CallError> {
        self.call("ProtectKeyWithPassphrase", &[("Passphrase", Value::Text(passphrase.0.clone()))])?.id()
    }

    pub fn change_passphrase(self, id: KeyId, passphrase: &Typed) -> Result<(), CallError> {
        self.call(
            "ChangePassphrase",
            &[id_parameter(id), ("NewPassphrase", Value::Text(passphrase.0.clone()))],
        )
        .map(drop)
    }

    pub fn add_external_key(self) -> Result<KeyId, CallError> {
        self.call("ProtectKeyWithExternalKey", &[])?.id()
    }

    pub fn enable_auto_unlock(self, key: KeyId) -> Result<(), CallError> {
        self.call("EnableAutoUnlock", &[id_parameter(key)]).map(drop)
    }

    pub fn disable_auto_unlock(self) -> Result<(), CallError> {
        self.call("DisableAutoUnlock", &[]).map(drop)
    }

    pub fn delete(self, id: KeyId) -> Result<(), CallError> {
        self.call("DeleteKeyProtector", &[id_parameter(id)]).map(drop)
    }

    /// Starts or resumes the encryption, and stops a decryption. The method 0 is that of the volume or of group policy.
    ///
    /// With `after_test`, it starts only if the computer opens the volume at the next restart. Otherwise it cancels such a test.
    pub fn encrypt(self, method: u32, used_space_only: bool, after_test: bool) -> Result<(), CallError> {
        let inputs = [
            ("EncryptionMethod", Value::Number(method)),
            ("EncryptionFlags", Value::Number(used_space_only.into())),
        ];
        self.call(if after_test { "EncryptAfterHardwareTest" } else { "Encrypt" }, &inputs).map(drop)
    }

    /// Removes the clear key, if there is one.
    pub fn enable_protectors(self) -> Result<(), CallError> {
        self.call("EnableKeyProtectors", &[]).map(drop)
    }

    pub fn back_up_to_active_directory(self, id: KeyId) -> Result<(), CallError> {
        self.call("BackupRecoveryInformationToActiveDirectory", &[id_parameter(id)]).map(drop)
    }

    pub fn back_up_to_entra(self, id: KeyId) -> Result<(), CallError> {
        self.call("BackupRecoveryInformationToCloudDomain", &[id_parameter(id)]).map(drop)
    }

    pub fn lock(self) -> Result<(), CallError> {
        self.call("Lock", &[("ForceDismount", Value::Flag(true))]).map(drop)
    }

    pub fn unlock(self, password: &Secret) -> Result<(), CallError> {
        let password = Value::Text(password.expose_text().unwrap_or_default().to_owned());
        self.call("UnlockWithNumericalPassword", &[("NumericalPassword", password)]).map(drop)
    }

    fn hardware_test(self) -> Result<(HardwareTest, u32), CallError> {
        let answer = self.call("GetHardwareTestStatus", &[])?;
        let status = match answer.number("TestStatus")? {
            1 => HardwareTest::Failed,
            2 => HardwareTest::Pending,
            _ => HardwareTest::None,
        };
        Ok((status, answer.number("TestError").unwrap_or(0)))
    }

    fn is_smart_card(self, id: KeyId) -> bool {
        let kind = self
            .call("GetKeyProtectorCertificate", &[id_parameter(id)])
            .and_then(|answer| answer.number("CertType"));
        kind.is_ok_and(|kind| kind == USERS_CERTIFICATE)
    }

    fn protectors(self) -> Result<Vec<(KeyId, Protector)>, CallError> {
        let with_type = |id| {
            let answer = self.call("GetKeyProtectorType", &[id_parameter(id)])?;
            Ok((id, answer.parsed("KeyProtectorType").unwrap_or(Protector::Other)))
        };
        self.ids(0)?.into_iter().map(with_type).collect()
    }

    fn ids(self, of_type: u32) -> Result<Vec<KeyId>, CallError> {
        let answer = self.call("GetKeyProtectors", &[("KeyProtectorType", Value::Number(of_type))]);
        let Some(answer) = unless_inactive(answer)? else { return Ok(Vec::new()) };
        match answer.outputs.get(ID) {
            Some(Value::Texts(ids)) => ids.iter().map(|id| answer.parse_id(id)).collect(),
            None => Ok(Vec::new()),
            Some(_) => Err(answer.malformed()),
        }
    }

    fn call(self, method: &'static str, inputs: &[(&str, Value)]) -> Result<Answer, CallError> {
        let outputs =
            self.windows.call(self.drive, method, inputs).map_err(|fault| CallError { method, fault })?;
        Ok(Answer { method, outputs })
    }
}

struct Answer {
    method: &'static str,
    outputs: Outputs,
}

impl Answer {
    fn number(&self, name: &str) -> Result<u32, CallError> {
        if let Some(Value::Number(number)) = self.outputs.get(name) {
            Ok(*number)
        } else {
            Err(self.malformed())
        }
    }

    fn text(&self, name: &str) -> Result<&str, CallError> {
        if let Some(Value::Text(text)) = self.outputs.get(name) { Ok(text) } else { Err(self.malformed()) }
    }

    /// Reads a number as a value of the compliance report. Those types parse Windows' numbers.
    fn parsed<T: std::str::FromStr>(&self, name: &str) -> Result<T, CallError> {
        self.number(name)?.to_string().parse().map_err(|_| self.malformed())
    }

    fn id(&self) -> Result<KeyId, CallError> {
        self.parse_id(self.text(ID)?)
    }

    fn parse_id(&self, text: &str) -> Result<KeyId, CallError> {
        Uuid::try_parse(text).map(KeyId).map_err(|_| self.malformed())
    }

    fn malformed(&self) -> CallError {
        CallError { method: self.method, fault: BAD_ANSWER }
    }
}

fn id_parameter(id: KeyId) -> (&'static str, Value) {
    (ID, Value::Text(format!("{:X}", id.0.braced())))
}

/// `None` for a volume on which BitLocker was never turned on.
fn unless_inactive(answer: Result<Answer, CallError>) -> Result<Option<Answer>, CallError> {
    match answer {
        Err(error) if error.code() == NOT_ACTIVATED => Ok(None),
        answer => answer.map(Some),
    }
}
