//! What the agent asks the user of a device, and the window that asks it.
//!
//! The window runs as the user, and the agent as the system. This crate is all that they share.
//! Only the module `windows` calls Windows. The rest is also built for the tests on other systems.

#![cfg_attr(all(test, not(windows)), allow(dead_code))]

#[cfg(any(windows, test))]
mod page;
#[cfg(any(windows, test))]
mod protocol;
mod question;
#[cfg(any(windows, test))]
mod reminder;
#[cfg(any(windows, test))]
mod service;
#[cfg(any(windows, test))]
mod texts;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;
#[cfg(any(windows, test))]
mod wrap;

pub use self::question::{Answer, Outcome, Question, Questions, SecretRule, Topic, Typed};
#[cfg(unix)]
pub use self::unix::{SOCKET, answer_on_terminal, notice, serve, watch};
#[cfg(windows)]
pub use self::windows::{change_pin, serve, watch};
