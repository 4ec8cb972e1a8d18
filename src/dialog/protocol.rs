//! The messages between the service and the dialog, and the dialog's side of a connection.
//!
//! The service speaks first, with an [`Offer`], so a dialog that is refused never sends a PIN. The dialog then hangs
//! up, or sends one [`Answer`] and gets its [`Outcome`]. No message says who is asking.
//!
//! A message is its length in two bytes, and then JSON. Each typed text follows its answer as a message of its own,
//! without JSON, whose buffers cannot be wiped.

use std::io;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use zeroize::Zeroizing;

use crate::{Answer, Outcome, Question, Typed};

pub const MAX_MESSAGE_BYTES: u16 = 8192;
/// How long either side waits for a message that takes no work.
pub const MESSAGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the dialog waits for an outcome, which can take a whole round.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(10 * 60);

/// One end of a connection.
pub trait Stream: AsyncRead + AsyncWrite + Unpin {}

impl<S: AsyncRead + AsyncWrite + Unpin> Stream for S {}

/// The questions that the user may answer now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub open: Option<Question>,
    pub change_of_pin: Option<Question>,
}

/// Reads the service's first message.
pub async fn offer(stream: &mut impl Stream) -> io::Result<Offer> {
    within(MESSAGE_TIMEOUT, receive(stream)).await
}

/// Gives an answer on a new connection. `None` means that it may have arrived, but no outcome came back.
pub async fn submit(stream: &mut impl Stream, answer: &Answer) -> Option<Outcome> {
    if offer(stream).await.is_err() {
        return Some(Outcome::Failed);
    }
    within(MESSAGE_TIMEOUT, send_answer(stream, answer)).await.ok()?;
    within(OUTCOME_TIMEOUT, receive(stream)).await.ok()
}

async fn send_answer(stream: &mut impl Stream, answer: &Answer) -> io::Result<()> {
    let blank = |text: &Option<Typed>| text.as_ref().map(|_| Typed(String::new()));
    let Answer { topic, drive, typed, proof } = answer;
    send(stream, &Answer { topic: *topic, drive: drive.clone(), typed: blank(typed), proof: blank(proof) })
        .await?;
    for text in [typed, proof].into_iter().flatten() {
        send_bytes(stream, text.0.as_bytes()).await?;
    }
    Ok(())
}

pub async fn receive_answer(stream: &mut impl Stream) -> io::Result<Answer> {
    let mut answer: Answer = receive(stream).await?;
    for typed in [&mut answer.typed, &mut answer.proof].into_iter().flatten() {
        let bytes = receive_bytes(stream).await?;
        *typed = Typed(str::from_utf8(&bytes).map_err(|_| malformed())?.to_owned());
    }
    Ok(answer)
}

pub async fn send(stream: &mut impl Stream, message: &impl Serialize) -> io::Result<()> {
    let json = serde_json::to_vec(message)?;
    send_bytes(stream, &json).await
}

async fn receive<T: DeserializeOwned>(stream: &mut impl Stream) -> io::Result<T> {
    // The parser's own error would quote the message.
    serde_json::from_slice(&receive_bytes(stream).await?).map_err(|_| malformed())
}

/// It does not flush: on a pipe of Windows, that blocks a thread until the other side reads.
async fn send_bytes(stream: &mut impl Stream, bytes: &[u8]) -> io::Result<()> {
    let length = u16::try_from(bytes.len()).ok().filter(|length| *length <= MAX_MESSAGE_BYTES);
    stream.write_u16(length.ok_or_else(malformed)?).await?;
    stream.write_all(bytes).await
}

async fn receive_bytes(stream: &mut impl Stream) -> io::Result<Zeroizing<Vec<u8>>> {
    let length = stream.read_u16().await?;
    if length > MAX_MESSAGE_BYTES {
        return Err(malformed());
    }
    let mut bytes = Zeroizing::new(vec![0; length.into()]);
    stream.read_exact(&mut bytes).await?;
    Ok(bytes)
}

pub async fn within<T>(timeout: Duration, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(timeout, work).await?
}

fn malformed() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "a message between the agent service and its prompt is too long or malformed. Restart the agent \
         service, and try again",
    )
}
