//! A program written against what commit 5651a1f added to the library.
//!
//! It must compile with every later version: never adapt it. Each function stands alone, so that an error names one.
#![allow(dead_code, deprecated)]

use std::error::Error;
use std::path::Path;

use futures_util::stream;
use strongroom::agent::{Agent, AgentError, AgentErrorKind, KeyStanding, Uplink};
use strongroom::backup::Backup;
use strongroom::client::{
    BackupDownload, BulkAnswer, CALL_TIMEOUT, Client, ClientError, Deposit, EndpointTrouble, ErrorAnswer,
    ExemptionDecision, ImportedDeposit, RecoveredKey, Salvaged,
};
use strongroom::config::AgentSettings;
use strongroom::domain::audit::check::{Checker, Expectation};
use strongroom::domain::audit::line::{self, StatedRecord};
use strongroom::domain::ids::{Identity, KeyId, MachineId, Timestamp, UserName};
use strongroom::domain::records::KeyRecord;
use strongroom::domain::secrets::luks;
use strongroom::local_cluster::{ClusterPlan, LocalCluster};
use strongroom::metadata::{HINT_KEY, TraceId};
use strongroom::proto;
use strongroom::seal::checkpoint::Checkpoint;
use strongroom::seal::receipt::disclosure::{DisclosureReceipt, DisclosureStatement};
use strongroom::seal::receipt::{EscrowStatement, Receipt};
use strongroom::seal::{Manifest, Signed, Statement, StatementError};
use strongroom::server::offline::LostKey;
use strongroom::tls::{DeviceKey, EnrolmentKey, ExpectedPeer, SigningTime, Tls, TrustAnchors};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

async fn escrows_with_a_proof(client: Client, deposit: &Deposit, trust: &TrustAnchors) -> Outcome<usize> {
    let receipt: Receipt = client.accepting_proofs().escrow(deposit).await?;
    let verified: Result<(), StatementError> = receipt.verify(trust);
    verified?;
    println!("{} {}", receipt.key_id, receipt.statement.machine);
    Ok(receipt.proof.len())
}

fn moves_the_statement_out_of_a_receipt(receipt: Receipt) -> (EscrowStatement, Vec<Vec<u8>>) {
    (receipt.statement, receipt.proof)
}

fn takes_a_disclosure_apart(recovered: RecoveredKey) -> Option<(DisclosureStatement, Vec<u8>)> {
    let DisclosureReceipt { statement, signature, .. } = recovered.receipt?;
    Some((statement, signature))
}

fn borrows_a_receipt_as_its_statement(receipt: &Receipt) -> &EscrowStatement {
    receipt
}

fn signs_a_statement_again(receipt: &Receipt, tls: &Tls) -> Outcome<proto::Receipt> {
    Ok(Receipt::new(receipt.statement.clone(), tls)?.into())
}

fn verifies_any_statement<T: Statement>(signed: &Signed<T>, trust: &TrustAnchors) -> Outcome<Identity> {
    signed.verify(trust)?;
    Ok(signed.statement.signer().0.clone())
}

async fn downloads_a_backup(client: &Client, trust: &TrustAnchors) -> Outcome<Manifest> {
    let mut download: BackupDownload = client.backup().await?;
    let manifest: Signed<Manifest> = Backup::manifest_in(&download.heading)?;
    verifies_any_statement(&manifest, trust)?;
    while let Some(chunk) = download.next().await? {
        println!("{} of {}", chunk.len(), manifest.bytes);
    }
    let _: proto::DrillResponse = client.drill().await?;
    let _: proto::FreezeResponse = client.freeze(1_000).await?;
    client.thaw().await?;
    let Signed { statement, .. } = manifest;
    Ok(statement)
}

async fn enrols_a_device(client: &Client, machine: &MachineId, profile: &Path) -> Outcome {
    let key = DeviceKey::generate()?;
    let (id, request) = (key.enrolment_id().to_string(), key.request()?);
    let create = proto::CreateEnrolmentKeyRequest { id, request, devices: 1, ..Default::default() };
    let (facts, certificate) = client.create_enrolment_key(&create).await?;
    let rollout = EnrolmentKey::parse(EnrolmentKey { key, certificate }.text().expose())?;
    let own = DeviceKey::of_profile(profile)?;
    own.store(&client.enrol(machine, &own.request()?, Some(&rollout)).await?, profile)?;
    let _: Vec<proto::EnrolmentKeyFacts> = client.enrolment_keys("").await?;
    let _: Vec<proto::EnrolledDevice> = client.enrolled_devices("").await?;
    client.revoke_enrolment(&proto::RevokeEnrolmentRequest { key: facts.id, ..Default::default() }).await?;
    Ok(())
}

async fn salvages(client: &Client, keyring: &[u8; 32], known: &[KeyRecord], lost: &[LostKey]) -> Outcome {
    for answer in client.lacks(keyring, known).await?.into_iter().chain(client.salvage(keyring, lost).await?)
    {
        if let Salvaged::Lacking(key_id) | Salvaged::Kept(key_id) = answer {
            println!("{key_id}");
        }
    }
    Ok(())
}

async fn imports_a_key_with_its_age(client: &Client, deposit: Deposit) -> Outcome {
    let user = Some(UserName::typed("user1", Some("CORP"))?);
    let deposit = Deposit { machine: MachineId::called(r"CORP\PC-1")?, user, ..deposit };
    let imported = ImportedDeposit { deposit, machine_domain: "corp".into(), made_at: Some(Timestamp(1)) };
    client.escrow_many(stream::iter([(1, imported)]), |_, _: BulkAnswer| {}).await?;
    Ok(())
}

async fn checks_the_trail(client: &Client, trust: &TrustAnchors) -> Outcome<u64> {
    let mut trail = client.read_audit(&proto::ReadAuditRequest::default()).await?;
    let checkpoint = Checkpoint::parse(&trail.begin().checkpoint)?;
    verifies_any_statement(&checkpoint, trust)?;
    let signed = vec![checkpoint.verify_head(trust)?];
    let mut checker = Checker::new(Expectation { signed, ..Expectation::default() });
    while let Some(page) = trail.next().await? {
        for read in page.records {
            let StatedRecord { record, hash, genuine } = line::parse(&read.line)?;
            println!("{:?} {hash:?} {genuine}", record.event);
            checker.line(&line::render(&record));
        }
    }
    Ok(checker.finish()?.records)
}

async fn acts_as_an_agent(config: &Path, key_id: KeyId) -> Outcome<bool> {
    let (settings, endpoints) = (AgentSettings::load(config)?, vec!["127.0.0.1:7420".parse()?]);
    let agent = Agent { settings, endpoints, timeout: CALL_TIMEOUT, last_credentials: Default::default() };
    let uplink = Uplink::new(&agent);
    let escrowed: Result<Receipt, AgentError> =
        uplink.escrow("root".parse()?, key_id, luks::from_bytes([7; 32]), None).await;
    if escrowed.is_err_and(|error| error.kind == AgentErrorKind::Away) {
        return Ok(false);
    }
    Ok(uplink.confirm(key_id).await? == KeyStanding::Good)
}

async fn runs_a_local_cluster(dir: &Path) -> Outcome<String> {
    let (name, extra_config) = ("test".parse()?, String::new());
    let plan = ClusterPlan { name, nodes: 1, members: 1, base_port: None, extra_config };
    let mut cluster = LocalCluster::open_or_create(dir, &plan, "strongroom".into())?;
    cluster.form().await?;
    Ok(cluster.client("officer", &[1])?.sign_in_link().await?.url)
}

async fn signs_and_connects(tls: &Tls, tcp: tokio::net::TcpStream) -> Outcome<bool> {
    let (signature, certificates) = tls.sign(|certificates| certificates.concat())?;
    let time = SigningTime::NotBefore(0);
    tls.trust().verify_signed(&certificates, &certificates.concat(), &signature, time)?;
    let (_stream, peer) = tls.connect(tcp, ExpectedPeer::AnyNode).await?;
    Ok(tls.is_current(&peer))
}

fn uses_the_new_names(error: &ClientError) -> (ExemptionDecision, Option<&TraceId>) {
    match error {
        ClientError::Conflict(ErrorAnswer { status, .. }) => {
            println!("{:?}", status.metadata().get(HINT_KEY))
        }
        ClientError::Unavailable { troubles, .. } => {
            troubles.iter().for_each(|EndpointTrouble { endpoint, what }| println!("{endpoint} {what}"));
        }
        _ => {}
    }
    (ExemptionDecision::Revoke, error.request_id())
}
