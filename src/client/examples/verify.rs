//! Downloads the audit trail, and checks its chain of hashes against a node's signature.
//!
//! `cargo run --example verify -- PROFILE HOST:PORT[,HOST:PORT]`

use std::error::Error;
use std::path::Path;

use strongroom_client::check::{Checker, Expectation};
use strongroom_client::proto::ReadAuditRequest;
use strongroom_client::signed::checkpoint::Checkpoint;
use strongroom_client::tls::{Tls, TlsPaths};
use strongroom_client::{Client, ClientOptions};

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
    // Anybody can compute a chain of hashes. The signature of its head is what proves it.
    let signed = Checkpoint::parse(&trail.begin().checkpoint)?.verify_head(&tls.trust())?;
    let expected = Expectation { signed: vec![signed], all_signed: true, ..Expectation::default() };
    // If old records have expired, the checker demands the record that says so.
    let mut checker = Checker::after_expiry(trail.last_expired(), expected);
    while let Some(page) = trail.next().await? {
        page.records.iter().for_each(|record| checker.line(&record.line));
    }
    println!("{} records are as node {} has signed them", checker.finish()?.records, signed.node);
    Ok(())
}
