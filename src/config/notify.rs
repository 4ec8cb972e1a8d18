//! The sections `[notify.NAME]`: the receivers of notifications. The scheme of its URL says what a receiver is.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::Serialize;
use strongroom_domain::notify::{RECEIVERS_MAX, check_receiver_name};
use strongroom_domain::trail::is_event;
use strongroom_values::ids::Invalid;

use super::read::FieldReader;
use super::{check_host_and_port, provider_url, proxies};

/// Stands for every event in `events`.
pub const EVERY_EVENT: &str = "*";
/// Longest part of a mail address before the `@` (RFC 5321, section 4.5.3.1.1).
const LOCAL_PART_MAX_BYTES: usize = 64;

/// One receiver. `docs/reference/settings.md` describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
pub struct ReceiverSettings {
    /// What kind of receiver the URL names.
    #[serde(skip)]
    pub channel: Channel,
    /// Its address.
    pub url: Option<String>,
    /// A private file with the URL of a webhook, instead of `url`.
    pub url_file: Option<PathBuf>,
    /// The body of a webhook.
    pub format: Option<WebhookFormat>,
    /// A private file with the signing secrets of a webhook, or with `USER:PASSWORD` for a mail server.
    pub secret_file: Option<PathBuf>,
    /// The CAs of its certificate (default: those of the system).
    pub ca: Option<PathBuf>,
    /// A client certificate.
    pub cert: Option<PathBuf>,
    /// The private key of `cert`.
    pub key: Option<PathBuf>,
    /// The HTTP proxy on the way to a webhook.
    pub proxy: Option<String>,
    /// A private file with `USER:PASSWORD` for that proxy.
    pub proxy_secret_file: Option<PathBuf>,
    /// The events that it gets.
    pub events: Vec<String>,
    /// Unless this is empty, it gets only records about machines in these groups of the policy.
    pub groups: Vec<String>,
    /// The sender of mail.
    pub from: Option<String>,
    /// The addresses that get mail about `events`.
    pub to: Vec<String>,
    /// The domains whose users get mail when a key of their computer was shown: `DOMAIN` or `DOMAIN=MAIL_DOMAIN`.
    pub user_domains: Vec<String>,
}

/// The way to a receiver.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Channel {
    /// HTTPS.
    #[default]
    Webhook,
    /// Syslog over TLS.
    Syslog(HostAndPort),
    /// SMTP with STARTTLS.
    Smtp(HostAndPort),
    /// SMTP within TLS.
    Smtps(HostAndPort),
}

/// A DNS name or an IP address without brackets, and a port.
pub type HostAndPort = (String, u16);

/// The body of a webhook.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum WebhookFormat {
    /// The audit record, for programs.
    Json,
    /// A message for an incoming webhook of Slack.
    Slack,
    /// An Adaptive Card for a workflow of Microsoft Teams.
    Teams,
}

impl ReceiverSettings {
    pub(super) fn read_all(reader: &mut FieldReader<'_>) -> BTreeMap<String, Self> {
        let names = reader.subsections("notify");
        if names.len() > RECEIVERS_MAX {
            reader.refuse(
                "notify",
                format!(
                    "There are too many notification channels. Configure at most {RECEIVERS_MAX} \
                     [notify.NAME] sections."
                ),
            );
        }
        let mut all = BTreeMap::new();
        for name in names {
            let section = format!("notify.{name}");
            reader.checked(&section, name.clone(), check_receiver_name);
            all.insert(name, Self::read(reader, &section));
        }
        all
    }

    /// The mail address of the account `name` in `domain`, if `user_domains` has that domain.
    pub fn address_of(&self, domain: &str, name: &str) -> Option<String> {
        let mut domains = self.user_domains.iter().map(|entry| split_domain(entry));
        let (_, mail_domain) = domains.find(|(own, _)| own.eq_ignore_ascii_case(domain))?;
        Some(format!("{name}@{mail_domain}").to_ascii_lowercase())
            .filter(|address| check_address(address).is_ok())
    }

    fn read(reader: &mut FieldReader<'_>, section: &str) -> Self {
        let field = |name: &str| format!("{section}.{name}");
        let mut list = |name: &str, check: fn(&str) -> Result<(), Invalid>| {
            let mut texts = reader.texts(&field(name));
            texts.retain(|text| reader.checked(&field(name), text.clone(), check).is_some());
            texts
        };
        let mut settings = Self {
            channel: Channel::Webhook,
            events: list("events", check_event),
            groups: list("groups", |_| Ok(())),
            to: list("to", check_address),
            user_domains: list("user_domains", check_user_domain),
            url: reader.text(&field("url")),
            url_file: reader.path(&field("url_file")),
            format: reader
                .text(&field("format"))
                .and_then(|text| reader.checked(&field("format"), text, format)),
            secret_file: reader.path(&field("secret_file")),
            ca: reader.path(&field("ca")),
            cert: reader.path(&field("cert")),
            key: reader.path(&field("key")),
            proxy: proxies::outbound(reader, &field("proxy")),
            proxy_secret_file: reader.path(&field("proxy_secret_file")),
            from: reader.text(&field("from")),
        };
        if let Some(from) = &settings.from {
            reader.checked(&field("from"), from.clone(), check_address);
        }
        match settings.url.as_deref().map_or(Some(Channel::Webhook), channel) {
            Some(channel) => settings.channel = channel,
            None => {
                // The text is left out here and in `config show`, because it may hold a secret.
                settings.url = None;
                let expected = "a URL without a password: https://HOST/PATH, or syslog://, smtp:// or \
                    smtps:// followed by HOST[:PORT]";
                reader.refuse(&field("url"), expected);
            }
        }
        if reader.accepts(section) {
            settings.fill_defaults();
            for (name, expected) in settings.problems() {
                reader.refuse(&field(name), expected);
            }
        }
        settings
    }

    fn is_mail(&self) -> bool {
        matches!(self.channel, Channel::Smtp(_) | Channel::Smtps(_))
    }

    fn is_chat(&self) -> bool {
        matches!(self.format, Some(WebhookFormat::Slack | WebhookFormat::Teams))
    }

    /// Programs get everything, and people what they have to act on or to know.
    fn fill_defaults(&mut self) {
        if self.channel == Channel::Webhook {
            self.format.get_or_insert(WebhookFormat::Json);
        }
        let events: &[&str] = match () {
            () if !self.events.is_empty() || (self.is_mail() && self.to.is_empty()) => return,
            () if self.is_mail() => &[
                "approval-asked",
                "control-switched",
                "exemption-requested",
                "request-made",
                "unusual-recovery",
            ],
            () if self.is_chat() => &[
                "approval-asked",
                "approval-decided",
                "control-switched",
                "exemption-requested",
                "request-decided",
                "request-made",
                "reveal",
                "unusual-recovery",
            ],
            () => &[EVERY_EVENT],
        };
        self.events = events.iter().copied().map(str::to_owned).collect();
    }

    /// The fields that are missing, or that do not fit the others.
    fn problems(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        let (is_webhook, is_mail) = (self.channel == Channel::Webhook, self.is_mail());
        let is_signed = is_webhook && !self.is_chat();
        let (for_webhook, for_mail) = (
            "This setting applies only to a webhook (an https:// URL). Remove it.",
            "This setting applies only to email (an smtp:// or smtps:// URL). Remove it.",
        );
        let rules = [
            (self.url.is_some() == self.url_file.is_some(), "url", "Set exactly one of url and url_file."),
            (
                self.is_chat() && self.url.is_some(),
                "url",
                "The URL of a Slack or Teams webhook is a secret. Put it in a file, and set url_file \
                 instead of url.",
            ),
            (
                is_signed && self.secret_file.is_none(),
                "secret_file",
                "This setting is required for a webhook. Enter the path of a file that contains the signing \
                 secret, which begins with whsec_.",
            ),
            (
                !is_webhook && !is_mail && self.secret_file.is_some(),
                "secret_file",
                "This setting applies only to a webhook or email, not to syslog. Remove it.",
            ),
            (!is_webhook && self.format.is_some(), "format", for_webhook),
            (!is_webhook && self.proxy.is_some(), "proxy", for_webhook),
            (
                self.proxy_secret_file.is_some() && self.proxy.is_none(),
                "proxy",
                "This setting is required when proxy_secret_file is set. Enter the proxy as \
                 http://HOST:PORT.",
            ),
            (
                self.cert.is_some() != self.key.is_some(),
                "cert",
                "A client certificate needs both cert and key. Set both, or remove both.",
            ),
            (
                is_mail && self.cert.is_some(),
                "cert",
                "A client certificate can be used only for a webhook or syslog, not for email. Remove cert \
                 and key.",
            ),
            (
                is_mail && self.from.is_none(),
                "from",
                "This setting is required for email. Enter the sender's address.",
            ),
            (
                is_mail && self.to.is_empty() && self.user_domains.is_empty(),
                "to",
                "The email channel has no recipients. Set `to`, `user_domains`, or both.",
            ),
            (
                is_mail && self.to.is_empty() && !self.events.is_empty(),
                "events",
                "Events are sent only to the addresses in `to`, which is not set. Set `to`, or remove \
                 `events`.",
            ),
            (!is_mail && self.from.is_some(), "from", for_mail),
            (!is_mail && !self.to.is_empty(), "to", for_mail),
            (!is_mail && !self.user_domains.is_empty(), "user_domains", for_mail),
        ];
        rules.into_iter().filter_map(|(is_broken, field, expected)| is_broken.then_some((field, expected)))
    }
}

fn channel(url: &str) -> Option<Channel> {
    let (scheme, rest) = url.split_once("://")?;
    let server = |default_port: u16| {
        let given = rest.trim_end_matches('/');
        let forms = [given.to_owned(), format!("{given}:{default_port}")];
        let (host, port) = forms.iter().find(|form| check_host_and_port(form).is_ok())?.rsplit_once(':')?;
        Some((host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?))
    };
    match scheme {
        "syslog" => server(6514).map(Channel::Syslog),
        "smtp" => server(587).map(Channel::Smtp),
        "smtps" => server(465).map(Channel::Smtps),
        _ => (!provider_url(url).ok()?.authority()?.as_str().contains('@')).then_some(Channel::Webhook),
    }
}

fn format(text: &str) -> Result<WebhookFormat, Invalid> {
    match text {
        "json" => Ok(WebhookFormat::Json),
        "slack" => Ok(WebhookFormat::Slack),
        "teams" => Ok(WebhookFormat::Teams),
        _ => Err(Invalid::new("format", "json, slack or teams")),
    }
}

fn check_event(name: &str) -> Result<(), Invalid> {
    let expected = "the name of an audit event, such as reveal, or * for all events";
    if name == EVERY_EVENT || is_event(name) { Ok(()) } else { Err(Invalid::new("event", expected)) }
}

/// Narrower than the standard: with quotes, `%` or `!`, a name that a device reports could leave its domain.
fn check_address(address: &str) -> Result<(), Invalid> {
    let is_word = |word: &str| {
        !word.is_empty() && word.bytes().all(|b| b.is_ascii_alphanumeric() || b"'+-_".contains(&b))
    };
    let is_valid = address.split_once('@').is_some_and(|(name, domain)| {
        name.len() <= LOCAL_PART_MAX_BYTES && name.split('.').all(is_word) && is_mail_domain(domain)
    });
    if is_valid {
        Ok(())
    } else {
        Err(Invalid::new("address", "an email address, such as desk@corp.example"))
    }
}

fn check_user_domain(entry: &str) -> Result<(), Invalid> {
    let (domain, mail_domain) = split_domain(entry);
    let expected = "an email domain such as corp.example, or DOMAIN=MAIL_DOMAIN such as CORP=corp.example";
    if !domain.is_empty() && is_mail_domain(mail_domain) {
        Ok(())
    } else {
        Err(Invalid::new("domain", expected))
    }
}

fn split_domain(entry: &str) -> (&str, &str) {
    entry.split_once('=').map_or((entry, entry), |(domain, mail_domain)| (domain.trim(), mail_domain.trim()))
}

fn is_mail_domain(domain: &str) -> bool {
    domain.contains('.') && !domain.contains(':') && check_host_and_port(&format!("{domain}:25")).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Config, ConfigError};

    const MAIL: &str = "url = 'smtp://mail.corp.example'\nfrom = 'keys@corp.example'\n";

    fn parse(section: &str) -> Result<Config, ConfigError> {
        let node = include_str!("../../cluster/local/node1.toml");
        Config::parse(&format!("{node}\n[notify.one]\n{section}"), "/etc".as_ref())
    }

    #[test]
    fn each_kind_of_receiver_has_its_port_and_events_and_is_read_again_as_rendered() {
        let mail = Channel::Smtp(("mail.corp.example".to_owned(), 587));
        for (section, channel, events) in [
            ("url = 'syslog://[::1]'", Channel::Syslog(("::1".to_owned(), 6514)), 1),
            ("url = 'https://soar.corp.example/in'\nsecret_file = 's'", Channel::Webhook, 1),
            ("url_file = 'u'\nformat = 'slack'", Channel::Webhook, 8),
            (&format!("{MAIL}to = 'desk@corp.example'"), mail.clone(), 5),
            (&format!("{MAIL}user_domains = 'corp.example'"), mail, 0),
        ] {
            let config = parse(section).unwrap();
            assert_eq!(
                (&config.notify["one"].channel, config.notify["one"].events.len()),
                (&channel, events)
            );
            assert_eq!(Config::parse(&config.render().unwrap(), "/".as_ref()).unwrap(), config);
        }
    }

    #[test]
    fn a_mistake_names_its_field_and_never_repeats_a_url() {
        for (section, field) in [
            ("", "url"),
            ("url = 'http://soar.corp.example/hunter2'", "url"),
            ("url = 'https://me:hunter2@soar.corp.example'", "url"),
            ("url = 'smtp://me:hunter2@mail.corp.example'", "url"),
            ("url = 'https://hooks.slack.com/hunter2'\nformat = 'slack'", "url"),
            ("url = 'https://soar.corp.example'", "secret_file"),
            ("url = 'syslog://siem'\nevents = ['reveals']", "events"),
            ("url = 'syslog://siem'\nto = 'desk@corp.example'", "to"),
            ("url = 'syslog://siem'\nevent = 'reveal'", "event"),
            (MAIL, "to"),
        ] {
            let said = parse(section).unwrap_err().to_string();
            assert!(said.contains(&format!("notify.one.{field}:")) && !said.contains("hunter2"), "{said}");
        }
    }

    #[test]
    fn a_reported_name_gets_an_address_only_within_the_configured_domains() {
        let config = parse(&format!("{MAIL}user_domains = ['corp.example', 'LAB = lab.example']")).unwrap();
        let address = |domain, name| config.notify["one"].address_of(domain, name);
        assert_eq!(address("CORP.example", "Ann.O'Neil").unwrap(), "ann.o'neil@corp.example");
        assert_eq!(address("lab", "bo").unwrap(), "bo@lab.example");
        assert_eq!(address("other.example", "ann"), None);
        for name in
            ["ann@other.example", "ann%other.example", "other!ann", "a b", "a\r\nBcc: b", "\"a\"", "a,b"]
        {
            assert_eq!(address("corp.example", name), None, "{name}");
        }
    }
}
