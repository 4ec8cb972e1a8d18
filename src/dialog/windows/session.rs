//! The processes that run as the user.
//!
//! An installer stops the service before it replaces the program, and asks for a restart if the file is still in use.
//! So these processes end when the service is away. Their window has a thread of its own, and ends with them.

use std::io;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use winsafe::guard::CloseHandleGuard;
use winsafe::prelude::*;
use winsafe::{HEVENT, HWND, STARTUPINFO, co};

use super::{pipe, window};
use crate::Question;
use crate::page::Page;
use crate::protocol::Offer;
use crate::reminder::Reminder;
use crate::texts::{self, Language};

const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Long enough for an upgrade.
const ABSENCE_SECONDS: u32 = 120;

/// Shows the service's questions as they come. It shows nothing else.
///
/// It returns at once if this session has a watcher already. When the service is away, it arranges for
/// `agent dialog` to run again in two minutes, and returns. The process must then end.
pub fn watch() -> io::Result<()> {
    outside_runtime(show_questions)
}

/// Lets the user change the PIN, or says why that is not possible. The process must end when this returns.
pub fn change_pin() -> io::Result<()> {
    outside_runtime(show_change_of_pin)
}

/// The pipe starts a runtime of its own, which is not possible on a thread of the caller's runtime.
fn outside_runtime(work: fn() -> io::Result<()>) -> io::Result<()> {
    join(thread::spawn(work))
}

fn join(thread: JoinHandle<io::Result<()>>) -> io::Result<()> {
    thread.join().map_err(|_| io::Error::other("the window closed because of an internal error"))?
}

fn show_questions() -> io::Result<()> {
    let Some(_claim) = claim_session("dialog")? else { return Ok(()) };
    let mut reminder = Reminder::default();
    let mut shown: Option<(Question, JoinHandle<_>)> = None;
    loop {
        // A window that has failed is tried again like one that was closed.
        if let Some((question, _)) = shown.take_if(|(_, window)| window.is_finished()) {
            reminder.closed(question, Instant::now());
        }
        match pipe::offer() {
            Ok(Offer { open: Some(question), .. })
                if shown.is_none() && reminder.is_due(&question, Instant::now()) =>
            {
                shown = Some((question.clone(), show(question)));
            }
            offer if must_end(&offer) => return start_again_later(),
            _ => {}
        }
        thread::sleep(POLL_INTERVAL);
    }
}

fn show_change_of_pin() -> io::Result<()> {
    let Some(_claim) = claim_session("change-pin")? else { return Ok(()) };
    let window = match pipe::offer().map(|offer| offer.change_of_pin) {
        Ok(Some(question)) => show(question),
        Ok(None) => thread::spawn(|| tell(texts::NO_PIN)),
        Err(_) => return tell(texts::NOT_NOW),
    };
    while !window.is_finished() {
        if must_end(&pipe::offer()) {
            return Ok(());
        }
        thread::sleep(POLL_INTERVAL);
    }
    join(window)
}

/// Gives up the console window. Returns `None` if another process of this session has claimed the name.
fn claim_session(name: &str) -> io::Result<Option<CloseHandleGuard<HEVENT>>> {
    // This fails only if there is no console.
    let _ = winsafe::FreeConsole();
    // The event is created signalled, and only one wait gets the signal. It goes with the last process that has it.
    let name = format!(r"Local\Strongroom-{name}");
    let event = HEVENT::CreateEvent(None, false, true, Some(&name)).map_err(io::Error::other)?;
    let is_first = event.WaitForSingleObject(Some(0)).map_err(io::Error::other)? == co::WAIT::OBJECT_0;
    Ok(is_first.then_some(event))
}

fn show(question: Question) -> JoinHandle<io::Result<()>> {
    thread::spawn(|| window::ask(Page { question, language: Language::of_user() }).map_err(io::Error::other))
}

fn tell(text: texts::Text) -> io::Result<()> {
    let language = Language::of_user();
    let shown = HWND::NULL.MessageBox(language.of(text), language.of(texts::TITLE), co::MB::ICONINFORMATION);
    shown.map(drop).map_err(io::Error::other)
}

fn must_end(offer: &io::Result<Offer>) -> bool {
    offer.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) && !window::owes_outcome()
}

/// Leaves the waiting to programs of Windows, which do not hold our file. If a policy forbids them, or if the file is
/// missing at that moment, the dialog comes back at the next sign-in.
fn start_again_later() -> io::Result<()> {
    let program = std::env::current_exe()?;
    let program = program.display();
    let system = winsafe::GetSystemDirectory().map_err(io::Error::other)?;
    // With `&&`, a wait that fails does not become a busy loop.
    let script = format!(
        r#"timeout.exe /t {ABSENCE_SECONDS} /nobreak && if exist "{program}" start "" /b "{program}" agent dialog"#
    );
    // `std::process` would pass on this process's input, and timeout.exe runs only with a console as its input.
    let started = winsafe::CreateProcess(
        Some(&format!(r"{system}\cmd.exe")),
        Some(&format!("cmd.exe /d /c {script}")),
        None,
        None,
        false,
        co::CREATE::NO_WINDOW,
        &[],
        Some(&system),
        &mut STARTUPINFO::default(),
    );
    started.map(drop).map_err(io::Error::other)
}
