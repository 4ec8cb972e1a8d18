//! What the pages say about a key. The last report of its device counts more than its state.

use strongroom_protocol::proto::Key;
use strongroom_values::ids::{Timestamp, VolumeId};
use strongroom_values::secrets::SecretKind;

use super::page_request::PageRequest;
use super::texts::Text;

/// A key as the pages show it.
pub(super) trait ShownKey {
    fn is_older(&self) -> bool;
    fn is_unconfirmed(&self) -> bool;
    /// Whether a locked screen shows its id.
    fn has_id_on_screen(&self) -> bool;
    /// Whether it opens a LUKS volume. The boot prompt shows its id only if the agent's hook is installed.
    fn is_luks(&self) -> bool;
    /// Whether it is of a Linux computer or a Mac, whose users mostly have no domain.
    fn may_have_local_users(&self) -> bool;
    /// The date that its import gave it, or else the day on which it was stored.
    fn date(&self, v: &PageRequest) -> Text;
    /// What it opens, and when.
    fn purpose(&self, v: &PageRequest) -> Text;
}

impl ShownKey for Key {
    fn is_older(&self) -> bool {
        let is_gone = self.on_disk.map_or(self.state == "retired", |on_disk| !on_disk);
        // The last report may be from before the device confirmed another key.
        self.state == "withdrawn" || !self.replaced_by.is_empty() || (is_gone && !self.is_unconfirmed())
    }

    fn is_unconfirmed(&self) -> bool {
        self.state == "disputed" || (self.state == "pending" && self.on_disk != Some(true))
    }

    fn has_id_on_screen(&self) -> bool {
        super::key::has_id_on_screen(&self.kind, &self.key_id)
    }

    fn is_luks(&self) -> bool {
        self.kind == SecretKind::LuksRecovery.as_str()
    }

    fn may_have_local_users(&self) -> bool {
        self.is_luks() || self.kind == SecretKind::FilevaultRecovery.as_str()
    }

    fn date(&self, v: &PageRequest) -> Text {
        match self.made_at_ms {
            Some(at) => v.t("found.dated").date(Timestamp(at)),
            None => v.t("found.since").date(Timestamp(self.escrowed_at_ms)),
        }
    }

    fn purpose(&self, v: &PageRequest) -> Text {
        let is_named = self.volume != VolumeId::UNKNOWN;
        let text = match (self.kind.parse(), self.retired_at_ms) {
            (Ok(SecretKind::TpmOwner), _) => v.t("found.tpm"),
            (Ok(SecretKind::BitlockerPackage), _) => v.t("key.package"),
            _ if self.state == "disputed" => v.t("found.disputed"),
            _ if self.state == "withdrawn" => v.t("found.withdrawn"),
            _ if self.is_unconfirmed() => v.t("found.pending"),
            _ if !self.is_older() && is_named => v.t("found.current"),
            _ if !self.is_older() => v.t("found.current_unnamed"),
            (_, Some(at)) => v.t("found.replaced").date(Timestamp(at)),
            (_, None) => v.t("found.former"),
        };
        if is_named { text.with("disk", &self.volume) } else { text.nested("disk", &v.t("found.a_disk")) }
    }
}
