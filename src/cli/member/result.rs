//! The result of a membership change, or of its dry run.

use serde::Serialize;
use strongroom_protocol::proto::{MemberProgress, Members};

use crate::output::table;

/// The end of a change. Scripts rely on the names.
#[derive(Serialize)]
pub(super) struct ChangeResult {
    change: &'static str,
    dry_run: bool,
    node: Option<u64>,
    /// The last step that the leader reported.
    step: String,
    before: Members,
    after: Members,
    pub(super) warnings: Vec<String>,
}

impl ChangeResult {
    pub(super) fn new(change: &'static str, dry_run: bool, last: MemberProgress) -> Self {
        let MemberProgress { step, node, before, after, warnings, .. } = last;
        let (before, after) = (before.unwrap_or_default(), after.unwrap_or_default());
        Self { change, dry_run, node: (node > 0).then_some(node), step, before, after, warnings }
    }

    /// For people.
    pub(super) fn text(&self) -> String {
        let leader =
            |members: &Members| members.leader.map_or_else(|| "none".to_owned(), |leader| leader.to_string());
        let row = |name: &str, of: &dyn Fn(&Members) -> String| {
            vec![name.to_owned(), of(&self.before), of(&self.after)]
        };
        let rows = vec![
            row("voters", &|members| ids(&members.voters)),
            row("learners", &|members| ids(&members.learners)),
            row("quorum", &|members| members.quorum.to_string()),
            row("failures tolerated", &|members| members.failure_tolerance.to_string()),
            row("leader", &leader),
        ];
        let then = if self.dry_run { "THEN" } else { "NOW" };
        let ended = if self.dry_run { "dry run, nothing was changed" } else { "done" };
        format!("{}\n{}: {ended}", table(&["", "BEFORE", then], &[], rows), self.change)
    }
}

fn ids(ids: &[u64]) -> String {
    if ids.is_empty() {
        return "none".to_owned();
    }
    ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn planned() -> ChangeResult {
        let before = Members {
            voters: vec![1, 2, 3],
            learners: vec![7],
            quorum: 2,
            failure_tolerance: 1,
            leader: Some(1),
        };
        let after = Members { voters: vec![1, 2, 3, 4], learners: vec![7], quorum: 3, ..before.clone() };
        let last = MemberProgress {
            step: "planned".into(),
            node: 4,
            before: Some(before),
            after: Some(after),
            warnings: vec!["even".into()],
            ..MemberProgress::default()
        };
        ChangeResult::new("add", true, last)
    }

    #[test]
    fn json_has_the_names_of_the_contract() {
        let expected = json!({
            "change": "add", "dry_run": true, "node": 4, "step": "planned",
            "before": {
                "voters": [1, 2, 3], "learners": [7], "quorum": 2, "failure_tolerance": 1, "leader": 1
            },
            "after": {
                "voters": [1, 2, 3, 4], "learners": [7], "quorum": 3, "failure_tolerance": 1, "leader": 1
            },
            "warnings": ["even"],
        });
        assert_eq!(serde_json::to_value(planned()).unwrap(), expected);
    }

    #[test]
    fn the_table_shows_voters_quorum_and_tolerance_before_and_after() {
        let text = planned().text();
        let line = |name: &str| text.lines().find(|line| line.starts_with(name)).unwrap().to_owned();
        assert_eq!(line("voters").split_whitespace().collect::<String>(), "voters1,2,31,2,3,4");
        assert_eq!(line("quorum").split_whitespace().collect::<Vec<_>>(), ["quorum", "2", "3"]);
        assert!(line("failures tolerated").ends_with('1'), "{text}");
        assert!(text.ends_with("add: dry run, nothing was changed"), "{text}");
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    }
}
