//! A controller of the domain `CORP` for tests. Other crates get it with the feature `testing`.
//!
//! It behaves as Windows does where Samba differs: an empty password binds anonymously, and a search gives at most
//! 1,000 entries at once. Every search of the domain also returns a referral.
#![allow(missing_docs, clippy::unwrap_used, reason = "only tests use it")]

use std::io::Write as _;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::BytesMut;
use ldap3::asn1::TagClass::{Application, Context, Universal};
use ldap3::asn1::{PL, StructureTag, TagClass, parse_tag, write};
use ldap3::controls::{ControlParser as _, PagedResults, RawControl};
use rustls::ServerConfig;
use rustls::pki_types::PrivatePkcs8KeyDer;
use strongroom_config::DirectorySettings;
use strongroom_protocol::clock::now;
use strongroom_util::mutex::lock;
use tempfile::NamedTempFile;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_util::task::AbortOnDropHandle;

pub const BASE: &str = "DC=corp,DC=example";
/// The account that reads the directory.
pub const READER: &str = "svc-keys@corp.example";
/// The password of every account.
pub const PASSWORD: &str = " Test pass 1&";
const CONFIGURATION: &str = "CN=Configuration,DC=corp,DC=example";
const PAGE_ENTRIES_MAX: usize = 1_000;

/// An entry. A filter is matched against its attributes alone, so give it all that the filter names.
#[derive(Clone)]
pub struct Object {
    pub dn: String,
    pub values: Vec<(String, Vec<u8>)>,
}

impl Object {
    pub fn new(dn: &str) -> Self {
        Self { dn: dn.to_owned(), values: Vec::new() }.with("objectClass", "top")
    }

    /// An enabled user in Domain Users, with the principal name `NAME@corp.example`.
    pub fn person(name: &str, rid: u32) -> Self {
        Self::principal(name, rid)
            .with("objectClass", "user")
            .with("sAMAccountType", "805306368")
            .with("userPrincipalName", format!("{name}@corp.example"))
            .with("userAccountControl", "512")
            .with("accountExpires", i64::MAX.to_string())
            .with("tokenGroups", sid(513))
    }

    pub fn group(name: &str, rid: u32) -> Self {
        Self::principal(name, rid).with("objectClass", "group").with("sAMAccountType", "268435456")
    }

    fn principal(name: &str, rid: u32) -> Self {
        Self::new(&format!("CN={name},CN=Users,{BASE}"))
            .with("sAMAccountName", name)
            .with("objectSid", sid(rid))
    }

    /// With one more value of the attribute `name`.
    pub fn with(mut self, name: &str, value: impl AsRef<[u8]>) -> Self {
        self.values.push((name.to_owned(), value.as_ref().to_vec()));
        self
    }

    /// With `value` as the only one of the attribute `name`.
    pub fn replacing(mut self, name: &str, value: impl AsRef<[u8]>) -> Self {
        self.values.retain(|(known, _)| known != name);
        self.with(name, value)
    }

    fn get(&self, name: &str) -> Vec<&[u8]> {
        let named = self.values.iter().filter(|(known, _)| known.eq_ignore_ascii_case(name));
        named.map(|(_, value)| value.as_slice()).collect()
    }

    /// Evaluates and, or, not, equality, substrings and presence (RFC 4511 §4.5.1).
    fn matches(&self, filter: &StructureTag) -> bool {
        let parts = children(filter);
        let texts = || {
            self.get(&text(&parts[0])).into_iter().map(|value| String::from_utf8_lossy(value).to_lowercase())
        };
        match filter.id {
            0 => parts.iter().all(|part| self.matches(part)),
            1 => parts.iter().any(|part| self.matches(part)),
            2 => !self.matches(&parts[0]),
            3 => texts().any(|value| value == text(&parts[1]).to_lowercase()),
            4 => texts().any(|value| {
                children(&parts[1]).iter().all(|piece| match (piece.id, text(piece).to_lowercase()) {
                    (0, begin) => value.starts_with(&begin),
                    (2, end) => value.ends_with(&end),
                    (_, middle) => value.contains(&middle),
                })
            }),
            7 => !self.get(&text(filter)).is_empty(),
            other => panic!("the mock lacks the filter {other}"),
        }
    }
}

/// The binary form of `S-1-5-21-1-2-3-RID`.
pub fn sid(rid: u32) -> Vec<u8> {
    [1, 5, 0, 0, 0, 0, 0, 5]
        .into_iter()
        .chain([21, 1, 2, 3, rid].into_iter().flat_map(u32::to_le_bytes))
        .collect()
}

/// What a test may change and inspect while the controller runs.
#[derive(Default)]
pub struct State {
    pub objects: Vec<Object>,
    /// The name in each bind, and whether its password was right.
    pub binds: Vec<(String, bool)>,
    /// It takes requests, and never answers.
    pub is_frozen: bool,
    /// A search fails with "busy" when it is asked for a page beyond this many entries.
    pub fails_after: Option<usize>,
    /// The target of its referrals (default: a name that cannot exist).
    pub referral: Option<String>,
}

/// A running controller on a port of this machine. Dropping it stops it.
pub struct Controller {
    url: String,
    state: Arc<Mutex<State>>,
    ca: NamedTempFile,
    password: NamedTempFile,
    _server: AbortOnDropHandle<()>,
}

impl Controller {
    /// A controller that speaks LDAPS.
    pub async fn start(objects: Vec<Object>) -> Self {
        Self::speaking("ldaps", objects).await
    }

    /// With the scheme `ldap`, it expects StartTLS.
    pub async fn speaking(scheme: &str, objects: Vec<Object>) -> Self {
        let own = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivatePkcs8KeyDer::from(own.signing_key.serialize_der());
        let config =
            ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_no_client_auth()
                .with_single_cert(vec![own.cert.der().clone()], key.into());
        let tls = TlsAcceptor::from(Arc::new(config.unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let state = Arc::new(Mutex::new(State { objects, ..State::default() }));
        let (shared, is_plain) = (state.clone(), scheme == "ldap");
        let server = tokio::spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((tcp, _)) = listener.accept().await {
                connections.spawn(serve(tcp, is_plain, tls.clone(), shared.clone()));
            }
        });
        let file = |content: &str| {
            let mut file = NamedTempFile::new().unwrap();
            writeln!(file, "{content}").unwrap();
            file
        };
        Self {
            url,
            state,
            ca: file(&own.cert.pem()),
            password: file(PASSWORD),
            _server: AbortOnDropHandle::new(server),
        }
    }

    /// Settings for this controller alone, without roles.
    pub fn settings(&self) -> DirectorySettings {
        DirectorySettings {
            controllers: vec![self.url.clone()],
            user: READER.to_owned(),
            password_file: self.password.path().to_owned(),
            ca: Some(self.ca.path().to_owned()),
            roles: Default::default(),
        }
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        lock(&self.state)
    }
}

async fn serve(mut tcp: TcpStream, is_plain: bool, tls: TlsAcceptor, state: Arc<Mutex<State>>) -> Option<()> {
    if is_plain {
        let request = receive(&mut tcp).await?;
        assert_eq!(request[1].id, 23, "StartTLS comes first");
        send(&mut tcp, &request[0], vec![vec![result(24, 0, "")]]).await?;
    }
    let (mut stream, mut is_bound) = (tls.accept(tcp).await.ok()?, false);
    loop {
        let request = receive(&mut stream).await?;
        let answers = {
            let mut state = lock(&state);
            match request[1].id {
                _ if state.is_frozen => continue,
                0 => vec![vec![state.bind(children(&request[1]), &mut is_bound)]],
                3 if is_bound => state.search(children(&request[1]), request.get(2)),
                3 => vec![vec![result(5, 1, "a successful bind must be completed on the connection")]],
                _ => return None,
            }
        };
        send(&mut stream, &request[0], answers).await?;
    }
}

impl State {
    fn bind(&mut self, request: &[StructureTag], is_bound: &mut bool) -> StructureTag {
        let (name, password) = (text(&request[1]), text(&request[2]));
        let account = self.objects.iter().find(|object| object.dn == name);
        let is_disabled = account.is_some_and(|account| account.get("userAccountControl") == [b"514"]);
        let is_right = password == PASSWORD && (name == READER || account.is_some());
        if let Some(account) = self.objects.iter_mut().find(|object| object.dn == name) {
            let before = account
                .get("badPwdCount")
                .first()
                .and_then(|count| str::from_utf8(count).ok()?.parse::<u32>().ok());
            let count = if is_right { 0 } else { before.unwrap_or(0) + 1 };
            let ticks = (now().0 + 11_644_473_600_000) * 10_000;
            *account = account
                .clone()
                .replacing("badPwdCount", count.to_string())
                .replacing("badPasswordTime", ticks.to_string());
        }
        self.binds.push((name, is_right));
        *is_bound = is_right && !is_disabled;
        if *is_bound || password.is_empty() {
            return result(1, 0, "");
        }
        let code = if is_right { "533" } else { "52e" };
        result(
            1,
            49,
            &format!(
                "80090308: LdapErr: DSID-0C090439, comment: AcceptSecurityContext error, data {code}, v4563"
            ),
        )
    }

    fn search(&self, request: &[StructureTag], controls: Option<&StructureTag>) -> Vec<Vec<StructureTag>> {
        let (base, is_subtree) = (text(&request[0]), bytes(&request[1]) != [0]);
        let own = [
            Object::new("")
                .with("dnsHostName", "dc1.corp.example")
                .with("defaultNamingContext", BASE)
                .with("configurationNamingContext", CONFIGURATION),
            Object::new(&format!("CN=CORP,CN=Partitions,{CONFIGURATION}"))
                .with("nCName", BASE)
                .with("nETBIOSName", "CORP")
                .with("dnsRoot", "corp.example"),
        ];
        let all = if base.is_empty() || base.ends_with(CONFIGURATION) { &own[..] } else { &self.objects[..] };
        let is_within =
            |object: &&Object| object.dn == base || (is_subtree && object.dn.ends_with(&format!(",{base}")));
        let found: Vec<&Object> =
            all.iter().filter(is_within).filter(|object| object.matches(&request[6])).collect();

        let paging =
            controls.map(|list| PagedResults::parse(bytes(children(&children(list)[0]).last().unwrap())));
        let begin: usize =
            paging.as_ref().map_or(0, |page| String::from_utf8_lossy(&page.cookie).parse().unwrap_or(0));
        if self.fails_after.is_some_and(|most| begin > 0 && begin >= most) {
            return vec![vec![result(5, 51, "busy")]];
        }
        let size = paging.as_ref().map_or(PAGE_ENTRIES_MAX, |page| PAGE_ENTRIES_MAX.min(page.size as usize));
        let end = found.len().min(begin + size);
        let wanted: Vec<String> = children(&request[7])
            .iter()
            .map(text)
            .filter(|name| !is_subtree || name != "tokenGroups")
            .collect();
        let mut answers: Vec<_> =
            found[begin.min(end)..end].iter().map(|object| vec![entry(object, &wanted)]).collect();
        if base == BASE && is_subtree {
            let target = self.referral.as_deref().unwrap_or("ldaps://other.invalid");
            answers.push(vec![list(
                Application,
                19,
                vec![octets(format!("{target}/DC=other,{BASE}").as_bytes())],
            )]);
        }
        let has_more = end < found.len();
        answers.push(if paging.is_some() {
            let cookie = if has_more { end.to_string().into_bytes() } else { Vec::new() };
            let control = RawControl::from(PagedResults { size: 0, cookie });
            let control =
                list(Universal, 16, vec![octets(control.ctype.as_bytes()), octets(&control.val.unwrap())]);
            vec![result(5, 0, ""), list(Context, 0, vec![control])]
        } else {
            vec![result(5, if has_more { 4 } else { 0 }, "")]
        });
        answers
    }
}

fn entry(object: &Object, wanted: &[String]) -> StructureTag {
    let attributes = wanted.iter().filter(|name| !object.get(name).is_empty()).map(|name| {
        let values = object.get(name).into_iter().map(octets).collect();
        list(Universal, 16, vec![octets(name.as_bytes()), list(Universal, 17, values)])
    });
    list(Application, 4, vec![octets(object.dn.as_bytes()), list(Universal, 16, attributes.collect())])
}

fn result(operation: u64, code: u8, message: &str) -> StructureTag {
    let code = StructureTag { class: Universal, id: 10, payload: PL::P(vec![code]) };
    list(Application, operation, vec![code, octets(b""), octets(message.as_bytes())])
}

/// The id, the operation and the controls of the next request. Our client sends one at a time.
async fn receive(stream: &mut (impl AsyncRead + Unpin)) -> Option<Vec<StructureTag>> {
    let mut buffer = Vec::new();
    loop {
        stream.read_buf(&mut buffer).await.ok().filter(|count| *count > 0)?;
        if let Ok((_, message)) = parse_tag(&buffer) {
            return message.expect_constructed();
        }
    }
}

async fn send(
    stream: &mut (impl AsyncWrite + Unpin),
    id: &StructureTag,
    answers: Vec<Vec<StructureTag>>,
) -> Option<()> {
    let mut buffer = BytesMut::new();
    for parts in answers {
        write::encode_into(&mut buffer, list(Universal, 16, [vec![id.clone()], parts].concat())).ok()?;
    }
    stream.write_all(&buffer).await.ok()?;
    stream.flush().await.ok()
}

fn list(class: TagClass, id: u64, parts: Vec<StructureTag>) -> StructureTag {
    StructureTag { class, id, payload: PL::C(parts) }
}

fn octets(value: &[u8]) -> StructureTag {
    StructureTag { class: Universal, id: 4, payload: PL::P(value.to_vec()) }
}

fn children(tag: &StructureTag) -> &[StructureTag] {
    if let PL::C(parts) = &tag.payload { parts } else { &[] }
}

fn bytes(tag: &StructureTag) -> &[u8] {
    if let PL::P(value) = &tag.payload { value } else { &[] }
}

fn text(tag: &StructureTag) -> String {
    String::from_utf8_lossy(bytes(tag)).into_owned()
}
