//! `strongroom enrolment refused`: asks every node for the devices that it has refused, and merges the lists.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use futures_util::future::join_all;
use serde_json::json;
use strongroom_client::{Client, EndpointAddress, Preference};
use strongroom_protocol::proto::json::known;
use strongroom_protocol::proto::{DeviceRefusal, ListRefusalsResponse};
use strongroom_values::order::Order as _;

use crate::output::{facts, minute, wrapped};
use crate::{Failure, Global, Printer};

pub(super) async fn list(client: &Client, global: &Global, printer: Printer) -> Result<(), Failure> {
    let members = client.status().await?.nodes;
    // The given endpoints are asked too: the address that a member advertises may be out of reach from here.
    let mut endpoints = global.endpoints();
    endpoints.extend(members.iter().filter_map(|member| member.api_address.parse::<EndpointAddress>().ok()));
    endpoints.order_by(|one, other| one.as_str().cmp(other.as_str()));
    endpoints.dedup_by(|one, other| one.as_str() == other.as_str());
    let ask = async |endpoint: EndpointAddress| {
        Ok::<_, Failure>(global.client_preferring(Preference::AsGiven, vec![endpoint])?.refusals().await?)
    };
    // By node, because a node may answer under two addresses.
    let (mut lists, mut first_failure) = (BTreeMap::new(), None);
    for answer in join_all(endpoints.into_iter().map(ask)).await {
        match answer {
            Ok(list) => drop(lists.insert(list.node, list)),
            Err(failure) => first_failure = first_failure.or(Some(failure)),
        }
    }
    if let Some(failure) = first_failure.filter(|_| lists.is_empty()) {
        return Err(failure);
    }
    let answered = Vec::from_iter(lists.keys().copied());
    let unanswered =
        Vec::from_iter(members.iter().map(|member| member.id).filter(|id| !answered.contains(id)));
    let dropped: u64 = lists.values().map(|list| list.dropped).sum();
    let refusals = merged(lists.into_values());
    let document =
        json!({ "refusals": refusals, "answered": answered, "unanswered": unanswered, "dropped": dropped });
    printer.result(&document, || {
        let mut blocks = Vec::from_iter(refusals.iter().map(block));
        if blocks.is_empty() {
            blocks
                .push(format!("no request was refused since the last start of node {}", numbers(&answered)));
        }
        if dropped > 0 {
            blocks.push(format!("{dropped} older entries were dropped to make room"));
        }
        if !unanswered.is_empty() {
            blocks.push(format!("the list is incomplete: no answer from node {}", numbers(&unanswered)));
        }
        blocks.join("\n\n")
    })
}

/// Senders with a credential come first, and then the most recent refusals.
fn merged(lists: impl Iterator<Item = ListRefusalsResponse>) -> Vec<DeviceRefusal> {
    let mut refusals = Vec::from_iter(lists.flat_map(|list| list.refusals));
    refusals.order_by(|one, other| one.subject().cmp(&other.subject()));
    refusals.dedup_by(|next, kept| {
        let is_repeat = next.subject() == kept.subject();
        if is_repeat {
            kept.absorb(std::mem::take(next));
        }
        is_repeat
    });
    refusals.order_by_key(|refusal| Reverse((refusal.authenticated, refusal.last_at_ms)));
    refusals
}

fn block(refusal: &DeviceRefusal) -> String {
    let DeviceRefusal { request, address, reason, message, count, .. } = refusal;
    let credential = if refusal.authenticated { "with" } else { "without" };
    let head = facts(&[
        ("machine", known(&refusal.machine).unwrap_or("-").to_owned()),
        ("request", format!("{request} from {address}, {credential} a known credential")),
        ("refused", format!("{count} in all, at node {}", numbers(&refusal.nodes))),
        ("first", minute(refusal.first_at_ms)),
        ("last", minute(refusal.last_at_ms)),
    ]);
    format!("{head}\n{}", wrapped("reason   ", &format!("{reason}: {message}")))
}

fn numbers(nodes: &[u64]) -> String {
    Vec::from_iter(nodes.iter().map(u64::to_string)).join(", ")
}
