//! The saved [census](strongroom_domain::reports::kept). After a start, a node judges only the machines that have
//! changed since. A file of another release or cluster, or a damaged one, is not read: the node then counts all machines.
//!
//! It has records by [`format`](mod@format), each behind its length: what wrote it, the keeper, its segments. Then comes a
//! length of 0, and the SHA-256 of all that.

use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use aws_lc_rs::digest::{Context, SHA256};
use serde::de::DeserializeOwned;
use strongroom_domain::reports::kept::CensusKeeper;
use strongroom_store::changed::Bookmark;
use strongroom_store::directory::free_bytes;
use strongroom_store::snapshot::write::HashedFile;
use strongroom_store::spool::SpoolLimits;
use strongroom_store::{StoreError, format};
use strongroom_values::ids::ClusterId;

/// Tells apart the builds of one version whose censuses differ.
const LAYOUT: u32 = 3;

/// A keeper, and the state up to which it has been told of the changes.
pub type SavedCensus = (CensusKeeper, Bookmark);

/// The file of a data directory.
#[derive(Debug, Clone)]
pub struct CensusFile(pub PathBuf);

impl CensusFile {
    /// Replaces the file. If that fails, the old one is removed: it may name machines and people that were erased. Blocks.
    ///
    /// # Errors
    /// [`StoreError::SpoolFull`] if the log needs the disk more; [`StoreError::Io`].
    pub fn save(&self, cluster: ClusterId, census: &SavedCensus) -> Result<(), StoreError> {
        let (path, unfinished) = (&self.0, self.unfinished());
        let save = || {
            if free_bytes(path.parent().unwrap_or(path))? < SpoolLimits::default().free_min_bytes {
                return Err(StoreError::SpoolFull(
                    "the disk is nearly full. Free some disk space".to_owned(),
                ));
            }
            write(&unfinished, cluster, census)?;
            fs::rename(&unfinished, path).map_err(StoreError::io("replacing", path))
        };
        save().inspect_err(|_| drop([path, &unfinished].map(fs::remove_file)))
    }

    fn unfinished(&self) -> PathBuf {
        self.0.with_extension("tmp")
    }

    /// The saved census of `cluster`. Also removes what a crash has left of the next one. Blocks.
    ///
    /// # Errors
    /// If there is none that this release can read.
    pub fn load(&self, cluster: ClusterId) -> io::Result<SavedCensus> {
        drop(fs::remove_file(self.unfinished()));
        let mut records = Records { file: BufReader::new(File::open(&self.0)?), hash: Context::new(&SHA256) };
        if records.next()? != Some(writer(cluster)) {
            return Err(io::Error::other(
                "the saved report index is from another release or cluster, so it will be rebuilt",
            ));
        }
        let (keeper, bookmark): SavedCensus = records.next()?.ok_or(io::ErrorKind::UnexpectedEof)?;
        let mut segments = Vec::new();
        while let Some(segment) = records.next()? {
            segments.push(Arc::new(segment));
        }
        let mut hash = [0; 32];
        records.file.read_exact(&mut hash)?;
        if records.hash.finish().as_ref() != hash {
            return Err(io::Error::other(
                "the saved report index has a wrong checksum, so it will be rebuilt",
            ));
        }
        Ok((keeper.resume(segments), bookmark))
    }
}

fn writer(cluster: ClusterId) -> (String, ClusterId) {
    (format!("{}, layout {LAYOUT}", env!("CARGO_PKG_VERSION")), cluster)
}

fn write(path: &Path, cluster: ClusterId, census: &SavedCensus) -> Result<(), StoreError> {
    let mut file = HashedFile::create(path)?;
    let segments =
        census.0.census().segments.iter().map(|segment| format::encode(&*segment.without_former_names()));
    for record in [format::encode(&writer(cluster)), format::encode(census)].into_iter().chain(segments) {
        file.write_length(record.len())?;
        file.write(&record)?;
    }
    file.write_length(0)?;
    file.finish()
}

struct Records {
    file: BufReader<File>,
    hash: Context,
}

impl Records {
    fn next<T: DeserializeOwned>(&mut self) -> io::Result<Option<T>> {
        let length = format::read_length(&mut self.file, format::VALUE_MAX_BYTES)?;
        let record = format::read_bytes(&mut self.file, length)?;
        self.hash.update(&(length as u32).to_le_bytes());
        self.hash.update(&record);
        (length > 0).then(|| format::decode(&record).map_err(io::Error::other)).transpose()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_domain::callers::scope::Scope;
    use strongroom_domain::computers::Computer;
    use strongroom_domain::reports::MachineFilter;
    use strongroom_domain::reports::census::LineOrder;
    use strongroom_domain::reports::kept::KeptCensus;
    use strongroom_domain::state::StateExt as _;
    use strongroom_domain::testing::numbered::Numbered;
    use strongroom_values::ids::{LogPosition, Timestamp};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn a_census_comes_back_only_whole_and_for_its_cluster() {
        let (mut state, mut keeper, now) = (Numbered::default(), CensusKeeper::default(), Timestamp(9));
        state.put(&Computer::first_heard_of("PC-1".parse().unwrap(), now));
        keeper.step(&state, LogPosition { term: 1, index: 7 }, now).unwrap();
        let (dir, [own, other]) =
            (tempfile::tempdir().unwrap(), [1, 2].map(|n| ClusterId(Uuid::from_u128(n))));
        let file = CensusFile(dir.path().join("census"));
        file.save(own, &(keeper.clone(), Bookmark::default())).unwrap();

        let loaded = file.load(own).unwrap().0.census().clone();
        let any = MachineFilter::default();
        let page = |census: &KeptCensus| census.select(None, &Scope::ALL, &any).page(LineOrder::Name, &[], 9);
        assert_eq!(
            (loaded.machines(), loaded.position.index, loaded.is_whole, loaded.is_current),
            (1, 7, true, false)
        );
        assert_eq!(page(&loaded), page(keeper.census()));
        assert!(file.load(other).is_err());

        let whole = fs::read(&file.0).unwrap();
        for place in (0..whole.len()).step_by(7) {
            let mut changed = whole.clone();
            changed[place] ^= 1;
            for damaged in [&changed[..], &whole[..place]] {
                fs::write(&file.0, damaged).unwrap();
                assert!(file.load(own).is_err(), "{place}");
            }
        }
    }
}
