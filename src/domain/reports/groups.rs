//! A census that knows the groups of the policy, so that it has the figures of any [scope](crate::scope).
//!
//! Groups may overlap. So machines are counted by the combination of groups that they are in, each once.

use std::collections::BTreeMap;

use super::Bundle;
use super::census::{Census, MachineLine};
use crate::policy::document::Policy;
use crate::policy::patterns::MachinePatterns;
use crate::scope::Scope;

/// Most combinations of groups that are counted apart. The machines of further ones count only for the whole fleet.
pub const COMBINATIONS_MAX: usize = 4_096;

/// The groups of a machine, by their places in the policy.
pub type Combination = Vec<usize>;

/// The figures for each combination of groups.
pub struct GroupCensus {
    groups: Vec<(String, MachinePatterns)>,
    empty: Census,
    parts: BTreeMap<Combination, Census>,
    /// There were more than [`COMBINATIONS_MAX`], so the figures of some groups are too low.
    pub is_cut: bool,
}

impl GroupCensus {
    /// Counts as the census `empty` does, by the groups of `policy`.
    pub fn new(empty: Census, policy: &Policy) -> Self {
        Self { groups: prepared(policy), empty, parts: BTreeMap::new(), is_cut: false }
    }

    /// As [`Census::add`]. Also returns the groups of the machine.
    pub fn add(&mut self, bundle: &Bundle) -> Option<(Combination, MachineLine)> {
        let targets = if self.groups.is_empty() { Default::default() } else { bundle.targets() };
        let own = self.groups.iter().enumerate().filter(|(_, (_, patterns))| patterns.matches(&targets));
        let own: Combination = own.map(|(place, _)| place).collect();
        let fits = own.is_empty() || self.parts.len() < COMBINATIONS_MAX || self.parts.contains_key(&own);
        self.is_cut |= !fits;
        let part = self.parts.entry(if fits { own.clone() } else { Vec::new() });
        Some((own, part.or_insert_with(|| self.empty.clone()).add(bundle)?))
    }

    /// Whether it has counted by the groups that `policy` has.
    pub fn is_by(&self, policy: &Policy) -> bool {
        self.groups == prepared(policy)
    }

    /// A test for whether the machines with a combination are in `scope`.
    pub fn selecting(&self, scope: &Scope) -> impl Fn(&[usize]) -> bool + use<> {
        let covered: Vec<bool> = self.groups.iter().map(|(name, _)| scope.covers(name)).collect();
        let has_all = !scope.is_limited();
        move |own| has_all || own.iter().any(|place| covered[*place])
    }

    /// The figures of the machines in `scope`.
    pub fn figures(&self, scope: &Scope) -> Census {
        let (mut sum, selects) = (self.empty.clone(), self.selecting(scope));
        self.parts.iter().filter(|(own, _)| selects(own)).for_each(|(_, part)| sum.absorb(part));
        sum
    }

    /// The name and the figures of each group in `scope`.
    pub fn by_group(&self, scope: &Scope) -> Vec<(String, Census)> {
        let covered = self.groups.iter().enumerate().filter(|(_, (name, _))| scope.covers(name));
        let mut sums: BTreeMap<_, _> =
            covered.map(|(place, (name, _))| (place, (name.clone(), self.empty.clone()))).collect();
        for (place, part) in
            self.parts.iter().flat_map(|(own, part)| own.iter().map(move |place| (place, part)))
        {
            sums.get_mut(place).into_iter().for_each(|(_, sum)| sum.absorb(part));
        }
        sums.into_values().collect()
    }
}

fn prepared(policy: &Policy) -> Vec<(String, MachinePatterns)> {
    policy
        .machine_groups()
        .map(|(name, patterns)| (name.clone(), MachinePatterns::new(patterns.iter())))
        .collect()
}
