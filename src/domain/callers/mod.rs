pub mod denial;
pub mod invitee;
pub mod reason;
pub(crate) mod roles;
pub mod scope;
pub mod source;

pub use self::roles::{Operation, allows, is_second, must_name_user};
