use openraft::StorageError;
use openraft::testing::log::{StoreBuilder, Suite};
use tempfile::TempDir;

use super::*;
use crate::types::TypeConfig;

struct EmptyStorage;

struct TempStorage {
    _data: DataDir,
    _dir: TempDir,
}

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempStorage> for EmptyStorage {
    async fn build(&self) -> Result<(TempStorage, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = tempfile::tempdir().unwrap();
        let data = DataDir::open_or_create(dir.path()).unwrap();
        let state_store = StateStoreOptions { every_entry: false, ..StateStoreOptions::default() };
        let options = StorageOptions { machine: state_store, ..StorageOptions::default() };
        let storage = Storage::open(&data, options, crate::tests::keep_nothing()).await.unwrap();
        Ok((TempStorage { _data: data, _dir: dir }, storage.log_store(), storage.state_machine()))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_storage_passes_the_test_suite_of_openraft() {
    Suite::test_all(EmptyStorage).await.unwrap();
}
