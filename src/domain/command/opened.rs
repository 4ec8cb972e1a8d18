//! A stored key with its plaintext, on its way back from an old disk.

use strongroom_values::secret::Secret;

use super::SalvagedKey;

/// A key, opened to be restored to its cluster.
pub struct LostKey {
    /// The key and its history, as stored on the disk.
    pub found: SalvagedKey,
    /// Its plaintext.
    pub opened: OpenedKey,
}

/// The plaintext of a key.
pub struct OpenedKey {
    /// The secret.
    pub secret: Secret,
    /// The key package, if there is one.
    pub package: Option<Secret>,
}
