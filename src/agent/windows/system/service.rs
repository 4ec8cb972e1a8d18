//! The service. One thread runs the rounds, one serves the dialog, and the first answers Windows.
//!
//! A stop does not wait for a round: the agent may be killed at any moment, and goes on from its state.

use std::convert::Infallible;
use std::ffi::OsString;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use strongroom_util::error::chain;
use windows_service::service::{
    PowerEventParam, ServiceAccess, ServiceAction, ServiceActionType, ServiceControl, ServiceControlAccept,
    ServiceExitCode, ServiceFailureActions, ServiceFailureResetPeriod, ServiceState, ServiceStatus,
    ServiceType, SessionChangeReason,
};
use windows_service::service_control_handler::{self, ServiceControlHandlerResult};
use windows_service::service_manager::{ServiceManager, ServiceManagerAccess};
use windows_service::{define_windows_service, service_dispatcher};

use super::{Computer, Installation, block_on, start_logging};
use crate::AgentError;
use crate::AgentErrorKind::Invalid;
use crate::bitlocker::{self, PromptBroker};
use crate::windows::events;
use crate::windows::wakes::WakeLimiter;

const NAME: &str = "Strongroom";
/// The bound of one call to the cluster.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// After a call to WMI has taken this long, the service ends, and Windows starts it again.
const WMI_CALL_MAX: Duration = Duration::from_secs(10 * 60);
/// The pause after a failure of the pipe. A dialog that still has the pipe of the last service open causes one.
const PIPE_RETRY: Duration = Duration::from_secs(5);
/// After a crash, Windows starts the service again after these pauses, and repeats the last.
const RESTART_PAUSES: [Duration; 2] = [Duration::from_secs(60), Duration::from_secs(15 * 60)];
/// After this time without a crash, the next one counts as the first.
const CRASHES_FORGOTTEN: Duration = Duration::from_secs(24 * 3_600);
/// The stack of the thread of rounds. The default of 2 MiB is tight for a build without optimisation.
const STACK_BYTES: usize = 8 * 1024 * 1024;

enum Signal {
    Wake,
    Stop,
}

/// Runs as the service until Windows stops it.
pub fn run_service() -> Result<(), AgentError> {
    define_windows_service!(entry, service_main);
    service_dispatcher::start(NAME, entry).map_err(|error| {
        Invalid.because(format!(
            "only the Windows service manager can run this command ({}). Run `sc start {NAME}`, or \
             `strongroom agent run`",
            chain(&error)
        ))
    })
}

/// Runs rounds and serves the dialog for ever, as the service does.
pub async fn serve(installation: &Installation) -> Infallible {
    let broker = Arc::<PromptBroker>::default();
    serve_dialog(broker.clone());
    Box::pin(bitlocker::serve(&Computer, &broker, || installation.configure())).await
}

fn service_main(_: Vec<OsString>) {
    start_logging(false);
    // Only the place: the message of a panic may quote a value.
    std::panic::set_hook(Box::new(|panic| {
        crash(&panic.location().map_or("a panic".to_owned(), |place| {
            format!("an internal error at {place}. Report this bug, with the event log")
        }))
    }));
    if let Err(error) = run_until_stopped() {
        crash(&chain(&error));
    }
}

fn run_until_stopped() -> windows_service::Result<()> {
    let (sender, signals) = mpsc::channel();
    let handle = service_control_handler::register(NAME, move |control| {
        // The receiver is gone only while the process ends.
        let _ = signal_of(control).map(|signal| sender.send(signal));
        ServiceControlHandlerResult::NoError
    })?;
    let report = |current_state, controls_accepted| {
        handle.set_service_status(ServiceStatus {
            service_type: ServiceType::OWN_PROCESS,
            current_state,
            controls_accepted,
            exit_code: ServiceExitCode::NO_ERROR,
            checkpoint: 0,
            wait_hint: Duration::ZERO,
            process_id: None,
        })
    };
    let accepted = ServiceControlAccept::STOP
        | ServiceControlAccept::SHUTDOWN
        | ServiceControlAccept::SESSION_CHANGE
        | ServiceControlAccept::POWER_EVENT;
    report(ServiceState::Running, accepted)?;
    tracing::info!(event = events::STARTED, "the agent {} has started", env!("CARGO_PKG_VERSION"));

    let broker = Arc::<PromptBroker>::default();
    serve_dialog(broker.clone());
    run_rounds(broker.clone());
    wake_until_stopped(&broker, &signals);
    // At once: the crate has freed the handler, so no further control may come.
    report(ServiceState::StopPending, ServiceControlAccept::empty())?;
    tracing::info!(event = events::STOPPED, "the agent has stopped");
    report(ServiceState::Stopped, ServiceControlAccept::empty())
}

fn signal_of(control: ServiceControl) -> Option<Signal> {
    use SessionChangeReason::{ConsoleConnect, SessionLogon, SessionUnlock};
    match control {
        ServiceControl::Stop | ServiceControl::Shutdown => Some(Signal::Stop),
        ServiceControl::PowerEvent(PowerEventParam::ResumeAutomatic) => Some(Signal::Wake),
        ServiceControl::SessionChange(change) => {
            matches!(change.reason, SessionLogon | SessionUnlock | ConsoleConnect).then_some(Signal::Wake)
        }
        _ => None,
    }
}

fn wake_until_stopped(broker: &PromptBroker, signals: &Receiver<Signal>) {
    let mut wakes = WakeLimiter::default();
    loop {
        if super::wmi::time_of_call() > WMI_CALL_MAX {
            crash("a WMI call is not responding. If this happens again, restart the computer");
        }
        match signals.recv_timeout(wakes.wait(Instant::now()).unwrap_or(WMI_CALL_MAX)) {
            Ok(Signal::Wake) => wakes.want(),
            Err(RecvTimeoutError::Timeout) => {}
            Ok(Signal::Stop) | Err(RecvTimeoutError::Disconnected) => return,
        }
        if wakes.take(Instant::now()) {
            broker.wake();
        }
    }
}

fn run_rounds(broker: Arc<PromptBroker>) {
    spawn(move || {
        if let Err(error) = restart_after_crashes() {
            tracing::warn!("Windows will not restart the service after a crash: {}", chain(&error));
        }
        let installation = Installation { timeout: CALL_TIMEOUT, ..Installation::default() };
        block_on(bitlocker::serve(&Computer, &broker, || installation.configure()))
    });
}

/// Keys are escrowed without the pipe too, so its failure does not end the service.
fn serve_dialog(broker: Arc<PromptBroker>) {
    spawn(move || {
        block_on(async {
            let mut logged = String::new();
            loop {
                let Err(error) = strongroom_dialog::serve(broker.clone()).await;
                if std::mem::replace(&mut logged, error.to_string()) != logged {
                    tracing::warn!(
                        event = events::PIPE_FAILED,
                        "the agent cannot show prompts to users, because its named pipe failed: {error}. \
                         Restart the agent's service if prompts do not appear"
                    );
                }
                tokio::time::sleep(PIPE_RETRY).await;
            }
        })
    });
}

fn spawn(work: impl FnOnce() -> Result<Infallible, AgentError> + Send + 'static) {
    let started = thread::Builder::new().stack_size(STACK_BYTES).spawn(|| {
        let Err(error) = work();
        crash(&error.message)
    });
    if let Err(error) = started {
        crash(&format!("cannot start a thread: {error}. Check that the computer has free memory"));
    }
}

/// The installer's tools cannot set this. Actions that an administrator has chosen stay.
fn restart_after_crashes() -> windows_service::Result<()> {
    let access = ServiceAccess::QUERY_CONFIG | ServiceAccess::CHANGE_CONFIG | ServiceAccess::START;
    let manager = ServiceManager::local_computer(None::<&str>, ServiceManagerAccess::CONNECT)?;
    let service = manager.open_service(NAME, access)?;
    if service.get_failure_actions()?.actions.is_some_and(|actions| !actions.is_empty()) {
        return Ok(());
    }
    let actions =
        RESTART_PAUSES.map(|delay| ServiceAction { action_type: ServiceActionType::Restart, delay });
    service.update_failure_actions(ServiceFailureActions {
        reset_period: ServiceFailureResetPeriod::After(CRASHES_FORGOTTEN),
        reboot_msg: None,
        command: None,
        actions: Some(actions.to_vec()),
    })
}

/// Ends without telling Windows that the service has stopped, so that Windows restarts it.
fn crash(cause: &str) -> ! {
    tracing::error!(event = events::CRASHED, "the agent has failed: {cause}");
    std::process::exit(1)
}
