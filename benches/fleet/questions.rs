//! What people ask, as a request to Strongroom and as a statement for PostgreSQL.

use strongroom_domain::reports::kept::needle::fold;

use crate::machines::{account, name, number};
use crate::sample::serial;
use crate::tables::NO_FINDING;
use crate::visitor::Visitor;

/// Lines on a page of the portal, and most machines that a search finds.
pub const PAGE_LINES: usize = 50;
pub const FOUND_MAX: usize = 20;
/// The count of each status. Two ranges of one index are faster than a `CASE` for each row.
pub const SUMMARY: &str = "SELECT status::text, sum(count)::bigint FROM (
        SELECT status, count(*) FROM machine WHERE reported_at >= cutoff() GROUP BY status
        UNION ALL SELECT 'unknown', count(*) FROM machine WHERE reported_at < cutoff()
    ) AS parts GROUP BY status";
pub const EXPORT: &str = "COPY (SELECT * FROM details ORDER BY machine) TO STDOUT (FORMAT csv, HEADER)";
/// The columns of a line on a page.
const LINE: &str = "id, name, CASE WHEN reported_at < cutoff() THEN 'unknown' ELSE status END AS shown, \
    status_until, reasons, findings, last_contact < cutoff() AS silent, users, reported_at, urgency";

/// A request to the JSON API, and the statement with the same answer. Its first column is the machine's id.
pub struct Question {
    pub what: String,
    pub path: String,
    pub statement: String,
}

/// The first page of all machines, the most urgent first. The stale ones are looked up apart, since their stored
/// status no longer holds, and only among the findings that reach the page.
pub fn first_page() -> Question {
    let statement = format!(
        "WITH fresh AS (
             SELECT {LINE} FROM machine WHERE reported_at >= cutoff() ORDER BY urgency, status, id LIMIT {PAGE_LINES}
         ), stale AS (
             SELECT id FROM machine WHERE reported_at < cutoff() AND urgency = ANY (ARRAY(SELECT generate_series(0,
                 (SELECT CASE WHEN count(*) < {PAGE_LINES} THEN {NO_FINDING} ELSE max(urgency) END FROM fresh))))
             ORDER BY urgency, id LIMIT {PAGE_LINES}
         )
         SELECT * FROM fresh UNION ALL SELECT {LINE} FROM machine JOIN stale USING (id)
         ORDER BY urgency, shown, id LIMIT {PAGE_LINES}"
    );
    Question { what: "the most urgent".to_owned(), path: "/api/v1/fleet".to_owned(), statement }
}

/// Pages of the list, with filters and orders.
pub async fn pages(auditor: &mut Visitor, machines: u64) -> Vec<Question> {
    let page = |what: &str, query: &str, condition: &str, order: &str| Question {
        what: what.to_owned(),
        path: format!("/api/v1/fleet?{query}"),
        statement: format!(
            "SELECT {LINE} FROM machine WHERE {condition} ORDER BY {order} LIMIT {PAGE_LINES}"
        ),
    };
    let has = |status: &str| format!("status = '{status}' AND reported_at >= cutoff()");
    let named = |pattern: &str| format!("(id ILIKE '{pattern}' OR name ILIKE '{pattern}')");
    let (after, last) = auditor.middle("name", machines).await;
    let (number, user) = (number(one_of(machines)), account(one_of(machines)));
    vec![
        first_page(),
        page(
            "non-compliant, oldest report first",
            "status=non-compliant&sort=oldest-report",
            &has("non-compliant"),
            "reported_at, id",
        ),
        page(
            "compliant, newest report first",
            "status=compliant&sort=newest-report",
            &has("compliant"),
            "reported_at DESC, id",
        ),
        page(
            "by name, from the middle",
            &format!("sort=name&after={after}"),
            &format!("id > '{}'", last["machine"].as_str().expect("an id")),
            "id",
        ),
        page(
            "a finding, by name",
            "finding=recovery-key-mismatch&sort=name",
            "findings LIKE '%recovery-key-mismatch%'",
            "id",
        ),
        page(
            "the names LON-*, oldest report first",
            "name=LON-*&sort=oldest-report",
            &named("LON-%"),
            "reported_at, id",
        ),
        page(
            "the number of one machine",
            &format!("name={number}&sort=name"),
            &named(&format!("%{number}%")),
            "id",
        ),
        page(
            "a user",
            &format!("user={user}&sort=name"),
            &format!("id IN (SELECT machine FROM machine_user WHERE account = '{user}')"),
            "id",
        ),
    ]
}

/// Searches, each with its folded text. Strongroom promises no order of the matches, so PostgreSQL need not sort.
pub fn searches(machines: u64) -> Vec<(Question, String)> {
    let n = one_of(machines);
    let texts = [
        ("common: a site", "LON-LT".to_owned()),
        ("common: part of a surname", "schmidt".to_owned()),
        ("rare: the end of a name", name(n)[4..].to_owned()),
        ("rare: part of a serial number", serial(n)[3..].to_owned()),
        ("rare: first name and surname", account(n).replace('.', " ")),
        ("absent: one word", "nobody".to_owned()),
        ("absent: two words", "Anna Schmidtke".to_owned()),
    ];
    let search = |(what, text): (&str, String)| {
        let part = fold(&text);
        let statement = format!(
            "SELECT id, name, serial, manufacturer, model, os, reported_at, users,
                 (SELECT json_agg((k.id, volume, state, escrowed_at)) FROM recovery_key k WHERE k.machine = m.id)
             FROM machine m WHERE search LIKE '%{part}%' LIMIT {FOUND_MAX}"
        );
        let path = format!("/api/v1/search?text={}", text.replace(' ', "+"));
        (Question { what: what.to_owned(), path, statement }, part)
    };
    texts.map(search).into()
}

/// The machine that is looked for: far from both ends, with an irregular number.
pub fn one_of(machines: u64) -> u64 {
    machines * 654_327 / 1_000_000
}
