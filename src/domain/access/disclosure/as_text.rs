//! Reads the cause of a denial that was stored only as text.

use super::DenialCause;

impl DenialCause {
    /// The cause of a denial of which only the text is known: one up to level 12, or one in a journal.
    pub fn of(refusal: &str) -> Option<Self> {
        if refusal.contains("; the next one is ") {
            return refusal.rsplit(' ').next()?.parse().ok().map(Self::Limit);
        }
        if refusal.starts_with("no user is on record") {
            return Some(Self::NoUsers);
        }
        if refusal.contains(" in your groups") {
            return Some(Self::Scope);
        }
        if refusal.contains("a user of") {
            return Some(Self::User);
        }
        refusal.contains(" may not reveal ").then_some(Self::Role)
    }
}
