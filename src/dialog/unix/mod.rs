//! The dialog on Linux: the socket, and one conversation that is held in windows or on a terminal.

mod conversation;
mod keyboard;
mod seats;
mod session;
mod socket;
mod terminal;
mod window;

pub use self::keyboard::{read_line, without_echo};
pub use self::seats::{SeatedUser, seated_users};
pub use self::session::watch;
pub use self::socket::{SOCKET, serve};
pub use self::terminal::{answer_on_terminal, notice};
