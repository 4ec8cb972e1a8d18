//! The facts about a machine at the time of a report. `past` is that time, or `None` for the present. A result of `None` means
//! that the fact is no longer known.

use std::borrow::Cow;

use strongroom_values::ids::Timestamp;
use strongroom_values::tally::DAY_MS;

use super::Bundle;
use crate::computers::concerns::Concerns;
use crate::computers::devices::Sender;
use crate::computers::devices::agent_record::OtherReport;
use crate::computers::exemption::Exemption;
use crate::computers::past::{Fact, FactKind, Users};
use crate::policy::patterns::{PatternTargets, units};

/// The value in the variant `$kind` of the former fact, or else `$present`.
macro_rules! fact {
    ($bundle:expr, $kind:ident, $past:expr, |$former:ident| $value:expr, $present:expr) => {
        match $bundle.past.at(FactKind::$kind, $past).map(|row| &row.fact) {
            None => Some($present),
            Some(Some(Fact::$kind($former))) => Some($value),
            Some(_) => None,
        }
    };
}

impl Bundle {
    /// Its users; nobody if they are not known.
    pub(super) fn users_at(&self, past: Option<Timestamp>) -> Users {
        // A late report may cover a time before the cluster knew the machine, and so before it knew any user.
        if past.is_some_and(|past| past < self.machine.first_seen) {
            return Users::default();
        }
        fact!(self, Users, past, |users| users.clone(), Users::of(&self.machine.access)).unwrap_or_default()
    }

    /// What decides about its groups.
    pub(super) fn targets_at(&self, past: Option<Timestamp>) -> Option<PatternTargets> {
        let present = self.machine.targets();
        Some(PatternTargets {
            machine_names: fact!(self, Names, past, |names| names.clone(), present.machine_names)?,
            units: fact!(self, Unit, past, |unit| units(unit), present.units)?,
            user_names: Vec::new(),
        })
    }

    pub(super) fn sender_at(&self, past: Option<Timestamp>) -> Option<Sender> {
        fact!(self, Sender, past, |sender| *sender, self.machine.access.sender)
    }

    pub(super) fn has_own_agent_at(&self, past: Option<Timestamp>) -> Option<bool> {
        let present = self.machine.report.as_ref().is_some_and(|record| record.report.is_from_own_agent());
        fact!(self, OwnAgent, past, |is_own| *is_own, present)
    }

    /// Whether its report came from an unverified device.
    pub(super) fn is_doubted_at(&self, past: Option<Timestamp>) -> Option<bool> {
        let doubt = fact!(
            self,
            Doubt,
            past,
            |doubt| Some(*doubt),
            self.machine.agent.as_ref().and_then(|own| own.doubt)
        )?;
        Some(doubt.is_some_and(|doubt| past.map_or(doubt.until.is_none(), |past| doubt.covers(past))))
    }

    /// The last reports of its other devices.
    pub(super) fn other_reports_at(&self, past: Option<Timestamp>) -> Option<Vec<&OtherReport>> {
        let present = self.machine.agent.as_ref().map_or(&[][..], |own| &own.other_reports);
        let reports = fact!(self, OtherReports, past, |reports| &reports[..], present)?;
        let is_by_then =
            |other: &&OtherReport| past.is_none_or(|past| other.at.0 / DAY_MS <= past.0 / DAY_MS);
        Some(reports.iter().filter(is_by_then).collect())
    }

    pub(super) fn concerns_at(&self, past: Option<Timestamp>) -> Option<Cow<'_, Concerns>> {
        if past.is_some_and(|past| past < self.machine.first_seen) {
            return Some(Cow::default());
        }
        fact!(
            self,
            Concerns,
            past,
            |own| Cow::Borrowed(&**own),
            Cow::Owned(Concerns::of(&self.machine, &self.keys))
        )
    }

    pub(super) fn exemption_at(&self, past: Option<Timestamp>) -> Option<&Exemption> {
        self.past.exemption(self.exemption.as_ref(), past)
    }

    /// A loss counts from the date that the officer gave, even if it was reported later.
    pub(super) fn is_lost_at(&self, past: Option<Timestamp>) -> bool {
        let present = self.machine.access.life.loss.as_ref();
        let Some(past) = past else { return present.is_some() };
        present.is_some_and(|loss| loss.at <= past)
            || self.past.losses().any(|(loss, until)| (loss.at..until).contains(&past))
    }

    pub(super) fn is_retired_at(&self, past: Option<Timestamp>) -> bool {
        let life = &self.machine.access.life;
        let Some(past) = past else { return life.retirement().is_some() };
        self.past.retirements().chain(&life.retirements).any(|retirement| retirement.covers(past))
    }
}
