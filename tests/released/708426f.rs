//! A migration and help-desk tool, written against the `client` library of commit 708426f.
//!
//! It must compile with every later version: never adapt it. Functions named `plain_*` use the client as its own
//! pages do. Those named `also_*` are ordinary Rust with the same public types; each stands alone, so that an error
//! names one of them.
#![allow(dead_code, deprecated)]

use std::error::Error;
use std::path::Path;
use std::time::Duration;

use futures_util::stream;
use strongroom::client::{
    ATTEMPT_TIMEOUT, Answer, AuditTrail, BulkAnswer, BulkKept, BulkRefused, CALL_TIMEOUT, Client,
    ClientError, ClientOptions, Decision, Deposit, ENDPOINTS_MAX, EndpointAddress, MachineNoted,
    MembershipChange, Preference, Recovered, Report, Trouble, UNANSWERED_MAX,
};
use strongroom::escrow::compliance::words::MachineType;
use strongroom::escrow::ids::{KeyId, MachineId, Timestamp, UserName, VolumeId};
use strongroom::escrow::inventory::{Description, ImportedMachine};
use strongroom::escrow::records::Fingerprint;
use strongroom::escrow::secrets::SecretKind;
use strongroom::proto;
use strongroom::seal::receipt::disclosure::DisclosureReceipt;
use strongroom::seal::receipt::{Receipt, ReceiptError};
use strongroom::secret::Secret;
use strongroom::tls::{Tls, TlsPaths, TrustAnchors};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

fn plain_connect(endpoints: &str, profile: &Path) -> Outcome<Client> {
    let mut addresses: Vec<EndpointAddress> = Vec::new();
    for endpoint in endpoints.split(',').take(ENDPOINTS_MAX) {
        addresses.push(endpoint.parse().map_err(|_| "not an address")?);
    }
    let tls = Tls::load(TlsPaths::profile(profile))?;
    println!("as {} at {}", tls.identity(), addresses[0].as_str());
    let timeout: Duration = CALL_TIMEOUT + ATTEMPT_TIMEOUT;
    Ok(Client::new(addresses, tls, ClientOptions { zone: None, timeout, preference: Preference::Nearest })?)
}

fn plain_deposit(machine: &str) -> Outcome<Deposit> {
    Ok(Deposit {
        machine: machine.parse::<MachineId>()?,
        volume: "C:".parse::<VolumeId>()?,
        kind: SecretKind::BitlockerPassword,
        key_id: None,
        secret: Secret::new(b"000000-000011-000022-000033-000044-000055-000066-000077".to_vec()),
        package: None,
        user: Some("CORP\\ada".parse::<UserName>()?),
        pending: false,
    })
}

async fn plain_escrow_and_recover(client: &Client, ca: &Path) -> Outcome<KeyId> {
    let deposit = plain_deposit("PC-0001")?;
    let receipt: Receipt = client.escrow(&deposit).await?;
    let trust = TrustAnchors::from_pem_file(ca)?;
    let verified: Result<(), ReceiptError> = receipt.verify(&trust);
    verified?;
    println!(
        "{} {} {} {}",
        receipt.key_id,
        receipt.machine,
        receipt.position().index,
        receipt.already_escrowed
    );
    let again: Receipt = serde_json::from_str(&serde_json::to_string(&receipt)?)?;
    let request =
        proto::FindRequest { machine: "PC-0001".into(), min_index: again.index, ..Default::default() };
    for key in client.find(&request).await?.keys {
        println!("{} {} {}", key.key_id, key.volume, key.state);
    }
    let Recovered { secret, package, receipt: shown, details } =
        client.recover(receipt.key_id, "locked out", deposit.user.as_ref()).await?;
    let shown: Option<DisclosureReceipt> = shown;
    if let Some(shown) = &shown {
        shown.verify(&trust)?;
        println!("{:?} {}", shown.audit_sequence, shown.reason);
    }
    println!("{} {} {}", secret.expose().len(), package.is_some(), details.audit_sequence);
    let _: Recovered = client.recover_with(receipt.key_id, "repair", None, true).await?;
    let _: proto::CustodyResponse = client.custody(receipt.key_id, Some(&secret)).await?;
    let _: proto::RotationResponse = client.rotation(&deposit.machine, 0).await?;
    let _: proto::ConfirmKeyResponse = client.confirm_key(&deposit.machine, receipt.key_id).await?;
    Ok(receipt.key_id)
}

async fn plain_import(client: &Client) -> Outcome {
    let mut deposits = Vec::new();
    for line in 0..UNANSWERED_MAX {
        deposits.push((line, plain_deposit(&format!("PC-{line}"))?));
    }
    let answered = |line: usize, answer: BulkAnswer| match answer {
        BulkAnswer::Kept(BulkKept { key_id, fingerprint, already_escrowed, .. }) => {
            let _: Fingerprint = fingerprint;
            println!("{line} {key_id} {already_escrowed}");
        }
        BulkAnswer::Refused(BulkRefused { code, field, message }) => {
            println!("{line} {code:?} {field:?} {message}")
        }
    };
    client.escrow_many(stream::iter(deposits), answered).await?;

    let description =
        Description { name: "laptop".into(), machine_type: MachineType::Portable, ..Default::default() };
    let machine = ImportedMachine { machine: "PC-1".parse()?, description, users: Vec::new() };
    let noted = |_: u32, noted: MachineNoted| match noted {
        MachineNoted::New | MachineNoted::KnownBefore => {}
        MachineNoted::Refused(refused) => println!("{}", refused.message),
    };
    client.import_machines(stream::iter([(1_u32, machine)]), noted).await?;
    Ok(())
}

async fn plain_oversight(client: &Client, machine: &MachineId) -> Outcome {
    let _: proto::PutComplianceResponse = client.put_compliance("{}").await?;
    let _: Vec<proto::UploadOutcome> = client.put_compliance_many(&["{}".to_owned()]).await?;
    let request = proto::GetComplianceRequest { machine: machine.to_string(), ..Default::default() };
    let _: proto::GetComplianceResponse = client.compliance(&request).await?;
    let exemption = client.request_exemption(machine, "a kiosk", Some(Timestamp(1))).await?;
    client.decide_exemption(machine, exemption.parse()?, Decision::Grant(None)).await?;
    client.exemptions(&proto::ListExemptionsRequest::default()).await?;
    client.compliance_policy(proto::Consistency::Quorum).await?;
    let _: u64 = client.set_compliance_policy("{}", 0).await?;
    client.policy(proto::Consistency::Local).await?;
    let _: u64 = client.set_policy("{}", 0).await?;
    client.approvals(proto::Consistency::Quorum).await?;
    client.decide_approval(uuid::Uuid::new_v4(), true).await?;

    let request = proto::ReportRequest { report: "enterprise".into(), ..Default::default() };
    let mut report: Report = client.report(&request).await?;
    println!("{:?}", report.header());
    while let Some(rows) = report.next().await? {
        println!("{}", rows.len());
    }
    println!("{:?}", report.totals());
    let mut trail: AuditTrail = client.read_audit(&proto::ReadAuditRequest::default()).await?;
    println!("{:?}", trail.begin());
    while let Some(page) = trail.next().await? {
        println!("{}", page.records.len());
    }
    client.audit_checkpoints().await?;
    Ok(())
}

async fn plain_operate(client: &Client) -> Outcome {
    let status: proto::StatusResponse = client.status().await?;
    println!("{status:?}");
    let _: u32 = client.rotate_keyring().await?;
    let mut change: MembershipChange = client.add_member("127.0.0.1:7451", true).await?;
    while let Some(progress) = change.next().await? {
        println!("{progress:?}");
    }
    client.change_membership(&proto::MembershipChange::default()).await?;
    Ok(())
}

fn plain_exit_code(error: &ClientError) -> i32 {
    println!("{:?} {:?}", error.hint(), error.request_id().map(ToString::to_string));
    match error {
        ClientError::Invalid(Answer { field, message, .. }) => {
            println!("{field:?} {message}");
            2
        }
        ClientError::NotFound(_) => 3,
        ClientError::Denied(_) | ClientError::Refused { .. } => 4,
        ClientError::Conflict(_) => 5,
        ClientError::Temporary(_) => 75,
        ClientError::Unavailable { troubles, .. } => {
            for Trouble { endpoint, what } in troubles {
                println!("{endpoint} {what}");
            }
            75
        }
        _ => 1,
    }
}

/// Keeps the machine and the volume of a receipt for a ledger.
fn also_moves_fields_out_of_a_receipt(receipt: Receipt) -> (MachineId, VolumeId) {
    (receipt.machine, receipt.volume)
}

fn also_takes_a_receipt_apart(receipt: &Receipt) -> String {
    let Receipt { key_id, index, .. } = receipt;
    format!("{key_id} {index}")
}

/// The reason of a reveal, for the ticket.
fn also_moves_the_reason_out_of_a_disclosure(recovered: Recovered) -> Option<String> {
    recovered.receipt.map(|receipt| receipt.reason)
}

/// Names the type that `ClientError::request_id` returns.
fn also_keeps_the_request_id(error: &ClientError) -> Option<strongroom::request_id::TraceId> {
    error.request_id().cloned()
}

fn also_imports_the_variants_of_a_decision(granted: bool) -> Decision {
    use strongroom::client::Decision::{Grant, Reject};
    if granted { Grant(None) } else { Reject }
}

#[tokio::main]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().collect();
    let profile = Path::new(&arguments[2]);
    let client = plain_connect(&arguments[1], profile)?;
    plain_escrow_and_recover(&client, &profile.join("ca.crt")).await?;
    plain_import(&client).await
}
