//! The process that waits for questions in a graphical session.

use std::env;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::conversation::{Conversation, Ending};
use super::socket;
use super::window::{Toolkit, Window};
use crate::Outcome;
use crate::page::Page;
use crate::texts::Language;

const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// After a question that stays open. The time that the computer sleeps does not count.
const PAUSE: Duration = Duration::from_secs(4 * 60 * 60);

/// Shows the service's questions as they come, until the graphical session ends. The service may be absent.
pub async fn watch(socket: &Path) -> io::Result<()> {
    let toolkit = Toolkit::find()?;
    let own_dir = env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from);
    let own_dir = own_dir.ok_or_else(|| {
        io::Error::other(
            "this is not a desktop session: XDG_RUNTIME_DIR is not set. In a terminal, run `strongroom \
             agent answer` instead",
        )
    })?;
    let display = display_socket(&own_dir)?;
    let identity = || fs::metadata(&display).ok().map(|file| (file.ino(), file.mtime()));
    let (first, mut due) = (identity(), Instant::now());
    // Some desktops leave their programs running. The next session has a new socket, and a watcher of its own.
    while identity() == first {
        if Instant::now() >= due
            && let Some(_turn) = take_turn(&own_dir)?
            && show_question(socket, toolkit).await
        {
            due = Instant::now() + PAUSE;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// Returns whether a question was shown and stays open.
async fn show_question(socket: &Path, toolkit: Toolkit) -> bool {
    let open = async || socket::offer(socket).await.ok().and_then(|offer| offer.open);
    let Some(question) = open().await else { return false };
    let page = &Page { question, language: Language::of_user() };
    let mut conversation = Conversation { screen: Window { toolkit, page }, page, is_on_demand: false };
    match conversation.hold(async |answer| socket::submit(socket, answer).await).await {
        // After a failure the agent may offer another way, which must not wait.
        Ok(Ending::Told(Some(Outcome::Failed))) => {
            open().await.is_none_or(|next| next.topic == page.question.topic)
        }
        Ok(ending) => ending != Ending::Told(Some(Outcome::Done)),
        // The user was away, and has postponed nothing.
        Err(error) if error.kind() == io::ErrorKind::TimedOut => false,
        Err(error) => {
            tracing::warn!("cannot show the question: {error}");
            true
        }
    }
}

/// `None` while another session of this user shows a window.
fn take_turn(own_dir: &Path) -> io::Result<Option<File>> {
    let path = own_dir.join("strongroom-dialog.lock");
    match File::create(&path).map_err(TryLockError::Error).and_then(|file| file.try_lock().map(|()| file)) {
        Ok(file) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(io::Error::other(format!(
            "cannot lock {}: {error}. Check that you can write to this folder",
            path.display()
        ))),
    }
}

fn display_socket(own_dir: &Path) -> io::Result<PathBuf> {
    let variable = |name| env::var(name).ok().filter(|value| !value.is_empty());
    match (variable("WAYLAND_DISPLAY"), variable("DISPLAY")) {
        (Some(name), _) => Ok(own_dir.join(name)),
        // It looks like `:0`, or `:0.1` with a screen.
        (None, Some(name)) => {
            Ok(format!("/tmp/.X11-unix/X{}", name.split([':', '.']).nth(1).unwrap_or_default()).into())
        }
        (None, None) => Err(io::Error::other(
            "there is no graphical desktop in this session. Run `strongroom agent answer` instead",
        )),
    }
}
