//! The Rust library is the client, under the names that the manual of 0.4.0 shows.

use std::any::TypeId;

use strongroom::client::{
    AuditTrail, BrokenChain, BulkAnswer, ChainHead, Client, ClientError, ClientOptions, Deposit,
    EndpointAddress, ImportedDeposit, ImportedMachine, Invalid, KeyId, MachineId, MachineNoted, Preference,
    RecoveredKey, SecretKind, UserName, VolumeId, follow_stored, line,
};
use strongroom::metadata::TraceId;
use strongroom::proto::{FindRequest, ReadAuditRequest, SearchRequest};
use strongroom::secret::Secret;
use strongroom::signed::checkpoint::Checkpoint;
use strongroom::signed::receipt::Receipt;
use strongroom::signed::receipt::disclosure::DisclosureReceipt;
use strongroom::signed::{Signed, StatementError};
use strongroom::tls::{Signer, Tls, TlsError, TlsPaths, TrustAnchors};

/// It only has to compile.
#[expect(dead_code)]
async fn a_program(
    endpoints: Vec<EndpointAddress>,
    (machine, volume, key_id, user): (MachineId, VolumeId, KeyId, UserName),
    listed: ImportedMachine,
) -> Result<(), Box<dyn std::error::Error>> {
    let tls: Result<Tls, TlsError> = Tls::load(TlsPaths::profile("profile".as_ref()));
    let (tls, options) = (tls?, ClientOptions { preference: Preference::AsGiven, ..Default::default() });
    let (trust, signer): (&TrustAnchors, Signer) = (&tls.trust(), tls.signer());
    signer.sign(b"message")?;
    let client = Client::new(endpoints, tls.clone(), options)?.importing(TraceId::draw());
    let (kind, secret) = (SecretKind::LuksRecovery, Secret::new(Vec::new()));
    let deposit =
        Deposit { machine, volume, kind, key_id: None, secret, package: None, user: None, pending: false };

    let receipt: Result<Receipt, ClientError> = client.escrow(&deposit).await;
    let verified: Result<(), StatementError> = Receipt::from(Signed::from(receipt?)).verify(trust);
    verified?;
    client
        .escrow_many(tokio_stream::iter([((), ImportedDeposit::from(deposit))]), |(), _: BulkAnswer| ())
        .await?;
    client.import_machines(tokio_stream::iter([((), listed)]), |(), _: MachineNoted| ()).await?;
    client.find(&FindRequest::default()).await?;
    client.search(&SearchRequest::default()).await?;
    let RecoveredKey { receipt, .. } = client.recover(key_id, "reason", Some(&user)).await?;
    receipt.map(|receipt| DisclosureReceipt::new(receipt.statement, &tls)).transpose()?;
    client.put_compliance("{}").await?;
    client.status().await?;

    let trail: AuditTrail = client.read_audit(&ReadAuditRequest::default()).await?;
    let checkpoint = Checkpoint::parse(&client.audit_checkpoints().await?.nodes[0].checkpoint)?;
    let head: ChainHead = checkpoint.verify_head(trust)?.head;
    let link: Result<line::Link, Invalid> = line::link(&trail.begin().checkpoint);
    let followed: Result<ChainHead, BrokenChain> = follow_stored([link?].as_slice(), head)?;
    Ok(followed.map(|_| drop(checkpoint.statement))?)
}

#[test]
fn both_crates_have_the_same_client() {
    assert_eq!(TypeId::of::<Client>(), TypeId::of::<strongroom_client::Client>());
}
