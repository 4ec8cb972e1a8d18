//! The windows of zenity or kdialog.
//!
//! Each has one field, so no separator can be confused with typed text. That text comes back through a pipe. It is
//! never an argument, which every user could read.

use std::io;
use std::pin::pin;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use zeroize::Zeroizing;

use super::conversation::{MAX_TYPED_BYTES, Prompt, Screen, in_columns, paragraphs};
use crate::Typed;
use crate::page::Page;
use crate::protocol::within;
use crate::texts::{self, linux};

/// A window closes after this time: its question may be out of date, and a proof must not stay in memory.
const WINDOW_TIMEOUT: Duration = Duration::from_secs(60 * 60);
/// A shorter wait gets no window.
const QUIET_WAIT: Duration = Duration::from_secs(1);
/// zenity does not break the text above a field into lines.
const COLUMNS: usize = 72;
/// In pixels. A whole recovery key fits into the field.
const WIDTH: &str = "--width=600";
/// The exit code of both programs for the second button, and for a window that the user has closed.
const DECLINED: i32 = 1;

/// The program that draws the windows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Toolkit {
    Zenity,
    Kdialog,
}

impl Toolkit {
    pub fn find() -> io::Result<Self> {
        let path = std::env::var_os("PATH").unwrap_or_default();
        let is_installed =
            |toolkit: &Self| std::env::split_paths(&path).any(|dir| dir.join(toolkit.name()).is_file());
        [Self::Zenity, Self::Kdialog].into_iter().find(is_installed).ok_or_else(|| {
            let advice = "cannot show a window, because neither zenity nor kdialog is installed. Install \
                one, or run `strongroom agent answer` in a terminal";
            io::Error::new(io::ErrorKind::NotFound, advice)
        })
    }

    fn name(self) -> &'static str {
        match self {
            Self::Zenity => "zenity",
            Self::Kdialog => "kdialog",
        }
    }
}

/// The windows of one question. An error `TimedOut` means that nobody has looked at one.
pub struct Window<'a> {
    pub toolkit: Toolkit,
    pub page: &'a Page,
}

impl Screen for Window<'_> {
    async fn ask(&mut self, prompt: &Prompt<'_>) -> io::Result<Option<Typed>> {
        let page = self.page;
        // The hidden field of kdialog has a button that shows the text.
        let is_visible = prompt.is_key && self.toolkit == Toolkit::Zenity;
        let text = paragraphs([
            prompt.explanation.map(str::to_owned),
            is_visible.then(|| page.say(linux::VISIBLE)),
            prompt.mistake.map(|mistake| format!("⚠ {}", page.say(mistake))),
            Some(page.say(prompt.label)),
        ]);
        let arguments = match self.toolkit {
            Toolkit::Zenity => [
                "--entry".to_owned(),
                WIDTH.to_owned(),
                format!("--text={}", for_zenity(&text)),
                format!("--ok-label={}", page.first_button()),
                format!("--cancel-label={}", page.say(texts::LATER)),
            ]
            .into_iter()
            .chain((!is_visible).then(|| "--hide-text".to_owned()))
            .collect(),
            Toolkit::Kdialog => vec![format!("--password={}", for_kdialog(&text))],
        };
        self.show(&arguments).await
    }

    async fn wait<T>(&mut self, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        if let Ok(result) = tokio::time::timeout(QUIET_WAIT, &mut work).await {
            return result;
        }
        let text = self.page.say(texts::WAIT);
        let _window = self.open(&match self.toolkit {
            Toolkit::Zenity => {
                vec![
                    "--progress".into(),
                    "--pulsate".into(),
                    "--no-cancel".into(),
                    WIDTH.into(),
                    format!("--text={text}"),
                ]
            }
            // Its progress bar is another process, which would outlive this one.
            Toolkit::Kdialog => vec![format!("--msgbox={text}")],
        });
        work.await
    }

    async fn tell(&mut self, text: &str, is_good: bool) -> io::Result<()> {
        let arguments = match self.toolkit {
            Toolkit::Zenity => {
                let kind = if is_good { "--info" } else { "--warning" };
                vec![
                    kind.into(),
                    "--no-markup".into(),
                    "--no-wrap".into(),
                    format!("--text={}", in_columns(text, COLUMNS)),
                ]
            }
            Toolkit::Kdialog => {
                vec![format!("--{}={}", if is_good { "msgbox" } else { "sorry" }, for_kdialog(text))]
            }
        };
        self.show(&arguments).await.map(drop)
    }
}

impl Window<'_> {
    /// What was typed, if the user has pressed the first button.
    async fn show(&self, arguments: &[String]) -> io::Result<Option<Typed>> {
        let mut window = self.open(arguments)?;
        // The buffer never grows, so no copy is left behind.
        let mut output = Zeroizing::new(Vec::with_capacity(2 * MAX_TYPED_BYTES));
        let closed = async {
            if let Some(pipe) = window.stdout.take() {
                pipe.take(MAX_TYPED_BYTES as u64).read_to_end(&mut output).await?;
            }
            window.wait().await
        };
        let status = within(WINDOW_TIMEOUT, closed).await?;
        match status.code() {
            Some(0) => Ok(Some(Typed(String::from_utf8_lossy(&output).trim_end_matches('\n').to_owned()))),
            Some(DECLINED) => Ok(None),
            _ => Err(io::Error::other(format!(
                "{} could not show the window ({status}). Run `strongroom agent answer` in a terminal \
                 instead",
                self.toolkit.name()
            ))),
        }
    }

    /// The window closes when the result is dropped.
    fn open(&self, arguments: &[String]) -> io::Result<Child> {
        let mut command = Command::new(self.toolkit.name());
        command.arg(format!("--title={}", self.page.heading())).args(arguments);
        // Under a locale that is not installed, GLib would refuse all arguments that are not ASCII.
        command.env("CHARSET", "UTF-8");
        // A progress bar of zenity moves while its input is open.
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true).spawn()
    }
}

/// Above a field, zenity reads no markup. But it reads backslashes, and takes an underscore for a mnemonic.
fn for_zenity(text: &str) -> String {
    in_columns(text, COLUMNS).replace('\\', r"\\").replace('_', "__")
}

/// kdialog reads backslashes, and Qt guesses whether a text is HTML. So it always gets HTML.
fn for_kdialog(text: &str) -> String {
    let text = text.replace('\\', r"\\").replace('&', "&amp;").replace('<', "&lt;").replace('\n', "<br>");
    format!("<qt>{text}</qt>")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_shown_as_it_is() {
        let text = "<b>R&D_1\\n\nx";
        assert_eq!(for_zenity(text), "<b>R&D__1\\\\n\nx");
        assert_eq!(for_kdialog(text), r"<qt>&lt;b>R&amp;D_1\\n<br>x</qt>");
    }
}
