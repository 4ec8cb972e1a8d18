//! Downloads the audit trail, and checks its chain of hashes against a node's signature.
//!
//! `cargo run --example verify -- PROFILE HOST:PORT[,HOST:PORT]`

use std::error::Error;
use std::path::Path;

use strongroom_client::check::{Checker, Expectation};
use strongroom_client::proto::ReadAuditRequest;
use strongroom_client::signed::checkpoint::Checkpoint;
use strongroom_client::tls::{Tls, TlsPaths};
use strongroom_client::{ChainHead, Client, ClientOptions};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [profile, endpoints] = arguments.as_slice() else {
        return Err("usage: verify PROFILE HOST:PORT[,HOST:PORT]".into());
    };
    let tls = Tls::load(TlsPaths::profile(Path::new(profile)))?;
    let endpoints = endpoints.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let client = Client::new(endpoints, tls.clone(), ClientOptions::default())?;

    let mut trail = client.read_audit(&ReadAuditRequest::default()).await?;
    let begin = trail.begin();
    // Anybody can compute a chain of hashes. The signature of its head is what proves it.
    let signed = Checkpoint::parse(&begin.checkpoint)?.verify_head(&tls.trust())?;
    // If old records have expired, the checker demands the record that says so.
    let expired = ChainHead {
        sequence: begin.expired_to,
        hash: begin.expired_hash.as_slice().try_into().unwrap_or_default(),
    };
    let expected = Expectation { signed: vec![signed], all_signed: true, ..Expectation::default() };
    let mut checker = Checker::after_expiry(expired, expected);
    while let Some(page) = trail.next().await? {
        page.records.iter().for_each(|record| checker.line(&record.line));
    }
    println!("{} records are as node {} has signed them", checker.finish()?.records, signed.node);
    Ok(())
}
