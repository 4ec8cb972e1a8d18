//! The policy of reveals: what each role may see, for which reasons and how often, what a second person must
//! approve, and what happens without a quorum. It is one document, replicated and versioned, and every change
//! is on record.
//!
//! It is stored as JSON text, so that a release can add settings. A setting that is missing in an older
//! document has its default.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_values::ids::{Identity, Invalid, MachineId, Role};
use strongroom_values::refusal::Refusal;
use strongroom_values::secrets::SecretKind;
use wildmatch::WildMatchPattern;

use super::retention::Retention;
use super::users::UserRules;
use super::{Domains, patterns, ticket};
use crate::callers::scope::check_group_name;
use crate::callers::{self, is_second};
use crate::state::StateError;

/// Longest policy as JSON, in bytes: each change stores it in an audit record.
pub const POLICY_MAX_BYTES: usize = 64 * 1_024;
/// Most listed reasons.
pub const REASONS_MAX: usize = 100;
/// Longest listed reason, and highest `min_chars`, in characters.
pub const REASON_MAX_CHARS: usize = 200;
/// Most groups, and most patterns of a group or of the machines that need an approval.
pub const PATTERNS_MAX: usize = 1_000;
/// Highest limit of reveals that can be set.
pub const REVEALS_MAX: u32 = 1_000_000;
/// The default of the daily limit on each person's reveals. Under two-person control it also applies if the policy sets none.
pub const REVEALS_PER_DAY: u32 = 50;
/// Longest lifetime of a request for approval, in minutes: a week.
pub const APPROVAL_MAX_MINUTES: u32 = 7 * 24 * 60;
/// Days after which a visitor lapses, unless the policy says otherwise.
pub const LAPSE_DAYS_DEFAULT: u32 = 30;
/// Most such days that can be set: ten years.
pub const LAPSE_DAYS_MAX: u32 = 3_650;

/// The policy of reveals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Policy {
    /// The kinds of secrets that each role may reveal.
    pub kinds: Kinds,
    /// The reasons that are accepted.
    pub reasons: Reasons,
    /// Limits on the number of reveals.
    pub limits: RevealLimits,
    /// Named groups of machines and people, as [patterns]: `*` stands for any characters, `?` for one. Case
    /// does not matter.
    pub groups: BTreeMap<String, Vec<String>>,
    /// The reveals that a second person must approve.
    pub approval: ApprovalRule,
    /// What happens to reveals without a quorum.
    pub without_quorum: WithoutQuorum,
    /// Names of domains that stand for others: `{"corp.example": "CORP"}`. A dot stands for the local users
    /// of machines.
    #[serde(skip_serializing_if = "Domains::is_empty")]
    pub domains: Domains,
    /// Who becomes a user, and for how long. Older releases cannot read it, so it is written only if it is set.
    #[serde(skip_serializing_if = "UserRules::is_unset")]
    pub users: UserRules,
    /// How long data is kept. Like `users`, it is written only if it is set.
    #[serde(skip_serializing_if = "Retention::is_unset")]
    pub retention: Retention,
    /// What an invitation needs. Like `users`, it is written only if it is set.
    #[serde(skip_serializing_if = "InvitationRules::is_unset")]
    pub invitations: InvitationRules,
    /// A limited desk reaches a machine of a group only if these patterns match it too. `salvage` sets them where a lost
    /// policy has narrowed a group whose members must stay for the compliance policy.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub desk_groups: BTreeMap<String, Vec<String>>,
}

/// What an invitation needs.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct InvitationRules {
    second_person: Option<bool>,
}

impl InvitationRules {
    /// Whether another officer must approve every invitation that can lead to a key.
    pub fn need_second_person(&self) -> bool {
        self.second_person.unwrap_or(false)
    }

    fn is_unset(&self) -> bool {
        !self.need_second_person()
    }
}

/// The kinds of secrets that each role may reveal. An empty list closes the role.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct Kinds {
    /// For a named user of the machine.
    pub helpdesk: Vec<SecretKind>,
    /// By the key id alone.
    pub helpdesk_advanced: Vec<SecretKind>,
    /// For end users, on machines where they are on record.
    pub self_service: Vec<SecretKind>,
}

impl Default for Kinds {
    fn default() -> Self {
        Self {
            helpdesk: SecretKind::ALL.to_vec(),
            helpdesk_advanced: SecretKind::ALL.to_vec(),
            self_service: vec![
                SecretKind::BitlockerPassword,
                SecretKind::LuksRecovery,
                SecretKind::FilevaultRecovery,
            ],
        }
    }
}

/// The reasons that are accepted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Reasons {
    /// Reasons to choose from; case does not matter.
    pub listed: Vec<String>,
    /// Whether callers may write a reason of their own.
    pub free_text: bool,
    /// Fewest characters of such a reason.
    pub min_chars: usize,
}

impl Default for Reasons {
    fn default() -> Self {
        Self { listed: Vec::new(), free_text: true, min_chars: 1 }
    }
}

/// The highest numbers of reveals within an hour and a day; `None` for no limit.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RevealLimits {
    /// To one person in an hour.
    pub person_per_hour: Option<u32>,
    /// To one person in a day.
    pub person_per_day: Option<u32>,
    /// To everybody in an hour.
    pub cluster_per_hour: Option<u32>,
    /// To everybody in a day.
    pub cluster_per_day: Option<u32>,
}

/// The reveals that a second person must approve.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ApprovalRule {
    /// Keys of these machines, as patterns.
    pub machines: Vec<String>,
    /// Keys of the machines in these groups.
    pub groups: Vec<String>,
    /// The roles that may approve. Only some roles can be listed.
    pub approvers: Vec<Role>,
    /// Minutes until a request expires.
    pub expires_minutes: u32,
}

impl Default for ApprovalRule {
    fn default() -> Self {
        Self {
            machines: Vec::new(),
            groups: Vec::new(),
            approvers: vec![Role::HelpdeskAdvanced, Role::Officer],
            expires_minutes: 60,
        }
    }
}

/// What happens to reveals without a quorum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WithoutQuorum {
    /// A node that is left reveals keys by what it knows, and journals that first.
    #[default]
    Allow,
    /// As [`WithoutQuorum::Allow`], once a second person has approved it: earlier with a quorum, or at the
    /// same node.
    Approve,
    /// Nobody sees a key until a quorum answers.
    Deny,
}

/// Reads one of the two policies from JSON of at most `max_bytes`.
pub(crate) fn read<P: serde::de::DeserializeOwned>(text: &str, max_bytes: usize) -> Result<P, Invalid> {
    if text.len() > max_bytes {
        let problem = format!("The value is too long. Shorten it to at most {max_bytes} bytes.");
        return Err(Invalid::new("policy", problem));
    }
    strongroom_values::json::read("policy", "policy", text)
}

impl Policy {
    /// Reads a policy from JSON.
    ///
    /// # Errors
    /// [`Invalid`] with the path of the setting at fault.
    pub fn from_json(text: &str) -> Result<Self, Invalid> {
        let policy: Self = read(text, POLICY_MAX_BYTES)?;
        policy.check().map(|()| policy)
    }

    /// Reads a policy that a person or a program has submitted. The limit on each person's reveals must not go by omission,
    /// so a text without the setting gets [`REVEALS_PER_DAY`], unless the `replaced` policy is known to have no such limit.
    ///
    /// # Errors
    /// As [`Policy::from_json`].
    pub fn submitted(text: &str, replaced: Option<&Self>) -> Result<Self, Invalid> {
        let mut policy = Self::from_json(text)?;
        let is_omitted =
            read::<serde_json::Value>(text, POLICY_MAX_BYTES)?.pointer("/limits/person_per_day").is_none();
        if is_omitted && replaced.is_none_or(|replaced| replaced.limits.person_per_day.is_some()) {
            policy.limits.person_per_day = Some(REVEALS_PER_DAY);
        }
        Ok(policy)
    }

    /// Reads a stored policy, which was checked when it was set.
    ///
    /// # Errors
    /// [`StateError`] if it does not decode: this release is older than the one that accepted it.
    pub fn stored(text: &str) -> Result<Self, StateError> {
        serde_json::from_str(text).map_err(|error| StateError(error.into()))
    }

    /// Forgets the limits of groups that are gone, so that no later group of that name inherits one.
    pub(crate) fn drop_unused_desk_groups(&mut self) {
        self.desk_groups.retain(|name, _| self.groups.contains_key(name));
    }

    /// As JSON, with every setting written out.
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("names and numbers only, by construction")
    }

    /// Checks the bounds.
    ///
    /// # Errors
    /// [`Invalid`] with the path of the setting at fault.
    pub fn check(&self) -> Result<(), Invalid> {
        self.reasons.check()?;
        self.limits.check()?;
        self.domains.check()?;
        self.retention.check()?;
        self.users.check()?;
        if self.groups.len() > PATTERNS_MAX {
            return Err(Invalid::new(
                "policy.groups",
                format!("The list is too long. Shorten it to at most {PATTERNS_MAX} groups."),
            ));
        }
        for (name, patterns) in &self.groups {
            check_group_name("policy.groups", name)?;
            check_patterns(&format!("policy.groups.{name}"), patterns)?;
        }
        self.approval.check(&self.groups)?;
        self.desk_groups.iter().try_for_each(|(name, patterns)| {
            check_group_name("policy.desk_groups", name)?;
            check_patterns(&format!("policy.desk_groups.{name}"), patterns)
        })
    }

    /// Whether `role` may reveal a secret of `kind`.
    pub fn allows_kind(&self, role: Role, kind: SecretKind) -> bool {
        match role {
            Role::Helpdesk => self.kinds.helpdesk.contains(&kind),
            Role::HelpdeskAdvanced => self.kinds.helpdesk_advanced.contains(&kind),
            Role::SelfService => self.kinds.self_service.contains(&kind),
            _ => false,
        }
    }

    /// Whether a pattern demands a second person for this one name of a machine.
    pub fn needs_approval(&self, machine: &MachineId) -> bool {
        self.approval_patterns().any(|pattern| matches(pattern, machine))
    }

    /// Checks that `by` may approve what `person` asked for. Root on a node may approve anything.
    ///
    /// # Errors
    /// [`Refusal::Denied`] with the reason.
    pub fn may_approve(&self, by: &Identity, person: &str) -> Result<(), Refusal> {
        let role = by.role;
        let why = if role == Role::Node {
            return Ok(());
        } else if !is_second(by, person) {
            "you cannot approve your own request. Ask another approver".to_owned()
        } else if !callers::allows(role, callers::Operation::Approve)
            || !self.approval.approvers.contains(&role)
        {
            format!(
                "the policy does not list the role {role} among the approvers of key requests. `strongroom \
                 policy show` lists who can approve"
            )
        } else {
            return Ok(());
        };
        Err(Refusal::Denied(why))
    }
}

impl Reasons {
    fn check(&self) -> Result<(), Invalid> {
        if self.listed.len() > REASONS_MAX {
            return Err(Invalid::new(
                "policy.reasons.listed",
                format!("The list is too long. Shorten it to at most {REASONS_MAX} reasons."),
            ));
        }
        for (index, reason) in self.listed.iter().enumerate() {
            let well_formed = reason.trim() == reason
                && (1..=REASON_MAX_CHARS).contains(&reason.chars().count())
                && !reason.chars().any(char::is_control);
            if !well_formed {
                let expected = format!(
                    "one line of 1 to {REASON_MAX_CHARS} characters, without tabs, and without spaces at \
                     its beginning or end"
                );
                return Err(Invalid::new(format!("policy.reasons.listed[{index}]"), expected));
            }
        }
        if self.listed.is_empty() && !self.free_text {
            let expected = "Without free text and without listed reasons, nobody could give a reason. List at least \
                 one reason, or allow free text.";
            return Err(Invalid::new("policy.reasons.free_text", expected));
        }
        if !(1..=REASON_MAX_CHARS).contains(&self.min_chars) {
            return Err(Invalid::new("policy.reasons.min_chars", format!("1 to {REASON_MAX_CHARS}")));
        }
        Ok(())
    }

    /// Checks that `reason` is accepted. It may end with a [`ticket`].
    ///
    /// # Errors
    /// [`Invalid`] for the field `reason`, with the accepted ones.
    pub fn admit(&self, reason: &str) -> Result<(), Invalid> {
        let reason =
            if self.listed.iter().any(|listed| listed == reason) { reason } else { ticket::split(reason).0 };
        let folded = |text: &str| text.to_lowercase();
        if self.listed.iter().any(|listed| folded(listed) == folded(reason)) {
            return Ok(());
        }
        if self.free_text && reason.chars().count() >= self.min_chars {
            return Ok(());
        }
        let listed = self.listed.iter().map(|reason| format!("{reason:?}")).collect::<Vec<_>>().join(", ");
        let own =
            format!("The reason is too short. The policy requires at least {} characters.", self.min_chars);
        let expected = match (self.listed.is_empty(), self.free_text) {
            (true, _) => own,
            (false, true) => format!("one of {listed}, or {own}"),
            (false, false) => format!("one of {listed}"),
        };
        Err(Invalid::new("reason", expected))
    }
}

impl RevealLimits {
    fn check(&self) -> Result<(), Invalid> {
        let each = [
            ("person_per_hour", self.person_per_hour),
            ("person_per_day", self.person_per_day),
            ("cluster_per_hour", self.cluster_per_hour),
            ("cluster_per_day", self.cluster_per_day),
        ];
        for (name, limit) in each {
            if limit.is_some_and(|limit| !(1..=REVEALS_MAX).contains(&limit)) {
                let expected = format!("a number of keys from 1 to {REVEALS_MAX}. For no limit, write null");
                return Err(Invalid::new(format!("policy.limits.{name}"), expected));
            }
        }
        Ok(())
    }
}

impl ApprovalRule {
    fn check(&self, groups: &BTreeMap<String, Vec<String>>) -> Result<(), Invalid> {
        check_patterns("policy.approval.machines", &self.machines)?;
        if let Some(index) = self.groups.iter().position(|group| !groups.contains_key(group)) {
            let expected =
                "No computer group has this name. Correct the name, or add the group to policy.groups.";
            return Err(Invalid::new(format!("policy.approval.groups[{index}]"), expected));
        }
        let can = |role: &Role| callers::allows(*role, callers::Operation::Approve);
        if self.approvers.is_empty() || !self.approvers.iter().all(can) {
            let can: Vec<&str> =
                Role::ALL.iter().filter(|role| can(role)).map(|role| role.as_str()).collect();
            return Err(Invalid::new(
                "policy.approval.approvers",
                format!("The approvers must be one or more of these roles: {}.", can.join(", ")),
            ));
        }
        if !(1..=APPROVAL_MAX_MINUTES).contains(&self.expires_minutes) {
            let expected = format!("1 to {APPROVAL_MAX_MINUTES}");
            return Err(Invalid::new("policy.approval.expires_minutes", expected));
        }
        Ok(())
    }
}

pub(crate) fn check_patterns(field: &str, patterns: &[String]) -> Result<(), Invalid> {
    if patterns.len() > PATTERNS_MAX {
        return Err(Invalid::new(
            field,
            format!(
                "The list is too long. Shorten it to at most {PATTERNS_MAX} entries, for example by using the \
             wildcard *."
            ),
        ));
    }
    let check = |(index, pattern): (usize, &String)| patterns::check(&format!("{field}[{index}]"), pattern);
    patterns.iter().enumerate().try_for_each(check)
}

fn matches(pattern: &str, machine: &MachineId) -> bool {
    // Case is ignored, so that no machine escapes the rule by how its name is written.
    WildMatchPattern::<'*', '?'>::new(&pattern.to_ascii_lowercase())
        .matches(&machine.as_str().to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::identity as by;

    #[track_caller]
    fn wrong(json: &str, field: &str) -> Invalid {
        let error = Policy::from_json(json).expect_err(json);
        assert_eq!(error.field, field, "{error}");
        error
    }

    #[test]
    fn the_default_policy_is_valid_and_reads_back() {
        let policy = Policy::from_json("{}").unwrap();
        assert_eq!(policy, Policy::default());
        assert_eq!(Policy::from_json(&policy.to_json()).unwrap(), policy);
        assert_eq!(policy.without_quorum, WithoutQuorum::Allow);
    }

    #[test]
    fn an_error_names_the_path_of_the_setting() {
        wrong("", "policy");
        wrong("{} {}", "policy");
        wrong(r#"{"limits": {"person_per_hour": 0}}"#, "policy.limits.person_per_hour");
        wrong(r#"{"limits": {"person_per_hour": "many"}}"#, "policy.limits.person_per_hour");
        let unknown = wrong(r#"{"limits": {"per_week": 1}}"#, "policy.limits.per_week");
        assert!(unknown.to_string().contains("person_per_hour"), "{unknown}");
        wrong(r#"{"kinds": {"helpdesk": ["bitlocker"]}}"#, "policy.kinds.helpdesk[0]");
        wrong(r#"{"reasons": {"free_text": false}}"#, "policy.reasons.free_text");
        wrong(r#"{"reasons": {"listed": ["ok", " "]}}"#, "policy.reasons.listed[1]");
        wrong(r#"{"reasons": {"min_chars": 0}}"#, "policy.reasons.min_chars");
        wrong(r#"{"groups": {"board": ["PC-1, PC-2"]}}"#, "policy.groups.board[0]");
        wrong(r#"{"approval": {"groups": ["board"]}}"#, "policy.approval.groups[0]");
        let approvers = wrong(r#"{"approval": {"approvers": ["agent"]}}"#, "policy.approval.approvers");
        assert!(approvers.to_string().contains("helpdesk-advanced, officer"), "{approvers}");
        wrong(r#"{"approval": {"expires_minutes": 0}}"#, "policy.approval.expires_minutes");
        wrong(r#"{"users": {"lapse_days": 3651}}"#, "policy.users.lapse_days");
        wrong(r#"{"retention": {"audit_days": 29}}"#, "policy.retention.audit_days");
        wrong(r#"{"retention": {"audit_days": 36501}}"#, "policy.retention.audit_days");
        wrong(r#"{"retention": {"purge_after_days": 3651}}"#, "policy.retention.purge_after_days");
        wrong(r#"{"without_quorum": "maybe"}"#, "policy.without_quorum");
        let long = format!(r#"{{"groups": {{"{}": []}}}}"#, "a".repeat(POLICY_MAX_BYTES));
        wrong(&long, "policy");
    }

    #[test]
    fn a_reason_is_one_of_the_list_or_long_enough() {
        let reasons = Reasons { listed: vec!["Forgotten PIN".to_owned()], free_text: false, min_chars: 1 };
        assert!(reasons.admit("forgotten pin").is_ok());
        let refused = reasons.admit("because").unwrap_err();
        assert!(refused.to_string().contains("Forgotten PIN"), "{refused}");
        let free = Reasons { free_text: true, min_chars: 10, ..reasons };
        assert!(free.admit("forgotten PIN").is_ok());
        assert!(free.admit("new mainboard").is_ok());
        assert!(free.admit("ünf äöüß").is_err(), "characters are counted, not bytes");
    }

    #[test]
    fn machines_are_marked_by_name_pattern_or_group_whatever_the_case() {
        let policy = Policy::from_json(
            r#"{"groups": {"board": ["CEO-?", "CFO-*"]}, "approval": {"groups": ["board"], "machines": ["SRV-1"]}}"#,
        )
        .unwrap();
        let needs = |machine: &str| policy.needs_approval(&machine.parse().unwrap());
        assert!(needs("ceo-1") && needs("CFO-laptop") && needs("SRV-1") && needs("srv-1"));
        assert!(!needs("CEO-12") && !needs("SRV-10") && !needs("PC-CEO-1"));
        assert!(!Policy::default().needs_approval(&"SRV-1".parse().unwrap()));
    }

    #[test]
    fn nobody_approves_what_they_asked_for_themselves() {
        let policy = Policy::default();
        assert_eq!(policy.may_approve(&by(Role::Officer, "olga"), "desk1"), Ok(()));
        let own = policy.may_approve(&by(Role::HelpdeskAdvanced, "Desk1"), "desk1").unwrap_err();
        assert!(own.to_string().contains("your own request"), "another role, one person: {own}");
        policy.may_approve(&by(Role::Operator, "ops1"), "desk1").unwrap_err();
        let end_user = by(Role::SelfService, "CORP/Desk1");
        policy.may_approve(&by(Role::Officer, "desk1"), &end_user.person()).unwrap_err();
        assert_eq!(policy.may_approve(&by(Role::Officer, "olga"), &end_user.person()), Ok(()));
        let only = Policy {
            approval: ApprovalRule { approvers: vec![Role::Officer], ..ApprovalRule::default() },
            ..policy
        };
        only.may_approve(&by(Role::HelpdeskAdvanced, "desk2"), "desk1").unwrap_err();
    }
}
