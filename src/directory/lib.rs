//! Reads one Active Directory domain over LDAP, for sign-in and for imports. It never writes there.
//!
//! Every connection uses TLS, and every call has a time limit. Referrals are never followed, because the password
//! would go to a server that the settings do not name.
//!
//! | module | what it does |
//! |---|---|
//! | `connection` | binds and searches at one controller |
//! | `entry` | attributes, SIDs and the state of an account |
//! | `member` | finds a person by a typed name, with the roles that their groups give |
//! | `restrictions` | why the domain would refuse an account's right password |
//! | `mock` | a controller for tests, which behaves as Windows is documented to |

mod connection;
mod entry;
mod member;
#[cfg(any(test, feature = "testing"))]
pub mod mock;
mod restrictions;
#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant, SystemTime};

pub use ldap3::ldap_escape as escaped;
use rustls::ClientConfig;
use strongroom_config::DirectorySettings;
use strongroom_protocol::tls::{TlsError, https_connector, read_private};
use strongroom_util::mutex::lock;
use strongroom_values::text::Utf8;
use zeroize::Zeroizing;

pub use self::connection::{BindRefusal, Connection, Domain, Search, address_of};
pub use self::entry::{AccountState, Entry, PEOPLE, PERSON_ATTRIBUTES, sid_text};
pub use self::member::Member;

/// A wrong password of our own account is not sent again for this long, so that we do not lock that account.
const WRONG_PASSWORD_PAUSE: Duration = Duration::from_secs(35 * 60);

/// A password, and when its file was written. Touching the file has it tried again.
type PasswordVersion = (Zeroizing<String>, Option<SystemTime>);

/// Why the directory gave no answer.
#[derive(Debug, thiserror::Error)]
pub enum DirectoryError {
    /// The file of the CA or of the password cannot be used.
    #[error(transparent)]
    File(#[from] TlsError),
    /// The controller is away, slow or not trusted. Another one, or a later attempt, may work.
    #[error("{0}")]
    Down(String),
    /// The domain refuses our own account.
    #[error(
        "Active Directory refused the service account {0} (directory.user and directory.password_file): {1}"
    )]
    Credentials(String, BindRefusal),
    /// The controller refused a search, or its answer cannot be used.
    #[error("{0}")]
    Answer(String),
}

/// The controllers of a domain, and the account that reads it.
pub struct Directory {
    controllers: Vec<String>,
    user: String,
    password_file: PathBuf,
    tls: Arc<ClientConfig>,
    /// The index of the controller that is tried first.
    preferred: AtomicUsize,
    /// The last version of our password that was wrong, and when it was sent.
    wrong: Mutex<Option<(PasswordVersion, Instant)>>,
}

impl Directory {
    /// Checks the files. It calls no controller: a node must start while they are down.
    pub fn new(settings: &DirectorySettings) -> Result<Self, TlsError> {
        let directory = Self {
            controllers: settings.controllers.clone(),
            user: settings.user.clone(),
            password_file: settings.password_file.clone(),
            tls: https_connector(settings.ca.as_deref())?.config().clone(),
            preferred: AtomicUsize::new(0),
            wrong: Mutex::default(),
        };
        directory.password()?;
        Ok(directory)
    }

    /// A connection to the first controller that answers. A refusal is final: all controllers count it together.
    pub async fn connect(&self) -> Result<Connection, DirectoryError> {
        let (first, count, mut down) =
            (self.preferred.load(Ordering::Relaxed), self.controllers.len(), Vec::new());
        for index in (first..first + count).map(|index| index % count) {
            match self.connect_to(index).await {
                Ok(connection) => {
                    self.preferred.store(index, Ordering::Relaxed);
                    return Ok(connection);
                }
                Err(DirectoryError::Down(why) | DirectoryError::Answer(why)) => down.push(why),
                Err(error) => return Err(error),
            }
        }
        Err(DirectoryError::Down(down.join("; ")))
    }

    /// Tries every controller. Returns the first one that works, which is preferred from now on, and the problems.
    pub async fn check(&self) -> (Option<&str>, Vec<DirectoryError>) {
        let (mut working, mut problems) = (None, Vec::new());
        for (index, controller) in self.controllers.iter().enumerate() {
            match self.connect_to(index).await {
                Ok(_) if working.is_none() => {
                    self.preferred.store(index, Ordering::Relaxed);
                    working = Some(controller.as_str());
                }
                Ok(_) => {}
                Err(error @ (DirectoryError::Credentials(..) | DirectoryError::File(_))) => {
                    problems.push(error);
                    return (None, problems);
                }
                Err(error) => problems.push(error),
            }
        }
        (working, problems)
    }

    async fn connect_to(&self, index: usize) -> Result<Connection, DirectoryError> {
        let password =
            (self.password()?, std::fs::metadata(&self.password_file).and_then(|file| file.modified()).ok());
        let refused = |why| DirectoryError::Credentials(self.user.clone(), why);
        if lock(&self.wrong)
            .as_ref()
            .is_some_and(|(wrong, at)| *wrong == password && at.elapsed() < WRONG_PASSWORD_PAUSE)
        {
            return Err(refused(BindRefusal::Password));
        }
        let mut connection = Box::pin(Connection::open(&self.controllers[index], self.tls.clone())).await?;
        if let Err(why) = connection.bind(&self.user, &password.0).await? {
            if why == BindRefusal::Password {
                *lock(&self.wrong) = Some((password, Instant::now()));
            }
            return Err(refused(why));
        }
        connection.read_domain().await?;
        Ok(connection)
    }

    /// Read for each use, so a new password needs no restart. Spaces are part of it.
    fn password(&self) -> Result<Zeroizing<String>, TlsError> {
        let bytes = read_private(&self.password_file)?;
        let text = std::io::read_to_string(Utf8::new(&bytes[..])).map(Zeroizing::new).unwrap_or_default();
        match text.trim_end_matches(['\r', '\n']) {
            "" => Err(TlsError::Unusable {
                path: self.password_file.clone(),
                what: "the file contains no password. Put the password of the account in directory.user \
                     into it"
                    .to_owned(),
            }),
            password => Ok(Zeroizing::new(password.to_owned())),
        }
    }
}
