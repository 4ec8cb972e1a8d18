//! The timer of a duty: runs its step regularly, or when something has changed.

use std::future::pending;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::sleep;

use super::{Failure, report};

/// When a step that has succeeded runs again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    /// As its schedule says.
    AsUsual,
    /// After this pause, even if nothing changes.
    After(Duration),
    /// The duty is complete.
    Never,
}

impl From<()> for Next {
    fn from((): ()) -> Self {
        Self::AsUsual
    }
}

/// When the step of a duty runs. The first run is at once. Pauses count from the end of a run.
pub struct Schedule {
    pause: Duration,
    /// The pause after a failure. A retry waits for no change.
    retry_pause: Duration,
    changes: Option<watch::Receiver<()>>,
    /// Longest wait for a change, after the pause.
    patience: Option<Duration>,
    next: Next,
}

impl Schedule {
    /// For a duty that looks at something which gives no signal: files, other nodes, the clock.
    pub fn every(pause: Duration) -> Self {
        Self { pause, retry_pause: pause, changes: None, patience: None, next: Next::After(Duration::ZERO) }
    }

    /// For a duty that waits for `changes`. All that come during a run and the `pause` after it cause one more run.
    pub fn on(changes: watch::Receiver<()>, pause: Duration) -> Self {
        Self { changes: Some(changes), ..Self::every(pause) }
    }

    /// Also runs the step when nothing has changed for `patience`, because it depends on the clock or on files too.
    pub fn or_after(self, patience: Duration) -> Self {
        Self { patience: Some(patience), ..self }
    }

    /// Delays the first run.
    pub fn first_after(self, delay: Duration) -> Self {
        Self { next: Next::After(delay), ..self }
    }

    /// Sets the pause after a failure.
    pub fn retry_after(self, retry_pause: Duration) -> Self {
        Self { retry_pause, ..self }
    }

    /// Runs `step` whenever it is due, until the duty is complete.
    pub async fn repeat<F, T, E>(mut self, mut step: impl FnMut() -> F)
    where
        F: Future<Output = Result<T, E>>,
        T: Into<Next>,
        E: Into<Failure>,
    {
        while self.run(step()).await {}
    }

    /// Runs `step` once it is due, and reports its outcome. Returns whether the duty goes on. It is for a step that
    /// borrows state mutably, which [`Schedule::repeat`] cannot take.
    pub async fn run<T: Into<Next>, E: Into<Failure>>(
        &mut self,
        step: impl Future<Output = Result<T, E>>,
    ) -> bool {
        self.due().await;
        let outcome = step.await.map(Into::into).map_err(Into::into);
        self.next = *outcome.as_ref().unwrap_or(&Next::After(self.retry_pause));
        report(outcome.map(drop));
        self.next != Next::Never
    }

    async fn due(&mut self) {
        match self.next {
            Next::AsUsual => {
                sleep(self.pause).await;
                self.changed().await;
            }
            Next::After(Duration::ZERO) => {}
            Next::After(pause) => sleep(pause).await,
            Next::Never => pending().await,
        }
        // Before the step reads anything, so that no change is missed.
        if let Some(changes) = &mut self.changes {
            changes.mark_unchanged();
        }
    }

    async fn changed(&mut self) {
        let Some(changes) = &mut self.changes else { return };
        tokio::select! {
            biased;
            Ok(()) = changes.changed() => {}
            () = sleep(self.patience.unwrap_or_default()), if self.patience.is_some() => {}
            // Nothing can change any more.
            else => pending().await,
        }
    }
}
