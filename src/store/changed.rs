//! The keys of the rows that have changed, for a reader that derives something from the state.

/// Most bytes that are noted. Beyond that, all rows count as changed.
const NOTED_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The keys of changed rows. Every write passes here, so it only copies bytes. The default means that all rows have
/// changed, as in a state that was just opened or replaced.
#[derive(Debug, Default)]
pub struct ChangedKeys {
    is_listed: bool,
    /// Each key is behind its length.
    keys: Vec<u8>,
}

impl ChangedKeys {
    /// The table and the key of each changed row, some of them several times, and of each entry that has left the
    /// [index](strongroom_rows::terms). `None` if any row may have changed.
    pub fn listed(&self) -> Option<impl Iterator<Item = (u8, &[u8])>> {
        let mut rest = &self.keys[..];
        self.is_listed.then_some(std::iter::from_fn(move || {
            let length = u32::from_ne_bytes(*rest.split_off(..4)?.first_chunk()?);
            rest.split_off(..length as usize)?.split_first().map(|(table, key)| (*table, key))
        }))
    }

    /// Returns the keys, and begins again without any.
    pub(super) fn take(&mut self) -> Self {
        std::mem::replace(self, Self { is_listed: true, keys: Vec::new() })
    }

    pub(super) fn note(&mut self, key: &[u8]) {
        if self.keys.len() + key.len() > NOTED_BYTES_MAX {
            *self = Self::default();
        }
        if self.is_listed {
            self.keys.extend_from_slice(&(key.len() as u32).to_ne_bytes());
            self.keys.extend_from_slice(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_listed_from_the_first_take_until_they_are_too_many() {
        let mut changed = ChangedKeys::default();
        changed.note(b"\x05before");
        assert!(changed.take().listed().is_none());
        [&b"\x05one"[..], b"\x06"].into_iter().for_each(|key| changed.note(key));
        assert_eq!(Vec::from_iter(changed.take().listed().unwrap()), [(5, &b"one"[..]), (6, b"")]);
        (0..3).for_each(|_| changed.note(&vec![5; NOTED_BYTES_MAX / 2]));
        assert!(changed.take().listed().is_none());
    }
}
