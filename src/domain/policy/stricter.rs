//! The part of a lost policy that may come back: whatever gives somebody less.

use std::collections::BTreeSet;

use super::document::{PATTERNS_MAX, POLICY_MAX_BYTES, Policy, check_patterns};
use super::latest;
use super::patterns::{Coverage, is_of_people, under_names};
use crate::values::ids::Role;

/// The pattern for every machine.
const ALL: &str = "*";

impl latest::Policy {
    /// This policy with the restrictions of `lost`. It allows nothing that this one forbids.
    ///
    /// A group for which `has_requirements` holds is narrowed for desks only. A machine that left it would get other
    /// requirements, and its agent would act on them.
    pub(crate) fn restricted_by(&self, lost: &Self, has_requirements: impl Fn(&str) -> bool) -> Self {
        let mut both = Self { released: self.released.with_rules_of(lost), ..self.clone() };
        let (own_scopes, lost_scopes) = (self.for_desks().groups, lost.for_desks().groups);
        for (name, own) in own_scopes {
            // As in a scope, the case of a name does not matter.
            let same = lost_scopes.iter().filter(|(other, _)| other.eq_ignore_ascii_case(&name));
            let narrow = in_both(&own, &Vec::from_iter(same.flat_map(|(_, list)| list.clone())));
            if narrow == own {
                continue;
            }
            if has_requirements(&name) || self.added.desk_groups.contains_key(&name) {
                both.added.desk_groups.insert(name, narrow);
            } else {
                both.released.groups.insert(name, narrow);
            }
        }
        both.released.add_approvals_of(self);
        both.released.add_approvals_of(lost);
        both.shrink_to_fit(self);
        both
    }

    /// Makes the lists that differ from `own` fit into one policy, by making them stricter.
    fn shrink_to_fit(&mut self, own: &Self) {
        let max_bytes = POLICY_MAX_BYTES.max(own.to_json().len());
        let is_too_large = |policy: &Self| policy.to_json().len() > max_bytes;
        let mut without_scopes = self.clone();
        without_scopes.narrowed_scopes(own).for_each(Vec::clear);
        let is_invalid = check_patterns("", &self.approval.machines).is_err();
        if is_invalid
            || (is_too_large(&without_scopes) && self.approval_patterns().ne(own.approval_patterns()))
        {
            self.released.approval.machines = vec![ALL.to_owned()];
        }
        while is_too_large(self) {
            match self.narrowed_scopes(own).max_by_key(|list| list.len()) {
                Some(longest) if !longest.is_empty() => longest.truncate(longest.len() / 2),
                _ => break,
            }
        }
    }

    /// The lists that differ from those of `own`, and that no approval depends on.
    fn narrowed_scopes<'a>(&'a mut self, own: &'a Self) -> impl Iterator<Item = &'a mut Vec<String>> {
        let Policy { groups, approval, .. } = &mut self.released;
        let guards = move |name: &String| approval.groups.contains(name) && approval.machines != [ALL];
        let groups =
            groups.iter_mut().filter(move |(name, list)| own.groups[*name] != **list && !guards(name));
        let of_desks = self.added.desk_groups.iter_mut();
        let of_desks = of_desks.filter(|(name, list)| own.added.desk_groups.get(*name) != Some(list));
        groups.chain(of_desks).map(|(_, list)| list)
    }
}

impl Policy {
    /// The stricter value of each setting that is no list of patterns. Reasons and retention stay, because they give no key.
    fn with_rules_of(&self, lost: &Self) -> Self {
        let mut both = self.clone();
        both.kinds.helpdesk.retain(|kind| lost.kinds.helpdesk.contains(kind));
        both.kinds.helpdesk_advanced.retain(|kind| lost.kinds.helpdesk_advanced.contains(kind));
        both.kinds.self_service.retain(|kind| lost.kinds.self_service.contains(kind));
        for (own, other) in [
            (&mut both.limits.person_per_hour, lost.limits.person_per_hour),
            (&mut both.limits.person_per_day, lost.limits.person_per_day),
            (&mut both.limits.cluster_per_hour, lost.limits.cluster_per_hour),
            (&mut both.limits.cluster_per_day, lost.limits.cluster_per_day),
        ] {
            *own = own.iter().copied().chain(other).min();
        }
        both.without_quorum =
            std::cmp::max_by_key(self.without_quorum, lost.without_quorum, |rule| *rule as u8);
        both.domains.keep_those_in(&lost.domains);
        if lost.users.lapse_days() < self.users.lapse_days() {
            both.users = lost.users.clone();
        }
        if lost.invitations.need_second_person() {
            both.invitations = lost.invitations.clone();
        }
        both.approval.expires_minutes = self.approval.expires_minutes.min(lost.approval.expires_minutes);
        both.approval.approvers.retain(|role| lost.approval.approvers.contains(role));
        // Somebody must be able to approve, and an officer could set the policy anyway.
        if both.approval.approvers.is_empty() {
            both.approval.approvers.push(Role::Officer);
        }
        both
    }

    /// Requires an approval wherever `other` does. A person is listed under each name of the domain that only `other` has.
    fn add_approvals_of(&mut self, other: &Self) {
        let mut listed: BTreeSet<String> = self.approval_patterns().cloned().collect();
        if listed.contains(ALL) {
            return;
        }
        let lacking = other.domains.pairs_not_in(&self.domains);
        if lacking.len() > PATTERNS_MAX && other.approval_patterns().any(|pattern| is_of_people(pattern)) {
            self.approval.machines = vec![ALL.to_owned()];
            return;
        }
        let patterns = other.approval_patterns().flat_map(|pattern| under_names(pattern, &lacking));
        // One more than fits is enough to know that they do not.
        let new = patterns.filter(|pattern| listed.insert(pattern.clone())).take(PATTERNS_MAX + 1);
        self.approval.machines.extend(new);
    }
}

/// Patterns for what is surely in both lists.
fn in_both(own: &[String], other: &[String]) -> Vec<String> {
    let (in_own, in_other) = (Coverage::of(own), Coverage::of(other));
    let mut both: Vec<String> = own.iter().filter(|pattern| in_other.covers(pattern)).cloned().collect();
    let in_kept = Coverage::of(&both);
    both.extend(other.iter().filter(|pattern| in_own.covers(pattern) && !in_kept.covers(pattern)).cloned());
    both.truncate(PATTERNS_MAX);
    both
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(json: &str) -> latest::Policy {
        latest::Policy::from_json(json).unwrap()
    }

    /// The group `kiosks` has requirements. The result is a valid policy, and a second time changes nothing.
    fn restricted(own: &latest::Policy, lost: &latest::Policy) -> latest::Policy {
        let both = own.restricted_by(lost, |group| group == "kiosks");
        assert_eq!(policy(&both.to_json()), both);
        assert_eq!(both.restricted_by(lost, |group| group == "kiosks"), both);
        both
    }

    #[test]
    fn each_setting_gets_the_stricter_value() {
        let own = policy(
            r#"{"kinds": {"helpdesk": ["generic"]}, "limits": {"person_per_hour": 5, "person_per_day": 50},
                "groups": {"board": ["CEO-*"], "berlin": ["BER-*", "corp/Sites", "PC-?"], "kiosks": ["K-*"], "old": ["X"]},
                "approval": {"groups": ["board"], "expires_minutes": 10}, "without_quorum": "approve",
                "domains": {"corp.example": "CORP", "lab": "CORP"}, "retention": {"audit_days": 900}}"#,
        );
        let lost = policy(
            r#"{"kinds": {"self-service": []}, "limits": {"person_per_hour": 9, "cluster_per_day": 70},
                "groups": {"board": ["CFO-*"], "berlin": ["ber-1*", "corp/Sites/Berlin", "PC-*", "NEW"], "new": ["*"]},
                "approval": {"groups": ["board"], "approvers": ["officer"]}, "users": {"lapse_days": 7},
                "domains": {"corp.example": "CORP", ".": "CORP"}, "invitations": {"second_person": true},
                "retention": {"audit_days": 30}}"#,
        );
        let expected = policy(
            r#"{"kinds": {"helpdesk": ["generic"], "self-service": []},
                "limits": {"person_per_hour": 5, "person_per_day": 50, "cluster_per_day": 70},
                "groups": {"board": [], "berlin": ["PC-?", "ber-1*", "corp/Sites/Berlin"], "kiosks": ["K-*"], "old": []},
                "desk_groups": {"kiosks": []},
                "approval": {"groups": ["board"], "machines": ["CEO-*", "CFO-*"], "approvers": ["officer"], "expires_minutes": 10},
                "without_quorum": "approve", "users": {"lapse_days": 7}, "domains": {"corp.example": "CORP"},
                "invitations": {"second_person": true}, "retention": {"audit_days": 900}}"#,
        );
        assert_eq!(restricted(&own, &lost), expected);
        assert_eq!(restricted(&own, &own), own);
    }

    #[test]
    fn a_desk_keeps_what_both_allow_and_no_approver_outlasts_the_lost_policy() {
        let own =
            policy(r#"{"groups": {"berlin": ["*"]}, "approval": {"approvers": ["helpdesk-advanced"]}}"#);
        let lost =
            policy(r#"{"groups": {"Berlin": ["corp/Berlin"]}, "approval": {"approvers": ["officer"]}}"#);
        let both = restricted(&own, &lost);
        assert_eq!((&both.groups["berlin"], &both.approval), (&lost.groups["Berlin"], &lost.approval));
    }

    #[test]
    fn a_name_of_a_domain_is_dropped_and_its_people_still_need_an_approval() {
        let with_names = policy(
            r#"{"approval": {"machines": ["ceo@CORP", "*.example\\cfo", "bob@other"]},
                "domains": {"corp.example": "CORP", ".": "CORP"}}"#,
        );
        let expected = r"ceo@CORP *.example\cfo bob@other .\ceo corp.example\ceo .\cfo CORP\cfo";
        let expected = BTreeSet::from_iter(expected.split(' '));
        for both in [restricted(&with_names, &policy("{}")), restricted(&policy("{}"), &with_names)] {
            assert!(both.domains.is_empty());
            assert_eq!(BTreeSet::from_iter(both.approval.machines.iter().map(String::as_str)), expected);
        }
    }

    #[test]
    fn lists_that_do_not_fit_together_become_stricter() {
        let names =
            |prefix: &str, count| Vec::from_iter((0..count).map(|number| format!("{prefix}-{number:044}")));
        let approving = |prefix| format!(r#""approval": {{"machines": {:?}}}"#, names(prefix, 600));
        let own = policy(&format!(r#"{{{}, "groups": {{"berlin": ["BER-*"]}}}}"#, approving("A")));
        let lost = policy(&format!(r#"{{{}, "groups": {{"berlin": ["BER-1"]}}}}"#, approving("B")));
        let both = restricted(&own, &lost);
        assert_eq!((&both.approval.machines, &both.groups), (&vec![ALL.to_owned()], &lost.groups));

        let kiosks = |count| policy(&format!(r#"{{"groups": {{"kiosks": {:?}}}}}"#, names("K", count)));
        let both = restricted(&kiosks(1_000), &kiosks(999));
        assert_eq!((&both.groups, &both.approval), (&kiosks(1_000).groups, &Default::default()));
        assert_eq!(both.for_desks().groups["kiosks"], names("K", 249));

        // The longest list that was narrowed is also one of approvals.
        let with_board = |board, kiosks| {
            let groups =
                format!(r#"{{"board": {:?}, "kiosks": {:?}}}"#, names("B", board), names("K", kiosks));
            policy(&format!(
                r#"{{"groups": {groups}, "approval": {{"groups": ["board"], "machines": ["X"]}}}}"#
            ))
        };
        let both = restricted(&with_board(700, 500), &with_board(699, 499));
        assert_eq!(both.approval_patterns().count(), 701);
    }
}
