//! The named pipe between the service and the dialogs.
//!
//! Windows records the caller's session when the pipe is opened, and checks the caller's token against the pipe's
//! access list. Those two facts decide who is served. No process id is used, because ids are reused.

use std::convert::Infallible;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::windows::fs::OpenOptionsExt;
use std::os::windows::io::OwnedHandle;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use interprocess::os::windows::ToWtf16;
use interprocess::os::windows::named_pipe::tokio::DuplexPipeStream;
use interprocess::os::windows::named_pipe::{PipeListenerOptions, pipe_mode};
use interprocess::os::windows::security_descriptor::SecurityDescriptor;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use windows_permissions::constants::{SeObjectType, SecurityInformation};
use windows_permissions::wrappers::GetSecurityInfo;
use winsafe::{HKEY, RegistryValue, co};

use crate::protocol::{self, MAX_MESSAGE_BYTES, MESSAGE_TIMEOUT, Offer};
use crate::service::{Service, Sessions};
use crate::{Answer, Outcome, Questions};

/// Only administrators and the system can create a pipe under this prefix.
const PATH: &str = r"\\.\pipe\ProtectedPrefix\Administrators\Strongroom\dialog";
/// `FILE_GENERIC_READ` and `FILE_WRITE_DATA`. `GENERIC_WRITE` would include the right to create an instance.
const USER_ACCESS: u32 = 0x0012_008b;
/// The system and the administrators. A standard user cannot make either the owner of a pipe.
const TRUSTED_OWNERS: [&str; 2] = ["S-1-5-18", "S-1-5-32-544"];
const SECURITY_ANONYMOUS: u32 = 0;
const FILE_FLAG_OVERLAPPED: u32 = 0x4000_0000;
/// Holds all that the service sends. A write that waits for its reader would keep a dropped connection open.
const OUTPUT_BUFFER_BYTES: u32 = 2 * MAX_MESSAGE_BYTES as u32;
const RETRY_PAUSE: Duration = Duration::from_millis(100);
const MAX_FAILURES_IN_A_ROW: u32 = 50;

/// Shows the agent's questions to the user at the computer's own screen, and takes that user's answers.
///
/// Dropping the future closes the pipe, and the dialogs end within two seconds. Drop it early when the service stops,
/// so that an installer finds the program unused.
pub async fn serve(questions: Arc<impl Questions>) -> io::Result<Infallible> {
    // Network logons are denied, and interactive ones may connect. The label shuts out processes of low integrity.
    // An app container would need an entry of its own.
    let rules =
        format!("O:BAD:P(D;;FA;;;NU)(A;;FA;;;SY)(A;;FA;;;BA)(A;;{USER_ACCESS:#x};;;IU)S:(ML;;NWNR;;;ME)");
    // This fails if the pipe exists already.
    let listener = PipeListenerOptions::new()
        .path(PATH)
        .accept_remote(false)
        .output_buffer_size_hint(OUTPUT_BUFFER_BYTES)
        .security_descriptor(Some(SecurityDescriptor::deserialize(
            &rules.to_wtf_16().map_err(io::Error::other)?,
        )?))
        .create_tokio_duplex::<pipe_mode::Bytes>()?;
    if console_session().is_none() {
        tracing::warn!(
            "Windows does not report which user session is active, so the agent shows no prompts until it \
             does"
        );
    }

    let mut service = Service::new(questions);
    let mut failures = 0;
    loop {
        match listener.accept().await {
            Ok(stream) => {
                failures = 0;
                let sessions =
                    Sessions { caller: stream.client_session_id().ok(), console: console_session() };
                service.admit(Pipe(stream), sessions);
                // A flood of connections must not starve the agent's own work.
                tokio::task::yield_now().await;
            }
            Err(error) if failures == MAX_FAILURES_IN_A_ROW => return Err(error),
            Err(_) => {
                failures += 1;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
}

/// Microsoft describes this value in "Detecting the Remote Desktop Services environment". Users cannot write it.
fn console_session() -> Option<u32> {
    let key = r"SYSTEM\CurrentControlSet\Control\Terminal Server";
    match HKEY::LOCAL_MACHINE.RegGetValue(Some(key), Some("GlassSessionId"), co::RRF::RT_REG_DWORD) {
        Ok(RegistryValue::Dword(session)) => Some(session),
        _ => None,
    }
}

/// Asks the service for its questions. The error is `NotFound` if the service does not run.
pub fn offer() -> io::Result<Offer> {
    connected(async |pipe| protocol::offer(pipe).await)?
}

/// Gives the service an answer. `None` means that the outcome is unknown.
pub fn submit(answer: &Answer) -> Option<Outcome> {
    connected(async |pipe| protocol::submit(pipe, answer).await).unwrap_or(Some(Outcome::Failed))
}

fn connected<T>(work: impl AsyncFnOnce(&mut Pipe) -> T) -> io::Result<T> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
        let file = protocol::within(MESSAGE_TIMEOUT, open()).await?;
        let rules = GetSecurityInfo(&file, SeObjectType::SE_KERNEL_OBJECT, SecurityInformation::Owner)?;
        if !rules.owner().is_some_and(|owner| TRUSTED_OWNERS.contains(&owner.to_string().as_str())) {
            return Err(io::Error::new(
                io::ErrorKind::PermissionDenied,
                "the agent's named pipe was created by another program. Have an administrator check that \
                 program, and restart the agent service",
            ));
        }
        let stream =
            DuplexPipeStream::try_from(OwnedHandle::from(file)).map_err(|error| error.to_io_error())?;
        Ok(work(&mut Pipe(stream)).await)
    })
}

/// interprocess would ask for too many rights, and would let the server act as this user.
async fn open() -> io::Result<File> {
    let mut options = OpenOptions::new();
    options
        .access_mode(USER_ACCESS)
        .security_qos_flags(SECURITY_ANONYMOUS)
        .custom_flags(FILE_FLAG_OVERLAPPED);
    loop {
        match options.open(PATH) {
            Err(error) if error.raw_os_error() == Some(co::ERROR::PIPE_BUSY.raw().cast_signed()) => {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
            result => return result,
        }
    }
}

/// A stream that closes when it is dropped. interprocess would keep it, with a thread, until the other side has read
/// everything, and a user could pile those up.
struct Pipe(DuplexPipeStream<pipe_mode::Bytes>);

impl Drop for Pipe {
    fn drop(&mut self) {
        self.0.assume_flushed();
    }
}

impl AsyncRead for Pipe {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buffer)
    }
}

impl AsyncWrite for Pipe {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}
