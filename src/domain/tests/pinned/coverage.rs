//! Finds the variants of `Action`, and of the enums inside it, that no recorded command has. From level 13 on, it also finds the
//! added events and rows that none has written.

use std::collections::BTreeSet;

use serde::Serialize;
use strongroom_values::deposit::Renaming;

use super::replica::ByteReplica;
use crate::access::changes::{AccessAction, MachineChange};
use crate::access::credentials::enrolment::{EnrolmentAction, EnrolmentScope};
use crate::access::credentials::invitations::{InvitationAction, Invitee, Seat};
use crate::access::credentials::source::SignInWay;
use crate::audit::AuditRecord;
use crate::audit::journal::JournalEvent;
use crate::audit::notify::NotifyAction;
use crate::cluster::recipients::RecipientChange;
use crate::command::filing::{Correction, Filing};
use crate::command::{Action, BackupAction};
use crate::compliance::ExemptionRuling;
use crate::latest::{AddedAction, AddedEvent, AnyAction};
use crate::salvage::Change;
use crate::state::features::FeatureLevel;
use crate::state::growth::Grown;
use crate::state::{RowsExt as _, Table};
use crate::testing::variants_of;

/// The released tables whose rows have gained fields at level 13, and the numbers of its new tables.
const GROWN_AT_13: [Table; 8] = [
    Table::Access,
    Table::Approval,
    Table::Audit,
    Table::Device,
    Table::FeatureLevel,
    Table::Key,
    Table::Person,
    Table::Request,
];
const NEW_AT_13: [u8; 16] = [140, 141, 142, 143, 150, 160, 161, 162, 163, 164, 165, 166, 170, 171, 172, 173];

/// What was not seen yet.
pub struct Coverage {
    /// Each with the place of its enum in the JSON of an action, a lost change or an event.
    variants: Vec<(&'static str, &'static str)>,
    /// The tables of added rows.
    tables: BTreeSet<u8>,
}

impl Coverage {
    pub fn of(level: FeatureLevel) -> Self {
        let mut tables = BTreeSet::new();
        let mut enums = vec![
            ("", variants_of::<Action>()),
            ("/Access", variants_of::<AccessAction>()),
            ("/Access/Change/1", variants_of::<MachineChange>()),
            ("/Backup", variants_of::<BackupAction>()),
            ("/ChangeRecipients/0", variants_of::<RecipientChange>()),
            ("/DecideExemption/decision", variants_of::<ExemptionRuling>()),
            ("/Enrolment", variants_of::<EnrolmentAction>()),
            ("/Enrolment/CreateKey/scope", variants_of::<EnrolmentScope>()),
            ("/Filing/0", variants_of::<Filing>()),
            ("/Filing/0/Correct", variants_of::<Correction>()),
            ("/Filing/0/ImportKeys/0/1/rename", variants_of::<Renaming>()),
            ("/Invitation", variants_of::<InvitationAction>()),
            ("/Invitation/Invite/invitee", variants_of::<Invitee>()),
            ("/Invitation/Invite/invitee/nodes/seat", variants_of::<Seat>()),
            ("/NoteSignIn/way", variants_of::<SignInWay>()),
            ("/Notify", variants_of::<NotifyAction>()),
            ("/Reconcile/what", variants_of::<JournalEvent>()),
        ];
        if level >= FeatureLevel::VERSION_0_3 {
            enums.extend([
                ("/Added", variants_of::<AddedAction>()),
                ("/change", variants_of::<Change>()),
                ("/event/Added", variants_of::<AddedEvent>()),
            ]);
            tables.extend(GROWN_AT_13.map(|table| table as u8).into_iter().chain(NEW_AT_13));
        }
        let variants = enums.iter().flat_map(|(place, names)| names.iter().map(|name| (*place, *name)));
        Self { variants: variants.filter(|(_, name)| !name.starts_with("Example")).collect(), tables }
    }

    pub fn add(&mut self, action: &AnyAction) {
        self.see(action);
        if let Grown::Added(AddedAction::SalvageChanges { changes, .. }) = action {
            changes.iter().for_each(|lost| self.see(lost));
        }
    }

    pub fn add_rows(&mut self, replica: &ByteReplica) {
        self.tables.retain(|table| !replica.added_tables.contains(table));
        let records = replica.rows::<AuditRecord>(&[], None, usize::MAX).unwrap();
        records.iter().filter(|record| record.event.released().is_none()).for_each(|record| self.see(record));
    }

    pub fn missing(&self) -> Vec<String> {
        let variants = self.variants.iter().map(|(place, name)| format!("{place}/{name}"));
        variants.chain(self.tables.iter().map(|table| format!("an added row of table {table}"))).collect()
    }

    fn see(&mut self, whole: &impl Serialize) {
        let whole = serde_json::to_value(whole).unwrap();
        self.variants.retain(|(place, name)| {
            !whole.pointer(place).is_some_and(|value| value == name || value.get(name).is_some())
        });
    }
}
