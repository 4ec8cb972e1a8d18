//! A node refuses data that a newer release has written, and settings that forbid it to run.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use strongroom_client::Deposit;
use strongroom_protocol::signed::receipt::Receipt;
use strongroom_replication::storage::{Storage, StorageOptions};
use strongroom_store::directory::{DIRECTORY_FORMAT, DataDir};
use strongroom_store::format::{Payload, VERSION};
use strongroom_values::ids::LogPosition;

use crate::common::*;

/// A cluster of one node that is stopped and holds a few keys, of which some are in a snapshot.
struct Stopped {
    test: TestCluster,
    acknowledged: Vec<(Deposit, Receipt)>,
    data: PathBuf,
}

impl Stopped {
    async fn new() -> Self {
        let mut test = one_node().await;
        let mut acknowledged = Vec::new();
        for n in 1..=5 {
            let receipt = test.client("importer", &[1]).escrow(&deposit(n)).await.expect("kept");
            acknowledged.push((deposit(n), receipt));
        }
        assert!(test.cluster.stop(1).await.expect("stopped"), "it ends by itself");
        let data = test.cluster.layout().node(1).expect("a node").data_path();
        let stopped = Self { test, acknowledged, data };
        let storage = stopped.storage().await;
        storage.state_store.snapshot().await.expect("a snapshot");
        storage.close().await.expect("closed");
        stopped
    }

    async fn storage(&self) -> Storage {
        let data = DataDir::open_or_create(&self.data).expect("the node is stopped");
        strongroom_node::disk::open(&data, StorageOptions::default()).await.expect("its storage opens")
    }

    /// Starts the node, which must end by itself with `code`; what it said.
    fn refuses(&self, code: i32) -> String {
        let mut server = Command::new(program());
        server.args(["server", "--config"]);
        server.arg(self.test.cluster.layout().node(1).expect("a node").config_path());
        let mut server = server.stdout(Stdio::null()).stderr(Stdio::piped()).spawn().expect("it starts");
        let deadline = Instant::now() + SOON;
        while server.try_wait().expect("waited").is_none() {
            if Instant::now() >= deadline {
                server.kill().expect("killed");
                panic!("it runs on");
            }
            std::thread::yield_now();
        }
        let output = server.wait_with_output().expect("ended");
        let said = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(code), "{said}");
        said
    }

    /// Asserts that the node refuses to start, says `what` is of a newer format than `ours`, and leaves its data as it is.
    fn assert_refuses_newer(&self, file: &str, what: &str, ours: u32) {
        let (found, supported) = (format!("of format {}", ours + 1), format!("up to format {ours}"));
        self.assert_refuses(file, &[file, what, &found, &supported, "newer release"]);
    }

    /// Asserts that the node refuses to start over `file`, says all of `parts`, and leaves its data as it is.
    fn assert_refuses(&self, file: &str, parts: &[&str]) {
        let before = contents(&self.data);
        // What can be told before anything is opened is told with all else that is wrong with the configuration.
        let said = self.refuses(if file == "storage.json" { 2 } else { 1 });
        for part in parts {
            assert!(said.contains(part), "{said:?} does not say {part:?}");
        }
        let after = contents(&self.data);
        let changed: Vec<_> =
            before.keys().chain(after.keys()).filter(|path| before.get(*path) != after.get(*path)).collect();
        assert!(changed.is_empty(), "changed by the attempt: {changed:?}");
    }

    /// Asserts that the node, its data mended, has every key.
    async fn assert_starts(&mut self) {
        self.test.cluster.start(1).await.expect("starts");
        self.test.cluster.wait_settled(&[1]).await.expect("leads");
        assert_all_readable(&self.test, 1, &self.acknowledged).await;
        assert!(self.test.cluster.stop(1).await.expect("stopped"), "it ends by itself");
    }
}

/// Every file below `dir` with what is in it.
fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(dir).expect("listed") {
        let path = entry.expect("listed").path();
        if path.is_dir() {
            files.extend(contents(&path));
        } else {
            files.insert(path.clone(), fs::read(&path).expect("read"));
        }
    }
    files
}

#[tokio::test(flavor = "multi_thread")]
async fn with_a_held_feature_level_the_directory_of_an_earlier_release_is_not_converted() {
    let mut stopped = Stopped::new().await;
    let path = stopped.data.join("storage.json");
    let of_today = fs::read_to_string(&path).expect("an identity");
    fs::write(&path, of_today.replace(r#""format": 4"#, r#""format": 3"#)).expect("written");
    let config = stopped.test.cluster.layout().node(1).expect("a node").config_path();
    let settings = fs::read_to_string(&config).expect("its settings");
    fs::write(&config, format!("{settings}\n[upgrade]\nhold_feature_level = 14\n")).expect("written");
    stopped.assert_refuses("node.toml", &["hold_feature_level", "Nothing was converted"]);
    fs::write(&config, settings).expect("written");
    stopped.assert_starts().await;
    assert_eq!(fs::read_to_string(&path).expect("an identity"), of_today);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_held_at_the_level_of_an_earlier_release_does_not_start() {
    let mut stopped = Stopped::new().await;
    let config = stopped.test.cluster.layout().node(1).expect("a node").config_path();
    let settings = fs::read_to_string(&config).expect("its settings");
    let hold = |level: u32| {
        fs::write(&config, format!("{settings}\n[upgrade]\nhold_feature_level = {level}\n"))
            .expect("written");
    };
    hold(14);
    let said = stopped.refuses(1);
    assert!(said.contains("needs at least level 15. Remove the setting"), "{said}");
    hold(15);
    stopped.assert_starts().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_data_directory_of_another_format_is_refused_and_left_as_it_is() {
    let mut stopped = Stopped::new().await;
    let path = stopped.data.join("storage.json");
    let text = fs::read_to_string(&path).expect("an identity");
    let formats = [
        ("format", "belongs to a data directory", DIRECTORY_FORMAT),
        ("records", "contains records", VERSION.into()),
    ];
    for (field, what, ours) in formats {
        let newer = text.replace(&format!("\"{field}\": {ours}"), &format!("\"{field}\": {}", ours + 1));
        assert_ne!(newer, text);
        fs::write(&path, newer).expect("written");
        stopped.assert_refuses_newer("storage.json", what, ours);
    }
    // A build before the first release.
    let older = text.replace(&format!("\"format\": {DIRECTORY_FORMAT}"), "\"format\": 1");
    assert_ne!(older, text);
    fs::write(&path, older).expect("written");
    let parts = ["data_dir: ", "of format 1", "before the first release", "an empty data directory"];
    stopped.assert_refuses("storage.json", &parts);
    fs::write(&path, text).expect("written");
    stopped.assert_starts().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_of_a_newer_format_is_refused_and_not_set_aside() {
    /// Where the version byte of the header stands: behind the magic and the header's length.
    const VERSION_AT: usize = 12;
    let mut stopped = Stopped::new().await;
    let snapshot = contents(&stopped.data.join("snapshots")).into_keys().next().expect("a snapshot");
    let bytes = fs::read(&snapshot).expect("read");
    let mut newer = bytes.clone();
    newer[VERSION_AT] += 1;
    fs::write(&snapshot, newer).expect("written");
    let name = snapshot.file_name().expect("a name").to_string_lossy().into_owned();
    stopped.assert_refuses_newer(&name, "is a database snapshot", VERSION.into());
    fs::write(&snapshot, bytes).expect("written");
    stopped.assert_starts().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_with_entries_of_a_newer_format_is_refused() {
    let stopped = Stopped::new().await;
    let storage = stopped.storage().await;
    let last = storage.log.state().expect("read").last.expect("entries");
    let mut record = Payload::Blank.encode();
    record[0] += 1;
    let next = LogPosition { index: last.index + 1, ..last };
    storage.log.append(vec![(next, record)], drop).await.expect("appended");
    storage.close().await.expect("closed");
    drop(storage);
    stopped.assert_refuses_newer("/log", "contains log entries", VERSION.into());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_of_a_newer_format_is_refused_and_not_set_aside() {
    let mut stopped = Stopped::new().await;
    let base = stopped.data.join("base");
    let number = fs::read_to_string(base.join("current")).expect("a base is in use");
    let database = base.join(number.trim());
    let bump = |by: i8| {
        let db = sled::open(&database).expect("opens");
        let mut applied = db.get([0]).expect("read").expect("where it stands").to_vec();
        applied[0] = applied[0].checked_add_signed(by).expect("a version");
        db.insert([0], applied).expect("written");
        db.flush().expect("flushed");
        db.len()
    };
    let rows = bump(1);
    // sled writes to its files when it opens them, so what is compared is what lies in them.
    let said = stopped.refuses(1);
    for part in [number.trim(), "contains a database of format 2", "up to format 1", "newer release"] {
        assert!(said.contains(part), "{said:?} does not say {part:?}");
    }
    assert_eq!(fs::read_to_string(base.join("current")).expect("read"), number);
    let aside = fs::read_dir(&base).expect("listed").flatten();
    let aside: Vec<_> =
        aside.filter(|entry| entry.file_name().to_string_lossy().starts_with("damaged")).collect();
    assert!(aside.is_empty(), "{aside:?}");
    assert_eq!(bump(-1), rows);
    stopped.assert_starts().await;
}
