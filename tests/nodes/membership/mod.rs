//! Membership changes with real processes: under load, against the safety checks, and with leaders, members or
//! operators that disappear halfway.

mod guard_rails;
mod keyring;
mod leaders_killed;
mod learners;
mod outsiders;
mod printed;
mod proxied;
mod removed;
mod replaced;
