//! A PostgreSQL server that takes only connections with client certificates, and its standbys.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use strongroom_protocol::tls::ca::FileNames;
use strongroom_util::error::chain;
use tempfile::TempDir;
use tokio::process::Command;
use tokio_postgres::Config;
use tokio_postgres::config::SslMode;

use crate::encrypted::Encrypt;
use crate::process::{Process, User, command, free_ports, installed, run};
use crate::trust::{self, CLIENT, Trust};

/// How to install it.
pub const INSTALL: &str =
    "apt-get install --no-install-recommends postgresql (and stop the service that starts)";

/// Directory of the programs on Debian, by version.
const VERSIONS: &str = "/usr/lib/postgresql";
/// The user of its processes if the bench runs as root, which PostgreSQL refuses.
const USER: &str = "postgres";
const STANDBYS: &str = "SELECT count(*) FROM pg_stat_replication WHERE sync_state = 'quorum'";

/// A running primary and its standbys; they end when dropped.
pub struct Postgres {
    version: String,
    /// The primary first.
    processes: Vec<Process>,
    port: u16,
    tls: Encrypt,
    installation: Installation,
}

/// Programs, user and directory of the processes.
struct Installation {
    programs: PathBuf,
    user: Option<User>,
    dir: TempDir,
}

impl Postgres {
    /// Starts a primary with additional settings, on the database in `dir` or on a new one. `None` if PostgreSQL is
    /// not installed.
    pub async fn start(trust: &Trust, dir: TempDir, settings: &str) -> Option<Self> {
        let installation = Installation { programs: programs()?, user: User::unprivileged(USER), dir };
        let mut version = installation.command("postgres");
        version.arg("--version");
        // It prints "postgres (PostgreSQL) 18.6", and perhaps the name of a package.
        let version =
            format!("PostgreSQL {}", run(version).await.split_whitespace().nth(2).unwrap_or_default());

        let [port] = free_ports();
        let tls = Encrypt::new(&trust.paths(FileNames::CLIENT));
        // A database of an earlier run has the files of another CA.
        let _ = fs::remove_dir_all(installation.path("tls"));
        trust.write(&installation.path("tls"));
        installation.hand_over().await;
        let mut primary = installation.start_primary(port, settings).await;
        primary.wait_for("the start of the primary", async || connect(&tls, port).await.is_ok()).await;
        Some(Self { version, processes: vec![primary], port, tls, installation })
    }

    /// Starts standbys, which the primary's `synchronous_standby_names` must list.
    pub async fn add_standbys<const COUNT: usize>(&mut self, names: [&str; COUNT]) {
        for (name, own_port) in names.into_iter().zip(free_ports::<COUNT>()) {
            self.processes.push(self.installation.start_standby(name, own_port, self.port).await);
        }
        let has_all = async || standbys(&self.tls, self.port).await == Some(COUNT as i64);
        self.processes[0].wait_for("the start of the standbys", has_all).await;
    }

    pub fn version(&self) -> &str {
        &self.version
    }

    pub fn pids(&self) -> Vec<u32> {
        self.processes.iter().map(Process::pid).collect()
    }

    /// A new connection to the primary.
    pub async fn connect(&self) -> tokio_postgres::Client {
        connect(&self.tls, self.port).await.expect("connected")
    }

    /// The command `psql`, which runs one statement at the primary.
    pub fn psql(&self, statement: &str) -> Command {
        let mut psql = self.installation.command("psql");
        let connection = self.installation.connection(self.port) + " dbname=postgres";
        psql.args(["--no-psqlrc", "--dbname", &connection, "--command", statement]);
        psql
    }

    /// Stops all processes, and returns their directory.
    pub async fn stop(mut self) -> TempDir {
        for process in &mut self.processes {
            process.stop().await;
        }
        self.installation.dir
    }
}

pub fn is_installed() -> bool {
    programs().is_some()
}

/// The directory of the programs in the search path, or else of the newest version that Debian has installed.
fn programs() -> Option<PathBuf> {
    let version = |dir: &Path| dir.file_name()?.to_str()?.parse::<u32>().ok();
    let entries = fs::read_dir(VERSIONS).into_iter().flatten().flatten().map(|entry| entry.path());
    let newest = entries.filter(|dir| version(dir).is_some()).max_by_key(|dir| version(dir));
    let in_path = installed("initdb").and_then(|program| Some(program.parent()?.to_owned()));
    in_path.into_iter().chain(newest.map(|dir| dir.join("bin"))).find(|dir| {
        ["initdb", "pg_basebackup", "postgres", "psql"].iter().all(|name| dir.join(name).is_file())
    })
}

impl Installation {
    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn command(&self, program: &str) -> Command {
        let mut command = command(&self.programs.join(program), self.user);
        command.current_dir(&self.dir);
        command
    }

    /// How the programs of PostgreSQL connect to a port.
    fn connection(&self, port: u16) -> String {
        let tls = self.path("tls");
        let tls = tls.display();
        format!(
            "host=127.0.0.1 port={port} user={CLIENT} sslmode=verify-full \
             sslrootcert={tls}/ca.crt sslcert={tls}/client.crt sslkey={tls}/client.key"
        )
    }

    /// Gives the directory to the user of the processes.
    async fn hand_over(&self) {
        let Some(User { id, group }) = self.user else { return };
        let mut chown = command(Path::new("chown"), None);
        chown.arg("-R").arg(format!("{id}:{group}")).arg(self.dir.path());
        run(chown).await;
    }

    async fn start_primary(&self, port: u16, settings: &str) -> Process {
        let data = self.path("primary");
        if !data.exists() {
            let mut initdb = self.command("initdb");
            initdb.args(["--username", CLIENT, "--auth", "reject", "--encoding", "UTF8", "--no-locale"]);
            initdb.arg("--pgdata").arg(&data);
            run(initdb).await;
        }
        let access = format!(
            "hostssl all {CLIENT} 127.0.0.1/32 cert\nhostssl replication {CLIENT} 127.0.0.1/32 cert\n"
        );
        fs::write(data.join("pg_hba.conf"), access).expect("who may connect");
        let tls = self.path("tls");
        let tls = tls.display();
        let all = format!(
            "listen_addresses = '127.0.0.1'\nport = {port}\nunix_socket_directories = ''\n\
             ssl = on\nssl_ca_file = '{tls}/ca.crt'\nssl_cert_file = '{tls}/node.crt'\nssl_key_file = '{tls}/node.key'\n\
             {settings}"
        );
        set(&data, &all);
        self.start("primary")
    }

    async fn start_standby(&self, name: &str, own_port: u16, primary: u16) -> Process {
        let data = self.path(name);
        let connection = format!("{} application_name={name}", self.connection(primary));
        let mut copy = self.command("pg_basebackup");
        copy.args(["--checkpoint", "fast", "--dbname", &connection]).arg("--pgdata").arg(&data);
        run(copy).await;
        fs::write(data.join("standby.signal"), "").expect("the sign of a standby");
        set(&data, &format!("port = {own_port}\nprimary_conninfo = '{connection}'\n"));
        self.hand_over().await;
        self.start(name)
    }

    fn start(&self, name: &str) -> Process {
        let mut command = self.command("postgres");
        command.arg("-D").arg(self.path(name));
        Process::spawn(command, self.path(&format!("{name}.log")))
    }
}

/// Appends settings, which override earlier ones.
fn set(data: &Path, settings: &str) {
    let file = OpenOptions::new().append(true).open(data.join("postgresql.conf"));
    file.and_then(|mut file| file.write_all(settings.as_bytes())).expect("settings");
}

async fn connect(tls: &Encrypt, port: u16) -> Result<tokio_postgres::Client, String> {
    let tcp = trust::tcp(&format!("127.0.0.1:{port}")).await.map_err(|error| error.to_string())?;
    let mut config = Config::new();
    config.user(CLIENT).dbname("postgres").ssl_mode(SslMode::Require);
    let connected = config.connect_raw(tcp, tls.clone()).await;
    let (client, connection) = connected.map_err(|error| chain(&error))?;
    // The task ends with the client, which also gets its errors.
    tokio::spawn(connection);
    Ok(client)
}

/// The number of standbys that count for commits.
async fn standbys(tls: &Encrypt, port: u16) -> Option<i64> {
    let client = connect(tls, port).await.ok()?;
    client.query_one(STANDBYS, &[]).await.ok()?.try_get(0).ok()
}
