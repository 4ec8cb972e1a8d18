//! TODO

pub(crate) mod guesses;
pub(crate) mod listings;
pub(crate) mod other_names;
pub(crate) mod owner_changes;
pub(crate) mod repetitions;
pub(crate) mod retirement;
pub(crate) mod statements;
pub(crate) mod users;
