//! TODO

pub(crate) mod devices;
pub(crate) mod expiry;
pub(crate) mod installations;
pub(crate) mod keys;
pub(crate) mod level_12;
pub(crate) mod listings;
pub(crate) mod other_names;
pub(crate) mod primary_user;
pub(crate) mod users;

use std::ops::{Deref, DerefMut};

use crate::access::records::machine_access::MachineAccess;
use crate::access::records::usage::Usage;
use crate::policy::patterns::PatternSet;
use crate::state::growth::AddedRow as _;

/// The access of a machine with its added fields, and the rules that apply to it.
#[derive(Debug)]
pub struct Computer {
    /// The released row.
    pub released: MachineAccess,
    /// Its added fields.
    pub usage: Usage,
    /// The rules of level 12 hold, and `usage` is empty.
    pub(crate) is_level_12: bool,
    pub(super) lapse_days: u32,
    /// The accounts that never become users.
    pub(super) never: PatternSet,
}

impl Computer {
    /// The rights by the rules of level 12.
    pub(crate) fn by_name(released: MachineAccess) -> Self {
        let usage = Usage::none(released.machine.clone());
        Self { released, usage, is_level_12: true, lapse_days: 0, never: PatternSet::default() }
    }
}

impl Deref for Computer {
    type Target = MachineAccess;

    fn deref(&self) -> &MachineAccess {
        &self.released
    }
}

impl DerefMut for Computer {
    fn deref_mut(&mut self) -> &mut MachineAccess {
        &mut self.released
    }
}
