//! `server --dry-run` as root, for the installed service.
//!
//! Root can read every file and bind every port, so its own checks prove little. They run again on a thread that has
//! the ids of the service's user, and the limits of the unit's sandbox are checked by hand.

use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use strongroom_config::{Config, Loaded};
use strongroom_node::server::preflight::{Findings, ports, ports_of_other_users};
use strongroom_util::shell;
use strongroom_values::ids::Invalid;

use super::node_config::INSTALLED_CONFIG;
use super::setup::DATA_DIR;
use crate::install::{account, tool};

/// systemd reads these two files as root, and passes them to the service.
const PASSED_BY_SYSTEMD: [&str; 2] = ["tls.cert", "tls.key"];
/// The properties of the unit that hide folders from the service, with those folders.
const HIDDEN: [(&str, &[&str]); 2] =
    [("ProtectHome", &["/home", "/root", "/run/user"]), ("PrivateTmp", &["/tmp", "/var/tmp"])];
/// Binding a lower port takes a capability, unless the kernel is configured otherwise.
const UNPRIVILEGED_PORTS: (&str, u16) = ("/proc/sys/net/ipv4/ip_unprivileged_port_start", 1_024);

/// The account of the installed service.
pub(super) struct ServiceUser {
    user: u32,
    /// The primary group comes first.
    groups: Vec<u32>,
}

/// Whether `warning` only says that root is not the owner of the data directory.
pub(super) fn is_about_root(warning: &Invalid) -> bool {
    warning.expected.starts_with("The directory belongs to user id ") && rustix::process::geteuid().is_root()
}

impl ServiceUser {
    /// `None` unless this process is root, and `config` is for the installed service.
    pub fn of(config: &Config) -> Option<Self> {
        let is_for_service = rustix::process::geteuid().is_root() && config.data_dir == Path::new(DATA_DIR);
        let (user, group) = is_for_service.then(|| account::user(Path::new("/")).ok()?).flatten()?;
        let others = tool::run(tool::command("id").args(["-G", "strongroom"])).unwrap_or_default();
        let others = others.split_whitespace().filter_map(|id| id.parse().ok());
        Some(Self { user, groups: [group].into_iter().chain(others).collect() })
    }

    /// What `examine` would find in the service. `path` is the file that `loaded` came from.
    pub fn findings(&self, path: &Path, loaded: &Loaded, examine: impl Fn() -> Findings + Sync) -> Findings {
        let (of_root, files) = (examine(), files(loaded));
        let of_user = self.run_as(|| {
            let mut found = examine();
            found.problems.iter_mut().for_each(|problem| advise_on_permissions(problem, &files));
            if path == Path::new(INSTALLED_CONFIG) && access(path, Access::READ_OK).is_err() {
                let text = format!(
                    "The service user strongroom cannot read the configuration file. Run `chmod 644 \
                     {INSTALLED_CONFIG}`."
                );
                found.problems.push(Invalid::new("config", text));
            }
            found
        });
        let Some(mut found) = of_user else { return of_root };
        // `StateDirectory=` creates the data directory, or gives it to the user, before the service starts.
        let is_prepared = loaded.config.data_dir.metadata().is_ok_and(|found| found.uid() == self.user);
        let is_left_to_systemd = |finding: &Invalid| finding.field == "data_dir" && !is_prepared;
        for (own, of_root) in
            [(&mut found.problems, of_root.problems), (&mut found.warnings, of_root.warnings)]
        {
            own.retain(|finding| !PASSED_BY_SYSTEMD.contains(&finding.field.as_str()));
            own.retain(|finding| !is_left_to_systemd(finding));
            own.extend(of_root.iter().filter(|finding| is_left_to_systemd(finding)).cloned());
            // Without the key, the user's checks of the other TLS files end early.
            let missed = |finding: &Invalid| {
                finding.field.starts_with("tls.") && own.iter().all(|own| own.field != finding.field)
            };
            let missed: Vec<Invalid> = of_root.into_iter().filter(missed).collect();
            own.extend(missed);
        }
        let refused: Vec<String> = found.problems.iter().map(|problem| problem.expected.clone()).collect();
        let is_new = |path: &Path| refused.iter().all(|text| !text.contains(&*path.to_string_lossy()));
        found.problems.extend(files.iter().filter(|(_, path)| is_new(path)).filter_map(hidden_file));
        found.problems.extend(ports(&loaded.config).filter_map(privileged_port));
        found.problems.extend(ports_of_other_users(&loaded.config, self.user));
        found
    }

    /// Runs `identity.command` through `work` as the service would. With a TPM, the unit has a command of its own, and
    /// the configured one is for root.
    pub fn run_identity_command<T: Send>(&self, work: impl Fn() -> T + Sync) -> T {
        let is_ours = unit_property("Environment")
            .is_some_and(|all| !all.contains("STRONGROOM_NODE__IDENTITY__COMMAND"));
        is_ours.then(|| self.run_as(&work)).flatten().unwrap_or_else(&work)
    }

    /// Runs `work` on a thread with the ids of this user; `None` if they cannot be set.
    #[cfg(target_os = "linux")]
    fn run_as<T: Send>(&self, work: impl FnOnce() -> T + Send) -> Option<T> {
        use rustix::process::{Gid, Uid};
        use rustix::thread::{set_thread_groups, set_thread_res_gid, set_thread_res_uid};

        let (user, groups) =
            (Uid::from_raw(self.user), Vec::from_iter(self.groups.iter().copied().map(Gid::from_raw)));
        let as_user = || {
            set_thread_groups(&groups).ok()?;
            set_thread_res_gid(groups[0], groups[0], groups[0]).ok()?;
            set_thread_res_uid(user, user, user).ok()?;
            Some(work())
        };
        std::thread::scope(|scope| {
            scope.spawn(as_user).join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn run_as<T>(&self, _work: impl FnOnce() -> T) -> Option<T> {
        None
    }
}

/// The existing files that the service must open itself in order to start, by setting.
fn files(loaded: &Loaded) -> Vec<(String, PathBuf)> {
    let has_sign_in = loaded.directory().is_some_and(|directory| !directory.roles.is_empty());
    let is_needed = |field: &str| match field.split('.').next() {
        Some("directory") => has_sign_in,
        Some("identity" | "tls" | "web") => !PASSED_BY_SYSTEMD.contains(&field),
        _ => false,
    };
    let fields = loaded.fields().unwrap_or_default().into_iter().filter(|(field, ..)| is_needed(field));
    let paths = fields.filter_map(|(field, value, _)| Some((field, PathBuf::from(value.as_str()?))));
    paths.filter(|(_, path)| path.is_absolute() && path.is_file()).collect()
}

/// Replaces a problem about the permissions of a file by the command that solves it. Call it as the service's user.
fn advise_on_permissions(problem: &mut Invalid, files: &[(String, PathBuf)]) {
    let is_about = |(_, path): &&(String, PathBuf)| {
        [": Permission denied", " has mode "]
            .iter()
            .any(|fault| problem.expected.contains(&format!("{}{fault}", path.display())))
    };
    let Some((field, path)) = files.iter().find(is_about) else { return };
    let file = path.display();
    let is_reachable = access(path, Access::EXISTS).is_ok();
    let remedy = if is_reachable {
        let chown = shell::command("chown {} {}", &[&"strongroom", &file]);
        format!("Run `{chown} && {}`.", shell::command("chmod {} {}", &[&600, &file]))
    } else {
        copy_advice(path)
    };
    let fault = if problem.expected.contains(" has mode ") {
        "Users other than the service user strongroom can"
    } else {
        "The service user strongroom cannot"
    };
    *problem = Invalid::new(field, format!("{fault} read {}. {remedy}", path.display()));
}

fn copy_advice(path: &Path) -> String {
    format!(
        "Run `{}`, and change the setting to that copy.",
        shell::command("install -o strongroom -m 600 {} {}", &[&path.display(), &"/etc/strongroom/"])
    )
}

fn hidden_file((field, path): &(String, PathBuf)) -> Option<Invalid> {
    let real = path.canonicalize().ok()?;
    let hides =
        |folders: &[&str]| folders.iter().any(|folder| path.starts_with(folder) || real.starts_with(folder));
    let (property, _) = HIDDEN
        .iter()
        .find(|(property, folders)| hides(folders) && unit_property(property).as_deref() == Some("yes"))?;
    let text = format!(
        "The service cannot see {}, because its systemd unit has {property}=yes. {}",
        path.display(),
        copy_advice(path)
    );
    Some(Invalid::new(field, text))
}

fn privileged_port((field, address): (&str, SocketAddr)) -> Option<Invalid> {
    let (setting, default) = UNPRIVILEGED_PORTS;
    let first =
        std::fs::read_to_string(setting).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(default);
    let port = Some(address.port()).filter(|port| (1..first).contains(port))?;
    let text = format!(
        "The service is not allowed to listen on port {port}. Choose port {first} or higher, or put a \
         reverse proxy in front of it."
    );
    (!unit_property("AmbientCapabilities")?.contains("cap_net_bind_service"))
        .then(|| Invalid::new(field, text))
}

/// A property of the unit with its drop-ins; `None` without systemd.
fn unit_property(name: &str) -> Option<String> {
    let shown = tool::run(tool::command("systemctl").args([
        "show",
        "--value",
        "--property",
        name,
        "strongroom.service",
    ]));
    Some(shown.ok()?.trim().to_owned())
}
