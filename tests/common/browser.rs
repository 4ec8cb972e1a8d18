//! A browser session that is signed in to the portal of one node.

use std::path::PathBuf;
use std::process::Command;

use strongroom_values::ids::NodeId;

use super::{TestCluster, run};

pub struct Browser {
    profile: PathBuf,
    origin: String,
}

impl Browser {
    /// Signs in with the certificate of `profile`.
    pub fn of(test: &TestCluster, profile: &str, node: NodeId) -> Self {
        let layout = test.cluster.layout();
        let address = layout.node(node).expect("a node").web_address().expect("a web port");
        let browser = Self { profile: layout.profile(profile), origin: format!("https://{address}") };
        browser.get("/signin/certificate");
        browser
    }

    /// The page at `path`, after all redirects and whatever its status.
    pub fn get(&self, path: &str) -> String {
        self.send(path, &[])
    }

    /// As [`Browser::get`], with more arguments for curl.
    pub fn send(&self, path: &str, arguments: &[&str]) -> String {
        let mut curl = Command::new("curl");
        curl.current_dir(&self.profile).args(["--silent", "--show-error", "--location", "--max-time", "120"]);
        curl.args(["--cacert", "ca.crt", "--cert", "client.crt", "--key", "client.key"]);
        curl.args(["--cookie", "cookies", "--cookie-jar", "cookies"]);
        curl.args(arguments).arg(format!("{}{path}", self.origin));
        let output = run(curl, "");
        assert!(output.status.success(), "{path}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).expect("text")
    }
}
