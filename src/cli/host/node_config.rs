//! The configuration of a node on the command line: reading, overriding, checking and showing it.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use strongroom_client::Client;
use strongroom_config::{Config, ConfigError, Loaded, Overrides};
use strongroom_directory::Directory;
use strongroom_node::seal::SealError;
use strongroom_node::server::preflight::{Findings, ports_in_use, preflight};
use strongroom_node::server::{identity, load_tls};
use strongroom_protocol::clock::unix_now;
use strongroom_protocol::tls::{Tls, TlsError, certificates_in};
use strongroom_util::shell;
use strongroom_values::ids::Invalid;
use strongroom_values::order::Order as _;

use super::handover::Handover;
use super::service_user::{self, ServiceUser};
use super::setup::has_systemd;
use crate::{Exit, Failure, Global, Printer};

/// The configuration file of the installed service.
pub(crate) const INSTALLED_CONFIG: &str = "/etc/strongroom/node.toml";

/// The configuration of the installed node, if there is one and this process may act as that node.
pub(crate) fn installed_node() -> Option<PathBuf> {
    Some(PathBuf::from(INSTALLED_CONFIG)).filter(|path| rustix::process::geteuid().is_root() && path.exists())
}

/// A client of the node on this host, with the node's own credentials.
pub(crate) fn node_client(config: PathBuf, global: &Global) -> Result<Client, Failure> {
    client_of(&NodeConfig { config, set: Vec::new() }.load_unchecked()?, global)
}

/// The credentials of the node on this host.
pub(crate) fn node_credentials(config: PathBuf) -> Result<Tls, Failure> {
    Ok(load_tls(&NodeConfig { config, set: Vec::new() }.load_unchecked()?)?)
}

/// As [`node_client`], for a configuration that is loaded.
pub(super) fn client_of(config: &Config, global: &Global) -> Result<Client, Failure> {
    Ok(Client::new(vec![local_api(config).to_string().parse()?], load_tls(config)?, global.options())?)
}

/// The address of the node's API, from its own host.
pub(super) fn local_api(config: &Config) -> SocketAddr {
    let mut address = config.listen.api;
    if address.ip().is_unspecified() {
        address.set_ip(if address.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        });
    }
    address
}

/// A configuration file, with overrides.
#[derive(Debug, Args)]
pub(super) struct NodeConfig {
    /// The configuration file of the node.
    #[arg(long, value_name = "FILE", default_value = INSTALLED_CONFIG)]
    pub(super) config: PathBuf,
    /// Override a setting from the file or the environment, for example listen.api=0.0.0.0:7420. May be
    /// repeated.
    #[arg(long, value_name = "FIELD=VALUE")]
    pub(super) set: Vec<String>,
}

impl NodeConfig {
    /// Loads the configuration if a node can run with it. Otherwise reports all problems at once: those of
    /// the configuration, of the files it names, and of the data directory. Passes warnings to `warn`.
    pub(super) fn load_checked(&self, mut warn: impl FnMut(&str)) -> Result<Loaded, Failure> {
        let (loaded, findings) = self.load(|_| None)?;
        for warning in &findings.warnings {
            warn(&sourced(&loaded, warning).to_string());
        }
        Ok(loaded)
    }

    /// As [`Self::load_checked`], for a command that root may run on the data of the node's user.
    pub(super) fn load_to_write(&self, printer: Printer) -> Result<(Config, Option<Handover>), Failure> {
        let (loaded, mut findings) = self.load(|_| None)?;
        let handover = Handover::prepare(&loaded.config.data_dir, printer);
        // A new identity outside the data directory would stay root's.
        let node_key = &loaded.config.identity.node_key;
        if node_key.starts_with(&loaded.config.data_dir) || node_key.exists() {
            findings.warnings.retain(|warning| !service_user::is_about_root(warning));
        }
        for warning in &findings.warnings {
            printer.note(&format!("warning: {}", sourced(&loaded, warning)));
        }
        Ok((loaded.config, handover))
    }

    /// The command that starts the node.
    pub(super) fn start_command(&self) -> String {
        start_command(&self.config, has_systemd())
    }

    /// Loads the configuration, without a look at the files that it names.
    pub(super) fn load_unchecked(&self) -> Result<Config, Failure> {
        Ok(self.load_with_directory()?.config)
    }

    /// As [`Self::load_unchecked`], with the section `[directory]`.
    pub(super) fn load_with_directory(&self) -> Result<Loaded, Failure> {
        let loaded = Loaded::load(&self.config, Overrides::new(std::env::vars_os(), &self.set));
        loaded.map_err(|error| refused(&self.config, error))
    }

    /// Prints the configuration with the source of each value, if a node can run with it.
    pub(super) fn check(&self, printer: Printer) -> Result<(), Failure> {
        let (loaded, mut findings) = self.load(ServiceUser::of)?;
        let unseal = || identity::from_command(&loaded.config).map(drop);
        let unsealed =
            ServiceUser::of(&loaded.config).map_or_else(unseal, |user| user.run_identity_command(unseal));
        if let Err(SealError::IdentityCommand { program, reason }) = unsealed {
            let problem = Invalid::new(
                "identity.command",
                format!(
                    "The command {program} did not provide the node's private key: {reason}. Check this \
                     setting, and that the node's user may run the command."
                ),
            );
            return Err(refused(&self.config, ConfigError::Invalid(vec![sourced(&loaded, &problem)])));
        }
        let taken = ports_in_use(&loaded.config);
        // A running node holds all three, which is the usual case before a restart.
        let seems_to_run = taken.iter().filter(|port| port.field.starts_with("listen.")).count() == 3;
        findings.warnings.extend(taken.iter().cloned());
        let fields = loaded.fields().map_err(|error| refused(&self.config, error))?;
        let warnings: Vec<String> =
            findings.warnings.iter().map(|warning| sourced(&loaded, warning).to_string()).collect();
        let report: serde_json::Map<String, serde_json::Value> = fields
            .iter()
            .map(|(field, value, source)| (field.clone(), json!({ "value": value, "source": source })))
            .collect();
        printer.result(&json!({ "fields": report, "warnings": warnings }), || {
            let lines: Vec<(String, String)> = fields
                .iter()
                .map(|(field, value, source)| (format!("{field} = {value}"), format!("# {source}")))
                .collect();
            let width = lines.iter().map(|(line, _)| line.len()).max().unwrap_or(0);
            let lines: Vec<String> =
                lines.iter().map(|(line, source)| format!("{line:width$}  {source}")).collect();
            lines.join("\n")
        })?;
        // After the settings, where a reader looks. Standard output stays a configuration.
        for (finding, warning) in findings.warnings.iter().zip(&warnings) {
            if !(seems_to_run && taken.contains(finding)) {
                printer.note(&format!("warning: {warning}"));
            }
        }
        let ports = if seems_to_run {
            "; its ports are in use, which is normal while the node is running"
        } else {
            ""
        };
        printer.note(&format!("the configuration is valid{ports}"));
        Ok(())
    }

    /// Checks the files as the `user` who will run the node, or else as this process.
    fn load(&self, user: fn(&Config) -> Option<ServiceUser>) -> Result<(Loaded, Findings), Failure> {
        let overrides = Overrides::new(std::env::vars_os(), &self.set);
        let (loaded, mut problems) = Loaded::load_with_problems(&self.config, overrides)
            .map_err(|error| refused(&self.config, error))?;
        let is_known = |field: &str| problems.iter().all(|problem| problem.field != field);
        // Read the clock first: if it is corrected during the checks, their failure must still count as temporary.
        let is_too_early = certificate_is_not_valid_yet(&loaded.config);
        let examine = || {
            let mut findings = preflight(&loaded.config, &is_known);
            findings.problems.extend(directory_problem(&loaded).filter(|problem| is_known(&problem.field)));
            findings
        };
        let findings =
            user(&loaded.config).map_or_else(examine, |user| user.findings(&self.config, &loaded, examine));
        problems.extend(findings.problems.iter().map(|problem| sourced(&loaded, problem)));
        if problems.is_empty() {
            return Ok((loaded, findings));
        }
        problems.order_by(|one, other| one.field.cmp(&other.field));
        let failure = refused(&self.config, ConfigError::Invalid(problems));
        // A host may boot with its clock in the past and synchronise it later. That failure is temporary, and systemd
        // would not restart the node after the exit code for an invalid configuration.
        Err(if is_too_early { Failure { exit: Exit::Unavailable, ..failure } } else { failure })
    }
}

/// Whether a certificate in `tls.cert` only becomes valid after the current time of this host.
fn certificate_is_not_valid_yet(config: &Config) -> bool {
    let chain = certificates_in(&config.tls.cert).unwrap_or_default();
    chain.iter().any(|certificate| certificate.not_before > unix_now())
}

/// A file of the section `[directory]` that the node needs and cannot use.
fn directory_problem(loaded: &Loaded) -> Option<Invalid> {
    let settings = loaded.directory().filter(|settings| !settings.roles.is_empty())?;
    let error = Directory::new(settings).err()?;
    let is_ca = matches!(&error, TlsError::File { path, .. } | TlsError::Unusable { path, .. } if Some(path) == settings.ca.as_ref());
    let field = if is_ca { "directory.ca" } else { "directory.password_file" };
    Some(Invalid::new(
        field,
        format!(
            "The file cannot be used: {error}. Check the path, the content, and that the node's user may \
             read it."
        ),
    ))
}

/// The installed node must run as its own user, so systemd starts it.
fn start_command(config: &Path, has_systemd: bool) -> String {
    if has_systemd && std::path::absolute(config).is_ok_and(|path| path == Path::new(INSTALLED_CONFIG)) {
        return "systemctl enable --now strongroom".to_owned();
    }
    shell::command("strongroom server --config {}", &[&config.display()])
}

fn sourced(loaded: &Loaded, finding: &Invalid) -> Invalid {
    loaded.source(&finding.field).problem(&finding.field, &finding.expected)
}

/// The failure for an unusable configuration: one problem follows the file name, several take a line each.
fn refused(path: &Path, error: ConfigError) -> Failure {
    let path = path.display();
    let message = match &error {
        ConfigError::Invalid(problems) if problems.len() > 1 => {
            let lines: String = problems.iter().map(|problem| format!("\n  {problem}")).collect();
            format!("{path}: {} problems{lines}", problems.len())
        }
        error => format!("{path}: {}", strongroom_util::error::chain(error)),
    };
    Failure::new(Exit::Invalid, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn systemd_starts_the_installed_node_and_no_other() {
        let installed = Path::new(INSTALLED_CONFIG);
        assert_eq!(start_command(installed, true), "systemctl enable --now strongroom");
        assert_eq!(start_command(installed, false), "strongroom server --config /etc/strongroom/node.toml");
        assert_eq!(start_command(Path::new("a/node.toml"), true), "strongroom server --config a/node.toml");
    }
}
