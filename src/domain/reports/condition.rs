//! The conditions by which lists of machines can be filtered.

use strongroom_values::named;

use super::Bundle;

/// A fact about a machine that is independent of its compliance. Lists can be filtered by it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Condition {
    /// It is reported lost or stolen.
    Lost,
    /// It is retired, and so excluded from the compliance totals.
    Retired,
    /// It is in service, and must still rotate a key.
    RotationDue,
}

named!(Condition, "condition":
    Lost = "lost",
    Retired = "retired",
    RotationDue = "rotation-due",
);

impl Condition {
    /// Whether the machine of `bundle` is in this condition now.
    pub(super) fn holds_for(self, bundle: &Bundle) -> bool {
        let life = &bundle.machine.access.life;
        let is_retired = life.retirement().is_some();
        match self {
            Self::Lost => life.loss.is_some(),
            Self::Retired => is_retired,
            Self::RotationDue => !is_retired && bundle.machine.rotation_owed_since.is_some(),
        }
    }
}
