//! The Linux agent of 0.4.0 works with this version's nodes. `tests/long agent` builds it from the git history.

use std::path::{Path, PathBuf};

use crate::agent::reinstall;
use crate::common::needs;

fn released_program() -> PathBuf {
    Path::new(&std::env::var_os("STRONGROOM_RELEASES").expect("set by tests/long")).join("e666284f")
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "tests/long agent"]
async fn after_a_reinstallation_the_agent_of_0_4_0_stores_its_key_for_its_new_user() {
    needs!("cryptsetup");
    reinstall::reinstall(released_program()).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "tests/long agent"]
async fn with_a_new_key_pair_the_agent_of_0_4_0_replaces_the_key_that_it_cannot_prove() {
    needs!("cryptsetup");
    reinstall::replace_key_pair(released_program()).await;
}
