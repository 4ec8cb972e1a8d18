//! The search: one field that takes whatever the caller says.

use std::collections::BTreeSet;

use askama::Template;
use strongroom_domain::ids::{Identity, MachineId, Timestamp, UserName};
use strongroom_domain::lookup::{self, KEY_ID_PREFIX_MIN_DIGITS, KeyIdPrefix};
use strongroom_domain::secrets::check_is_none;
use strongroom_protocol::proto::{FindRequest, FindResponse, Key};
use unicode_normalization::UnicodeNormalization as _;

use super::frame::render;
use super::page_request::PageRequest;
use super::shown_key::ShownKey as _;
use super::texts::Text;
use super::{DESK, PageResult, approvals, redirect};
use crate::service::ServiceError;
use crate::service::desk::ListedRequest;
use crate::web::form_encoded;

/// Most domains in which a user name without a domain is tried.
const DOMAINS_MAX: usize = 16;

#[derive(Template)]
#[template(path = "search.html", config = "web/askama.toml")]
struct SearchPage<'a> {
    v: &'a PageRequest,
    search: &'a str,
    problem: Option<Text>,
    computers: Vec<FoundComputer>,
    /// How many keys are listed, if there are more.
    cut_at: Option<usize>,
    /// Whether a locked screen shows the id of any of them.
    has_ids: bool,
    recent: Vec<ListedRequest>,
}

struct FoundComputer {
    name: String,
    last_report: Option<Timestamp>,
    current: Vec<KeyCandidate>,
    older: Vec<KeyCandidate>,
}

/// A key that the caller may mean.
struct KeyCandidate {
    key: Key,
    /// The address of the next step.
    link: String,
    /// The user by whom it was found, if any. A name without a domain may mean several people.
    user: String,
}

pub(super) async fn page(v: &PageRequest) -> PageResult {
    let (identity, search) = (v.identity(DESK)?, v.field("q"));
    let mut page = SearchPage {
        v,
        search,
        problem: None,
        computers: Vec::new(),
        cut_at: None,
        has_ids: false,
        recent: Vec::new(),
    };
    if check_is_none("q", search).is_err() {
        (page.search, page.problem) = ("", Some(v.t("recover.is_key")));
    }
    if page.search.is_empty() {
        page.recent = approvals::recent(v, identity).await?;
        return render(&page);
    }
    let (mut candidates, mut is_cut, mut is_by_id) = (Vec::<KeyCandidate>::new(), false, false);
    let domains = domains(v).await?;
    let readings: Vec<_> = spellings(search).iter().flat_map(|text| readings(text, &domains)).collect();
    for reading in readings {
        let found = find(v, identity, reading.clone()).await?;
        is_cut |= found.truncated;
        is_by_id |= !reading.key_id_prefix.is_empty() && !found.keys.is_empty();
        // A search by id may have skipped the list, so the way back leads to the empty field.
        let back = if reading.key_id_prefix.is_empty() { search } else { "" };
        let query = form_encoded(&[("user", &reading.user), ("q", back)]);
        for key in found.keys {
            if candidates.iter().all(|known| known.key.key_id != key.key_id) {
                candidates.push(KeyCandidate {
                    link: format!("/keys/{}?{query}", key.key_id),
                    key,
                    user: reading.user.clone(),
                });
            }
        }
    }
    match &candidates[..] {
        [only] if is_by_id => return Ok(redirect(&only.link)),
        [] if search.len() < KEY_ID_PREFIX_MIN_DIGITS
            && search.bytes().all(|byte| byte.is_ascii_hexdigit()) =>
        {
            page.problem = Some(v.t("recover.too_short"));
        }
        _ => {}
    }
    page.has_ids = candidates.iter().any(|candidate| candidate.key.has_id_on_screen());
    page.cut_at = is_cut.then_some(candidates.len());
    page.computers = by_computer(v, candidates).await?;
    render(&page)
}

pub(super) async fn find(
    v: &PageRequest,
    identity: &Identity,
    query: FindRequest,
) -> Result<FindResponse, ServiceError> {
    v.service().find(&v.http.caller(identity), query).await
}

/// Everything that `search` can mean: `DEADBEEF` is a key id and the name of a computer, and `CORP\ADA` is a user
/// and a computer.
fn readings(search: &str, domains: &[String]) -> Vec<FindRequest> {
    let users: Vec<UserName> = match search.parse() {
        Ok(user) => vec![user],
        Err(_) => domains.iter().filter_map(|domain| UserName::typed(search, Some(domain)).ok()).collect(),
    };
    let none = FindRequest::default;
    let by_id = search
        .parse()
        .map(|prefix: KeyIdPrefix| FindRequest { key_id_prefix: prefix.digits().into(), ..none() });
    let by_machine =
        MachineId::called(search).map(|machine| FindRequest { machine: machine.into(), ..none() });
    let by_user = users.into_iter().map(|user| FindRequest { user: user.into(), ..none() });
    by_id.into_iter().chain(by_user).chain(by_machine).collect()
}

/// The domains in which a user name without one is tried: those of the policy, then those of recorded users.
async fn domains(v: &PageRequest) -> Result<Vec<String>, ServiceError> {
    let domains = v.service().read_state(|view| {
        let policy = lookup::policy(view)?;
        let named: BTreeSet<String> = policy.domains.iter().map(|(_, domain)| domain.clone()).collect();
        Ok(named.into_iter().chain(lookup::user_domains(view, DOMAINS_MAX)?).take(DOMAINS_MAX).collect())
    });
    Ok(domains.await?)
}

/// `search` as it was typed, and without quotation marks and the wide letters of a Japanese keyboard.
fn spellings(search: &str) -> BTreeSet<String> {
    let narrow: String = search.trim_matches(['"', '\'', '“', '”', '„']).nfkc().collect();
    BTreeSet::from([search.to_owned(), narrow.replace('¥', r"\")])
}

async fn by_computer(
    v: &PageRequest,
    mut candidates: Vec<KeyCandidate>,
) -> Result<Vec<FoundComputer>, ServiceError> {
    let computers = v.service().read_state(move |view| {
        let mut computers = Vec::new();
        while let Some(name) = candidates.first().map(|first| first.key.machine.clone()) {
            let own = candidates.extract_if(.., |candidate| candidate.key.machine == name);
            let (older, mut current): (_, Vec<_>) = own.partition(|candidate| candidate.key.is_older());
            current.sort_by_key(|candidate| candidate.key.is_unconfirmed());
            let last_report = lookup::last_report(view, &name.clone().try_into()?)?.map(|report| report.at);
            computers.push(FoundComputer { name, last_report, current, older });
        }
        Ok(computers)
    });
    Ok(computers.await?)
}
