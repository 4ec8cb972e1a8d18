//! The computers and keys of a directory as a stream of LDIF, so that the import treats them exactly as an export in a file.
//! The stream is only in memory, one page at a time, and is wiped.

use std::io::{self, Cursor, Read};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, channel, sync_channel};

use data_encoding::BASE64;
use strongroom_directory::{Directory, DirectoryError, Entry, Search};
use zeroize::Zeroizing;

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
/// Most objects that wait for the reader.
const WAITING_MAX: usize = 512;

/// The text of one object. An empty one says that the export is whole.
type Text = Zeroizing<Vec<u8>>;
/// Whether the whole directory was read, and had no password for us.
type Outcome = Result<bool, DirectoryError>;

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
            let runtime =
                runtime.map_err(|error| DirectoryError::Down(format!("no connection can be made: {error}")));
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
            let text =
                self.objects.recv().map_err(|_| io::Error::other("the directory's answer is not whole"))?;
            self.is_whole = text.is_empty();
            self.current = Cursor::new(text);
        }
    }
}

async fn write(directory: &Directory, keeps_hidden: bool, objects: &SyncSender<Text>) -> Outcome {
    let (mut connection, mut has_none) = (directory.connect().await?, true);
    for (filter, attributes) in SEARCHES {
        let mut search = Search::new(&connection.domain.base, filter, attributes);
        while let Some(page) = connection.next_page(&mut search).await? {
            for entry in page {
                let has_password = entry.bytes(PASSWORD).is_some();
                has_none &= !has_password;
                let is_hidden = attributes.contains(&PASSWORD) && !has_password;
                if (keeps_hidden || !is_hidden) && objects.send(ldif(&entry, attributes)).is_err() {
                    // The import has failed, and says why.
                    return Ok(false);
                }
            }
        }
    }
    Ok(has_none)
}

/// Every value is in base64, so none can begin a line of its own.
fn ldif(entry: &Entry, attributes: &[&str]) -> Text {
    let mut lines = vec![("dn", entry.dn.as_bytes())];
    for name in attributes {
        lines.extend(entry.values(name).into_iter().map(|value| (*name, value)));
    }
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
