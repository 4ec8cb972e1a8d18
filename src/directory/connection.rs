//! One connection to one controller.

use std::sync::Arc;
use std::time::Duration;

use ldap3::controls::{Control, ControlType, PagedResults};
use ldap3::{Ldap, LdapConnAsync, LdapConnSettings, LdapError, LdapResult, Scope, SearchResult, StdStream};
use rustls::ClientConfig;
use strongroom_protocol::tls::connection_error;
use strongroom_util::net;
use strongroom_util::task::spawn;
use tokio_util::task::AbortOnDropHandle;

use crate::{DirectoryError, Entry, escaped};

/// Longest wait for a connection, a bind, or a search that a person waits for.
const CALL_TIMEOUT: Duration = Duration::from_secs(4);
/// Longest wait for a page of a large search.
const PAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Entries in a page. Windows gives at most 1,000.
const PAGE_ENTRIES: i32 = 500;
/// Most pages of one search, so that it ends even if the controller never says so.
const PAGES_MAX: u32 = 20_000;

// Result codes of RFC 4511.
const INVALID_CREDENTIALS: u32 = 49;
const BUSY: u32 = 51;
const UNAVAILABLE: u32 = 52;

/// The names of a domain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Domain {
    /// Such as `DC=corp,DC=example`.
    pub base: String,
    /// Such as `CORP`.
    pub short_name: String,
    /// Such as `corp.example`.
    pub dns_name: String,
}

/// Why a controller did not accept a name and a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe them")]
pub enum BindRefusal {
    #[error("the user name or the password is wrong")]
    Password,
    #[error("the password has expired, or must be changed. Set a new password in Active Directory")]
    PasswordExpired,
    #[error("the account is locked out. Unlock it in Active Directory")]
    Locked,
    #[error("the account is disabled, has expired, or has logon restrictions. Check it in Active Directory")]
    Restricted,
}

/// A search of a subtree, and how far it has come.
pub struct Search {
    base: String,
    filter: String,
    attributes: Vec<String>,
    /// The controller's mark of the next page; `None` after the last one.
    cookie: Option<Vec<u8>>,
    pages: u32,
}

impl Search {
    /// Searches `base` and everything below it. Any text from outside must be [`escaped`] in `filter`.
    pub fn new(base: &str, filter: &str, attributes: &[&str]) -> Self {
        Self {
            base: base.to_owned(),
            filter: filter.to_owned(),
            attributes: attributes.iter().map(|name| (*name).to_owned()).collect(),
            cookie: Some(Vec::new()),
            pages: 0,
        }
    }
}

/// A connection over TLS. Dropping it closes it.
pub struct Connection {
    /// The URL of the controller.
    pub controller: String,
    /// The domain that it controls.
    pub domain: Domain,
    ldap: Ldap,
    _driver: AbortOnDropHandle<()>,
}

impl Connection {
    pub(crate) async fn open(controller: &str, tls: Arc<ClientConfig>) -> Result<Self, DirectoryError> {
        let found = net::resolve(address_of(controller), net::LOOKUP_TIMEOUT).await;
        let found = found.map_err(|error| unusable(controller, &error))?;
        let open = async {
            let tcp = StdStream::Tcp(found.connect().await?.into_std()?);
            // The library ignores StartTLS for ldaps://, and fails if an ldap:// server declines it.
            let settings = LdapConnSettings::new().set_std_stream(tcp).set_config(tls).set_starttls(true);
            LdapConnAsync::with_settings(settings, controller).await
        };
        let (driver, ldap) = within(CALL_TIMEOUT, controller, open).await?;
        // If the connection breaks, the call that waits on it fails too.
        let _driver = AbortOnDropHandle::new(spawn(async move { drop(driver.drive().await) }));
        Ok(Self { controller: controller.to_owned(), domain: Domain::default(), ldap, _driver })
    }

    /// Acts as `name` from now on. After a refusal, the connection is anonymous.
    pub async fn bind(
        &mut self,
        name: &str,
        password: &str,
    ) -> Result<Result<(), BindRefusal>, DirectoryError> {
        // Windows takes an empty password for an anonymous bind, and reports success (RFC 4513 §5.1.2).
        if name.is_empty() || password.is_empty() || password.contains('\0') {
            return Ok(Err(BindRefusal::Password));
        }
        let result = within(CALL_TIMEOUT, &self.controller, self.ldap.simple_bind(name, password)).await?;
        if result.rc != INVALID_CREDENTIALS {
            return self.succeeded("the sign-in (LDAP bind)", &result).map(Ok);
        }
        let code = result.text.split_once(" data ").and_then(|(_, rest)| rest.split(',').next());
        Ok(Err(match code {
            Some("532" | "773") => BindRefusal::PasswordExpired,
            Some("775") => BindRefusal::Locked,
            Some("52f" | "530" | "531" | "533" | "701") => BindRefusal::Restricted,
            _ => BindRefusal::Password,
        }))
    }

    pub(crate) async fn read_domain(&mut self) -> Result<(), DirectoryError> {
        let foreign = format!(
            "{} is not an Active Directory domain controller. Check the server's name",
            self.controller
        );
        let text = |entry: Option<&Entry>, name: &str| {
            let text = entry.and_then(|entry| entry.text(name)).map(str::to_owned);
            text.ok_or_else(|| DirectoryError::Answer(foreign.clone()))
        };
        let root = self.read("", &["defaultNamingContext", "configurationNamingContext"]).await?;
        let base = text(root.as_ref(), "defaultNamingContext")?;
        let partitions = format!("CN=Partitions,{}", text(root.as_ref(), "configurationNamingContext")?);
        let filter = format!("(nCName={})", escaped(base.as_str()));
        let names = self.find(Search::new(&partitions, &filter, &["nETBIOSName", "dnsRoot"])).await?;
        self.domain = Domain {
            base,
            short_name: text(names.first(), "nETBIOSName")?,
            dns_name: text(names.first(), "dnsRoot")?,
        };
        Ok(())
    }

    /// One entry. Only this way gives computed attributes, such as `tokenGroups`.
    pub async fn read(&mut self, dn: &str, attributes: &[&str]) -> Result<Option<Entry>, DirectoryError> {
        let attributes = attributes.iter().map(|name| (*name).to_owned()).collect();
        Ok(self.search((dn, Scope::Base), "(objectClass=*)", attributes, CALL_TIMEOUT).await?.0.pop())
    }

    /// All entries of a small search that a person waits for. More than a page of them is an error.
    pub async fn find(&mut self, mut search: Search) -> Result<Vec<Entry>, DirectoryError> {
        let found = self.page(&mut search, CALL_TIMEOUT).await?.unwrap_or_default();
        // A controller may know that a page was the last only when it is asked for another.
        if self.page(&mut search, CALL_TIMEOUT).await?.is_some_and(|more| !more.is_empty()) {
            return Err(DirectoryError::Answer(format!(
                "more than {PAGE_ENTRIES} directory entries match the LDAP filter {}, but only a few were \
                 expected",
                search.filter
            )));
        }
        Ok(found)
    }

    /// The next page of `search`, which may be empty; `None` after the last one. A search that the controller cuts
    /// short is an error.
    pub async fn next_page(&mut self, search: &mut Search) -> Result<Option<Vec<Entry>>, DirectoryError> {
        self.page(search, PAGE_TIMEOUT).await
    }

    async fn page(
        &mut self,
        search: &mut Search,
        limit: Duration,
    ) -> Result<Option<Vec<Entry>>, DirectoryError> {
        let Some(cookie) = search.cookie.clone() else { return Ok(None) };
        search.pages += 1;
        if search.pages > PAGES_MAX {
            return Err(DirectoryError::Answer(format!(
                "domain controller {} returned more than {PAGES_MAX} pages of results. Search a smaller OU",
                self.controller
            )));
        }
        self.ldap.with_controls(PagedResults { size: PAGE_ENTRIES, cookie });
        let (entries, result) = self
            .search((search.base.as_str(), Scope::Subtree), &search.filter, search.attributes.clone(), limit)
            .await?;
        search.cookie = result.ctrls.iter().find_map(|Control(kind, raw)| {
            let is_page = matches!(kind, Some(ControlType::PagedResults)) && raw.val.is_some();
            is_page.then(|| raw.parse::<PagedResults>().cookie).filter(|cookie| !cookie.is_empty())
        });
        Ok(Some(entries))
    }

    async fn search(
        &mut self,
        (base, scope): (&str, Scope),
        filter: &str,
        attributes: Vec<String>,
        limit: Duration,
    ) -> Result<(Vec<Entry>, LdapResult), DirectoryError> {
        // This call of the library leaves referrals out.
        let call = Box::pin(self.ldap.search(base, scope, filter, attributes));
        let SearchResult(entries, result) = within(limit, &self.controller, call).await?;
        self.succeeded(&format!("the search of {base:?}"), &result)?;
        let entries: Option<Vec<Entry>> = entries.into_iter().map(|entry| Entry::parse(entry.0)).collect();
        let malformed = || {
            DirectoryError::Answer(format!(
                "domain controller {} returned an LDAP entry that cannot be read. Try another one",
                self.controller
            ))
        };
        Ok((entries.ok_or_else(malformed)?, result))
    }

    fn succeeded(&self, call: &str, result: &LdapResult) -> Result<(), DirectoryError> {
        let why = || {
            let text = result.to_string().replace(char::is_control, " ");
            format!("domain controller {} refused {call}: {text:.300}", self.controller)
        };
        match result.rc {
            0 => Ok(()),
            BUSY | UNAVAILABLE => Err(DirectoryError::Down(why())),
            _ => Err(DirectoryError::Answer(why())),
        }
    }
}

/// The `host:port` in the URL of a controller.
pub fn address_of(controller: &str) -> &str {
    controller.split_once("://").map_or(controller, |(_, address)| address)
}

fn unusable(controller: &str, error: &(dyn std::error::Error + 'static)) -> DirectoryError {
    DirectoryError::Down(format!(
        "cannot connect to domain controller {controller}: {}",
        connection_error(error, "directory.ca")
    ))
}

async fn within<T>(
    limit: Duration,
    controller: &str,
    call: impl Future<Output = Result<T, LdapError>>,
) -> Result<T, DirectoryError> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(LdapError::Io { source })) => Err(unusable(controller, &source)),
        Ok(Err(error)) => Err(unusable(controller, &error)),
        Err(_) => Err(DirectoryError::Down(format!(
            "domain controller {controller} did not respond within {} s. Check that it is running and \
                 reachable",
            limit.as_secs()
        ))),
    }
}
