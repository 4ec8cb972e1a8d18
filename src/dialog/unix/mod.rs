//! The dialog on Linux.

use std::convert::Infallible;
use std::io;
use std::path::Path;
use std::sync::Arc;

use crate::{Outcome, Questions};

/// Where the service listens.
pub const SOCKET: &str = "/run/strongroom-agent.socket";

/// Offers the agent's questions to the users at the computer, and takes their answers.
pub async fn serve(_questions: Arc<impl Questions>, _socket: &Path) -> io::Result<Infallible> {
    std::future::pending().await
}

/// Shows the service's questions in a graphical session.
pub async fn watch(_socket: &Path) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// A line or two about the open question.
pub async fn notice(_socket: &Path) -> Option<String> {
    None
}

/// Asks on the terminal. `None` means that there was nothing to answer.
pub async fn answer_on_terminal(_socket: &Path) -> io::Result<Option<Outcome>> {
    Err(io::ErrorKind::Unsupported.into())
}
