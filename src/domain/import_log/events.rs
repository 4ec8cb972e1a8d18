//! The audit events about imports.

use serde::{Deserialize, Serialize};
use strongroom_values::ids::RequestId;
use strum::VariantNames;

use crate::approvals::Listed;
use crate::audit::line::{Details, parts_of};
use crate::audit::{Event, EventKind, Facts};

/// An audit event about imports.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, VariantNames)]
#[serde(rename = "$named")]
pub enum ImportEvent {
    /// An import began.
    ImportBegun {
        /// Its id.
        import: RequestId,
    },
    /// Somebody began to undo an import. The records of what that changed follow.
    ImportUndone {
        /// Its id.
        import: RequestId,
    },
    /// An importer has changed the users of machines.
    UsersImported {
        /// The import, unless it was a single key or a report.
        import: Option<RequestId>,
        /// The changes.
        machines: Vec<Listed>,
    },
}

impl Event for ImportEvent {
    fn facts(&self) -> Facts<'_> {
        // As changes of access, the records of one import would fill that list of the evidence.
        let facts = Facts::of(EventKind::Machines);
        match self {
            Self::ImportBegun { .. } => facts,
            Self::ImportUndone { .. } => facts.ending_if(true),
            Self::UsersImported { machines, .. } => {
                facts.machine(machines.first().filter(|_| machines.len() == 1).map(|only| &only.machine))
            }
        }
    }

    fn parts(&self) -> (String, Details) {
        /// Its fields, and those within them, are declared in alphabetical order.
        #[derive(Serialize)]
        struct UsersImported<'a> {
            import: &'a Option<RequestId>,
            machines: &'a [Listed],
        }
        // This is the most common and the longest event, so its fields are declared in order instead of being sorted.
        match self {
            Self::UsersImported { import, machines } => {
                ("users-imported".to_owned(), Details::presorted(&UsersImported { import, machines }))
            }
            other => parts_of(other),
        }
    }
}
