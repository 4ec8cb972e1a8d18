//! A command and its answer, and how they are stored.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use strongroom_values::certificates::ListHeading;
use strongroom_values::ids::{Identity, NodeId, RequestId, Role, Timestamp};

use super::filing::SealedCopy;
use super::{Action, Reply, Reveal, SalvagedKey};
use crate::access::approvals::many::{AskMany, RevealMany};
use crate::access::credentials::latest::{Credential, Source};
use crate::access::credentials::revocation::ListPart;
use crate::access::credentials::source;
use crate::access::matching::sources::SourceLink;
use crate::access::people::accounts::ImportedAccount;
use crate::access::records::denial::Denial;
use crate::access::records::listings::DeviceFact;
use crate::compliance::latest::AgentReport;
use crate::machines::reported::MachineReport;
use crate::salvage::LostChange;
use crate::state::growth::{Grown, WithFields};

/// One replicated command. Everything that varies (time, ids, nonces) is drawn before it is proposed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Command {
    /// The id of the request, the same for every retry. All commands of one import have the same.
    pub request: RequestId,
    /// The proposer's clock. Time never goes back in apply: an earlier stamp counts as the last one applied.
    pub at: Timestamp,
    /// The caller, as authenticated by the node that received the request.
    pub by: Identity,
    /// That node, and the caller's address and credential.
    pub source: Source,
    /// What the command does.
    pub action: AnyAction,
}

/// What a command does.
pub type AnyAction = Grown<Action, AddedAction>;

/// The actions of releases after 0.2.0. No match on it has a catch-all arm, so the compiler finds every place that must
/// know a new one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub enum AddedAction {
    /// Records the addresses and the zone that a member has announced.
    MoveNode(NodePlace),
    /// As [`Action::Salvage`], within the quota of old nodes.
    HandedOverKeys(Vec<SalvagedKey>),
    /// Repeat changes that the cluster has lost. At most [`CHANGES_PER_ENTRY_MAX`](crate::salvage::CHANGES_PER_ENTRY_MAX).
    SalvageChanges {
        /// The changes, the oldest first.
        changes: Vec<LostChange>,
        /// Whether they count against the quota of old nodes.
        is_handed_over: bool,
    },
    /// As [`Action::ReportCompliance`] for one report, with what its agent says of its own work.
    ReportAgent {
        /// The report.
        report: Box<MachineReport>,
        /// What the agent says.
        own: AgentReport,
    },
    /// Switch two-person control on or off.
    RequireApproval(bool),
    /// As [`Action::Reveal`], but a denial that a second person can overrule becomes a request for approval.
    Escalate(Reveal),
    /// Let the person with this name ask again, who was denied too often.
    LiftBlock(String),
    /// Ask a second person for the keys of many machines.
    AskMany(AskMany),
    /// Show a page of those keys.
    RevealMany(RevealMany),
    /// Join keys and machines of imports by their source's id of the machine.
    JoinSources {
        /// The rows that have such an id.
        links: Vec<SourceLink>,
        /// What they say about Entra's devices.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        facts: Vec<DeviceFact>,
        /// The keys that move, sealed for their next machines.
        sealings: Vec<SealedCopy>,
    },
    /// Link the names of people, and note whose accounts are disabled.
    ImportAccounts(Vec<ImportedAccount>),
    /// As [`Action::StoreList`], for a list that may newly revoke a person. Its last part takes back all open grants.
    StoreRevokingList(ListHeading, ListPart),
    /// Audits an example of an added event.
    #[cfg(test)]
    Example(strongroom_values::ids::MachineId),
}

/// Where a node runs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodePlace {
    /// The node.
    pub node: NodeId,
    /// Host and port of its peer service.
    pub peer_address: String,
    /// Host and port of its API.
    pub api_address: String,
    /// Its site or availability zone.
    pub zone: String,
}

/// The answer of apply to a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "WithFields<Reply, AnswerFields>", into = "WithFields<Reply, AnswerFields>")]
pub struct Answer {
    /// The outcome.
    pub reply: Reply,
    /// The rule behind a denial. With the reply of an import, it says that some changes are left out.
    pub denial: Option<Denial>,
}

/// A command as a node forwards it to the leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredCommand<'a> {
    request: RequestId,
    /// The leader replaces a stamp from the future.
    pub at: Timestamp,
    by: Cow<'a, Identity>,
    source: source::Source,
    action: WithFields<Cow<'a, AnyAction>, CommandFields>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CommandFields {
    credential: Credential,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct AnswerFields {
    #[serde(skip_serializing_if = "Option::is_none")]
    denial: Option<Denial>,
}

impl Command {
    /// The form in which the command is encoded.
    pub fn stored(&self) -> StoredCommand<'_> {
        let Self { request, at, by, source, action } = self;
        let Source { node, address, credential } = source.clone();
        let source = source::Source { node, address };
        let fields = (credential != Credential::Unstated).then_some(CommandFields { credential });
        let action = WithFields { value: Cow::Borrowed(action), fields };
        StoredCommand { request: *request, at: *at, by: Cow::Borrowed(by), source, action }
    }

    /// This command with the sealings that apply has asked for.
    #[must_use]
    pub fn with_sealings(self, sealings: Vec<SealedCopy>) -> Self {
        match self.action {
            Grown::Released(action) => Self { action: action.with_sealings(sealings).into(), ..self },
            Grown::Added(ref added) => match *added {
                AddedAction::MoveNode(_) | AddedAction::ReportAgent { .. } => self,
                AddedAction::HandedOverKeys(_) | AddedAction::SalvageChanges { .. } => self,
                AddedAction::RequireApproval(_) | AddedAction::Escalate(_) | AddedAction::LiftBlock(_) => {
                    self
                }
                AddedAction::AskMany(_) | AddedAction::RevealMany(_) => self,
                AddedAction::JoinSources { ref links, ref facts, .. } => Self {
                    action: Grown::Added(AddedAction::JoinSources {
                        links: links.clone(),
                        facts: facts.clone(),
                        sealings,
                    }),
                    ..self
                },
                AddedAction::ImportAccounts(_) | AddedAction::StoreRevokingList(..) => self,
                #[cfg(test)]
                AddedAction::Example(_) => self,
            },
        }
    }

    /// Whether the caller may be a device that chose its own name, and the command does not say if it is. An enrolment
    /// and an invitation bring their own proof, and a sign-in is about no machine.
    pub fn lacks_credential(&self) -> bool {
        self.source.credential == Credential::Unstated
            && matches!(self.by.role, Role::Agent | Role::Importer)
            && !matches!(
                self.action.released(),
                Some(Action::Enrolment(_) | Action::Invitation(_) | Action::NoteSignIn(_))
            )
    }
}

impl<'a> From<&'a Command> for Cow<'a, Command> {
    fn from(command: &'a Command) -> Self {
        Self::Borrowed(command)
    }
}

impl StoredCommand<'_> {
    /// The command.
    pub fn into_command(self) -> Command {
        let Self { request, at, by, source, action: WithFields { value, fields } } = self;
        let credential = fields.map_or(Credential::Unstated, |fields| fields.credential);
        let source = Source::new(source.node, source.address).with(credential);
        Command { request, at, by: by.into_owned(), source, action: value.into_owned() }
    }
}

impl AnyAction {
    /// As [`Action::is_routine`].
    pub fn is_routine(&self) -> bool {
        match self {
            Self::Released(action) => action.is_routine(),
            Self::Added(added) => match *added {
                AddedAction::MoveNode(_) | AddedAction::StoreRevokingList(..) => false,
                AddedAction::ReportAgent { .. } | AddedAction::ImportAccounts(_) => true,
                AddedAction::HandedOverKeys(_) | AddedAction::SalvageChanges { .. } => false,
                AddedAction::RequireApproval(_) | AddedAction::Escalate(_) | AddedAction::LiftBlock(_) => {
                    false
                }
                AddedAction::AskMany(_) | AddedAction::RevealMany(_) => false,
                AddedAction::JoinSources { .. } => true,
                #[cfg(test)]
                AddedAction::Example(_) => false,
            },
        }
    }

    /// The name, for logs.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Released(action) => action.kind(),
            Self::Added(added) => match *added {
                AddedAction::MoveNode(_) => "move-node",
                AddedAction::ReportAgent { .. } => "report-agent",
                AddedAction::HandedOverKeys(_) => "handed-over-keys",
                AddedAction::SalvageChanges { .. } => "salvage-changes",
                AddedAction::RequireApproval(_) => "require-approval",
                AddedAction::Escalate(_) => "escalate",
                AddedAction::LiftBlock(_) => "lift-block",
                AddedAction::AskMany(_) => "ask-many",
                AddedAction::RevealMany(_) => "reveal-many",
                AddedAction::JoinSources { .. } => "join-sources",
                AddedAction::ImportAccounts(_) => "import-accounts",
                AddedAction::StoreRevokingList(..) => "store-revoking-list",
                #[cfg(test)]
                AddedAction::Example(_) => "example",
            },
        }
    }
}

impl From<WithFields<Reply, AnswerFields>> for Answer {
    fn from(stored: WithFields<Reply, AnswerFields>) -> Self {
        let AnswerFields { denial } = stored.fields.unwrap_or_default();
        Self { reply: stored.value, denial }
    }
}

impl From<Answer> for WithFields<Reply, AnswerFields> {
    fn from(Answer { reply, denial }: Answer) -> Self {
        let fields = Some(AnswerFields { denial }).filter(|fields| *fields != AnswerFields::default());
        Self { value: reply, fields }
    }
}
