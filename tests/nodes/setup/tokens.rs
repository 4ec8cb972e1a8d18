//! Tokens that admit no node. A refused `join` leaves its host as it was.

use data_encoding::BASE64URL_NOPAD;
use prost::Message as _;
use strongroom_protocol::proto::InvitationToken;
use strongroom_protocol::tls::Token;

use super::host::{Host, done, text};
use crate::nemesis::shim::Shim;

const HOUR_SECONDS: i64 = 3_600;
const YEAR_SECONDS: i64 = 366 * 24 * HOUR_SECONDS;

/// What the holder of an old token can make: it connects, and its checksum is right.
fn with_another_secret(token: &str) -> String {
    let bytes = BASE64URL_NOPAD.decode(token.split_once('.').unwrap().1.as_bytes()).unwrap();
    let mut content = InvitationToken::decode(bytes.split_last_chunk::<4>().unwrap().0).unwrap();
    content.secret[0] ^= 1;
    Token::new(content).unwrap().text().expose_text().unwrap().to_owned()
}

#[test]
fn only_a_whole_and_current_token_of_this_cluster_admits_a_node() {
    let (mut first, setup) = Host::first();
    let (host, token) = (Host::new(), text(&setup["join_token"]));

    host.refuses(host.join(&token[..token.len() - 20]), 2, "token");
    host.refuses(host.join(&with_another_secret(&token)), 4, "does not know the invitation token");
    host.refuses(host.install("join -"), 2, "token");
    host.refuses(host.join(&first.invite("access invite hanna --role helpdesk")), 2, "strongroom login");
    for ahead in [YEAR_SECONDS, -YEAR_SECONDS] {
        let (mut join, page) = (host.join(&token), tempfile::tempdir().unwrap());
        Shim::of_command(&mut join, page.path()).set_clock(ahead);
        host.refuses(join, 4, "clock");
    }

    // None of them has used the token.
    assert_eq!(done(host.join(&token))["node"], 2);

    // Another cluster of the same name, at the same address.
    first.kill();
    let mut other = Host::new();
    other.port = first.port;
    let foreign = text(&done(other.setup())["join_token"]);
    first.start();
    first.wait_for_voters(1);
    host.refuses(host.join(&foreign), 4, "a different cluster");
    let fresh = Host::new();
    fresh.refuses(fresh.join(&foreign), 4, "a different cluster");
}

#[test]
fn an_expired_token_admits_no_node_whatever_the_clock_of_its_holder_shows() {
    let (mut first, page) = (Host::new(), tempfile::tempdir().unwrap());
    let mut setup = first.setup();
    Shim::of_command(&mut setup, page.path()).set_clock(-25 * HOUR_SECONDS);
    let token = text(&done(setup)["join_token"]);
    first.start();
    first.wait_for_voters(1);
    let host = Host::new();
    for ahead in [0, -2 * HOUR_SECONDS] {
        let mut join = host.join(&token);
        Shim::of_command(&mut join, page.path()).set_clock(ahead);
        host.refuses(join, 4, "expired");
    }
}
