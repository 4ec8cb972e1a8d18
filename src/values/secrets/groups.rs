//! The common shape of recovery secrets made for people: groups of equal length. They may be separated by
//! hyphens, white space, what a word processor made of those, or nothing.

use zeroize::Zeroizing;

use super::FIELD;
use crate::ids::Invalid;
use crate::secret::Secret;
use crate::typed::is_separator;

/// The grouping of a kind of secret.
pub(super) struct Shape {
    /// The number of groups.
    pub groups: usize,
    /// Characters in each.
    pub group_length: usize,
    /// The name for allowed characters in errors.
    pub characters: &'static str,
    /// The canonical form of a character; `None` if it is not allowed.
    pub character: fn(u8) -> Option<u8>,
}

impl Shape {
    /// The canonical characters of `text`, without separators: exactly `groups * group_length` of them.
    ///
    /// # Errors
    /// [`Invalid`] with the first group at fault, and the first character in it.
    pub(super) fn parse(&self, text: &str) -> Result<Zeroizing<Vec<u8>>, Invalid> {
        // Allocated at once: a buffer that grows leaves unwiped copies behind.
        let mut plain = Zeroizing::new(Vec::with_capacity(self.groups * self.group_length));
        for run in text.split(is_separator).filter(|run| !run.is_empty()) {
            let before = plain.len() / self.group_length;
            self.check_length(before, run.chars().count())?;
            for (offset, c) in run.chars().enumerate() {
                let canonical = u8::try_from(c).ok().and_then(self.character);
                let (group, position) = (before + offset / self.group_length, offset % self.group_length);
                plain.push(canonical.ok_or_else(|| self.fault(group, position))?);
            }
        }
        if plain.len() < self.groups * self.group_length {
            let found = plain.len() / self.group_length;
            return Err(self.invalid(&format!("only {found} groups were given")));
        }
        Ok(plain)
    }

    /// Writes `plain` with a hyphen between groups.
    pub(super) fn join(&self, plain: &[u8]) -> Secret {
        let mut text = Vec::with_capacity(self.groups * (self.group_length + 1) - 1);
        for (index, group) in plain.chunks(self.group_length).enumerate() {
            if index > 0 {
                text.push(b'-');
            }
            text.extend_from_slice(group);
        }
        Secret::new(text)
    }

    /// An error about this shape.
    pub(super) fn invalid(&self, fault: &str) -> Invalid {
        let Self { groups, group_length, characters, .. } = self;
        let shape = format!("{groups} groups of {group_length} {characters}");
        Invalid::new(FIELD, format!("The recovery key is not valid: {fault}. Expected {shape}."))
    }

    /// Checks the characters between two separators: they must be whole groups, and no more than are left.
    fn check_length(&self, before: usize, length: usize) -> Result<(), Invalid> {
        let (whole, rest) = (length / self.group_length, length % self.group_length);
        if rest > 0 {
            // One group that is too long is more likely than a missing separator.
            let (group, found) = if whole <= 1 { (before, length) } else { (before + whole, rest) };
            return Err(self.invalid(&format!("group {} has {found} characters", group + 1)));
        }
        if before + whole > self.groups {
            return Err(self.invalid("it has too many groups"));
        }
        Ok(())
    }

    fn fault(&self, group: usize, position: usize) -> Invalid {
        self.invalid(&format!("group {}, character {} is not allowed", group + 1, position + 1))
    }
}
