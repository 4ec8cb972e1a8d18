//! Questions, answers, and the trait through which the agent offers them.

use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, ZeroizeOnDrop};

/// The agent's interface to the user at the screen. The caller has checked that the request comes from this user.
pub trait Questions: Send + Sync + 'static {
    /// Runs before the service calls the next two methods. A user waits for it, so it must end within three seconds.
    fn prepare(&self) -> impl Future<Output = ()> + Send {
        async {}
    }

    /// The question that is to be shown now.
    fn open(&self) -> Option<Question>;

    /// The question for a user who asks to change the PIN. `None` if there is no PIN that may be changed.
    ///
    /// On Linux it is a [`Topic::NewPassphrase`], for which only a recovery key is accepted as the proof. Or it is
    /// another question that is not shown now, because no node answers.
    fn change_of_pin(&self) -> Option<Question>;

    /// Acts on an answer. That can take as long as a round.
    fn answer(&self, answer: Answer) -> impl Future<Output = Outcome> + Send;
}

/// A question about one drive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Question {
    /// Who asks.
    pub organisation: String,
    /// What it is about.
    pub topic: Topic,
    /// The drive as its user knows it: `C:`, or `/dev/nvme0n1p3`.
    pub drive: String,
    /// Whether the user may postpone, or decline.
    pub may_postpone: bool,
    /// The whole days that are left of the grace period, or on Linux until a revealed key stops working.
    pub days_left: Option<u32>,
    /// What is to be typed, if anything.
    pub rule: Option<SecretRule>,
}

/// What a question is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Topic {
    /// The drive must be encrypted: now, or later in the grace period?
    Encrypt,
    /// The computer must ask for a PIN when it starts.
    ChoosePin,
    /// The user has asked to change the PIN.
    ChangePin,
    /// Somebody got the recovery password, so the user may have forgotten the PIN. Postponing keeps the PIN.
    NewPin,
    /// A data drive is to be encrypted, and to ask for a password.
    ChoosePassword,
    /// Somebody got the recovery password of a drive that opens with a password. Postponing keeps that.
    NewPassword,
    /// Linux: the agent needs the disk's passphrase, to keep a recovery key for it.
    Authorise,
    /// Linux: somebody got the recovery key, so the user may have forgotten the passphrase.
    NewPassphrase,
    /// Linux: the TPM no longer opens the disk.
    EnrolTpm,
    /// Linux: somebody got the recovery key of a disk that opens with the TPM and a PIN.
    EnrolTpmWithPin,
}

impl Topic {
    /// The topics that the agent for Windows asks about.
    pub const ON_WINDOWS: [Self; 6] = [
        Self::Encrypt,
        Self::ChoosePin,
        Self::ChangePin,
        Self::NewPin,
        Self::ChoosePassword,
        Self::NewPassword,
    ];
}

/// What a PIN or a password must look like.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretRule {
    /// The fewest characters.
    pub shortest: u32,
    /// The most characters.
    pub longest: u32,
    /// Otherwise all printable ASCII characters are allowed.
    pub digits_only: bool,
}

impl SecretRule {
    /// Whether `text` follows the rule.
    pub fn allows(self, text: &str) -> bool {
        let is_allowed =
            |byte: u8| if self.digits_only { byte.is_ascii_digit() } else { matches!(byte, b' '..=b'~') };
        (self.shortest as usize..=self.longest as usize).contains(&text.len()) && text.bytes().all(is_allowed)
    }
}

/// The answer to the question with this topic and drive.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Answer {
    /// The topic of the question.
    pub topic: Topic,
    /// The drive of the question.
    pub drive: String,
    /// The new secret. On Windows, `None` postpones, and a question without a rule is accepted with an empty text.
    pub typed: Option<Typed>,
    /// On Linux, what opens the disk now: a passphrase or a recovery key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proof: Option<Typed>,
}

/// A PIN, a password or a recovery key. It is wiped after use, and never printed.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, Zeroize, ZeroizeOnDrop)]
pub struct Typed(pub String);

impl fmt::Debug for Typed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Typed(..)")
    }
}

/// The outcome of an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Outcome {
    /// It has taken effect.
    Done,
    /// It takes effect soon. This is all that a user learns of an outage.
    Noted,
    /// Windows or the rule refuses what was typed. The question stays open.
    Unfit,
    /// Nothing has changed, and the help desk can see why.
    Failed,
    /// The proof does not open the disk. The question stays open.
    Wrong,
    /// The proof is a recovery key, so a new secret is needed. The answer must come again, with both.
    Incomplete,
}
