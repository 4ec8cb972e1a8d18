//! A walk over the pages of the portal, as the roles that see them. Downloads and the steps of signing in are left out,
//! and so are the pages of end users and of a request that waits: they need an identity provider and another policy.

use std::time::{Duration, Instant};

use futures_util::{StreamExt as _, stream};
use strongroom_client::ExemptionDecision;
use strongroom_domain::reports::census::LineOrder;
use strongroom_values::ids::{NodeId, Timestamp};

use crate::bed::Size;
use crate::common::TestCluster;
use crate::export::{DETAILS, report, timed};
use crate::figures::median;
use crate::headline::{Headline, Unit};
use crate::keys::key;
use crate::machines::{account, id, name};
use crate::questions::one_of;
use crate::visitor::Visitor;

/// More reveals than the lists of requests read, and more exemptions than a page has. Every second one is granted.
const REVEALS: u64 = 2_100;
const EXEMPTIONS: u64 = 240;
/// The roles that request them in turn: one person may request 100 an hour.
const REQUESTERS: [&str; 3] = ["helpdesk", "helpdesk-advanced", "operator"];
/// Requests in flight while those are made.
const AT_ONCE: usize = 16;
/// After the first visit, a page is visited until the time is used or the maximum is reached, but at least once.
const VISITS_MAX: usize = 21;
const VISITS_TIME: Duration = Duration::from_secs(1);
/// Stands for a page in the middle of the list.
const DEEP: &str = "&after=MIDDLE";

/// The times of a page, in milliseconds.
struct Times {
    page: String,
    first: f64,
    median: f64,
}

/// Measures and prints all pages at a node.
pub async fn show(test: &TestCluster, node: NodeId, size: Size, headline: &mut Headline) {
    fill_lists(test, node, size.machines).await;
    let mut all = Vec::new();
    println!("\n| role | page | KiB | first visit ms | visits | median ms |\n|---|---|--:|--:|--:|--:|");
    for (role, pages) in pages(size) {
        let mut visitor = Visitor::new(test, role, node);
        // The handshake is no part of a page.
        visitor.get("/strongroom.css").await;
        for page in pages {
            let mut path = page.clone();
            if let Some((_, sort)) = page.strip_suffix(DEEP).and_then(|first| first.split_once("sort=")) {
                path = page.replace("MIDDLE", &visitor.middle(sort, size.machines).await.0);
            }
            all.push(visit(&mut visitor, role, page, &path).await);
        }
    }
    println!();
    let mut slowest = |what: &str, time: fn(&Times) -> f64| {
        let page = all.iter().max_by(|a, b| time(a).total_cmp(&time(b))).expect("there are pages");
        println!("- {what}: {}, {:.1} ms", page.page, time(page));
        headline.add(&format!("{what} (`{}`)", page.page), Unit::Milliseconds, time(page));
    };
    slowest("slowest page of the portal", |times| times.median);
    slowest("slowest first visit", |times| times.first);

    let export = timed(report(test, node, DETAILS)).await.0.as_secs_f64() * 1_000.0;
    let mut highest = 0.0_f64;
    for Times { page, first, .. } in all.iter().filter(|times| times.page.starts_with("/computers?at=")) {
        println!("- first visit of {page}, to the export of all ({export:.0} ms): {:.2}", first / export);
        highest = highest.max(first / export);
    }
    headline.add("a past day's first page in its slowest order, to the export of all", Unit::Times, highest);
}

/// Reveals keys and requests exemptions, so that the pages which list those are full.
async fn fill_lists(test: &TestCluster, node: NodeId, machines: u64) {
    let [desk, officer] = ["helpdesk-advanced", "officer"].map(|role| test.client(role, &[node]));
    let reveal = async |turn| {
        desk.recover(key(turn * machines / REVEALS, 0), "forgotten PIN", None).await.expect("revealed");
    };
    stream::iter(0..REVEALS).for_each_concurrent(AT_ONCE, reveal).await;
    let requesters = REQUESTERS.map(|role| test.client(role, &[node]));
    let exempt = async |turn: u64| {
        let machine = id(turn * machines / EXEMPTIONS).parse().expect("a machine id");
        let requester = &requesters[turn as usize % requesters.len()];
        let request = requester.request_exemption(&machine, "a kiosk", None).await.expect("requested");
        if turn.is_multiple_of(2) {
            let request = request.parse().expect("an id");
            officer
                .decide_exemption(&machine, request, ExemptionDecision::Grant(None))
                .await
                .expect("granted");
        }
    };
    stream::iter(0..EXEMPTIONS).for_each_concurrent(AT_ONCE, exempt).await;
}

/// The paths for each role.
fn pages(size: Size) -> [(&'static str, Vec<String>); 5] {
    let n = one_of(size.machines);
    let (id, name, user, key) = (id(n), name(n), account(n), key(n, 0).to_string());
    let day = format!("{:.10}", Timestamp(size.reported).to_string());
    let sorted =
        LineOrder::ALL.map(|sort| format!("/computers?sort={sort} /computers?sort={sort}{DEEP}")).join(" ");
    let short_key = &key[..8];
    [
        (
            "helpdesk-advanced",
            format!("/ /?q={short_key} /?q={name} /?q=schmidt /?q=nobody /keys/{key} /approvals /computers"),
        ),
        ("helpdesk", format!("/ /?q={user} /computers /computer?name={id}")),
        (
            "auditor",
            format!(
                "{sorted} /computers?status=compliant /computers?status=exempt /computers?reason=not-encrypted
                 /computers?status=non-compliant&sort=oldest-report /computers?finding=recovery-key-mismatch
                 /computers?finding=key-disputed /computers?name={name} /computers?name=LON-*&sort=newest-report
                 /computers?name=nobody /computers?user={user} /computers?at={day} /computers?at={day}&sort=name
                 /computers?at={day}&sort=oldest-report
                 /computer?name={id} /computer?name={id}&at={day} /person?name=CORP%5C{user}
                 /audit /audit?to=100 /audit?event=keys-shown /audit?event=backups /audit?machine={id}
                 /audit?user={user} /audit?key={short_key} /audit?actor=nobody /audit?until={day} /audit/100 /evidence"
            ),
        ),
        (
            "officer",
            format!("/approvals /computer?name={id} /rules /rules/reveals /rules/compliance /exemptions /access /enrolment /computers/unassigned"),
        ),
        ("operator", "/cluster".to_owned()),
    ]
    .map(|(role, paths)| (role, paths.split_whitespace().map(str::to_owned).collect()))
}

/// Measures and prints one page.
async fn visit(visitor: &mut Visitor, role: &str, page: String, path: &str) -> Times {
    let ms = |took: Duration| took.as_secs_f64() * 1_000.0;
    let first = visitor.get(path).await;
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.len() < VISITS_MAX && began.elapsed() < VISITS_TIME {
        times.push(ms(visitor.get(path).await.took));
    }
    let (kib, first, visits) = (first.body.len() >> 10, ms(first.took), times.len());
    let median = median(times).expect("a visit");
    println!("| {role} | `{page}` | {kib} | {first:.1} | {visits} | {median:.1} |");
    Times { page, first, median }
}
