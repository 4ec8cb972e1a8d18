//! The problems of the fleet, as the entries of "Needs attention" and as the options of the list's filter.

use strongroom_domain::reports::Condition;
use strongroom_values::order::Order as _;
use strongroom_values::words::{ReasonKind, Status};

use crate::web::form_encoded;
use crate::web::oversight::fleet::FleetAnswer;
use crate::web::pages::page_request::PageRequest;
use crate::web::pages::texts::Text;

/// The parameters that the filter of the list sets, in the order in which a [`Subset`] has them.
const PARAMETERS: [&str; 8] = ["finding", "reason", "status", "error", "condition", "model", "user", "name"];
/// These reasons are not offered on their own: "Needs attention" has them under another name.
const REASONS_ELSEWHERE: [ReasonKind; 4] =
    [ReasonKind::NotEncrypted, ReasonKind::ProtectionOff, ReasonKind::RecoveryKeyMissing, ReasonKind::Stale];

/// Some of the computers.
#[derive(Clone)]
pub(super) struct Subset {
    /// The query of the URL that lists them. It is also the value of their option in the filter.
    pub query: String,
    pub title: Text,
}

/// An entry of "Needs attention".
pub(super) struct Problem {
    pub subset: Subset,
    pub machines: u64,
    /// Its class in the style sheet.
    pub class: &'static str,
    /// Why it matters. The page shows this above the problem's list.
    pub why: Text,
}

impl Subset {
    pub fn new(parameters: &[(&str, &str)], title: Text) -> Self {
        Self { query: form_encoded(parameters), title }
    }

    /// The subset that the request asks for; `None` for all computers.
    pub fn requested(v: &PageRequest) -> Option<Self> {
        let given = PARAMETERS.map(|name| (name, v.echo(name)));
        let given = Vec::from_iter(given.into_iter().filter(|(_, value)| !value.is_empty()));
        let words = |(name, value): &(&str, &str)| match *name {
            "status" | "finding" | "reason" => {
                value.split(',').map(|one| v.reader().word(name, one)).collect::<Vec<_>>().join(", ")
            }
            _ => (*value).to_owned(),
        };
        let title = Text::quote(given.iter().map(words).collect::<Vec<_>>().join(" · "));
        (!given.is_empty()).then(|| Self::new(&given, title))
    }

    /// The parameters in the value of an option. The value comes from the browser, so anything else is dropped.
    pub fn checked_query(option: &str) -> String {
        let known =
            form_urlencoded::parse(option.as_bytes()).filter(|(name, _)| PARAMETERS.contains(&&**name));
        form_urlencoded::Serializer::new(String::new()).extend_pairs(known).finish()
    }

    pub fn in_condition(v: &PageRequest, condition: Condition) -> Self {
        let title = match condition {
            Condition::Lost => v.t("history.lost"),
            Condition::Retired => v.t("history.retired"),
            Condition::RotationDue => v.t("many.rotations"),
        };
        Self::new(&[("condition", condition.as_str())], title)
    }

    /// One for each policy violation that is not an entry of "Needs attention".
    pub fn by_reason(v: &PageRequest) -> Vec<Self> {
        let reasons = ReasonKind::ALL.into_iter().filter(|kind| !REASONS_ELSEWHERE.contains(kind));
        reasons.map(|kind| Self::new(&[("reason", kind.as_str())], v.word("reason", kind))).collect()
    }
}

impl Problem {
    /// The problems that at least one computer has. What can lose data comes first, then what leaves it unprotected. The
    /// statuses come last, so that every computer that is not known to be compliant is in some entry.
    ///
    /// A rotation is due after every recovery, so that is listed only `after_bulk_reveal`.
    pub fn all_in(v: &PageRequest, fleet: &FleetAnswer, after_bulk_reveal: bool) -> Vec<Self> {
        let rotations = after_bulk_reveal.then(|| Self {
            subset: Subset::in_condition(v, Condition::RotationDue),
            machines: fleet.count_in(Condition::RotationDue),
            class: "warn",
            why: v.t("many.rotations_why"),
        });
        let findings = fleet.findings.iter().map(|found| {
            let title = match (v.word("finding", found.finding), found.after_days) {
                (finding, None) => finding,
                (finding, Some(1)) => v.t("fleet.for_a_day").nested("finding", &finding),
                (finding, Some(days)) => v.t("fleet.for_days").nested("finding", &finding).with("days", days),
            };
            Self {
                subset: Subset::new(&[("finding", found.finding.as_str())], title),
                machines: found.machines,
                class: v.finding_class(found.finding),
                why: v.word("finding_why", found.finding),
            }
        });
        let errors = fleet.errors.iter().map(|error| Self {
            subset: Subset::new(&[("error", &error.text)], Text::quote(&error.text)),
            machines: error.machines,
            class: "bad",
            why: v.t(if fleet.partly_counted { "problems.agent_says_partly" } else { "problems.agent_says" }),
        });
        let unprotected = fleet.unprotected.iter().map(|(reason, machines)| Self {
            subset: Subset::new(
                &[("reason", reason.as_str()), ("status", Status::NonCompliant.as_str())],
                v.word("reason", reason),
            ),
            machines: *machines,
            class: "bad",
            why: v.word("reason_why", reason),
        });
        let statuses = [
            (Status::NonCompliant, "warn", "problems.why_non_compliant"),
            (Status::Unknown, "none", "problems.why_unknown"),
            (Status::NotEnforced, "none", "problems.why_not_enforced"),
        ];
        let statuses = statuses.map(|(status, class, why)| Self {
            subset: Subset::new(&[("status", status.as_str())], v.word("status", status)),
            machines: fleet.course.last().and_then(|now| now.machines.get(&status)).copied().unwrap_or(0),
            class,
            why: v.t(why),
        });
        let all = rotations.into_iter().chain(findings).chain(errors).chain(unprotected).chain(statuses);
        let mut all = Vec::from_iter(all.filter(|problem| problem.machines > 0));
        all.order_by_key(|problem| problem.class != "bad");
        all
    }
}
