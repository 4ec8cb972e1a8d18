//! The deployment files in `cluster/`. The node must accept every configuration in them, and the files must agree with
//! each other.
#![allow(clippy::unwrap_used)] // a test that cannot go on should stop where it is

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::fs;
use std::io::Write;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use strongroom_config::{Config, Loaded, Overrides};
use strongroom_local_cluster::{ClusterPlan, LocalCluster};
use yaml_rust2::{Yaml, YamlLoader};

use crate::common::{SOON, plan, program, skip};

/// What a stop may take beside `limits.drain_timeout_ms`, as the server tells its service manager.
const BESIDE_DRAIN: Duration = Duration::from_secs(60);

fn cluster_file(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("cluster").join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(cluster_file(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

/// The documents of a YAML file.
fn documents(name: &str) -> Vec<Yaml> {
    YamlLoader::load_from_str(&read(name)).unwrap_or_else(|error| panic!("{name}: {error}"))
}

fn of_kind<'a>(documents: &'a [Yaml], kind: &str) -> &'a Yaml {
    let mut found = documents.iter().filter(|document| document["kind"].as_str() == Some(kind));
    found.next().unwrap_or_else(|| panic!("no {kind}"))
}

fn list(node: &Yaml) -> &Vec<Yaml> {
    node.as_vec().unwrap_or_else(|| panic!("a list, not {node:?}"))
}

fn text(node: &Yaml) -> &str {
    node.as_str().unwrap_or_else(|| panic!("a text, not {node:?}"))
}

/// What the node makes of `toml` with `environment` over it.
fn configured(toml: &str, environment: &BTreeMap<String, String>) -> Config {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.toml");
    fs::write(&path, toml).unwrap();
    let environment = environment.iter().map(|(name, value)| (OsString::from(name), OsString::from(value)));
    Loaded::load(&path, Overrides::new(environment, &[])).unwrap_or_else(|error| panic!("{error}")).config
}

/// Whether `nodes` can be one cluster: each with its own id and addresses, and the same consensus.
fn assert_one_cluster(nodes: &[Config]) {
    let distinct = |of: fn(&Config) -> String| nodes.iter().map(of).collect::<BTreeSet<_>>().len();
    assert_eq!(
        nodes.iter().map(|node| node.node_id).collect::<Vec<_>>(),
        (1..=nodes.len() as u64).collect::<Vec<_>>()
    );
    assert_eq!(distinct(|node| node.advertise.api.clone()), nodes.len());
    assert_eq!(distinct(|node| node.advertise.peer.clone()), nodes.len());
    assert_eq!(distinct(|node| format!("{} {:?}", node.cluster, node.raft)), 1);
}

/// Whether the documented way to revoke reaches the node: the CA's list, as a file beside the bundle, where it is
/// replaced while the node runs.
fn is_told_of_revocations(node: &Config) -> bool {
    let list = node.tls.crl.as_deref();
    list.is_some_and(|list| list == node.tls.ca.with_file_name(strongroom_protocol::tls::ca::CRL_FILE))
}

#[test]
fn every_node_file_is_a_configuration_of_one_cluster() {
    for (folder, size) in [("three", 3), ("five", 5), ("local", 3)] {
        let nodes: Vec<Config> = (1..=size)
            .map(|n| Config::load(&cluster_file(&format!("{folder}/node{n}.toml"))).unwrap())
            .collect();
        assert_one_cluster(&nodes);
        assert!(nodes.iter().all(is_told_of_revocations), "{folder}");
    }
}

/// The folder of a node in a container, as the pages give it to `--dir`.
const NODE_DIR: &str = "/var/lib/strongroom/node";

/// The configuration of a container: what `setup --dir` writes without `--base-port`, with `environment` over it.
fn container_configuration(address: &str, environment: &BTreeMap<String, String>) -> Config {
    let node_key = &environment["STRONGROOM_SETUP_NODE_KEY"];
    let toml = format!(
        "cluster = 'acme'\nnode_id = 1\ndata_dir = '{NODE_DIR}/data'\n[identity]\nnode_key = '{node_key}'\n\
         [advertise]\napi = '{address}:7420'\npeer = '{address}:7421'\n[web]\n"
    );
    configured(&toml, environment)
}

#[test]
fn the_compose_file_runs_three_nodes_and_publishes_their_portals() {
    let documents = documents("compose/compose.yaml");
    let services = documents[0]["services"].as_hash().unwrap();
    let page = read("../docs/reference/containers.md");
    let mut published = BTreeSet::new();
    for (name, service) in services {
        let name = text(name);
        // Merge keys are the composer's to resolve: what is not said here is said in the common part.
        let field = |field: &str| match &service[field] {
            Yaml::BadValue => service["<<"][field].clone(),
            said => said.clone(),
        };
        let words = |list_of: &Yaml| list(list_of).iter().map(text).collect::<Vec<_>>().join(" ");
        let environment = field("environment");
        let environment = environment.as_hash().unwrap();
        let environment: BTreeMap<String, String> =
            environment.iter().map(|(name, value)| (text(name).to_owned(), text(value).to_owned())).collect();
        let config = container_configuration(name, &environment);
        assert_eq!(text(&field("hostname")), name, "`compose run` resolves only this name");
        assert!(page.contains(&format!("--dir {NODE_DIR} --address {name}")), "{name}");
        assert_eq!(words(&field("command")), format!("server --config {NODE_DIR}/node.toml"));
        let apart = config.identity.node_key.parent().unwrap();
        assert!(!apart.starts_with("/var/lib/strongroom"), "the identity is not on the data volume");
        let volumes = format!("{name}:/var/lib/strongroom {name}-identity:{}", apart.display());
        assert_eq!(words(&field("volumes")), volumes);
        assert!(documents[0]["volumes"][format!("{name}-identity").as_str()].is_null(), "it is declared");
        assert!(read("compose/Dockerfile").contains(&format!(" {}\n", apart.display())), "the node owns it");

        let ports = field("ports");
        let ports: BTreeMap<u16, &str> = list(&ports)
            .iter()
            .map(|port| text(port).rsplit_once(':').unwrap())
            .map(|(outside, inside)| (inside.parse().unwrap(), outside))
            .collect();
        let web = config.web.as_ref().unwrap();
        assert_eq!(ports[&web.listen.port()], web.advertise, "a sign-in link leads to the published port");
        published.extend([config.listen.api, web.listen].map(|port| ports[&port.port()].to_owned()));

        assert_eq!(text(&field("image")), format!("strongroom:{}", env!("CARGO_PKG_VERSION")));
        assert_eq!(text(&field("pull_policy")), "never", "it is built here");
        assert_eq!(text(&field("restart")), "unless-stopped", "it comes back after a restart of Docker");
        assert_eq!(field("mem_limit"), field("memswap_limit"), "memory and no swap");
        assert!(field("mem_limit").as_str().is_some(), "without a limit the other means nothing");
        let patience: u64 = text(&field("stop_grace_period")).strip_suffix('s').unwrap().parse().unwrap();
        assert!(Duration::from_secs(patience) > config.limits.drain_timeout() + BESIDE_DRAIN);
        assert_eq!(words(&field("healthcheck")["test"]), "CMD strongroom health");
        assert_eq!(config.listen.admin.to_string(), "127.0.0.1:7422", "where `health` asks");
    }
    assert_eq!(published.len(), 6, "{published:?}");
    let dockerfile = read("compose/Dockerfile");
    assert!(dockerfile.contains("ENTRYPOINT [\"/usr/bin/strongroom\"]"), "{dockerfile}");
}

/// The environment of a container of pod `index`, as the platform makes it.
fn pod_environment(container: &Yaml, index: usize) -> BTreeMap<String, String> {
    let mut environment = BTreeMap::new();
    for variable in list(&container["env"]) {
        let value = match variable["value"].as_str() {
            Some(value) => {
                environment.iter().fold(value.to_owned(), |text, (name, value): (&String, &String)| {
                    text.replace(&format!("$({name})"), value)
                })
            }
            None => match text(&variable["valueFrom"]["fieldRef"]["fieldPath"]) {
                "metadata.name" => format!("strongroom-{index}"),
                "metadata.namespace" => "escrow".to_owned(),
                // What older clusters do not say is empty.
                "metadata.labels['topology.kubernetes.io/zone']" if index == 1 => String::new(),
                "metadata.labels['topology.kubernetes.io/zone']" => format!("zone-{index}"),
                other => panic!("unknown field {other}"),
            },
        };
        assert!(!value.contains("$("), "{value} is not resolved");
        environment.insert(text(&variable["name"]).to_owned(), value);
    }
    environment
}

/// The configuration of pod `index`, once it has been set up as the page says.
fn pod_configuration(container: &Yaml, index: usize) -> Config {
    let environment = pod_environment(container, index);
    assert_eq!(environment["NODE_DIR"], NODE_DIR);
    container_configuration(&environment["NODE_ADDRESS"], &environment)
}

#[test]
fn each_pod_has_the_name_that_the_headless_service_gives_it() {
    let all = documents("kubernetes/strongroom.yaml");
    let spec = &of_kind(&all, "StatefulSet")["spec"];
    let container = &list(&spec["template"]["spec"]["containers"])[0];
    let headless =
        all.iter().find(|document| document["spec"]["clusterIP"].as_str() == Some("None")).unwrap();
    assert_eq!(headless["metadata"]["name"], spec["serviceName"]);
    assert_eq!((spec["ordinals"]["start"].as_i64(), spec["replicas"].as_i64()), (Some(1), Some(3)));
    for (index, zone) in (1..).zip(["", "zone-2", "zone-3"]) {
        let config = pod_configuration(container, index);
        let service = text(&spec["serviceName"]);
        assert_eq!(config.advertise.peer, format!("strongroom-{index}.{service}.escrow.svc:7421"));
        assert_eq!(config.zone.as_str(), zone);
    }
}

#[test]
fn the_kubernetes_objects_agree_with_each_other() {
    let all = documents("kubernetes/strongroom.yaml");
    let spec = &of_kind(&all, "StatefulSet")["spec"];
    let pod = &spec["template"]["spec"];
    let container = &list(&pod["containers"])[0];
    let config = pod_configuration(container, 1);

    let ports: BTreeMap<&str, i64> = list(&container["ports"])
        .iter()
        .map(|port| (text(&port["name"]), port["containerPort"].as_i64().unwrap()))
        .collect();
    let (listen, web) = (&config.listen, config.web.as_ref().unwrap().listen);
    for (name, address) in [("admin", listen.admin), ("api", listen.api), ("peer", listen.peer), ("web", web)]
    {
        assert_eq!(ports[name], i64::from(address.port()));
        assert!(address.ip().is_unspecified(), "{name} is reached from outside of the pod");
    }
    for (probe, path) in
        [("startupProbe", "/livez"), ("livenessProbe", "/livez"), ("readinessProbe", "/readyz")]
    {
        let asked = &container[probe]["httpGet"];
        assert_eq!((text(&asked["path"]), text(&asked["port"])), (path, "admin"), "{probe}");
    }
    let patience = u64::try_from(pod["terminationGracePeriodSeconds"].as_i64().unwrap()).unwrap();
    assert!(Duration::from_secs(patience) > config.limits.drain_timeout() + BESIDE_DRAIN);

    // A release, not whatever a tag means by then; and no swap for what may use no more than it asks for.
    assert!(text(&container["image"]).ends_with(&format!("/strongroom:{}", env!("CARGO_PKG_VERSION"))));
    assert_eq!(text(&container["imagePullPolicy"]), "IfNotPresent");
    let resources = &container["resources"];
    assert_eq!(resources["requests"]["memory"], resources["limits"]["memory"]);
    assert!(resources["limits"]["cpu"].is_badvalue(), "a node that is held back misses its heartbeats");

    // The root of a volume is not the pod's own, and a node takes its directory's permissions into its hands.
    assert!(list(&container["volumeMounts"]).iter().all(|mount| text(&mount["mountPath"]) != NODE_DIR));

    let label = &spec["template"]["metadata"]["labels"];
    let disruption = &of_kind(&all, "PodDisruptionBudget")["spec"];
    assert_eq!(disruption["maxUnavailable"].as_i64(), Some(1));
    assert_eq!(text(&spec["updateStrategy"]["type"]), "OnDelete", "a rolling update ignores the budget");
    assert_eq!(&disruption["selector"]["matchLabels"], label);
    assert_eq!(&spec["selector"]["matchLabels"], label);
    let open = &list(&of_kind(&all, "NetworkPolicy")["spec"]["ingress"])[0];
    assert!(open["from"].is_badvalue(), "clients come from anywhere");
    assert_eq!(
        list(&open["ports"]).iter().map(|port| text(&port["port"])).collect::<Vec<_>>(),
        ["api", "web"]
    );
    // Who waits to be added is reached; and without a quorum no node is ready, and each shows keys all the same.
    let services: Vec<&Yaml> =
        all.iter().filter(|document| document["kind"].as_str() == Some("Service")).collect();
    assert_eq!(services.len(), 2, "for the nodes, and for clients");
    for service in services {
        let name = text(&service["metadata"]["name"]);
        assert_eq!(service["spec"]["publishNotReadyAddresses"].as_bool(), Some(true), "{name}");
        for wanted in ["api", "web"] {
            let mut offered = list(&service["spec"]["ports"]).iter();
            let port = offered.find(|port| text(&port["targetPort"]) == wanted).unwrap();
            assert_eq!(port["port"].as_i64(), Some(ports[wanted]), "{name}");
        }
    }
}

/// Velero leaves a volume out of file system backups by an annotation of the pod, and out of snapshots by a label of
/// the claim.
#[test]
fn velero_saves_the_backups_of_a_pod_and_not_its_identity() {
    let all = documents("kubernetes/strongroom.yaml");
    let spec = &of_kind(&all, "StatefulSet")["spec"];
    let container = &list(&spec["template"]["spec"]["containers"])[0];
    let annotations = &spec["template"]["metadata"]["annotations"];
    let config = pod_configuration(container, 1);
    let (backups, mut volumes) = (config.backup_settings().folder, BTreeSet::new());
    for (path, is_left_out) in [(backups, false), (config.data_dir, true), (config.identity.node_key, true)] {
        let mut mounts = list(&container["volumeMounts"]).iter();
        let volume = &mounts.find(|mount| path.starts_with(text(&mount["mountPath"]))).unwrap()["name"];
        let mut claims = list(&spec["volumeClaimTemplates"]).iter();
        let claim = claims.find(|claim| claim["metadata"]["name"] == *volume).unwrap();
        assert!(volumes.insert(text(volume)), "{} has a volume of its own", path.display());
        let skipped = text(&annotations["backup.velero.io/backup-volumes-excludes"]);
        let is_skipped = skipped.split(',').any(|name| name == text(volume));
        let is_excluded =
            claim["metadata"]["labels"]["velero.io/exclude-from-backup"].as_str() == Some("true");
        assert_eq!((is_skipped, is_excluded), (is_left_out, is_left_out), "{}", path.display());
    }
    for hook in ["pre.hook.backup.velero.io/command", "post.hook.backup.velero.io/command"] {
        let command: Vec<String> = serde_json::from_str(text(&annotations[hook])).unwrap();
        assert_eq!(command.last(), Some(&format!("{NODE_DIR}/node.toml")));
    }
}

/// The units with the tested binary in place of the installed one, for tools that look whether it exists.
fn units(dir: &Path) -> [PathBuf; 4] {
    let place = |name: &str, placed: &str| {
        let unit = read(&format!("systemd/{name}"));
        let path = dir.join(placed);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, unit.replace("/usr/bin/strongroom", &program().to_string_lossy())).unwrap();
        path
    };
    for drop_in in ["strongroom.service.d/cluster-ca.conf", "strongroom.service.d/sealed-identity.conf"] {
        place(drop_in, drop_in);
    }
    [
        place("strongroom.service", "strongroom.service"),
        place("strongroom-init@.service", "strongroom-init@age1x.service"),
        place("strongroom-import.service", "strongroom-import.service"),
        place("strongroom-import.timer", "strongroom-import.timer"),
    ]
}

/// Whether `systemd-analyze` is here and knows `--offline`; says so if not.
fn systemd_is_here() -> bool {
    let version = Command::new("systemd-analyze").arg("--version").output().ok();
    let version = version.and_then(|output| String::from_utf8(output.stdout).ok());
    let version = version.and_then(|text| text.split_whitespace().nth(1)?.parse::<u32>().ok());
    let here = version.is_some_and(|version| version >= 252);
    if !here {
        skip(&format!("systemd-analyze 252 or newer is not installed, found {version:?}"));
    }
    here
}

#[test]
fn systemd_finds_nothing_wrong_with_the_units() {
    if !systemd_is_here() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let output = Command::new("systemd-analyze")
        .args(["verify", "--man=no"])
        .args(units(dir.path()))
        .output()
        .unwrap();
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    // It loads every unit these need, and may have something to say of those as well.
    let ours: Vec<&str> = said.lines().filter(|line| line.contains("strongroom")).collect();
    assert!(output.status.success() && ours.is_empty(), "{said}");
}

#[test]
fn the_service_is_sandboxed() {
    if !systemd_is_here() {
        return;
    }
    /// Tenths of the exposure level, of 100: below 2 is what a service with a network of its own can reach.
    const EXPOSURE_MAX: &str = "--threshold=15";
    let dir = tempfile::tempdir().unwrap();
    let [service, ..] = units(dir.path());
    let output = Command::new("systemd-analyze")
        .args(["security", "--offline=yes", "--no-pager", EXPOSURE_MAX])
        .arg(service)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn the_service_fits_the_nodes_configuration_and_its_exit_codes() {
    let unit = read("systemd/strongroom.service");
    let value = |name: &str| {
        let prefix = format!("{name}=");
        unit.lines()
            .find_map(|line| line.strip_prefix(&prefix))
            .unwrap_or_else(|| panic!("no {name}"))
            .to_owned()
    };
    let environment: BTreeMap<String, String> = unit
        .lines()
        .filter_map(|line| line.strip_prefix("Environment=")?.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.replace("%n", "strongroom.service")))
        .collect();
    let config = configured(&read("three/node1.toml"), &environment);
    assert!(config.tls.key.starts_with("/run/credentials"), "the key is a credential");
    assert!(config.tls.cert.starts_with("/run/credentials"), "and the certificate that belongs to it");
    assert!(unit.contains("LoadCredential=node.key:/etc/strongroom/tls/node.key"));
    assert!(is_told_of_revocations(&config), "a file, and no credential: those are read once, at the start");
    assert_eq!(config.data_dir, Path::new("/var/lib").join(value("StateDirectory")));
    assert_eq!(value("Type"), "notify");
    let patience: u64 = value("TimeoutStopSec").parse().unwrap();
    assert!(Duration::from_secs(patience) > config.limits.drain_timeout() + BESIDE_DRAIN);
    assert_eq!(value("RestartPreventExitStatus"), "2 5");
}

/// A node that starts, and gets no further than a file that gives nothing. Killed when dropped.
struct Stuck(Child);

impl Drop for Stuck {
    fn drop(&mut self) {
        // What has ended by itself cannot be killed.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// sd_notify(3): without EXTEND_TIMEOUT_USEC it is killed after TimeoutStartSec, and has to begin again.
#[tokio::test(flavor = "multi_thread")]
async fn a_starting_node_extends_its_timeout_while_it_makes_progress() {
    /// Longer than from one look of the node to the next.
    const SILENCE: Duration = Duration::from_secs(5);
    let dir = tempfile::tempdir().unwrap();
    let plan = ClusterPlan { nodes: 1, members: 1, ..plan("") };
    let cluster = LocalCluster::open_or_create(dir.path(), &plan, program()).unwrap();
    let path = cluster.layout().node(1).unwrap().config_path();
    let data_dir = Config::load(&path).unwrap().data_dir;
    let (_, recipient) = strongroom_node::seal::offline_identity();
    strongroom_node::server::initialize(&Config::load(&path).unwrap(), recipient, false).await.unwrap();
    let blocks = data_dir.join("quarantine.json");
    rustix::fs::mkfifoat(rustix::fs::CWD, &blocks, rustix::fs::Mode::from_raw_mode(0o600)).unwrap();

    let socket = UnixDatagram::bind(dir.path().join("notify")).unwrap();
    socket.set_read_timeout(Some(SILENCE)).unwrap();
    let mut command = Command::new(program());
    command.arg("server").arg("--config").arg(path).env("NOTIFY_SOCKET", dir.path().join("notify"));
    let _stuck = Stuck(command.stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap());
    let told = || {
        let mut message = [0; 4096];
        let length = socket.recv(&mut message).ok()?;
        Some(String::from_utf8(message[..length].to_vec()).unwrap())
    };
    // The first is of what it writes before it gets stuck, if it is noticed at all.
    let deadline = Instant::now() + SOON;
    while told().is_some() {
        assert!(Instant::now() < deadline, "it asks for time, and does nothing");
    }
    let mut fetched = fs::File::create(data_dir.join("snapshots/fetched")).unwrap();
    for _ in 0..2 {
        fetched.write_all(b"a part of the state").unwrap();
        let asked = told().expect("it asks for time");
        assert!(asked.lines().any(|line| line.starts_with("EXTEND_TIMEOUT_USEC=")), "{asked}");
    }
}

/// Of a query over a range of time, a table shows the values of one series, and a menu for the others.
#[test]
fn a_table_of_the_dashboard_has_a_row_for_each_node() {
    let dashboard: serde_json::Value =
        serde_json::from_str(&read("observability/grafana-dashboard.json")).unwrap();
    let tables = dashboard["panels"].as_array().unwrap().iter().filter(|panel| panel["type"] == "table");
    let queries: Vec<_> = tables.flat_map(|table| table["targets"].as_array().unwrap()).collect();
    assert!(!queries.is_empty());
    for query in queries {
        assert_eq!((&query["format"], &query["instant"]), (&"table".into(), &true.into()), "{query}");
    }
}
