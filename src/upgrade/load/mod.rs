//! The loader: makes today's rows of the [plain records](crate::old) of earlier releases. When a type of row changes, only its
//! arm in [`load_row`] has to follow.

use std::path::Path;

use rmpv::Value;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use strongroom_domain::approvals::reveal::Approval;
use strongroom_domain::approvals::switch::Control;
use strongroom_domain::approvals::{Listed, Request};
use strongroom_domain::audit::Heads;
use strongroom_domain::audit::expiry::AuditExpiry;
use strongroom_domain::backups::BackupRecord;
use strongroom_domain::callers::denial::Denial;
use strongroom_domain::cluster::lineage::Lineage;
use strongroom_domain::cluster::recipients::OfflineRecipients;
use strongroom_domain::cluster::{ClusterRecord, DepartedNode, NodeRecord, ResealRecord};
use strongroom_domain::compliance::exemptions::ExemptionTally;
use strongroom_domain::compliance::policy::CompliancePolicyRecord;
use strongroom_domain::computers::devices::enrolled::{DeviceRecord, EnrolmentKeyRecord, Namesakes};
use strongroom_domain::computers::exemption::Exemption;
use strongroom_domain::computers::names::MachineName;
use strongroom_domain::computers::reported::{ComplianceChange, HistoryIndex, LastContact};
use strongroom_domain::context::requests::RequestSlot;
use strongroom_domain::denials::DenialTally;
use strongroom_domain::directory::lookup::DirectoryRun;
use strongroom_domain::enrolment::certificates::UsedCertificates;
use strongroom_domain::import_log::ImportLog;
use strongroom_domain::import_log::limit::UserChanges;
use strongroom_domain::import_log::totals::ImportChanges;
use strongroom_domain::keys::KeyringRecord;
use strongroom_domain::keys::past::KeyPast;
use strongroom_domain::keys::sources::{KeySources, SecretRecord};
use strongroom_domain::notify::ReceiverRecord;
use strongroom_domain::people::Person;
use strongroom_domain::people::invitations::{
    InvitationRecord, KnownAuthority, NodeKeyRecord, ProfileRecord,
};
use strongroom_domain::people::leavers::{Disabled, FormerHolder};
use strongroom_domain::people::links::FormerLinks;
use strongroom_domain::people::person::PersonIndex;
use strongroom_domain::people::sessions::SessionGeneration;
use strongroom_domain::policy::PolicyRecord;
use strongroom_domain::reveals::approval::UsedApproval;
use strongroom_domain::reveals::journal::ReconciledEntry;
use strongroom_domain::reveals::many::wave::Wave;
use strongroom_domain::reveals::tallies::RevealTally;
use strongroom_domain::revocation::{ListPart, ListRecord};
use strongroom_domain::salvage::unapplied::Unapplied;
use strongroom_domain::salvage::{AwaitedPast, HandedOver, LastEnding, LastErasure};
use strongroom_domain::state::decision::Decision;
use strongroom_domain::state::features::{FeatureLevelRecord, ReviewRecord};
use strongroom_domain::state::keyed::{Keyed, KeyedRow};
use strongroom_domain::state::numbers::Numbering;
use strongroom_domain::state::rows::ONLY_ROW;
use strongroom_domain::state::{Row, Rows, Table, encode_row};
use strongroom_domain::trail::AuditRecord;
use strongroom_rows::encoding::FormatError;
use strongroom_rows::{StateError, Tables, record};
use strongroom_store::StoreError;
use strongroom_store::rewritten::{NextRow, PutRow};
use strongroom_store::view::View;
use strongroom_values::ids::Timestamp;

use crate::levels::{IndexProgress, UnfinishedReleases};
use crate::old::access::{KeyEvidence, convert_denial};
use crate::old::edit::{self, field};
use crate::old::{self};

pub(crate) use self::computers::ListedUsers;
pub use self::computers::{TABLES_WITH_KEYS, keys_in_row};

mod computers;

/// Releases after 0.2.0 kept their new tables in this one, each under its number. Under the number of an older table, they
/// kept further fields of its rows.
const HOST: u8 = 33;
const AUDIT: u8 = 9;
const POLICY: u8 = 14;

/// Whether an earlier release has stored `rows`, so that they must be [loaded] before anything can read them.
pub fn is_of_earlier_release(rows: &dyn Rows) -> Result<bool, StateError> {
    Ok(rows.value(Table::Cluster, ONLY_ROW)?.is_some_and(|cluster| old::is_old(&cluster)))
}

/// `view` with rows of today's types. Those of an earlier release are loaded into a temporary copy in the folder `scratch`. They
/// keep their feature level. Blocks.
///
/// # Errors
/// [`StoreError::State`] if a row does not decode. Otherwise as [`View::rewritten`].
pub fn loaded(view: &View, scratch: &Path) -> Result<View, StoreError> {
    load(view, scratch, Err)
}

/// As [`loaded`], for a state that may be damaged. Rows that cannot be read are left out, and the first such error is returned
/// with the rest.
pub fn loaded_in_part(view: &View, scratch: &Path) -> Result<(View, Option<StoreError>), StoreError> {
    let mut damage = None;
    let view = load(view, scratch, |error| {
        damage.get_or_insert(error);
        Ok(())
    })?;
    Ok((view, damage))
}

fn load(
    view: &View,
    scratch: &Path,
    on_damage: impl FnMut(StoreError) -> Result<(), StoreError>,
) -> Result<View, StoreError> {
    if !is_of_earlier_release(view)? {
        return Ok(view.clone());
    }
    let mut numbering = Numbering::default();
    let convert = |row: NextRow<'_>, put: PutRow<'_>| match row {
        Some((table, key, value)) => {
            load_row(view, table, key, value, &mut |table, key, value| numbering.add(table, key, value, put))
        }
        None => {
            numbering.finish(put);
            Ok(())
        }
    };
    view.rewritten(scratch, convert, on_damage)
}

/// Decodes a single row that any release may have stored. An old one lacks what only [`loaded`] can add, such as the line
/// of an audit record.
pub fn decode_row<R: Row>(value: &[u8]) -> Result<R, FormatError> {
    match old::is_old(value) {
        true => old::decode(old::type_of(R::TABLE as u8)?, value),
        false if R::TABLE.is_indexed() => record::decode_start(value),
        false => record::decode(value),
    }
}

/// Decodes a file with the keys of log entries that were cut off, which any release may have written.
pub fn cut_off_keys(content: &[u8]) -> Result<Unapplied, FormatError> {
    if old::is_old(content) { old::decode("Unapplied", content) } else { record::decode(content) }
}

/// About the bytes that loading adds to the `old` rows for the lines of their audit records.
pub(crate) fn bytes_of_lines(old: &dyn Tables) -> Result<u64, StateError> {
    /// The names of a line's fields, its time and its two hashes.
    const FRAME_BYTES: usize = 320;
    const PAGE_ROWS: usize = 256;
    let (mut bytes, mut after) = (0, None);
    while let page = old.range(AUDIT, &[], after.as_deref(), PAGE_ROWS)?
        && let Some(last) = page.last()
    {
        after = Some(decode_row::<AuditRecord>(last).map_err(unreadable(AUDIT))?.key());
        bytes += page.iter().map(|record| (FRAME_BYTES + 2 * record.len()) as u64).sum::<u64>();
    }
    Ok(bytes)
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct FurtherFields {
    denial: Option<Denial>,
    is_for_other_user: bool,
    proofs_since: Option<Timestamp>,
}

/// Takes the table, the key and the value of a row, as the rules know it.
pub(crate) type PutLoaded<'a> = &'a mut dyn FnMut(Table, &[u8], Vec<u8>);

/// Puts the rows that take the place of one of the `old` rows.
pub(crate) fn load_row(
    old: &dyn Tables,
    table: u8,
    key: &[u8],
    value: &[u8],
    put: PutLoaded<'_>,
) -> Result<(), StateError> {
    let mut row = OldRow { table, key, value, put };
    let further = || -> Result<FurtherFields, StateError> {
        let Some(value) = old.get(HOST, &[&[table], key].concat())? else {
            return Ok(FurtherFields::default());
        };
        let (_, mut fields) = hosted(&value).map_err(unreadable(HOST))?;
        field(&mut fields, "denial").into_iter().for_each(convert_denial);
        edit::read(&fields).map_err(unreadable(HOST))
    };
    match (table, key) {
        (AUDIT, _) => {
            let (denial, line) = (further()?.denial, old::audit::line(value).map_err(unreadable(table))?);
            row.changed(|row| AuditRecord { denial, copied: Some(line), ..row })
        }
        (10, _) => {
            let FurtherFields { denial, is_for_other_user, .. } = further()?;
            let policy = old
                .get(POLICY, ONLY_ROW)?
                .map(|policy| decode_row(&policy))
                .transpose()
                .map_err(unreadable(POLICY))?;
            let converted = old::replies::convert(value, (denial, is_for_other_user), policy.as_ref());
            row.add(&converted.map_err(unreadable(table))?);
            Ok(())
        }
        (13, _) => {
            let proofs_since = further()?.proofs_since;
            row.changed(|row| FeatureLevelRecord { proofs_since, ..row })
        }
        (16, _) => {
            let overruled = further()?.denial;
            row.changed(|row| Approval { overruled, ..row })
        }
        (5, _) => computers::load_computer(old, &mut row),
        (6, _) => computers::load_key(old, &mut row),
        // The further fields of the first four, and the parts of computers and of keys, which are loaded with those.
        (HOST, [AUDIT | 10 | 13 | 16 | 38, ..]) | (7 | 8 | 31 | 38, _) => Ok(()),
        (HOST, [150, ..]) | (18 | 21 | 28 | 32, _) => computers::check_part(&row),
        (HOST, [6, ..]) => row.edited(|row, key, mut past| {
            if let Some(evidence) = KeyEvidence::take(&mut past)? {
                row.add(&Keyed { key: KeyEvidence::row_key(key), row: evidence });
            }
            edit::read::<KeyPast>(&past)
        }),
        (HOST, [36, ..]) => row.same::<Keyed<Namesakes>>(),

        (HOST, [39, ..]) => row.same::<Keyed<Disabled>>(),
        (HOST, [140, ..]) => row.same::<Keyed<Decision>>(),
        (HOST, [141, ..]) => row.same::<Keyed<HandedOver>>(),
        (HOST, [142, ..]) => row.same::<Keyed<LastEnding>>(),
        (HOST, [143, ..]) => row.same::<Keyed<LastErasure>>(),
        (HOST, [160, ..]) => row.same::<Keyed<Control>>(),
        (HOST, [161, ..]) => row.same::<Keyed<UserChanges>>(),
        (HOST, [162, ..]) => row.same::<Keyed<Request>>(),
        (HOST, [163, ..]) => row.same::<Keyed<Listed>>(),
        (HOST, [164, ..]) => row.same::<Keyed<FormerLinks>>(),
        (HOST, [165, ..]) => row.same::<Keyed<Wave>>(),
        (HOST, [166, ..]) => row.edited(|_, _, mut awaited| {
            field(&mut awaited, "past").map(KeyEvidence::take).transpose()?;
            edit::read::<AwaitedPast>(&awaited)
        }),
        (HOST, [170, ..]) => row.same::<Keyed<ImportChanges>>(),
        (HOST, [171, ..]) => row.same::<Keyed<DirectoryRun>>(),
        (HOST, [172, ..]) => row.same::<Keyed<FormerHolder>>(),
        (HOST, [173, ..]) => row.edited(|_, _, _| Ok(UnfinishedReleases {})),
        (1, _) => row.same::<ClusterRecord>(),
        (2, _) => row.same::<Heads>(),
        (3, _) => row.same::<KeyringRecord>(),
        (4, _) => row.same::<NodeRecord>(),
        (11, _) => row.same::<RequestSlot>(),
        (12, _) => row.same::<DepartedNode>(),
        (POLICY, _) => row.same::<PolicyRecord>(),
        (15, _) => row.same::<RevealTally>(),
        (17, _) => row.same::<ReconciledEntry>(),
        (19, _) => row.same::<DenialTally>(),
        (20, _) => row.same::<ResealRecord>(),
        (22, _) => row.same::<ComplianceChange>(),
        (23, _) => row.same::<Exemption>(),
        (24, _) => row.same::<CompliancePolicyRecord>(),
        (25, _) => row.same::<UsedApproval>(),
        (26, _) => row.same::<LastContact>(),
        (27, _) => row.same::<HistoryIndex>(),
        (29, _) => row.same::<ExemptionTally>(),
        (30, _) => row.same::<MachineName>(),
        (HOST, []) => row.same::<ReviewRecord>(),
        (34, _) => row.same::<SessionGeneration>(),
        (35, _) => row.same::<EnrolmentKeyRecord>(),
        (36, _) => row.same::<DeviceRecord>(),
        (37, _) => row.same::<BackupRecord>(),
        (39, _) => row.same::<Person>(),
        (40, _) => row.same::<PersonIndex>(),
        (41, _) => row.same::<AuditExpiry>(),
        (42, _) => {
            let secret: SecretRecord = decode(table, "SecretRecord", value)?;
            if secret.needs_row() {
                row.add(&secret);
            }
            Ok(())
        }
        (43, _) => row.changed(|row: IndexProgress| Keyed { key: IndexProgress::KEY.to_vec(), row }),
        (44, _) => row.same::<KeySources>(),
        (45, _) => row.same::<ImportLog>(),
        (46, _) => row.same::<OfflineRecipients>(),
        (50, _) => row.same::<Lineage>(),
        (55, _) => row.same::<ListRecord>(),
        (56, _) => row.same::<ListPart>(),
        (57, _) => row.same::<UsedCertificates>(),
        (70, _) => row.same::<InvitationRecord>(),
        (71, _) => row.same::<ProfileRecord>(),
        (72, _) => row.same::<NodeKeyRecord>(),
        (73, _) => row.same::<KnownAuthority>(),
        (80, _) => row.same::<ReceiverRecord>(),
        _ => Err(StateError(format!("no release had a row like this one in table {table}").into())),
    }
}

struct OldRow<'a> {
    table: u8,
    key: &'a [u8],
    value: &'a [u8],
    put: PutLoaded<'a>,
}

impl OldRow<'_> {
    /// Loads a row whose fields have kept their names and meanings.
    fn same<R: Row>(&mut self) -> Result<(), StateError> {
        self.changed(|row: R| row)
    }

    /// Reads the plain record as a `P`, and puts the row that `change` makes of that.
    fn changed<P: DeserializeOwned, R: Row>(
        &mut self,
        change: impl FnOnce(P) -> R,
    ) -> Result<(), StateError> {
        let is_hosted = self.table == HOST && !self.key.is_empty();
        let name = if is_hosted {
            "Hosted"
        } else {
            old::type_of(self.table).map_err(|error| StateError(error.into()))?
        };
        self.add(&change(decode(self.table, name, self.value)?));
        Ok(())
    }

    /// Puts what `change` makes of the key and the plain record of a row in [`HOST`].
    fn edited<R: KeyedRow>(
        &mut self,
        change: impl FnOnce(&mut Self, &[u8], Value) -> Result<R, FormatError>,
    ) -> Result<(), StateError> {
        let (key, plain) = hosted(self.value).map_err(unreadable(HOST))?;
        let row = change(self, &key, plain).map_err(unreadable(HOST))?;
        self.add(&Keyed { key, row });
        Ok(())
    }

    fn add<R: Row>(&mut self, row: &R) {
        (self.put)(R::TABLE, &row.key(), encode_row(row));
    }
}

/// The key and the plain record of a row in [`HOST`].
fn hosted(value: &[u8]) -> Result<(Vec<u8>, Value), FormatError> {
    let mut tree = edit::tree("Hosted", value)?;
    let row = field(&mut tree, "row").map_or(Value::Nil, |row| std::mem::replace(row, Value::Nil));
    Ok((edit::read::<Keyed<Option<bool>>>(&tree)?.key, row))
}

fn decode<P: DeserializeOwned>(table: u8, name: &str, value: &[u8]) -> Result<P, StateError> {
    old::decode(name, value).map_err(unreadable(table))
}

fn unreadable(table: u8) -> impl FnOnce(FormatError) -> StateError {
    move |error| StateError(format!("a record in the old table {table} cannot be read: {error}").into())
}
