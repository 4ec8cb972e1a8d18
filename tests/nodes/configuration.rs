//! A node's configuration: the mistakes that stop `server` from starting, and `--check`, which reports them and changes
//! nothing.
#![allow(clippy::unwrap_used)] // a test that cannot go on should stop where it is

use std::fs::{self, Permissions};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Output};

use serde_json::Value;
use strongroom_config::AgentSettings;
use tempfile::TempDir;

use crate::common::{needs, program, without_settings};
use crate::released::released;

/// A node that has what it needs to start, but never has.
struct World {
    dir: TempDir,
}

impl World {
    fn new() -> Self {
        let world = Self { dir: tempfile::tempdir().unwrap() };
        let ca = world.path("ca");
        let ca = ca.to_str().unwrap();
        world.succeed(&["cert", "ca", "--dir", ca, "--cluster", "acme"]);
        for (role, name) in [("node", "1"), ("node", "2"), ("operator", "ops")] {
            let out = world.path(&format!("{role}-{name}"));
            let out = out.to_str().unwrap();
            world.succeed(&["cert", "issue", "--dir", ca, "--role", role, "--name", name, "--out", out]);
        }
        world.write("");
        world
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Writes the configuration, with `more` at its end.
    fn write(&self, more: &str) {
        let text = format!(
            "cluster = 'acme'\nnode_id = 1\ndata_dir = 'data'\n\
             [listen]\napi = '127.0.0.1:17420'\npeer = '127.0.0.1:17421'\nadmin = '127.0.0.1:17422'\n\
             [tls]\nca = 'node-1/ca.crt'\ncert = 'node-1/node.crt'\nkey = 'node-1/node.key'\n{more}"
        );
        fs::write(self.path("node.toml"), text).unwrap();
        // Other tests of this process open data directories, which keeps others out of the files that it makes from then on.
        self.allow("node.toml", 0o644);
    }

    fn allow(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path(name), Permissions::from_mode(mode)).unwrap();
    }

    fn run(&self, arguments: &[&str], environment: &[(&str, &str)]) -> Output {
        let mut command = without_settings(program());
        command.args(arguments).envs(environment.iter().copied()).current_dir(self.dir.path());
        command.output().unwrap()
    }

    fn succeed(&self, arguments: &[&str]) -> Output {
        let output = self.run(arguments, &[]);
        assert!(output.status.success(), "{arguments:?}: {}", text(&output.stderr));
        output
    }

    /// The lines of the refusal of `server`, the same with `--check` and without.
    fn refused(&self, flags: &[&str], environment: &[(&str, &str)]) -> Vec<String> {
        let run = |check: &[&str]| {
            let output =
                self.run(&[&["server", "--config", "node.toml"], check, flags].concat(), environment);
            assert_eq!(output.status.code(), Some(2), "{}", text(&output.stderr));
            assert!(output.stdout.is_empty(), "{}", text(&output.stdout));
            text(&output.stderr)
        };
        let (checked, served) = (run(&["--check"]), run(&[]));
        assert_eq!(checked, served, "--check says what the server would say");
        checked.lines().map(|line| line.trim().to_owned()).collect()
    }

    /// The one problem there is.
    fn refused_for(&self, flags: &[&str]) -> String {
        let lines = self.refused(flags, &[]);
        let [line] = &lines[..] else { panic!("more than one problem: {lines:?}") };
        line.strip_prefix("error: node.toml: ").unwrap_or_else(|| panic!("{line}")).to_owned()
    }

    /// Everything below the directory, with when it was changed.
    fn snapshot(&self) -> Vec<(PathBuf, std::time::SystemTime)> {
        let mut entries = Vec::new();
        let mut directories = vec![self.dir.path().to_owned()];
        while let Some(directory) = directories.pop() {
            for entry in fs::read_dir(directory).unwrap() {
                let entry = entry.unwrap();
                if entry.file_type().unwrap().is_dir() {
                    directories.push(entry.path());
                }
                entries.push((entry.path(), entry.metadata().unwrap().modified().unwrap()));
            }
        }
        entries.sort();
        entries
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

#[test]
fn a_check_prints_every_value_with_its_source_and_leaves_no_trace() {
    let world = World::new();
    let before = world.snapshot();
    let arguments = ["server", "--check", "--config", "node.toml", "--set", "limits.max_in_flight=7"];
    let environment = [("STRONGROOM_NODE__ZONE", "east")];
    let output = world.run(&arguments, &environment);
    assert!(output.status.success(), "{}", text(&output.stderr));
    let printed = text(&output.stdout);
    for (value, source) in [
        ("node_id = 1 ", "# file"),
        ("zone = \"east\" ", "# environment STRONGROOM_NODE__ZONE"),
        ("limits.max_in_flight = 7 ", "# --set"),
        ("raft.heartbeat_ms = 100 ", "# default"),
    ] {
        let line = printed.lines().find(|line| line.starts_with(value));
        assert!(line.is_some_and(|line| line.ends_with(source)), "{value}{source} is missing in\n{printed}");
    }
    assert!(
        text(&output.stderr).contains("warning: tls.crl: No certificate revocation list is configured"),
        "{}",
        text(&output.stderr)
    );
    assert_eq!(world.snapshot(), before, "nothing was made or changed");
    assert!(!world.path("data").exists());

    let output = world.run(&[&arguments[..], &["--output", "json"]].concat(), &environment);
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(json["fields"]["limits.max_in_flight"], serde_json::json!({ "value": 7, "source": "--set" }));
    assert_eq!(json["fields"]["listen.api"]["value"], "127.0.0.1:17420");
    assert_eq!(json["warnings"].as_array().unwrap().len(), 1, "{json}");

    // What it prints is a configuration again, and the same one.
    fs::write(world.path("again.toml"), &printed).unwrap();
    let again = world.succeed(&["server", "--check", "--config", "again.toml"]);
    let values = |text: &str| {
        text.lines().map(|line| line.split("  #").next().unwrap().trim_end().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(values(&text(&again.stdout)), values(&printed));
}

/// The values of a table and of all tables in it, by their dotted names.
fn flattened(prefix: &str, table: &toml::Table) -> Vec<(String, toml::Value)> {
    let fields = table.iter().flat_map(|(name, value)| match value.as_table() {
        Some(section) => flattened(&format!("{prefix}{name}."), section),
        None => vec![(format!("{prefix}{name}"), value.clone())],
    });
    fields.collect()
}

#[test]
fn every_setting_of_a_released_node_is_taken() {
    needs!("xz");
    let world = World::new();
    world.succeed(&["cert", "ca", "--dir", "devices", "--cluster", "devices"]);
    fs::write(world.path("oidc.secret"), "made up").unwrap();
    world.allow("oidc.secret", 0o600);
    let mut unpack = Command::new("tar");
    unpack.arg("-xf").arg(released("5651a1f.tar.xz")).args(["--strip-components=1", "cluster/envelope.key"]);
    assert!(unpack.current_dir(world.dir.path()).status().unwrap().success());

    for (release, count) in [("708426f", 24), ("5651a1f", 68)] {
        let settings = fs::read_to_string(released(&format!("{release}.node.toml"))).unwrap();
        fs::write(world.path("node.toml"), &settings).unwrap();
        let output = world.succeed(&["server", "--config", "node.toml", "--check", "--output", "json"]);
        let printed: Value = serde_json::from_slice(&output.stdout).unwrap();
        let settings = flattened("", &settings.parse().unwrap());
        assert_eq!(settings.len(), count);
        for (field, value) in settings {
            let taken = &printed["fields"][&field];
            assert_eq!(taken["source"], "file", "{release}: {field}: {taken}");
            // Paths are shown from where the command runs, which is where the file is.
            assert_eq!(taken["value"], serde_json::to_value(value).unwrap(), "{release}: {field}");
        }
    }
}

#[test]
fn every_setting_of_a_released_agent_is_taken() {
    // An unknown setting is an error.
    let settings = AgentSettings::load(&released("5651a1f.agent.toml")).unwrap();
    assert_eq!((settings.rotate_days, settings.interval.as_secs()), (Some(180), 1_800));
}

#[test]
fn each_mistake_is_refused_before_a_socket_opens() {
    let world = World::new();
    for (flags, expected) in [
        (
            &["nonsense=1"][..],
            "nonsense: There is no such setting. Check the spelling, or remove it. The setting comes from \
             --set.",
        ),
        (&["listen.api=here"], "listen.api: The value is not valid. Expected an IP address and a port"),
        (
            &["listen.admin=127.0.0.1:17420"],
            "listen.admin: The address 127.0.0.1:17420 uses the same port as listen.api",
        ),
        (&["advertise.peer=127.0.0.1:17420"], "advertise.peer: The address is the same as advertise.api"),
        (&["tls.ca=nowhere/ca.crt"], "tls.ca: nowhere/ca.crt: No such file"),
        (&["tls.ca=node.toml"], "tls.ca: node.toml: "),
        (&["tls.cert=node.toml"], "tls.cert: node.toml: the file contains no certificate"),
        (&["tls.key=node.toml"], "tls.key: node.toml has mode 0644"),
        (
            &["tls.key=node-2/node.key"],
            "tls.key: node-2/node.key is not the private key of the certificate in",
        ),
        (&["tls.crl=nowhere.pem"], "tls.crl: nowhere.pem: No such file"),
        (
            &["node_id=2"],
            "tls.cert: The certificate was issued to spiffe://acme/node/1, but the configuration describes \
             spiffe://acme/node/2",
        ),
        (&["cluster=other"], "tls.cert: The certificate was issued to spiffe://acme/node/1, but"),
        (
            &["tls.cert=operator-ops/client.crt", "tls.key=operator-ops/client.key"],
            "tls.cert: The certificate was issued to spiffe://acme/operator/ops, but",
        ),
        (&["identity.node_key=nowhere/node.key"], "identity.node_key: The path nowhere is not a directory"),
        (&["identity.node_key=ca/ca.key"], "identity.node_key: "),
        (&["data_dir=node.toml"], "data_dir: Error while accessing node.toml: "),
        (&["data_dir=node.toml/data"], "data_dir: "),
        (&["data_dir=ca"], "data_dir: Data directory ca: it is not empty (it contains "),
    ] {
        let flags: Vec<&str> = flags.iter().flat_map(|flag| ["--set", flag]).collect();
        let problem = world.refused_for(&flags);
        assert!(problem.starts_with(expected), "{flags:?}: {problem}");
    }
    assert!(world.refused_for(&["--set", "data_dir=ca"]).contains("lacks the file storage.json"));
    assert!(!world.path("data").exists(), "nothing was made");
}

#[test]
fn private_keys_that_others_may_read_are_refused() {
    let world = World::new();
    world.allow("node-1/node.key", 0o604);
    let problem = world.refused_for(&[]);
    assert!(
        problem.starts_with("tls.key: ") && problem.contains("0604") && problem.contains("chmod 600"),
        "{problem}"
    );
    fs::write(world.path("identity"), "AGE-SECRET-KEY-1QQQQ").unwrap();
    world.allow("identity", 0o604);
    let lines = world.refused(&["--set", "identity.node_key=identity"], &[]);
    assert_eq!(lines.len(), 3, "both at once: {lines:?}");
    assert!(lines[1].starts_with("identity.node_key: ") && lines[2].starts_with("tls.key: "), "{lines:?}");
    assert!(!lines.concat().contains("QQQQ"), "{lines:?}");
}

#[test]
fn all_mistakes_are_reported_at_once_with_their_sources() {
    let world = World::new();
    world.write("[typo]\nx = 1\n[raft]\nheartbeat_ms = 1\n");
    let environment = [("STRONGROOM_NODE__LISTEN__PEER", "nowhere")];
    let lines = world.refused(&["--set", "zone=a b"], &environment);
    assert_eq!(lines[0], "error: node.toml: 4 problems");
    for (line, field, source) in [
        (&lines[1], "listen.peer: ", "from the environment variable STRONGROOM_NODE__LISTEN__PEER."),
        (&lines[2], "raft.heartbeat_ms: ", "from the configuration file."),
        (&lines[3], "typo: ", "from the configuration file."),
        (&lines[4], "zone: ", "from --set."),
    ] {
        assert!(line.starts_with(field) && line.ends_with(source), "{lines:?}");
    }

    // What only shows when the files are looked at, all at once as well.
    world.write("");
    let lines = world.refused(&["--set", "node_id=2", "--set", "listen.api=nowhere"], &[]);
    assert!(lines.len() == 3 && lines[1].starts_with("listen.api: "), "{lines:?}");
    assert!(
        lines[2].starts_with("tls.cert: The certificate was issued to spiffe://acme/node/1"),
        "{lines:?}"
    );
    let lines = world.refused(&["--set", "cluster=", "--set", "data_dir=ca", "--set", "tls.ca=a"], &[]);
    let fields: Vec<&str> = lines[1..].iter().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(fields, ["cluster", "data_dir", "tls.ca"], "{lines:?}");
    let flags = ["tls.ca=a", "tls.cert=b", "tls.key=c", "tls.crl=d", "data_dir=ca"];
    let flags: Vec<&str> = flags.iter().flat_map(|flag| ["--set", flag]).collect();
    let lines = world.refused(&flags, &[]);
    let fields: Vec<&str> = lines[1..].iter().map(|line| line.split(':').next().unwrap()).collect();
    assert_eq!(fields, ["data_dir", "tls.ca", "tls.cert", "tls.crl", "tls.key"], "{lines:?}");
}

#[test]
fn a_data_directory_that_does_not_match_the_node_is_refused() {
    let world = World::new();
    world.succeed(&["init", "--config", "node.toml", "--offline-identity-out", "offline"]);
    let check = world.succeed(&["server", "--check", "--config", "node.toml"]);
    assert!(text(&check.stdout).contains("data_dir"), "{}", text(&check.stdout));

    let other = ["node_id=2", "tls.cert=node-2/node.crt", "tls.key=node-2/node.key"];
    let other: Vec<&str> = other.iter().flat_map(|flag| ["--set", flag]).collect();
    let problem = world.refused_for(&other);
    assert!(
        problem.starts_with("data_dir: ") && problem.contains("belongs to node 1 of cluster acme"),
        "{problem}"
    );

    fs::rename(world.path("data/identity.key"), world.path("elsewhere.key")).unwrap();
    let problem = world.refused_for(&[]);
    assert!(problem.starts_with("identity.node_key: ") && problem.contains("is missing"), "{problem}");
    assert!(!world.path("data/identity.key").exists(), "no new one was drawn");
    world.succeed(&[
        "server",
        "--check",
        "--config",
        "node.toml",
        "--set",
        "identity.node_key=elsewhere.key",
    ]);
    fs::rename(world.path("elsewhere.key"), world.path("data/identity.key")).unwrap();

    let identity = world.path("data/storage.json");
    let newer = fs::read_to_string(&identity).unwrap().replacen("\"format\": ", "\"format\": 1000", 1);
    fs::write(&identity, newer).unwrap();
    let problem = world.refused_for(&[]);
    assert!(problem.starts_with("data_dir: ") && problem.contains("Install the newer release"), "{problem}");
}

/// Earlier releases accepted this setting silently, so the node still starts.
#[test]
fn a_quorum_timeout_shorter_than_an_election_is_reported_at_startup() {
    let world = World::new();
    // What ends the node once it has said so.
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("listen.api={}", taken.local_addr().unwrap());
    let arguments = ["server", "--config", "node.toml", "--set", "recovery.quorum_timeout_ms=500"];
    let output = world.run(&[&arguments[..], &["--set", &address]].concat(), &[]);
    let said = text(&output.stderr);
    assert!(said.contains("recovery.quorum_timeout_ms: ") && said.contains("an election"), "{said}");
    assert_eq!(output.status.code(), Some(1), "the port, not the configuration: {said}");
}

#[test]
fn a_port_in_use_is_a_warning_of_the_check() {
    let world = World::new();
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let set = format!("listen.api={}", taken.local_addr().unwrap());
    let output = world.succeed(&["server", "--check", "--config", "node.toml", "--set", &set]);
    assert!(text(&output.stderr).contains("warning: listen.api: Port "), "{}", text(&output.stderr));
    assert!(text(&output.stderr).contains("the configuration is valid"), "{}", text(&output.stderr));

    // As for a node that runs.
    let taken = ["admin", "api", "peer"].map(|name| (name, TcpListener::bind("127.0.0.1:0").unwrap()));
    let sets = taken.each_ref().map(|(name, port)| format!("listen.{name}={}", port.local_addr().unwrap()));
    let mut arguments = vec!["server", "--check", "--config", "node.toml"];
    arguments.extend(sets.iter().flat_map(|set| ["--set", set.as_str()]));
    let said = text(&world.succeed(&arguments).stderr);
    assert!(!said.contains("already in use") && said.ends_with("while the node is running\n"), "{said}");
}

#[test]
fn a_data_directory_that_cannot_be_written_to_is_refused() {
    use std::os::unix::process::CommandExt;
    /// `nobody`: permissions do not bind root.
    const NOBODY: u32 = 65_534;
    let world = World::new();
    world.allow("", 0o755);
    fs::create_dir(world.path("locked")).unwrap();
    world.allow("locked", 0o555);
    let mut command = Command::new(program());
    command.args(["server", "--check", "--config", "node.toml", "--set", "data_dir=locked/deep/data"]);
    if rustix::process::geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    let output = command.current_dir(world.dir.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    let stderr = text(&output.stderr);
    assert!(stderr.contains("data_dir: The directory locked is not writable: Permission denied"), "{stderr}");
}
