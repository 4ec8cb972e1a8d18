//! The section `[web]`: the port of the portal and the JSON API, and how people sign in.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use http::Uri;
use serde::{Serialize, Serializer};
use strongroom_domain::callers::scope::SCOPED_ROLES;
use strongroom_values::ids::{Invalid, Role};

use super::read::FieldReader;
use super::{Advertise, CheckinSettings, Listen, check_host_and_port, clash, proxies};

/// Default port of the portal and the JSON API (HTTPS).
pub const WEB_PORT: u16 = 7443;

/// In a value that gives a help desk its role, this stands for the group that the role is limited to.
pub const GROUP_PLACEHOLDER: &str = "{group}";
/// The languages of the portal.
pub const LANGUAGES: [&str; 5] = ["en", "de", "fr", "es", "ja"];

/// From a second to a day.
const SESSION_MS: RangeInclusive<u64> = 1_000..=86_400_000;

/// The hosts in the issuers of Entra's clouds, each with the host in its access tokens of version 1.
const ENTRA_HOSTS: [(&str, &str); 4] = [
    ("login.microsoftonline.com", "sts.windows.net"),
    ("login.microsoftonline.us", "sts.windows.net"),
    ("login.partner.microsoftonline.cn", "sts.chinacloudapi.cn"),
    ("sts.windows.net", "sts.windows.net"),
];

/// The portal and the JSON API of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct WebSettings {
    /// The address to listen on (default: that of the API, with port 7443).
    pub listen: SocketAddr,
    /// `host:port` in sign-in links (default: the host of `advertise.api`, with the port of `listen`).
    pub advertise: String,
    /// A certificate that browsers trust, followed by intermediate ones (default: the node's).
    pub cert: Option<PathBuf>,
    /// The private key of `cert`.
    pub key: Option<PathBuf>,
    /// A session ends after this long without a request, in milliseconds (default 15 minutes).
    pub idle_timeout_ms: u64,
    /// A session ends this long after signing in, in milliseconds (default 2 hours).
    pub session_timeout_ms: u64,
    /// Whether the holder of a certificate may ask for a link that signs a browser in.
    pub sign_in_links: bool,
    /// The telephone number of the help desk.
    pub help_contact: Option<String>,
    /// The telephone number that the help desk calls for approvals and for keys that it may not see.
    pub escalation_contact: Option<String>,
    /// The organisation's own notice, which end users accept before they see a key.
    pub notice: Option<String>,
    /// The organisation's logo: PNG, JPEG or SVG.
    pub logo: Option<PathBuf>,
    /// The listed reasons that end users are offered (default: all).
    pub self_service_reasons: Vec<String>,
    /// The organisation's own texts, by language.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub texts: BTreeMap<String, PortalTexts>,
    /// Single sign-on.
    pub oidc: Option<OidcSettings>,
    /// The check-in of Crypt's clients.
    pub checkin: CheckinSettings,
}

/// The organisation's own texts in one language.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PortalTexts {
    /// Takes the place of `web.notice`.
    pub notice: Option<String>,
    /// How each reason that the policy lists is shown.
    pub reasons: BTreeMap<String, String>,
}

/// An OpenID provider, and how its claims become identities.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct OidcSettings {
    /// The provider's URL, exactly as its tokens have it.
    pub issuer: String,
    /// The id of the portal at the provider.
    pub client_id: String,
    /// A private file with the portal's secret. Without one, the portal is a public client.
    pub client_secret_file: Option<PathBuf>,
    /// The CAs of the provider's certificate (default: those of the system).
    pub ca: Option<PathBuf>,
    /// The HTTP proxy on the way to the provider, as `http://HOST:PORT`.
    pub proxy: Option<String>,
    /// A private file with `USER:PASSWORD` for that proxy.
    pub proxy_secret_file: Option<PathBuf>,
    /// The scopes to ask for beside `openid` (default `profile`).
    pub scopes: Vec<String>,
    /// The claim with the user name (default `preferred_username`).
    pub name_claim: String,
    /// The claim with the permanent id of an account (default `sub`, and `oid` at Entra).
    pub subject_claim: Option<String>,
    /// Claims with further names of the person. `DOMAIN\claim` stands for one whose value has no domain.
    pub other_name_claims: Vec<String>,
    /// The claim with roles or groups (default `roles`). Dots lead into objects.
    pub roles_claim: String,
    /// The domains whose users may sign in.
    pub domains: Vec<String>,
    /// The domain of user names that have none. Without it, such names are refused.
    pub default_domain: Option<String>,
    /// The domains whose users can have other roles than `self-service` (default: `default_domain`, or else the
    /// first of `domains`). Such an identity has no domain, so account names must be unique among them.
    pub staff_domains: Vec<String>,
    /// The claim with the name of a device or an importer (default `sub`).
    pub machine_claim: String,
    /// The audience of bearer tokens for the JSON API. Without it, they are refused.
    pub api_audience: Option<String>,
    /// The scope that the bearer token of a person must have.
    pub api_scope: Option<String>,
    /// The provider's page for signing out there too.
    pub logout_url: Option<String>,
    /// For each role, the values of the claim that give it. `*` gives `self-service` to everybody. A value with
    /// [`GROUP_PLACEHOLDER`] gives a help desk the machines of that group alone.
    #[serde(serialize_with = "by_field_name")]
    pub roles: BTreeMap<Role, Vec<String>>,
}

impl WebSettings {
    pub(super) fn read(reader: &mut FieldReader<'_>, others: &Listen, advertised: &Advertise) -> Self {
        let listen = reader.address("web.listen", SocketAddr::new(others.api.ip(), WEB_PORT));
        for (name, other) in [("api", others.api), ("peer", others.peer), ("admin", others.admin)] {
            if clash(listen, other) {
                reader.refuse(
                    "web.listen",
                    format!(
                        "The address {listen} uses the same port as listen.{name} ({other}). Choose a \
                         different port."
                    ),
                );
            }
        }
        let advertise = checked_text(reader, "web.advertise", check_host_and_port).unwrap_or_else(|| {
            let (host, _) = advertised.api.rsplit_once(':').unwrap_or_default();
            format!("{host}:{}", listen.port())
        });
        let (cert, key) = (reader.path("web.cert"), reader.path("web.key"));
        match (&cert, &key) {
            (Some(_), None) => reader.refuse(
                "web.key",
                "This setting is required when web.cert is set. Enter the path of the certificate's private \
                 key.",
            ),
            (None, Some(_)) => reader.refuse(
                "web.cert",
                "This setting is required when web.key is set. Enter the path of the portal's certificate.",
            ),
            _ => {}
        }
        Self {
            listen,
            advertise,
            cert,
            key,
            idle_timeout_ms: reader.number("web.idle_timeout_ms", SESSION_MS, 900_000),
            session_timeout_ms: reader.number("web.session_timeout_ms", SESSION_MS, 7_200_000),
            sign_in_links: reader.switch("web.sign_in_links"),
            help_contact: filled(reader, "web.help_contact"),
            escalation_contact: filled(reader, "web.escalation_contact"),
            notice: filled(reader, "web.notice"),
            logo: reader.path("web.logo"),
            self_service_reasons: reader.texts("web.self_service_reasons"),
            texts: portal_texts(reader),
            oidc: reader.has_section("web.oidc").then(|| OidcSettings::read(reader)),
            checkin: CheckinSettings::read(reader),
        }
    }
}

impl OidcSettings {
    /// Whether the provider is Microsoft Entra ID.
    pub fn is_entra(&self) -> bool {
        self.entra_v1_issuer().is_some()
    }

    /// The issuer in this tenant's access tokens of version 1, if the provider is Entra.
    pub fn entra_v1_issuer(&self) -> Option<String> {
        entra_v1_issuer(&self.issuer)
    }

    fn read(reader: &mut FieldReader<'_>) -> Self {
        let issuer = reader.required("web.oidc.issuer");
        if let Some(issuer) = &issuer {
            reader.checked("web.oidc.issuer", issuer.clone(), provider_url);
        }
        let (domains, default_domain) =
            (reader.texts("web.oidc.domains"), filled(reader, "web.oidc.default_domain"));
        if domains.is_empty() && default_domain.is_none() && reader.accepts("web.oidc.domains") {
            reader.refuse(
                "web.oidc.domains",
                "No domain is configured. List the domains whose users may sign in, such as \
                 [\"corp.example\"].",
            );
        }
        let mut staff_domains = reader.texts("web.oidc.staff_domains");
        if staff_domains.is_empty() {
            staff_domains.extend(default_domain.as_ref().or(domains.first()).cloned());
        }
        let (client_id, api_audience) =
            (reader.required("web.oidc.client_id"), filled(reader, "web.oidc.api_audience"));
        // Entra gives both kinds of token the same audience, and its other claims tell them apart.
        let is_entra = issuer.as_deref().and_then(entra_v1_issuer).is_some();
        if api_audience.is_some() && api_audience == client_id && !is_entra {
            reader.refuse(
                "web.oidc.api_audience",
                "The value must differ from client_id, or ID tokens would be accepted as access tokens. \
                 Enter the API's own audience.",
            );
        }
        let proxy = proxies::outbound(reader, "web.oidc.proxy");
        let proxy_secret_file = reader.path("web.oidc.proxy_secret_file");
        if proxy_secret_file.is_some() && proxy.is_none() && reader.accepts("web.oidc.proxy") {
            reader.refuse(
                "web.oidc.proxy",
                "This setting is required when web.oidc.proxy_secret_file is set. Enter the proxy as \
                 http://HOST:PORT.",
            );
        }
        let scopes = reader.texts("web.oidc.scopes");
        Self {
            issuer: issuer.unwrap_or_default(),
            client_id: client_id.unwrap_or_default(),
            client_secret_file: reader.path("web.oidc.client_secret_file"),
            ca: reader.path("web.oidc.ca"),
            proxy,
            proxy_secret_file,
            scopes: if scopes.is_empty() { vec!["profile".to_owned()] } else { scopes },
            name_claim: filled(reader, "web.oidc.name_claim")
                .unwrap_or_else(|| "preferred_username".to_owned()),
            subject_claim: filled(reader, "web.oidc.subject_claim"),
            other_name_claims: reader.texts("web.oidc.other_name_claims"),
            roles_claim: filled(reader, "web.oidc.roles_claim").unwrap_or_else(|| "roles".to_owned()),
            domains,
            default_domain,
            staff_domains,
            machine_claim: filled(reader, "web.oidc.machine_claim").unwrap_or_else(|| "sub".to_owned()),
            api_audience,
            api_scope: filled(reader, "web.oidc.api_scope"),
            logout_url: checked_text(reader, "web.oidc.logout_url", provider_url),
            roles: roles(reader, "web.oidc.roles", &Role::ALL),
        }
    }
}

fn portal_texts(reader: &mut FieldReader<'_>) -> BTreeMap<String, PortalTexts> {
    let mut texts = BTreeMap::new();
    for language in LANGUAGES {
        let notice = filled(reader, &format!("web.texts.{language}.notice"));
        let reasons = reader.text_table(&format!("web.texts.{language}.reasons"));
        if notice.is_some() || !reasons.is_empty() {
            texts.insert(language.to_owned(), PortalTexts { notice, reasons });
        }
    }
    texts
}

fn entra_v1_issuer(issuer: &str) -> Option<String> {
    let mut parts = issuer.split('/').skip(2);
    let (host, tenant) = (parts.next()?, parts.next()?);
    let (_, older) = ENTRA_HOSTS.iter().find(|(known, _)| *known == host)?;
    Some(format!("https://{older}/{tenant}/"))
}

/// Parses a URL of an identity provider.
///
/// # Errors
/// [`Invalid`] unless it uses HTTPS, or stays on this machine: codes and signing keys travel that way.
pub fn provider_url(text: &str) -> Result<Uri, Invalid> {
    let is_local = |host: &str| {
        host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
    };
    let is_safe = |url: &Uri| match (url.scheme_str(), url.host()) {
        (Some("https"), Some(_)) => true,
        (Some("http"), Some(host)) => is_local(host),
        _ => false,
    };
    text.parse().ok().filter(is_safe).ok_or_else(|| Invalid::new("url", "a URL that begins with https://"))
}

/// For each of the `known` roles, the values in `section` that give it.
pub(super) fn roles(
    reader: &mut FieldReader<'_>,
    section: &str,
    known: &[Role],
) -> BTreeMap<Role, Vec<String>> {
    let mut roles = BTreeMap::new();
    for role in known.iter().copied().filter(|role| *role != Role::Node) {
        let field = format!("{section}.{}", field_name(role));
        // People also write a role as it is written everywhere else.
        let values = [reader.texts(&field), reader.texts(&format!("{section}.{role}"))].concat();
        if role != Role::SelfService && values.iter().any(|value| value == "*") {
            reader.refuse(
                &field,
                "Only the role self_service can be given to everybody with \"*\". List the names of groups \
                 or roles instead.",
            );
        }
        let most = usize::from(SCOPED_ROLES.contains(&role));
        if values
            .iter()
            .any(|value| value.matches(GROUP_PLACEHOLDER).count() > most || value == GROUP_PLACEHOLDER)
        {
            let expected = "only once in a value, together with other text, and only for helpdesk and \
                helpdesk_advanced";
            reader.refuse(&field, format!("The placeholder {GROUP_PLACEHOLDER} may be used {expected}."));
        }
        if !values.is_empty() {
            roles.insert(role, values);
        }
    }
    if roles.is_empty() && reader.accepts(section) {
        reader.refuse(
            section,
            "No role is mapped, so nobody could sign in. Add at least one, such as helpdesk = [\"Service \
             desk\"].",
        );
    }
    roles
}

/// With underscores, because the name of an environment variable has no hyphens.
fn field_name(role: Role) -> String {
    role.as_str().replace('-', "_")
}

pub(super) fn by_field_name<S: Serializer>(
    roles: &BTreeMap<Role, Vec<String>>,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    serializer.collect_map(roles.iter().map(|(role, values)| (field_name(*role), values)))
}

/// A text, unless it is missing or blank.
fn filled(reader: &mut FieldReader<'_>, field: &str) -> Option<String> {
    reader.text(field).filter(|text| !text.trim().is_empty())
}

fn checked_text<T>(
    reader: &mut FieldReader<'_>,
    field: &str,
    check: fn(&str) -> Result<T, Invalid>,
) -> Option<String> {
    let text = filled(reader, field)?;
    reader.checked(field, text.clone(), check).map(|_| text)
}
