use strongroom_values::digest::Canonical;

use super::{Action, Command};

/// The domain separator of the request digest, with the version of its layout. Changing it only causes retries that
/// span the upgrade to be refused.
const REQUEST_LABEL: &str = "strongroom request v1";

/// A digest of the caller and the request. It leaves out what may differ between two attempts: the time, the node that
/// received the request, and what that node generates or seals (a key id that the caller did not supply, ciphertexts,
/// the keyring).
pub(crate) fn digest(command: &Command) -> [u8; 32] {
    let canonical = Canonical::new(REQUEST_LABEL).text(&command.by.to_string());
    let canonical = match &command.action {
        Action::Initialize(initialize) => canonical.number(1).uuid(initialize.cluster.0),
        Action::Escrow(escrow) | Action::EscrowPending(escrow) => {
            let given = escrow.key_id_given.then_some(escrow.key_id);
            let is_pending = matches!(command.action, Action::EscrowPending(_));
            canonical
                .number(if is_pending { 11 } else { 2 })
                .optional_text(given)
                .text(escrow.machine.as_str())
                .text(escrow.volume.as_str())
                .text(escrow.kind.as_str())
                .bytes(&escrow.fingerprint.0)
                .number(u64::from(escrow.sealed_package.is_some()))
                .optional_text(escrow.user.as_ref())
        }
        // A journal does not say which of the two it has decided, and its entry must match the committed request.
        Action::Reveal(reveal) | Action::Escalate(reveal) => {
            canonical.number(3).uuid(reveal.key_id.0).optional_text(reveal.user.as_ref()).text(&reveal.reason)
        }
        Action::AdmitNode(admit) => canonical
            .number(4)
            .number(admit.node.id)
            .uuid(admit.node.storage)
            .text(&admit.node.peer_address)
            .text(&admit.node.api_address)
            .text(&admit.node.zone)
            .text(&admit.node.recipient),
        Action::RaiseFeatureLevel(level) => canonical.number(5).number(u64::from(level.0)),
        Action::RecoverCluster(recover) => {
            canonical.number(6).uuid(recover.cluster.0).number(recover.survivor)
        }
        Action::RemoveNode(remove) => canonical.number(7).number(remove.node),
        Action::SetPolicy(set) => canonical.number(8).text(&set.policy).number(set.replaces),
        Action::DecideApproval(decide) => canonical
            .number(9)
            .uuid(decide.approval.0)
            .number(u64::from(decide.granted) + 2 * u64::from(decide.confirms_user)),
        // The receiving node generates the data key.
        Action::RotateKeyring(_) => canonical.number(20),
        // Not remembered: the leader proposes these two, and each names the state that it is based on.
        Action::Reseal(_) => canonical.number(21),
        Action::DropDataKeys(_) => canonical.number(22),
        Action::Reconcile(entry) => canonical.number(10).bytes(&entry.hash()),
        Action::ConfirmKey(confirm) => {
            canonical.number(12).text(confirm.machine.as_str()).uuid(confirm.key_id.0)
        }
        // Not remembered: repeated reports are recognised by the stored one.
        Action::ReportCompliance(_) => canonical.number(30),
        Action::NoteContact(_) => canonical.number(31),
        Action::RequestExemption(request) => canonical
            .number(32)
            .text(request.machine.as_str())
            .text(&request.reason)
            .optional_text(request.until.map(|until| until.0)),
        Action::DecideExemption(decide) => canonical
            .number(33)
            .text(decide.machine.as_str())
            .uuid(decide.exemption.0)
            .text(decide.decision.as_str())
            .optional_text(decide.decision.until().map(|until| until.0)),
        Action::SetCompliancePolicy(set) => canonical.number(34).text(&set.policy).number(set.replaces),
        // Not remembered as a whole: each escrow is, as a request of its own.
        Action::ImportKeys(_) => canonical.number(23),
        // Not remembered: repeating it changes nothing.
        Action::ImportMachines(_) => canonical.number(24),
        // Not remembered: keys and changes that are already salvaged are recognised.
        Action::Salvage(_) | Action::HandedOverKeys(_) | Action::SalvageChanges { .. } => {
            canonical.number(25)
        }
        // Not remembered: repeating it changes nothing.
        Action::Review(_) => canonical.number(27),
        Action::SignOut(_) => canonical.number(28),
        // The node generates this request id.
        Action::NoteSignIn(_) => canonical.number(80),
        Action::Notify(action) => {
            canonical.number(81).text(&serde_json::to_string(action).expect("texts and numbers, and no I/O"))
        }
        Action::StoreList(..) | Action::StoreRevokingList(..) => canonical.number(55),
        Action::Enrolment(_) => canonical.number(29),
        Action::Invitation(_) => canonical.number(50),
        // Nodes generate these request ids, so no caller can use one twice.
        Action::Backup(_) => canonical.number(35),
        // Not remembered: repeating the command performs the next step of the expiry.
        Action::ExpireAudit => canonical.number(37),
        Action::Correct(correction) => {
            canonical.number(40).text(&serde_json::to_string(correction).expect("names and ids, and no I/O"))
        }
        Action::ChangeRecipients(change, _) => {
            canonical.number(42).text(&serde_json::to_string(change).expect("texts, and no I/O"))
        }
        Action::MoveNode(place) => canonical
            .number(160)
            .number(place.node)
            .text(&place.peer_address)
            .text(&place.api_address)
            .text(&place.zone),
        // Not remembered: the time of the report decides whether it is new.
        Action::ReportAgent { .. } => canonical.number(170),
        Action::RequireApproval(is_on) => canonical.number(180).number((*is_on).into()),
        Action::LiftBlock(name) => canonical.number(182).text(name),
        // Not remembered: repeating these changes nothing.
        Action::AskMany(_) => canonical.number(183),
        Action::JoinSources { .. } => canonical.number(185),
        Action::ImportAccounts(_) => canonical.number(186),
        Action::RevealMany(page) => {
            canonical.number(184).uuid(page.request.0).list(&page.keys, |hasher, key| hasher.uuid(key.0))
        }
        Action::Access(action) => {
            canonical.number(36).text(&serde_json::to_string(action).expect("names and ids, and no I/O"))
        }
    };
    canonical.sha256()
}
