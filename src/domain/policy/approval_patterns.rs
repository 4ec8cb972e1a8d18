//! The patterns of computers and people whose keys require approval.

use std::collections::BTreeSet;

use super::document::Policy;
use super::patterns::{PatternSet, PatternTargets};
use crate::keys::past::KEPT_PATTERNS_MAX;

/// The policy's approval patterns: the computers and people whose keys require approval.
pub(crate) struct ApprovalPatterns<'a> {
    pub policy: &'a Policy,
    patterns: PatternSet,
}

impl<'a> ApprovalPatterns<'a> {
    pub fn of(policy: &'a Policy) -> Self {
        Self { policy, patterns: PatternSet::new(policy.approval_patterns()) }
    }

    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty()
    }

    pub fn names_people(&self) -> bool {
        self.patterns.names_people()
    }

    /// Adds `new` to the stored patterns in `kept`, and drops those that the policy no longer contains.
    pub fn keep(&self, kept: &mut Vec<String>, new: impl IntoIterator<Item = String>) {
        let mut patterns = Vec::from_iter(self.still(&*kept));
        patterns.extend(new.into_iter().filter(|pattern| !kept.contains(pattern)));
        patterns.truncate(KEPT_PATTERNS_MAX);
        *kept = patterns;
    }

    /// Whether the policy still has `pattern`, which is in lower case.
    pub fn has(&self, pattern: &str) -> bool {
        self.policy.approval_patterns().any(|current| current.to_lowercase() == pattern)
    }

    pub(crate) fn still<'p>(
        &self,
        kept: impl IntoIterator<Item = &'p String>,
    ) -> impl Iterator<Item = String> {
        kept.into_iter().filter(|pattern| self.has(pattern)).cloned()
    }

    /// The patterns that match one of `targets`.
    pub fn matching(&self, targets: &PatternTargets) -> BTreeSet<String> {
        if !self.patterns.matches(targets) {
            return BTreeSet::new();
        }
        let found = self.policy.approval_patterns().filter(|pattern| targets.matches(pattern));
        found.take(KEPT_PATTERNS_MAX).map(|pattern| pattern.to_lowercase()).collect()
    }
}
