//! Escrows the BitLocker recovery password on standard input, and checks the receipt.
//!
//! `cargo run --example escrow -- PROFILE HOST:PORT[,HOST:PORT] COMPUTER VOLUME KEY-ID`

use std::error::Error;
use std::io::read_to_string;
use std::path::Path;

use strongroom_client::tls::{Tls, TlsPaths};
use strongroom_client::{Client, ClientOptions, Deposit, Secret, SecretKind};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [profile, endpoints, computer, volume, key_id] = arguments.as_slice() else {
        return Err("usage: escrow PROFILE HOST:PORT[,HOST:PORT] COMPUTER VOLUME KEY-ID".into());
    };
    let tls = Tls::load(TlsPaths::profile(Path::new(profile)))?;
    let endpoints = endpoints.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let client = Client::new(endpoints, tls.clone(), ClientOptions::default())?;

    let deposit = Deposit {
        machine: computer.parse()?,
        volume: volume.parse()?,
        kind: SecretKind::BitlockerPassword,
        key_id: Some(key_id.parse()?),
        secret: Secret::new(read_to_string(std::io::stdin())?.into_bytes()),
        package: None,
        user: None,
        pending: false,
    };
    // The client tries every node until its deadline. Repeating the call never stores a second key.
    let receipt = client.escrow(&deposit).await?;
    receipt.verify(&tls.trust())?;
    println!("key {} of {} is escrowed", receipt.key_id, receipt.machine);
    Ok(())
}
