//! A sample fleet as the exports of two systems have it, and enrolled devices. The same number always gives the same computer.

use std::path::PathBuf;

use serde_json::json;
use strongroom_client::{Client, Deposit};
use strongroom_protocol::proto::CreateEnrolmentKeyRequest;
use strongroom_protocol::tls::{DeviceKey, EnrolmentKey};
use strongroom_values::ids::{KeyId, MachineId, NodeId, RequestId};
use uuid::{Builder, Uuid};

use crate::{TestCluster, deposit};

/// Devices on one page of Intune's answer.
const PAGE_DEVICES: usize = 100;

/// The number in the names of computer `n` and its user. Real names arrive in no order, and a database pays for that. So the
/// last seven digits are permuted, and consecutive computers sort far apart.
pub fn number(n: u64) -> String {
    const NUMBERS: u64 = 10_000_000;
    // The golden section of the numbers, and no multiple of 2 or 5.
    const STRIDE: u64 = 6_180_339;
    format!("{:07}", n - n % NUMBERS + n % NUMBERS * STRIDE % NUMBERS)
}

/// The name of computer `n`.
pub fn name(n: u64) -> String {
    format!("PC-{}", number(n))
}

/// The key of computer `n`. Its id is spread over all ids, like that of a real protector.
pub fn key_of(n: u64) -> Deposit {
    Deposit { key_id: Some(KeyId(guid("key", n))), ..deposit(n) }
}

/// A table with one key and one user for each of so many computers.
pub fn table(computers: u64) -> String {
    let row = |n| format!("{},C:,{},{},{}\n", name(n), guid("key", n), password(n), user(n));
    "machine,volume,key_id,secret,user\n".to_owned() + &String::from_iter((0..computers).map(row))
}

/// The same keys and users as Microsoft Graph has them: Intune's devices in pages, and then each recovery key. Each computer
/// also has a serial number and an Entra ID. Only the time of the last sync depends on the `night`.
pub fn intune_export(computers: u64, night: u64) -> String {
    let device = |n: &u64| {
        json!({
            "id": guid("intune", *n), "azureADDeviceId": guid("entra", *n), "deviceName": name(*n),
            "serialNumber": format!("SN{:08X}", guid("serial", *n).as_fields().0), "userPrincipalName": user(*n),
            "operatingSystem": "Windows", "manufacturer": "Make", "model": "Model", "managementAgent": "mdm",
            "enrolledDateTime": "2026-03-01T08:00:00Z", "lastSyncDateTime": format!("2026-06-{night:02}T03:04:05Z"),
        })
    };
    let key = |n: &u64| {
        json!({
            "id": guid("key", *n), "deviceId": guid("entra", *n), "key": password(*n), "volumeType": "1",
            "createdDateTime": "2026-03-01T08:00:00Z",
        })
    };
    let numbers = Vec::from_iter(0..computers);
    let pages =
        numbers.chunks(PAGE_DEVICES).map(|page| json!({"value": Vec::from_iter(page.iter().map(device))}));
    pages.chain(numbers.iter().map(key)).map(|object| format!("{object}\n")).collect()
}

fn user(n: u64) -> String {
    format!("user{}@corp.example", number(n))
}

fn password(n: u64) -> String {
    deposit(n).secret.expose_text().expect("digits").to_owned()
}

fn guid(purpose: &str, n: u64) -> Uuid {
    let hash = RequestId::derived(&[purpose.as_bytes(), &n.to_be_bytes()]);
    Builder::from_random_bytes(hash.0.into_bytes()).into_uuid()
}

/// An enrolment key, and a client that has connected with it.
pub struct Rollout {
    key: EnrolmentKey,
    client: Client,
    profiles: PathBuf,
}

impl Rollout {
    /// Lets an officer create a key for so many `devices` at `node`.
    pub async fn new(test: &TestCluster, node: NodeId, devices: u32) -> Self {
        let key = DeviceKey::generate().expect("a key");
        let (id, request) = (key.enrolment_id().to_string(), key.request().expect("a request"));
        let create = CreateEnrolmentKeyRequest { id, request, devices, days: 1, ..Default::default() };
        let (_, certificate) =
            test.client("officer", &[node]).create_enrolment_key(&create).await.expect("created");
        let key = EnrolmentKey { key, certificate };
        let address = test.cluster.layout().node(node).expect("a node").api_address();
        let client = Client::new(
            vec![address.parse().expect("an address")],
            key.key.credentials(&key.certificate).expect("credentials"),
            Default::default(),
        );
        Self { key, client: client.expect("a client"), profiles: test.cluster.layout().profile("") }
    }

    /// Enrols the device of `machine`, and returns the name of its profile.
    pub async fn enrol(&self, machine: &MachineId) -> String {
        let profile = self.profiles.join(machine.as_str());
        std::fs::create_dir_all(&profile).expect("a folder");
        let own = DeviceKey::of_profile(&profile).expect("a key");
        let request = own.request().expect("a request");
        let certificate = self.client.enrol(machine, &request, Some(&self.key)).await.expect("enrolled");
        own.store(&certificate, &profile).expect("stored");
        machine.to_string()
    }
}
