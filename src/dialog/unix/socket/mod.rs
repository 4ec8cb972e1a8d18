//! The socket between the service and the dialogs. Each side learns the other's user from the kernel.

use std::convert::Infallible;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, PermissionsExt};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{UnixListener, UnixStream};

use super::seats::Seats;
use crate::protocol::{self, Offer};
use crate::service::{Caller, Service};
use crate::{Answer, Outcome, Questions};

/// Where the service listens.
pub const SOCKET: &str = "/run/strongroom-agent.socket";
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Offers the agent's questions, and takes the answers. It fails only if it cannot listen.
///
/// It serves root, its own user, and each user who is signed in at the computer itself.
pub async fn serve(questions: Arc<impl Questions>, socket: &Path) -> io::Result<Infallible> {
    let listener = listen(socket).await.map_err(|error| {
        io::Error::new(
            error.kind(),
            format!(
                "the agent cannot show prompts to users, because it cannot listen on {}: {error}",
                socket.display()
            ),
        )
    })?;
    let (mut service, mut seats) = (Service::new(questions), Seats::default());
    loop {
        match listener.accept().await.and_then(|(stream, _)| Ok((stream.peer_cred()?.uid(), stream))) {
            Ok((id, stream)) => {
                let is_at_seat = !is_root_or_self(id) && seats.has(id).await;
                service.admit(stream, User { id, is_at_seat });
                // A flood of connections must not starve the agent's own work.
                tokio::task::yield_now().await;
            }
            // A lack of memory or of descriptors is temporary.
            Err(_) => tokio::time::sleep(RETRY_PAUSE).await,
        }
    }
}

async fn listen(socket: &Path) -> io::Result<UnixListener> {
    let is_socket = fs::symlink_metadata(socket).is_ok_and(|file| file.file_type().is_socket());
    if is_socket
        && UnixStream::connect(socket).await.is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
    {
        fs::remove_file(socket)?;
    }
    let listener = UnixListener::bind(socket)?;
    fs::set_permissions(socket, Permissions::from_mode(0o666))?;
    Ok(listener)
}

struct User {
    id: u32,
    is_at_seat: bool,
}

impl Caller for User {
    fn may_answer(&self) -> bool {
        self.is_at_seat || is_root_or_self(self.id)
    }
}

/// Asks the service for its questions.
pub async fn offer(socket: &Path) -> io::Result<Offer> {
    let offer = async { protocol::offer(&mut connect(socket).await?).await };
    offer.await.map_err(|error| {
        let reason = match error.kind() {
            ErrorKind::NotFound | ErrorKind::ConnectionRefused => {
                "the agent service is not running. Start it with `sudo systemctl start strongroom-agent`"
                    .to_owned()
            }
            ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset => {
                "the agent service closed the connection. It accepts only root and users who are signed in \
                 at the computer itself, so use sudo in a remote session"
                    .to_owned()
            }
            _ => format!("cannot connect to the agent service: {error}"),
        };
        io::Error::new(error.kind(), format!("{reason} ({})", socket.display()))
    })
}

/// Gives the service an answer. `None` means that the outcome is unknown.
pub async fn submit(socket: &Path, answer: &Answer) -> Option<Outcome> {
    match connect(socket).await {
        Ok(mut stream) => protocol::submit(&mut stream, answer).await,
        Err(_) => Some(Outcome::Failed),
    }
}

async fn connect(socket: &Path) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(socket).await?;
    if !is_root_or_self(stream.peer_cred()?.uid()) {
        return Err(io::Error::new(
            ErrorKind::PermissionDenied,
            "its socket belongs to a process that does not run as root. Have an administrator check that \
             process, and restart the agent service",
        ));
    }
    Ok(stream)
}

fn is_root_or_self(user: u32) -> bool {
    user == 0 || user == rustix::process::geteuid().as_raw()
}

#[cfg(test)]
mod tests;
