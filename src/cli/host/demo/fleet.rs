//! The machines of Example Corp, the sample company of `demo --stay`.
//!
//! Everything about a machine follows from its number, so the tour and the screenshots can name it. Only the
//! secrets are random.

use aws_lc_rs::digest::{SHA256, digest};
use futures_util::stream;
use serde_json::json;
use strongroom_client::{BulkAnswer, Client, Deposit, ImportedDeposit, Label, MachineNoted};
use strongroom_domain::computers::reported::DeviceError;
use strongroom_protocol::clock::now;
use strongroom_values::ids::{Invalid, KeyId, MachineId, Timestamp, UserName};
use strongroom_values::inventory::{Description, ImportedMachine};
use strongroom_values::secrets::SecretKind;
use strongroom_values::secrets::SecretKind::{BitlockerPassword, FilevaultRecovery, LuksRecovery};
use strongroom_values::tally::DAY_MS;
use strongroom_values::words::MachineType;
use strongroom_values::words::MachineType::{Desktop, Portable};
use uuid::Builder;

use super::expect;
use crate::Failure;
use crate::host::sample;

pub(super) const MACHINES: usize = 240;
/// The reports go back one week further than the chart of the portal.
const WEEKS: u64 = 13;
/// Few enough that an unoptimised build on a busy computer answers within the time of one attempt.
const REPORTS_PER_CALL: usize = 30;
const DOMAIN: &str = "corp.example";
/// The portal suggests this id under its search field, so a search for it must find a key.
const EXAMPLE_KEY_ID: &str = "655fc934-6a1a-4a86-819f-0d2f6f0a7d12";
const SITES: [(&str, &str); 3] = [("BER", "Berlin"), ("LON", "London"), ("TOR", "Toronto")];
const GIVEN_NAMES: [&str; 24] = [
    "amir", "bea", "carl", "dina", "emil", "fay", "gita", "hans", "ines", "jane", "kenji", "lena", "max",
    "nora", "omar", "pia", "quinn", "rosa", "sam", "tara", "uma", "vik", "wen", "yara",
];
/// Placeholders, so that nobody takes an account for that of a real person.
const FAMILY_NAMES: [&str; 10] =
    ["doe", "roe", "bloggs", "sample", "specimen", "muster", "beispiel", "exemple", "untel", "ejemplo"];

/// A machine, by its number from 1 to [`MACHINES`].
#[derive(Clone, Copy)]
pub(super) struct SampleMachine(pub usize);

struct Model {
    tag: &'static str,
    name: &'static str,
    shape: MachineType,
    os: &'static str,
    volume: &'static str,
    kind: SecretKind,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Trouble {
    Unencrypted,
    Suspended,
    WeakCipher,
    /// Encrypted by hand, with a weak cipher and without escrow.
    NoKey,
    /// Encrypted again in that way, so the stored key no longer fits.
    OtherKey,
    NoTpmProtector,
    TpmDoesNotOpen,
    Silent,
}

/// Imports the machines and their keys, and uploads their weekly reports.
pub(super) async fn import(importer: &Client) -> Result<(), Failure> {
    let all = || (1..=MACHINES).map(SampleMachine);
    let mut refusals = Vec::new();

    let machines: Vec<_> = all().map(|one| Ok(((), one.inventory()?))).collect::<Result<_, Invalid>>()?;
    let noted = |(), answer| {
        refusals.extend(matches!(answer, MachineNoted::Refused(_)).then(|| format!("{answer:?}")))
    };
    importer.import_labelled_machines(stream::iter(machines), noted).await?;

    let with_key = all().filter(|one| !matches!(one.trouble(), Some(Trouble::Unencrypted | Trouble::NoKey)));
    let keys: Vec<_> = with_key.map(|one| Ok(((), one.imported_key()?))).collect::<Result<_, Failure>>()?;
    let stored =
        |(), answer| refusals.extend(matches!(answer, BulkAnswer::Refused(_)).then(|| format!("{answer:?}")));
    importer.escrow_many(stream::iter(keys), stored).await?;

    for weeks_ago in (0..=WEEKS).rev() {
        let reporting = all().filter(|one| one.trouble() != Some(Trouble::Silent) || weeks_ago > 5);
        let reports: Vec<_> = reporting.map(|one| one.report(weeks_ago * 7)).collect::<Result<_, _>>()?;
        for some in reports.chunks(REPORTS_PER_CALL) {
            let errors = importer.put_compliance_many(some).await?.into_iter().map(|outcome| outcome.error);
            refusals.extend(errors.filter(|error| !error.is_empty()));
        }
    }
    expect(refusals.is_empty(), format_args!("the cluster accepts the sample fleet: {:?}", refusals.first()))
}

impl SampleMachine {
    pub fn name(self) -> String {
        format!("{}-{}-{:04}", self.site().0, self.model().tag, self.0)
    }

    pub fn id(self) -> Result<MachineId, Invalid> {
        self.name().parse()
    }

    pub fn user(self) -> Result<UserName, Invalid> {
        let (round, given) = (self.0 / GIVEN_NAMES.len(), self.0 % GIVEN_NAMES.len());
        let family = FAMILY_NAMES[(round + given) % FAMILY_NAMES.len()];
        format!(r"EXAMPLE\{}.{family}", GIVEN_NAMES[given]).parse()
    }

    pub fn key_id(self) -> Result<KeyId, Invalid> {
        if self.0 == 9 {
            return EXAMPLE_KEY_ID.parse();
        }
        Builder::from_random_bytes(self.scrambled().to_be_bytes()).into_uuid().to_string().parse()
    }

    /// A key with the machine's key id and a new secret.
    pub fn key(self) -> Result<Deposit, Failure> {
        let Model { volume, kind, .. } = self.model();
        Ok(Deposit {
            machine: self.id()?,
            volume: volume.parse()?,
            kind,
            key_id: Some(self.key_id()?),
            secret: sample::secret(kind).map_err(|error| Failure::failed(error.to_string()))?,
            package: None,
            user: None,
            pending: false,
        })
    }

    fn imported_key(self) -> Result<ImportedDeposit, Failure> {
        let made_at = Some(self.time(self.days_encrypted()));
        // Only a row that has both the key and the user ties them.
        let deposit = Deposit { user: Some(self.user()?), ..self.key()? };
        Ok(ImportedDeposit { deposit, machine_domain: DOMAIN.to_owned(), made_at })
    }

    fn inventory(self) -> Result<(ImportedMachine, Label), Invalid> {
        let model = self.model();
        let description = Description {
            domain: DOMAIN.to_owned(),
            name: self.name(),
            make: if model.kind == FilevaultRecovery { "Apple" } else { "Contoso" }.to_owned(),
            model: model.name.to_owned(),
            machine_type: model.shape,
            os: model.os.to_owned(),
        };
        let label = Label {
            serial: format!("SN{:08X}", self.scrambled() as u32),
            unit: format!("{DOMAIN}/Sites/{}", self.site().1),
            ..Label::default()
        };
        Ok((ImportedMachine { machine: self.id()?, description, users: vec![self.user()?] }, label))
    }

    /// The compliance document that the machine sent some days ago.
    fn report(self, days_ago: u64) -> Result<String, Invalid> {
        let Model { volume, kind, .. } = self.model();
        let is_mac = kind == FilevaultRecovery;
        let (method, protector) =
            if is_mac { ("xts-aes-128", "password") } else { ("xts-aes-256", "tpm-pin") };
        let mut disk = json!({
            "volume": volume, "kind": "os", "protection": "on", "conversion": "encrypted",
            "method": method, "protectors": [protector, "recovery-password"],
        });
        let mut error = None;
        let is_encrypted = days_ago <= self.days_encrypted();
        match if is_encrypted { self.trouble() } else { Some(Trouble::Unencrypted) } {
            Some(Trouble::Unencrypted) => {
                disk = json!({
                    "volume": volume, "kind": "os", "protection": "off", "conversion": "decrypted", "method": "none",
                });
            }
            Some(Trouble::WeakCipher | Trouble::NoKey) => disk["method"] = json!("aes-128"),
            // The other troubles began this week.
            _ if days_ago > 0 => {}
            Some(Trouble::Suspended) => disk["protection"] = json!("off"),
            Some(Trouble::OtherKey) => {
                disk["method"] = json!("aes-128");
                disk["recovery_keys"] = json!([Self(MACHINES + self.0).key_id()?.to_string()]);
            }
            Some(Trouble::NoTpmProtector) => disk["protectors"] = json!(["recovery-password"]),
            Some(Trouble::TpmDoesNotOpen) => error = Some(json!({ "code": DeviceError::TPM_DOES_NOT_OPEN })),
            Some(Trouble::Silent) | None => {}
        }
        // The cluster notes the users of an unchanged report only twice a day, and all of these arrive within a
        // minute. A new version of the agent makes the last report count, so that its user was last seen today.
        let agent = if days_ago > 0 { "sample 1" } else { "sample 2" };
        let report = json!({
            "machine": self.name(), "at": self.time(days_ago).to_string(), "users": [self.user()?.to_string()],
            "tpm": if is_mac { "unknown" } else { "ready" }, "policy": { "enforcement": "enforced" },
            "agent": agent, "error": error, "volumes": [disk],
        });
        Ok(report.to_string())
    }

    /// The first site is the largest.
    fn site(self) -> (&'static str, &'static str) {
        SITES[self.0 % 7 % SITES.len()]
    }

    fn model(self) -> Model {
        let (windows, linux) = ("Windows 11 24H2", "Ubuntu 24.04");
        let (tag, name, shape, os, volume, kind) = match self.0 % 25 {
            0..10 => ("LT", "Book 14", Portable, windows, "C:", BitlockerPassword),
            10..17 => ("LT", "Book 16", Portable, windows, "C:", BitlockerPassword),
            17..20 => ("PC", "Tower 3", Desktop, windows, "C:", BitlockerPassword),
            20..23 => ("MAC", "MacBook Air", Portable, "macOS 15", "/", FilevaultRecovery),
            _ => ("LNX", "Book 14", Portable, linux, "/dev/nvme0n1p3", LuksRecovery),
        };
        Model { tag, name, shape, os, volume, kind }
    }

    fn trouble(self) -> Option<Trouble> {
        Some(match self.0 {
            11 | 58 | 69 | 107 | 140 | 166 | 206 | 233 => Trouble::Unencrypted,
            31 | 131 | 188 => Trouble::Suspended,
            17 | 92 | 168 | 219 => Trouble::WeakCipher,
            44 | 153 => Trouble::NoKey,
            86 => Trouble::OtherKey,
            115 => Trouble::NoTpmProtector,
            63 | 121 | 177 | 202 => Trouble::Silent,
            48 => Trouble::TpmDoesNotOpen,
            _ => return None,
        })
    }

    /// The rollout began eight months ago, at an uneven pace.
    fn days_encrypted(self) -> u64 {
        (self.scrambled() >> 64) as u64 % 240 + 1
    }

    /// A time some days ago. Each machine has its own time of day.
    fn time(self, days_ago: u64) -> Timestamp {
        Timestamp(now().0 - days_ago * DAY_MS - self.scrambled() as u64 % (DAY_MS / 4))
    }

    /// Bits that look random, and are the same in every run.
    fn scrambled(self) -> u128 {
        let hash = digest(&SHA256, self.0.to_string().as_bytes());
        hash.as_ref().iter().fold(0, |bits, byte| (bits << 8) | u128::from(*byte))
    }
}
