//! What the agent asks the user of a device, and the window that asks it.
//!
//! The window runs as the user, and the agent as the system. This crate is all that they share.
//! Only the modules `unix` and `windows` call the system.

// Linux uses a part of these two. The build for Windows finds what is unused.
#[cfg_attr(unix, allow(dead_code))]
mod page;
#[cfg_attr(unix, allow(dead_code))]
mod texts;

mod protocol;
mod question;
#[cfg(any(windows, test))]
mod reminder;
mod service;
#[cfg(unix)]
mod unix;
#[cfg(windows)]
mod windows;
mod wrap;

pub use self::question::{Answer, Outcome, Question, Questions, SecretRule, Topic, Typed};
#[cfg(unix)]
pub use self::unix::{
    SOCKET, SeatedUser, answer_on_terminal, notice, read_line, seated_users, serve, watch, without_echo,
};
#[cfg(windows)]
pub use self::windows::{change_pin, serve, watch};
