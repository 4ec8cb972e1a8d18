//! TODO

pub(crate) mod devices;
pub(crate) mod drives;
pub(crate) mod keys;
pub(crate) mod sign_ins;
pub(crate) mod system_volume;
