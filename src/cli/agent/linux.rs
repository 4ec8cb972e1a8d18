//! The commands of a Linux device.

use std::io::{IsTerminal as _, Read as _};
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use serde_json::json;
use strongroom_agent::{Agent, AgentErrorKind, AgentState, Asking, RoundOutcome, UsersKey};
use strongroom_config::{AGENT_CONFIG_FILE, AgentSettings};
use strongroom_dialog::{Outcome, SOCKET};
use strongroom_node::telemetry;
use strongroom_util::error::chain;
use strongroom_values::ids::Invalid;
use strongroom_values::secret::Secret;
use tracing::level_filters::LevelFilter;

use super::{finish, status};
use crate::global::Endpoints;
use crate::output::{OutputFormat, shown_path, wrapped};
use crate::{Exit, Failure, Global, Printer};

/// The longest key file that `cryptsetup` reads.
const KEY_FILE_MAX_BYTES: usize = 8 * 1024 * 1024;

#[derive(Debug, Args)]
pub(crate) struct AgentCommand {
    /// The agent's configuration file. The default is /etc/strongroom/agent.toml, if that file exists.
    #[arg(long, global = true, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(subcommand)]
    action: AgentAction,
}

#[derive(Debug, Subcommand)]
enum AgentAction {
    /// Respond to the agent's pending prompt, or set a new passphrase after a recovery.
    Answer,
    /// Run in a graphical session, and show the agent's prompts to the user.
    Dialog {
        /// Print one line if a prompt is pending, and then exit.
        #[arg(long)]
        notice: bool,
    },
    /// Encrypt a drive in place, once its recovery key is escrowed.
    Encrypt {
        /// A block device or a plain file. It must not be in use.
        device: PathBuf,
        /// Also allow this key file to unlock the drive. The whole file is the key, including any line break
        /// at its end.
        #[arg(long, value_name = "FILE")]
        new_key_file: Option<PathBuf>,
        /// Also allow a passphrase to unlock the drive. The command prompts for it before encryption starts.
        #[arg(long, conflicts_with = "new_key_file")]
        new_passphrase: bool,
        /// Cancel an encryption that has not started because no node was reachable.
        #[arg(long, conflicts_with_all = ["new_key_file", "new_passphrase"])]
        cancel: bool,
        #[command(flatten)]
        unlock: UnlockArgs,
    },
    /// Remove the recovery keys of other computers from a moved or copied drive.
    RemoveOtherKeys {
        /// A LUKS volume that no other computer uses.
        device: PathBuf,
        #[command(flatten)]
        unlock: UnlockArgs,
    },
    /// Rotate this computer's recovery keys now. A drive that has no recovery key gets one.
    Rotate {
        /// The LUKS volume. By default, all volumes that the agent manages.
        device: Option<PathBuf>,
        /// Confirm that this is the same computer after a repair and not a clone. This clears the warning
        /// about changed hardware.
        #[arg(long)]
        new_hardware: bool,
        #[command(flatten)]
        unlock: UnlockArgs,
    },
    /// Run the agent as its service does: escrow, verify and rotate keys, and report compliance.
    Run {
        /// Check in once now, and then exit.
        #[arg(long)]
        once: bool,
    },
    /// Show the drives of this computer and the state of their keys, without contacting a node.
    Status,
    /// Give the agent its own key to a drive, so that it never has to prompt the user.
    ///
    /// This command is meant for installation scripts. It does not contact a node.
    TakeOver {
        /// The LUKS volume. By default, all internal volumes that are in use.
        device: Option<PathBuf>,
        /// A file with a passphrase or key that unlocks the drive. Use - for standard input.
        #[arg(long, value_name = "FILE")]
        unlock_key_file: PathBuf,
    },
}

#[derive(Debug, Args)]
struct UnlockArgs {
    /// A file with a passphrase or key that unlocks the drive, in case the agent has no key of its own. Use -
    /// for standard input.
    #[arg(long, value_name = "FILE")]
    unlock_key_file: Option<PathBuf>,
}

impl AgentCommand {
    pub(crate) async fn run(self, global: &Global, printer: Printer) -> Result<(), Failure> {
        let agent = self.agent(global);
        // A user may not be allowed to read the configuration.
        let socket = agent.as_ref().map_or_else(|_| SOCKET.into(), Agent::socket);
        let is_service =
            matches!(self.action, AgentAction::Run { .. } | AgentAction::Dialog { notice: false });
        if is_service || printer.is_watched() {
            // A person gets the result, and needs no line for each step.
            let level = if is_service { LevelFilter::INFO } else { LevelFilter::WARN };
            telemetry::init(level).map_err(|error| Failure::new(Exit::Invalid, chain(&error)))?;
        }
        match self.action {
            AgentAction::Answer => {
                answer(&socket).await?;
                let state = agent.ok().and_then(|agent| AgentState::read(agent.settings.state_dir()).ok());
                if let Some(problem) = state.as_ref().and_then(AgentState::enrolment_problem) {
                    printer.note(&wrapped(
                        "note: ",
                        &format!("no key is escrowed until this computer is enrolled: {problem}"),
                    ));
                }
                Ok(())
            }
            AgentAction::Dialog { notice: true } => match strongroom_dialog::notice(&socket).await {
                Some(notice) => printer.result(&json!({ "notice": notice }), || notice.clone()),
                None => Ok(()),
            },
            AgentAction::Dialog { notice: false } => strongroom_dialog::watch(&socket).await.map_err(failed),
            AgentAction::Status => status::print(&AgentState::read(agent?.settings.state_dir())?, printer),
            AgentAction::Encrypt { device, cancel: true, .. } => {
                agent?.cancel_encryption(&device).await?;
                let device = device.display().to_string();
                printer.result(&json!({ "cancelled": device }), || format!("{device} will not be encrypted"))
            }
            AgentAction::TakeOver { device, unlock_key_file } => {
                let (agent, key) = (agent?, read_key("unlock_key_file", &unlock_key_file)?);
                finish_with_a_volume(agent.take_over(device.as_deref(), key).await?, printer)
            }
            AgentAction::Run { once: false } => match with_nodes(agent?)?.serve().await {},
            AgentAction::Run { once: true } => {
                finish(with_nodes(agent?)?.round(Asking::Once).await?, printer)
            }
            AgentAction::RemoveOtherKeys { device, unlock } => {
                finish(with_nodes(agent?)?.remove_other_keys(&device, unlock.asking()?).await?, printer)
            }
            AgentAction::Rotate { device, new_hardware, unlock } => {
                let (agent, asking) = (with_nodes(agent?)?, unlock.asking()?);
                if new_hardware {
                    agent.accept_hardware().await?;
                }
                finish_with_a_volume(agent.rotate(device.as_deref(), asking).await?, printer)
            }
            AgentAction::Encrypt { device, new_key_file, new_passphrase, unlock, .. } => {
                let (agent, key) = (with_nodes(agent?)?, users_key(new_key_file, new_passphrase)?);
                encrypt(&agent, &device, key, unlock.asking()?, printer).await
            }
        }
    }

    /// Flags and variables override the file.
    fn agent(&self, global: &Global) -> Result<Agent, Failure> {
        let path = self.config.as_deref().or(Some(Path::new(AGENT_CONFIG_FILE)).filter(|path| path.exists()));
        let mut settings = path.map_or(Ok(AgentSettings::default()), |path| {
            AgentSettings::load(path).map_err(|error| {
                Failure::new(Exit::Invalid, format!("{}: {}", shown_path(path), chain(&error)))
            })
        })?;
        settings.profile = global.profile.clone().unwrap_or(settings.profile);
        settings.zone = global.zone.clone().or(settings.zone);
        let Endpoints(configured) = settings.endpoints.join(",").parse()?;
        let endpoints =
            Some(global.given_endpoints()).filter(|given| !given.is_empty()).unwrap_or(configured);
        Ok(Agent {
            settings,
            endpoints,
            timeout: Duration::from_secs(global.timeout),
            last_credentials: Default::default(),
        })
    }
}

impl UnlockArgs {
    fn asking(&self) -> Result<Asking, Failure> {
        Ok(match &self.unlock_key_file {
            Some(path) => Asking::Answered(read_key("unlock_key_file", path)?),
            None if std::io::stdin().is_terminal() => Asking::Terminal,
            None => Asking::Never,
        })
    }
}

fn with_nodes(agent: Agent) -> Result<Agent, Failure> {
    if agent.endpoints.is_empty() {
        return Err(Failure::new(Exit::Invalid, "no node address is configured")
            .with_hint(format!("pass --endpoints HOST:7420, or set endpoints in {AGENT_CONFIG_FILE}")));
    }
    Ok(agent)
}

async fn answer(socket: &Path) -> Result<(), Failure> {
    match strongroom_dialog::answer_on_terminal(socket).await.map_err(failed)? {
        None | Some(Outcome::Done | Outcome::Noted) => Ok(()),
        Some(Outcome::Failed) => Err(Failure::new(Exit::Failed, "the agent could not apply your answer")
            .with_hint(
                "run `strongroom agent status`, and follow its \"to do\" line. If it has none, send the \
                 output of `sudo journalctl -u strongroom-agent -n 50` to your help desk",
            )),
        Some(_) => Err(Failure::new(
            Exit::Denied,
            "the agent did not accept your answer. Run `strongroom agent answer` to try again",
        )),
    }
}

fn failed(error: std::io::Error) -> Failure {
    Failure::new(Exit::Failed, error.to_string())
}

fn finish_with_a_volume(outcome: RoundOutcome, printer: Printer) -> Result<(), Failure> {
    if outcome.volumes.is_empty() && outcome.problems.is_empty() {
        return Err(Failure::new(Exit::NotFound, "no LUKS volume is in use on this computer")
            .with_hint("add the encrypted device to the command, such as /dev/sdb1"));
    }
    finish(outcome, printer)
}

async fn encrypt(
    agent: &Agent,
    device: &Path,
    users_key: Option<UsersKey>,
    asking: Asking,
    printer: Printer,
) -> Result<(), Failure> {
    let note = |text: &str| {
        if printer.format() == OutputFormat::Table {
            printer.note(&wrapped("note: ", text));
        }
    };
    let has_users_key = users_key.is_some();
    let mut outcome = agent.encrypt(device, users_key, asking).await?;
    let is_away = outcome.problems.first().is_some_and(|problem| problem.kind == AgentErrorKind::Away);
    let volume = &outcome.volumes[0];
    if is_away && volume.awaits_encryption() {
        let hint = "the device is unchanged. The agent service encrypts it when a node is reachable again. \
            If the computer restarts first, a new passphrase is lost and you must run this command again. \
            To cancel, run it with --cancel";
        return Err(Failure::from(outcome.problems.remove(0)).with_hint(hint));
    }
    // Exit code 75 would say that the device is untouched.
    if is_away && volume.opening_keys().next().is_some() {
        outcome.problems.remove(0);
        note(
            "the key is escrowed, but no node is reachable now. The agent service will confirm the key later",
        );
    }
    finish(outcome, printer)?;
    if !has_users_key {
        note(
            "to add a key of your own, run this command again with --new-passphrase or --new-key-file \
             before the next restart",
        );
    }
    Ok(())
}

/// Checked before the encryption, which cannot be undone.
fn users_key(file: Option<PathBuf>, wants_passphrase: bool) -> Result<Option<UsersKey>, Invalid> {
    if wants_passphrase && !std::io::stdin().is_terminal() {
        return Err(Invalid::new(
            "new_passphrase",
            "--new-passphrase needs a terminal. In a script, use --new-key-file.",
        ));
    }
    let Some(file) = file else { return Ok(wants_passphrase.then_some(UsersKey::Passphrase)) };
    let file = file.canonicalize().ok().filter(|file| file.is_file());
    let file = file.ok_or_else(|| {
        Invalid::new(
            "new_key_file",
            "The file does not exist, or is not a regular file. Check the path given to --new-key-file.",
        )
    })?;
    read_key("new_key_file", &file).map(|_| Some(UsersKey::File(file)))
}

/// The error does not repeat the path: it may be a passphrase that was typed in its place.
fn read_key(field: &str, path: &Path) -> Result<Secret, Invalid> {
    let file =
        if path == Path::new("-") { crate::input::stdin_unbuffered() } else { std::fs::File::open(path) };
    let mut bytes = zeroize::Zeroizing::new(Vec::with_capacity(crate::input::INPUT_MAX_BYTES));
    match file.and_then(|file| file.take(KEY_FILE_MAX_BYTES as u64 + 1).read_to_end(&mut bytes)) {
        Ok(1..=KEY_FILE_MAX_BYTES) => Ok(Secret::new(std::mem::take(&mut *bytes))),
        Ok(_) => Err(Invalid::new(
            field,
            format!(
                "The key file is empty or larger than {KEY_FILE_MAX_BYTES} bytes. Check that it is the \
                 right file."
            ),
        )),
        Err(error) => Err(Invalid::new(
            field,
            format!("Cannot read the key file: {error}. Check its path and permissions."),
        )),
    }
}
