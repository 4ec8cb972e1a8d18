//! Methods and traits of the library of commit 5651a1f that 0.2.0 lacks and later versions have.
//!
//! It must compile with every later version: never adapt it.
#![allow(dead_code, deprecated)]

use std::collections::HashSet;

use strongroom::backup::BackupError;
use strongroom::domain::command::Escrowed;
use strongroom::domain::ids::{ClusterId, Invalid};
use strongroom::domain::records::LogPosition;
use strongroom::proto;
use strongroom::raft::network::PeerError;
use strongroom::rpc::Context;
use strongroom::rpc::report::census::KeptCensus;
use strongroom::seal::Signed;
use strongroom::seal::receipt::EscrowStatement;
use strongroom::seal::receipt::disclosure::DisclosureStatement;
use strongroom::store::StoreError;
use strongroom::store::log::Log;
use strongroom::store::machine::Machine;
use strongroom::store::view::Transaction;
use strongroom::tls::{Tls, TlsError};
use tonic::Status;

fn figures(context: &Context, census: &KeptCensus) -> Result<Option<String>, Status> {
    tokio::spawn(context.clone().keep_figures());
    context.why_outdated(census)
}

fn preview(machine: &Machine, log: &Log) -> Result<Transaction, StoreError> {
    machine.preview(log)
}

fn position(escrowed: &Escrowed, cluster: ClusterId, tls: &Tls) -> Result<LogPosition, TlsError> {
    Ok(Signed::<EscrowStatement>::sign(escrowed, cluster, tls)?.position())
}

fn message(receipt: Signed<DisclosureStatement>) -> proto::DisclosureReceipt {
    receipt.into()
}

fn escrow(message: proto::Receipt) -> Result<Signed<EscrowStatement>, Invalid> {
    message.try_into()
}

fn disclosure(message: proto::DisclosureReceipt) -> Result<Signed<DisclosureStatement>, Invalid> {
    message.try_into()
}

fn distinct(nodes: Vec<proto::NodeStatus>) -> HashSet<proto::NodeStatus> {
    nodes.into_iter().collect()
}

fn errors(backup: BackupError) -> (Status, PeerError) {
    (backup.into(), PeerError::InDoubt)
}
