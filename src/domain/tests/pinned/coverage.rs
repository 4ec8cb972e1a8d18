//! Finds the variants of `Action`, and of the enums inside it, that no recorded command has.

use serde::Serialize;

use crate::access::changes::{AccessAction, MachineChange};
use crate::access::credential::SignInWay;
use crate::access::enrolment::{EnrolmentAction, EnrolmentScope};
use crate::access::invitations::{InvitationAction, Invitee, Seat};
use crate::audit::journal::JournalEvent;
use crate::audit::notify::NotifyAction;
use crate::cluster::recipients::RecipientChange;
use crate::command::filing::{Correction, Filing, Renaming};
use crate::command::{Action, BackupAction};
use crate::compliance::ExemptionRuling;
use crate::testing::variants_of;

/// The variants that were not seen yet, each with the place of its enum in an action as JSON.
pub struct Coverage(Vec<(&'static str, &'static str)>);

impl Coverage {
    pub fn of_level_12() -> Self {
        let enums = [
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
        Self(enums.iter().flat_map(|(place, names)| names.iter().map(|name| (*place, *name))).collect())
    }

    pub fn add(&mut self, action: &impl Serialize) {
        let action = serde_json::to_value(action).unwrap();
        self.0.retain(|(place, name)| {
            !action.pointer(place).is_some_and(|value| value == name || value.get(name).is_some())
        });
    }

    pub fn missing(&self) -> Vec<String> {
        self.0.iter().map(|(place, name)| format!("{place}/{name}")).collect()
    }
}
