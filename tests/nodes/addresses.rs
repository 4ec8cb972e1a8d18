//! A name with two addresses, the first of which is silent.
//!
//! The test runs itself again in a mount namespace in which `localhost` is `::1` and then `127.0.0.1`. The servers listen
//! on the second address. On the first, Linux drops all packets, because the port's queue of connections is full.

use std::fs;
use std::net::{Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::process::Command;
use std::time::Duration;

use strongroom_local_cluster::ClusterPlan;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::time::timeout;

use crate::agent::device::Device;
use crate::common::steps::{done, member};
use crate::common::*;

const INSIDE: &str = "ADDRESSES_INSIDE";

/// Whether this is the run in the namespace. Otherwise starts that run, and checks its result.
fn is_inside() -> bool {
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    if !has_programs(&["unshare", "mount"]) {
        return false;
    }
    let hosts = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&hosts, "::1 localhost\n127.0.0.1 localhost\n").expect("written");
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args([
            "--map-root-user",
            "--mount",
            "sh",
            "-c",
            r#"mount --bind "$0" /etc/hosts && exec "$@""#,
        ]);
        command.arg(hosts.path()).env(INSIDE, "yes");
        command
    };
    let can_unshare = unshare().arg("true").output().is_ok_and(|probe| probe.status.success());
    if !can_unshare || std::net::TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_err() {
        skip("this process may not make mount namespaces, or has no IPv6");
        return false;
    }
    let (own, test) = (std::env::current_exe().expect("this test"), std::thread::current());
    let ended = unshare().arg(own).args(["--exact", test.name().expect("named")]).output().expect("it runs");
    let said = String::from_utf8_lossy(&ended.stdout);
    assert!(ended.status.success() && said.contains("1 passed"), "{said}");
    false
}

/// Makes `port` silent on the first address, for as long as the result lives.
async fn silence(port: u16) -> (TcpListener, Vec<TcpStream>) {
    let address = SocketAddr::from((Ipv6Addr::LOCALHOST, port));
    assert_eq!(("localhost", port).to_socket_addrs().expect("in /etc/hosts").next(), Some(address));
    let socket = TcpSocket::new_v6().expect("a socket");
    socket.bind(address).expect("a free port");
    let (listener, mut queued) = (socket.listen(0).expect("listening"), Vec::new());
    while let Ok(stream) = timeout(Duration::from_millis(200), TcpStream::connect(address)).await {
        queued.push(stream.expect("connected"));
    }
    (listener, queued)
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_connection_reaches_the_second_address_of_a_name() {
    if !is_inside() {
        return;
    }
    let (mut servers, mut ports, mut silenced) = (Vec::new(), Vec::new(), Vec::new());
    for kind in ["webhook", "mail", "syslog", "directory"] {
        let server = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        ports.push(server.local_addr().expect("bound").port());
        servers.push((kind, tokio::spawn(async move { server.accept().await.map(drop) })));
    }
    let secrets = tempfile::tempdir().expect("a directory");
    let secret = secrets.path().join("secret");
    fs::write(&secret, format!("whsec_{}", "A".repeat(44))).expect("written");
    fs::set_permissions(&secret, std::os::unix::fs::PermissionsExt::from_mode(0o600)).expect("ours");
    let [webhook, mail, syslog, directory] = ports[..] else { unreachable!("four servers") };
    let mut test = laid_out(&ClusterPlan {
        nodes: 2,
        members: 1,
        ..plan(&format!(
            "[notify.webhook]\nurl = 'http://localhost:{webhook}/'\nsecret_file = {secret:?}\n\
             [notify.mail]\nurl = 'smtp://localhost:{mail}'\nfrom = 'keys@corp.example'\nto = ['desk@corp.example']\n\
             [notify.syslog]\nurl = 'syslog://localhost:{syslog}'\n\
             [directory]\ncontrollers = ['ldaps://localhost:{directory}']\nuser = 'reader@corp.example'\n\
             password_file = {secret:?}\n"
        ))
    });
    let [first, second] = [1, 2].map(|node| test.cluster.layout().node(node).expect("a node").clone());
    for port in [webhook, mail, syslog, directory, first.ports.api, second.ports.peer] {
        silenced.push(silence(port).await);
    }
    test.cluster.form().await.expect("formed");
    let (api, peer) = (format!("localhost:{}", first.ports.api), format!("localhost:{}", second.ports.peer));

    done(&test.strongroom("operator", &[1], &["status", "--endpoints", &api]));

    let device = Device::certified(&test, "LNX-0001", "");
    let settings = fs::read_to_string(device.path("node.toml")).expect("its settings");
    let (_, rest) = settings.split_once('\n').expect("the endpoints come first");
    fs::write(device.path("node.toml"), format!("endpoints = ['{api}']\n{rest}")).expect("written");
    device.agent("run --once", 0);

    let settings = fs::read_to_string(second.config_path()).expect("its settings");
    let (listen, advertise) = settings.split_once("[advertise]").expect("written out");
    let advertise = advertise.replace(&second.peer_address(), &peer);
    fs::write(second.config_path(), format!("{listen}[advertise]{advertise}")).expect("written");
    test.cluster.start(2).await.expect("started");
    done(&member(&test, &[1], &["add", &peer, "--learner"]).await);

    // These fail, because the servers close each connection.
    test.strongroom("officer", &[1], &["notify", "test"]);
    let config = first.config_path();
    test.strongroom("importer", &[1], &["import", "ldap", "--config", config.to_str().expect("UTF-8")]);
    for (kind, accepted) in servers {
        let accepted = timeout(SOON, accepted).await.unwrap_or_else(|_| panic!("no connection for {kind}"));
        accepted.expect("no panic").expect("accepted");
    }
}
