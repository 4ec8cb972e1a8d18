//! The part of a lost policy that may come back: whatever gives somebody less.

use std::collections::BTreeSet;

use strongroom_values::ids::Role;

use super::document::{PATTERNS_MAX, POLICY_MAX_BYTES, Policy, check_patterns};
use super::patterns::{Coverage, is_of_people};
use super::users::NEVER_MAX;

/// The pattern for every machine.
const ALL: &str = "*";

impl Policy {
    /// This policy with the restrictions of `lost`. It allows nothing that this one forbids.
    ///
    /// A group for which `has_requirements` holds is narrowed for desks only. A machine that left it would get other
    /// requirements, and its agent would act on them.
    pub(crate) fn restricted_by(&self, lost: &Self, has_requirements: impl Fn(&str) -> bool) -> Self {
        let mut both = self.with_rules_of(lost);
        for (name, group) in &self.groups {
            let allowed = lost.allowed_of(name, group);
            let limit = self.desk_groups.get(name);
            let own = limit.unwrap_or(group);
            if covers_all(&allowed, group) || covers_all(&allowed, own) {
                continue;
            }
            let narrow = in_both(own, &allowed);
            if has_requirements(name) || limit.is_some() {
                both.desk_groups.insert(name.clone(), narrow);
            } else {
                both.groups.insert(name.clone(), narrow);
            }
        }
        both.add_approvals_of(self);
        both.add_approvals_of(lost);
        both.shrink_to_fit(self);
        both
    }

    /// Patterns for those machines of `group` that a desk surely reaches by the group `name` of this policy.
    fn allowed_of(&self, name: &str, group: &[String]) -> Vec<String> {
        // As in a scope, the case of a name does not matter.
        let same = self.groups.iter().filter(|(own, _)| own.eq_ignore_ascii_case(name));
        same.flat_map(|(name, own)| match self.desk_groups.get(name) {
            None => own.clone(),
            Some(limit) if covers_all(own, group) => limit.clone(),
            Some(limit) => in_both(own, limit),
        })
        .collect()
    }

    /// Makes the lists that differ from `own` fit into one policy, by making them stricter.
    fn shrink_to_fit(&mut self, own: &Self) {
        let max_bytes = POLICY_MAX_BYTES.max(own.to_json().len());
        let is_too_large = |policy: &Self| policy.to_json().len() > max_bytes;
        let stays_too_large = |policy: &Self| {
            let mut without_scopes = policy.clone();
            without_scopes.narrowed_scopes(own).for_each(Vec::clear);
            is_too_large(&without_scopes)
        };
        let is_invalid = check_patterns("", &self.approval.machines).is_err();
        if is_invalid || (stays_too_large(self) && self.approval_patterns().ne(own.approval_patterns())) {
            self.approval.machines = vec![ALL.to_owned()];
        }
        while self.users.never.len() > own.users.never.len()
            && (self.users.never.len() > NEVER_MAX || stays_too_large(self))
        {
            // This account may become a user now, so no user gets a key without a second person.
            self.users.never.pop();
            self.approval.machines = vec![ALL.to_owned()];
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
        let Self { groups, approval, desk_groups, .. } = self;
        let guards = move |name: &String| approval.groups.contains(name) && approval.machines != [ALL];
        let groups =
            groups.iter_mut().filter(move |(name, list)| own.groups[*name] != **list && !guards(name));
        let of_desks = desk_groups.iter_mut();
        let of_desks = of_desks.filter(|(name, list)| own.desk_groups.get(*name) != Some(list));
        groups.chain(of_desks).map(|(_, list)| list)
    }

    /// The stricter value of each setting but groups and approvals. Reasons and retention stay, because they give no key.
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
        both.users.restrict_by(&lost.users);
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

    /// Requires an approval wherever `other` does.
    fn add_approvals_of(&mut self, other: &Self) {
        let mut listed: BTreeSet<String> = self.approval_patterns().cloned().collect();
        if listed.contains(ALL) {
            return;
        }
        // A name of a domain may have led to any linked name of a person. Without it, a pattern may miss that person.
        let names_people =
            !other.users.never.is_empty() || other.approval_patterns().any(|pattern| is_of_people(pattern));
        if names_people && other.domains.has_names_not_in(&self.domains) {
            self.approval.machines = vec![ALL.to_owned()];
            return;
        }
        let patterns = other.approval_patterns().cloned();
        // One more than fits is enough to know that they do not.
        let new = patterns.filter(|pattern| listed.insert(pattern.clone())).take(PATTERNS_MAX + 1);
        self.approval.machines.extend(new);
    }
}

/// Whether `wide` surely has all that `narrow` has.
fn covers_all(wide: &[String], narrow: &[String]) -> bool {
    let in_wide = Coverage::of(wide);
    narrow.iter().all(|pattern| in_wide.covers(pattern))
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
    use crate::policy::document::Policy;
    use crate::policy::users::NEVER_MAX;

    fn policy(json: &str) -> Policy {
        Policy::from_json(json).unwrap()
    }

    /// The group `kiosks` has requirements. The result is a valid policy, and a second time changes nothing.
    fn restricted(own: &Policy, lost: &Policy) -> Policy {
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
    fn a_desk_gets_no_more_than_both_lists_of_each_policy_allow() {
        let kiosks = |group: &[&str], limit: &[&str]| {
            policy(&format!(
                r#"{{"groups": {{"kiosks": {group:?}}}, "desk_groups": {{"kiosks": {limit:?}}}}}"#
            ))
        };
        let whole = policy(r#"{"groups": {"kiosks": ["K-*"]}}"#);
        // The lost limit is wider than its group.
        let lost = kiosks(&["K-1*"], &["K-11", "K-2"]);
        assert_eq!(restricted(&whole, &lost), kiosks(&["K-*"], &["K-11"]));
        // Our own limit is wider than our group, which stays.
        assert_eq!(restricted(&kiosks(&["K-?"], &["*"]), &lost), kiosks(&["K-?"], &["K-11"]));
        assert_eq!(restricted(&kiosks(&["K-*"], &["K-2"]), &lost), kiosks(&["K-*"], &[]));
        // No pattern can say what these two lists have in common, and none is needed.
        let mixed = kiosks(&["K-*"], &["corp/Berlin"]);
        assert_eq!([restricted(&mixed, &mixed), restricted(&mixed, &whole)], [mixed.clone(), mixed]);
    }

    #[test]
    fn every_key_needs_an_approval_if_a_dropped_name_of_a_domain_may_have_led_to_a_listed_person() {
        for (rule, expected) in [
            (r#""approval": {"machines": ["ceo@mail.example"]}"#, ALL),
            (r#""groups": {"board": ["CORP\\ceo"]}, "approval": {"groups": ["board"]}"#, ALL),
            (r#""users": {"never": ["CORP\\tech"]}"#, ALL),
            (r#""approval": {"machines": ["CEO-1"]}"#, "CEO-1"),
        ] {
            let with_names = policy(&format!(r#"{{{rule}, "domains": {{"corp.example": "CORP"}}}}"#));
            for both in [restricted(&with_names, &policy("{}")), restricted(&policy("{}"), &with_names)] {
                assert!(both.domains.is_empty());
                assert_eq!(both.approval.machines, [expected], "{rule}");
            }
            assert_eq!(restricted(&with_names, &with_names), with_names);
        }
    }

    #[test]
    fn the_accounts_that_never_become_users_are_those_of_both_policies() {
        let own = policy(r#"{"users": {"lapse_days": 9, "never": ["a@corp", "b@corp"]}}"#);
        let lost = policy(r#"{"users": {"lapse_days": 7, "never": ["c@corp", "b@corp"]}}"#);
        let expected = policy(r#"{"users": {"lapse_days": 7, "never": ["a@corp", "b@corp", "c@corp"]}}"#);
        assert_eq!(restricted(&own, &lost), expected);
        assert_eq!(restricted(&own, &policy("{}")), own);
    }

    #[test]
    fn every_key_needs_an_approval_if_those_accounts_do_not_fit() {
        let names = |domain: &str, count| {
            Vec::from_iter((0..count).map(|number| format!("{number:060}@{}", domain.repeat(60))))
        };
        let never = |domain, count| format!(r#""users": {{"never": {:?}}}"#, names(domain, count));
        let lost = policy(&format!("{{{}}}", never("b", 200)));
        let many = policy(&format!("{{{}}}", never("a", 200)));
        let both = restricted(&many, &lost);
        assert_eq!(both.users.never, [names("a", 200), names("b", NEVER_MAX - 200)].concat());
        assert_eq!(both.approval.machines, [ALL]);

        // They are few enough, but the policy would be too large.
        let lost = format!(r#"{{{}, "groups": {{"people": {:?}}}}}"#, never("b", 100), names("c", 400));
        let own = format!(r#"{{{}, "groups": {{"people": {:?}}}}}"#, never("a", 100), names("c", 400));
        let both = restricted(&policy(&own), &policy(&lost));
        assert!((101..200).contains(&both.users.never.len()));
        assert_eq!(both.approval.machines, [ALL]);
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
        assert_eq!(both.desk_groups["kiosks"], names("K", 249));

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
