//! The keys and changes in [what is left](crate::disk::remains) of a disk, or in backups. `strongroom salvage` and an old
//! node that hands over both read through this, so the node leaves nothing behind that the command would find.

use strongroom_domain::cluster::{self, ClusterRecord};
use strongroom_domain::keys::KeyRecord;
use strongroom_domain::keys::sealer::Resealed;
use strongroom_domain::salvage::keys::{OpenedKey, SalvagedKey, salvaged};
use strongroom_domain::salvage::{Change, ChangeReader, LostChange, need_of_logged, needs_of};
use strongroom_domain::state::features::{self, FeatureLevel};
use strongroom_domain::state::{Rows, StateError};
use strongroom_domain::{audit, computers};
use strongroom_protocol::tls::fingerprint;

use super::keyrings::{Keyrings, OpenKeyring};
use super::loose_keys::LooseKeys;
use crate::disk::remains::Remains;
use crate::raft::{NodeError, StopReason};
use crate::seal::{Keyring, Part, SealError, context_of};

/// Keys in one page.
const PAGE: usize = 256;

/// The keys on a disk, and the keyrings that open them.
pub(crate) struct Disk {
    pub remains: Remains,
    pub keyrings: Keyrings,
    pub loose_keys: LooseKeys,
    pub cluster: Option<ClusterRecord>,
}

impl Disk {
    /// Opens the keyrings of `remains`. The inner error is what could not be read, if no keyring is left. Blocks.
    pub fn open(mut remains: Remains, opener: OpenKeyring) -> Result<Result<Self, Vec<String>>, NodeError> {
        let level = features::feature_level(&remains.state)?;
        if level > FeatureLevel::SUPPORTED {
            return Err(StopReason::FeatureLevel { level, supported: FeatureLevel::SUPPORTED }.into());
        }
        let latest = remains.beyond_gaps.as_ref().unwrap_or(&remains.state);
        let (mut cluster, current) = (cluster::cluster(latest)?, cluster::keyring(latest)?);
        if let Some(error) =
            remains.beyond_gaps.iter().flat_map(|rows| ChangeReader::all(rows)).find_map(Result::err)
        {
            let why = "some revocations and reveals in the log refer to entries that are missing";
            remains.unread.push(format!("{why}, and cannot be read: {error}"));
        }
        let mut others =
            [&remains.unapplied.keyrings[..], &remains.damaged.keyrings, &remains.fragments.keyrings]
                .concat();
        others.extend(cluster::keyring(&remains.state)?);
        for other in remains.other_states() {
            cluster = cluster.or(cluster::cluster(other)?);
            others.extend(cluster::keyring(other)?);
        }
        let cluster = cluster.or_else(|| remains.fragments.cluster.clone());
        // An identity that was taken off the keyring stays out while the keyring in use is readable.
        let is_final = current.is_some() && !remains.lacks_entries;
        let Some(keyrings) = Keyrings::open(current, others, opener, is_final)? else {
            return Ok(Err(remains.unread));
        };
        let loose_keys = LooseKeys::collect(&mut remains, &keyrings)?;
        Ok(Ok(Self { remains, keyrings, loose_keys, cluster }))
    }

    /// All keys, page by page: those of the newest state, then those that only other files have.
    pub fn pages(&self) -> impl Iterator<Item = Result<Vec<KeyRecord>, NodeError>> {
        let mut loose_keys = self.loose_keys.keys().cloned();
        let loose_keys = std::iter::repeat_with(move || loose_keys.by_ref().take(PAGE).collect::<Vec<_>>());
        pages(&self.remains.state)
            .map(|page| Ok(page?))
            .chain(loose_keys.take_while(|page| !page.is_empty()).map(Ok))
    }

    /// `key` with what is known of it.
    pub fn found(&self, key: KeyRecord) -> Result<SalvagedKey, StateError> {
        self.loose_keys.found(&key).cloned().map_or_else(|| salvaged(&self.remains.state, key), Ok)
    }

    /// As [`Disk::found`], sealed under the newest keyring. A key that does not open stays as it is: the cluster may have it.
    pub fn under_newest(&self, key: KeyRecord) -> Result<SalvagedKey, StateError> {
        let (mut found, newest) = (self.found(key)?, self.keyrings.newest());
        let key = &mut found.key;
        if let Ok((_, keyring)) = self.keyrings.open_key(key)
            && !std::ptr::eq(keyring, newest)
            && let Ok(Resealed { sealed, sealed_package }) = newest.seal_for(keyring, key, &key.place())
        {
            (key.sealed, key.sealed_package) = (sealed, sealed_package);
        }
        Ok(found)
    }

    /// What must reach the cluster before `keys`.
    pub fn needs_of<'k>(
        &self,
        keys: impl Iterator<Item = &'k KeyRecord> + Clone,
    ) -> Result<Vec<LostChange>, StateError> {
        let mut needs = needs_of(&self.remains.state, keys.clone())?;
        for other in self.remains.other_states() {
            needs.extend(needs_of(other, keys.clone())?);
        }
        // Where this fails, the keys must still get through.
        needs.extend(self.remains.beyond_gaps.iter().flat_map(|rows| needs_of(rows, keys.clone())).flatten());
        for key in keys.filter(|key| self.loose_keys.is_only_in_log(key)) {
            needs.extend(need_of_logged(&self.remains.state, key)?);
        }
        Ok(needs)
    }

    /// All changes, page by page: that of the CA, those of each state, then those of cut-off entries and the journal.
    pub fn changes(&self) -> impl Iterator<Item = Result<Vec<LostChange>, NodeError>> {
        let Self { remains, .. } = self;
        let of_others = remains.other_states().flat_map(ChangeReader::all);
        // An error among these was reported when the disk was opened.
        let beyond_gaps =
            remains.beyond_gaps.iter().flat_map(|rows| ChangeReader::all(rows)).take_while(Result::is_ok);
        let of_states = beyond_gaps.chain(ChangeReader::all(&remains.state)).chain(of_others);
        let pages = of_states.map(|page| Ok(page?)).chain([Ok(remains.changes.clone())]);
        [self.change_of_authority()].into_iter().chain(pages)
    }

    fn change_of_authority(&self) -> Result<Vec<LostChange>, NodeError> {
        let Some(authority) = self.keyrings.newest().authority() else { return Ok(Vec::new()) };
        let at = audit::heads(&self.remains.state)?.last_stamp;
        let change = authority.descent().map_err(SealError::from)?.map(|[certificate, descent]| {
            Change::AuthorityChanged { fingerprint: fingerprint(&certificate), descent }
        });
        Ok(Vec::from_iter(change.map(|change| LostChange {
            origin: None,
            at,
            by: None,
            change,
            first_seen: None,
        })))
    }
}

/// The keys of `rows` in the order of ids, page by page. It ends after an error.
pub(super) fn pages(rows: &dyn Rows) -> impl Iterator<Item = Result<Vec<KeyRecord>, StateError>> {
    let mut next = Some(None);
    std::iter::from_fn(move || match computers::keys_after(rows, next.take()?, PAGE) {
        Ok(page) => {
            next = Some(Some(page.last()?.id));
            Some(Ok(page))
        }
        Err(error) => Some(Err(error)),
    })
}

/// Opens `key` and its package.
pub fn open_key(keyring: &Keyring, key: &KeyRecord) -> Result<OpenedKey, SealError> {
    let secret = keyring.open_sealed(&context_of(key, Part::Secret), &key.sealed)?;
    let package = key.sealed_package.as_ref();
    let package = package.map(|sealed| keyring.open_sealed(&context_of(key, Part::Package), sealed));
    Ok(OpenedKey { secret, package: package.transpose()? })
}
