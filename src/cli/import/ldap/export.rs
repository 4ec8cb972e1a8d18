//! The computers and keys of a directory as a stream of LDIF, so that the import treats them exactly as an export in a file.
//! The stream is only in memory, one page at a time, and is wiped.

use std::io::{self, Cursor, Read};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};

use data_encoding::BASE64;
use strongroom_directory::{Directory, DirectoryError, Entry, Search};
use uuid::Uuid;
use zeroize::Zeroizing;

const KEY_CLASS: &str = "msFVE-RecoveryInformation";
const PASSWORD: &str = "msFVE-RecoveryPassword";
/// The filters and their attributes. Computers come first, because a key is retired with its computer.
#[rustfmt::skip]
const SEARCHES: [(&str, &[&str]); 2] = [
    ("(objectClass=computer)", &[
        "objectClass", "dNSHostName", "operatingSystem", "operatingSystemVersion", "userAccountControl",
    ]),
    ("(objectClass=msFVE-RecoveryInformation)", &[
        "objectClass", PASSWORD, "msFVE-RecoveryGuid", "msFVE-VolumeGuid", "msFVE-KeyPackage", "whenCreated",
    ]),
];
/// Finds the objects whose attributes we may not read. By default only administrators may read a key's object, and an
/// unreadable attribute does not exist for a filter (MS-ADTS §3.1.1.4.4), so the search by class misses it.
const UNREADABLE: &str = "(!(objectCategory=*))";
/// Most objects that wait for the reader.
const WAITING_MAX: usize = 512;

/// The text of one object. An empty one says that the export is whole.
type Text = Zeroizing<Vec<u8>>;
type Outcome = Result<Seen, DirectoryError>;

/// What an export has seen of the keys.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// Whether the whole directory was read, and had no password for us.
    pub has_no_password: bool,
    /// The computer of each key whose password is hidden from us. Empty unless the export keeps those.
    pub hidden_at: Vec<String>,
}

/// The reading end of an export.
pub(super) struct Export {
    objects: Receiver<Text>,
    current: Cursor<Text>,
    is_whole: bool,
}

impl Export {
    /// Begins to read. The outcome arrives before the stream ends. A key whose password is hidden from our account is left
    /// out, unless `keeps_hidden`.
    pub(super) fn start(directory: Arc<Directory>, keeps_hidden: bool) -> (Self, Receiver<Outcome>) {
        let ((sender, objects), (report, outcome)) =
            (sync_channel::<Text>(WAITING_MAX), channel::<Outcome>());
        // With a runtime of its own, because the reader blocks the thread that it runs on.
        std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime = runtime.map_err(|error| {
                DirectoryError::Down(format!("cannot start the connection to the domain controller: {error}"))
            });
            let ended = runtime
                .and_then(|runtime| runtime.block_on(Box::pin(write(&directory, keeps_hidden, &sender))));
            let is_whole = ended.is_ok();
            if report.send(ended).is_ok() && is_whole {
                // The reader may have failed and gone.
                let _ = sender.send(Text::default());
            }
        });
        (Self { objects, current: Cursor::default(), is_whole: false }, outcome)
    }
}

impl Read for Export {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.current.read(buffer)?;
            if read > 0 || buffer.is_empty() || self.is_whole {
                return Ok(read);
            }
            let text = self.objects.recv().map_err(|_| {
                io::Error::other("the domain controller's answer was cut off. Run the import again")
            })?;
            self.is_whole = text.is_empty();
            self.current = Cursor::new(text);
        }
    }
}

async fn write(directory: &Directory, keeps_hidden: bool, objects: &SyncSender<Text>) -> Outcome {
    let mut connection = directory.connect().await?;
    let mut seen = Seen { has_no_password: true, hidden_at: Vec::new() };
    let unreadable = keeps_hidden.then_some((UNREADABLE, &["objectClass"][..]));
    for (filter, attributes) in SEARCHES.into_iter().chain(unreadable) {
        let mut search = Search::new(&connection.domain.base, filter, attributes);
        while let Some(page) = connection.next_page(&mut search).await? {
            for entry in page {
                let (has_password, computer) = (entry.bytes(PASSWORD).is_some(), computer_of_key(&entry.dn));
                seen.has_no_password &= !has_password;
                let text = match filter {
                    UNREADABLE if computer.is_none() || entry.bytes("objectClass").is_some() => continue,
                    UNREADABLE => ldif(&[("dn", entry.dn.as_bytes()), ("objectClass", KEY_CLASS.as_bytes())]),
                    _ => ldif(&values(&entry, attributes)),
                };
                if filter == UNREADABLE || (attributes.contains(&PASSWORD) && !has_password) {
                    if !keeps_hidden {
                        continue;
                    }
                    seen.hidden_at.push(computer.unwrap_or(&entry.dn).to_owned());
                }
                if objects.send(text).is_err() {
                    // The import has failed, and says why.
                    return Ok(Seen::default());
                }
            }
        }
    }
    Ok(seen)
}

/// The computer in the name of a key's object, which is `CN=<time>{<key id>},CN=<computer>,…`.
fn computer_of_key(dn: &str) -> Option<&str> {
    let (own, parents) = dn.split_once("},CN=")?;
    let (time, id) = own.strip_prefix("CN=")?.split_once('{')?;
    let is_key = time.starts_with(|first: char| first.is_ascii_digit()) && id.parse::<Uuid>().is_ok();
    parents.split(',').next().filter(|_| is_key)
}

fn values<'a>(entry: &'a Entry, attributes: &[&'a str]) -> Vec<(&'a str, &'a [u8])> {
    let mut lines = vec![("dn", entry.dn.as_bytes())];
    for name in attributes {
        lines.extend(entry.values(name).into_iter().map(|value| (*name, value)));
    }
    lines
}

/// Every value is in base64, so none can begin a line of its own.
fn ldif(lines: &[(&str, &[u8])]) -> Text {
    // It never grows, which would leave copies behind.
    let bytes: usize =
        lines.iter().map(|(name, value)| name.len() + BASE64.encode_len(value.len()) + 4).sum();
    let mut text = Zeroizing::new(Vec::with_capacity(bytes + 1));
    for (name, value) in lines {
        text.extend_from_slice(name.as_bytes());
        text.extend_from_slice(b":: ");
        let begin = text.len();
        text.resize(begin + BASE64.encode_len(value.len()), 0);
        BASE64.encode_mut(value, &mut text[begin..]);
        text.push(b'\n');
    }
    text.push(b'\n');
    text
}
