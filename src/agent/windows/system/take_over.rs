//! Takes over from an installed PowerShell module. Each step can be repeated.
//!
//! Until the cluster has accepted this program as the device, the module goes on and the program runs no round. The
//! cluster knows a device by its key pair, and a renewal cannot change that. So the program keeps using the module's key.

use std::fs::{self, File};
use std::io;
use std::os::windows::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use data_encoding::HEXLOWER;
use schannel::cert_context::CertContext;
use schannel::cert_store::{CertAdd, CertStore};
use strongroom_protocol::tls::TlsPaths;
use strongroom_util::{mutex, shell};
use strongroom_values::ids::MachineId;

use super::credentials::{PERSONAL, Stored, reference};
use super::{block_on, registry, run_program, system_folder};
use crate::error::AgentErrorKind::{Away, Failed};
use crate::error::{AgentError, at};
use crate::windows::module::{Module, ModuleConfig};
use crate::windows::{events, remove_file};
use crate::{Agent, ENROLMENT_KEY_FILE, Uplink};

/// The name of the module's scheduled task, and of its key pair.
const MODULE_NAME: &str = "Strongroom agent";
const KEY_PROVIDER: &str = "Microsoft Software Key Storage Provider";
/// A store of our own. In the personal store, Windows might offer the certificate to a network or a web site.
const OWN_STORE: &str = "Strongroom";
const ERROR_SHARING_VIOLATION: i32 = 32;
/// The service asks for its settings every minute. A fleet whose take-over fails must not ask the cluster that often.
const RETRY_PAUSE: Duration = Duration::from_secs(15 * 60);

/// When the last try of this process failed, and why.
static LAST_FAILURE: Mutex<Option<(Instant, AgentError)>> = Mutex::new(None);

/// The module, if one is installed and has not been taken over.
pub(super) fn installed_module() -> Result<Option<Module>, AgentError> {
    Module::in_folder(registry::program_files()?.join("Strongroom"))
}

/// Returns once no module is installed. After an error the program must change no volume.
pub(super) fn take_over(agent: &Agent) -> Result<(), AgentError> {
    let Some(module) = installed_module()? else { return Ok(()) };
    let mut last_failure = mutex::lock(&LAST_FAILURE);
    if let Some((_, error)) = last_failure.as_ref().filter(|(at, _)| at.elapsed() < RETRY_PAUSE) {
        return Err(error.clone());
    }
    let machine = replace(module, agent).map_err(|error| {
        let error = error.kind.because(format!(
            "the agent has not yet taken over from the Strongroom PowerShell module: {error}"
        ));
        last_failure.insert((Instant::now(), error)).1.clone()
    })?;
    tracing::info!(
        event = events::TOOK_OVER,
        "the program has taken over from the PowerShell module, as {machine}"
    );
    Ok(())
}

fn replace(module: Module, agent: &Agent) -> Result<MachineId, AgentError> {
    let _lock = lock(module.folder())?;
    let (config, profile) = (module.config()?, &agent.settings.profile);
    let machine = adopt(&module, &config, profile).and_then(|()| reach(&module, &config, agent));
    // The module's key may be revoked or unusable, and must not stand in the way of a new enrolment then.
    if machine.is_err() && reference(profile)?.is_some() && !module.certificates()?.authorities.is_empty() {
        let TlsPaths { cert, key, .. } = TlsPaths::profile(profile);
        [cert, key].iter().try_for_each(|file| remove_file(file))?;
    }
    let machine = machine?;
    remove_task()?;
    // Its command to uninstall would delete the key pair.
    let commands = registry::program_files()?.join(r"WindowsPowerShell\Modules\Strongroom");
    match fs::remove_dir_all(&commands) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(
                "the old PowerShell module in {} could not be deleted: {error}. Delete the folder manually. \
                 Do not run Uninstall-StrongroomAgent, because it would delete this device's private key",
                commands.display()
            );
        }
        _ => {}
    }
    for drive in module.waiting_orders() {
        tracing::warn!(
            event = events::ORDER_DROPPED,
            "the PowerShell module had a pending request to encrypt {drive}, which was not carried over. To \
             repeat it, run `{}`",
            shell::command("strongroom agent encrypt {}", &[&drive])
        );
    }
    module.retire(profile).map(|()| machine)
}

/// The lock that the module holds during each round.
fn lock(folder: &Path) -> Result<File, AgentError> {
    let lock = File::options().append(true).create(true).share_mode(0).open(folder.join("lock"));
    lock.map_err(|error| match error.raw_os_error() {
        Some(ERROR_SHARING_VIOLATION) => Away.because(format!(
            "the module's scheduled task \"{MODULE_NAME}\" is running. Try again when it has finished. The \
             agent's service does so automatically"
        )),
        _ => at(folder)(error),
    })
}

/// Gives `profile` the identity of the module, if the module has one and the profile has none.
fn adopt(module: &Module, config: &ModuleConfig, profile: &Path) -> Result<(), AgentError> {
    if TlsPaths::profile(profile).cert.exists() {
        return Ok(());
    }
    let mut certificate = module.certificates()?;
    let thumbprint = config.thumbprint.as_deref().filter(|thumbprint| !thumbprint.is_empty());
    let stored = match (thumbprint, certificate.certificates.first()) {
        (Some(wanted), _) => {
            let thumbprint = |der: &[u8]| HEXLOWER.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, der).as_ref());
            let stored = Stored::find(PERSONAL, |der| thumbprint(der).eq_ignore_ascii_case(wanted))?;
            certificate.certificates = stored.chain();
            stored
        }
        (None, Some(own)) => {
            link_to_key(own).map_err(|error| {
                Failed.because(format!(
                    "cannot link the module's certificate to its private key in the certificate store \
                     LocalMachine\\{OWN_STORE}: {error}. Check that the agent runs as administrator, and \
                     try again"
                ))
            })?;
            Stored::find(OWN_STORE, |der| der == own)?
        }
        (None, None) => return Ok(()),
    };
    stored.adopt(&certificate, profile)
}

/// The module opens its key by name. `rustls-cng` opens a key only through a certificate that has this name with it.
fn link_to_key(certificate: &[u8]) -> io::Result<()> {
    let certificate = CertContext::new(certificate)?;
    certificate
        .set_key_prov_info()
        .container(MODULE_NAME)
        .provider(KEY_PROVIDER)
        .machine_keyset(true)
        .set()?;
    CertStore::open_local_machine(OWN_STORE)?.add_cert(&certificate, CertAdd::ReplaceExisting).map(drop)
}

/// Checks that the cluster accepts the profile. If the module has not enrolled yet, the program enrols instead.
fn reach(module: &Module, config: &ModuleConfig, agent: &Agent) -> Result<MachineId, AgentError> {
    let mut agent = agent.clone();
    agent.settings.machine = config.machine.as_deref().map(MachineId::called).transpose()?;
    let is_new = !TlsPaths::profile(&agent.settings.profile).cert.exists();
    let key_file = Some(module.folder().join(ENROLMENT_KEY_FILE)).filter(|file| is_new && file.exists());
    // The caller may be inside a runtime, and a thread can have only one.
    let enrol = || block_on(async { Uplink::new(&agent).enrol(key_file.as_deref()).await })?;
    std::thread::scope(|scope| scope.spawn(enrol).join())
        .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn remove_task() -> Result<(), AgentError> {
    // This fails if the task is not running. One that is running is between two tries, because we have its lock.
    let _ = run_program("schtasks.exe", &["/End", "/TN", MODULE_NAME]);
    match run_program("schtasks.exe", &["/Delete", "/F", "/TN", MODULE_NAME]) {
        // The exit code does not tell a missing task from another failure.
        Err(error) if system_folder()?.join("Tasks").join(MODULE_NAME).exists() => Err(error),
        _ => Ok(()),
    }
}
