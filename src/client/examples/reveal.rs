//! Finds a key by the digits on a recovery screen, reveals it, and checks the receipt of the reveal.
//!
//! `cargo run --example reveal -- PROFILE HOST:PORT[,HOST:PORT] KEY-ID REASON [USER]`

use std::error::Error;
use std::path::Path;

use strongroom_client::proto::{Consistency, FindRequest};
use strongroom_client::tls::{Tls, TlsPaths};
use strongroom_client::{Client, ClientOptions, UserName};

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [profile, endpoints, digits, reason, user @ ..] = arguments.as_slice() else {
        return Err("usage: reveal PROFILE HOST:PORT[,HOST:PORT] KEY-ID REASON [USER]".into());
    };
    let user = user.first().map(|user| user.parse::<UserName>()).transpose()?;
    let tls = Tls::load(TlsPaths::profile(Path::new(profile)))?;
    let endpoints = endpoints.split(',').map(str::parse).collect::<Result<_, _>>()?;
    let client = Client::new(endpoints, tls.clone(), ClientOptions::default())?;

    // Any surviving node answers this, also without a quorum.
    let consistency = Consistency::Local.into();
    let found = client
        .find(&FindRequest { key_id_prefix: digits.clone(), consistency, ..Default::default() })
        .await?;
    let [key] = found.keys.as_slice() else {
        return Err(format!("{} keys begin with these digits", found.keys.len()).into());
    };
    let revealed = client.recover(key.key_id.parse()?, reason, user.as_ref()).await?;
    revealed.receipt.ok_or("the node sent no receipt")?.verify(&tls.trust())?;
    println!("{}", str::from_utf8(revealed.secret.expose())?);
    Ok(())
}
