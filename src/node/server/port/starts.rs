//! The order in which handshakes begin when more clients connect than the node can serve.
//!
//! A client gives up after two seconds. If the node began all handshakes at once, or the oldest first, it would finish each of them too
//! late, and every client would come again. So it works on a few, and takes the newest next.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use strongroom_util::mutex::lock;
use tokio::sync::oneshot;

/// Gives out a bounded number of turns, to the newest waiter first.
pub(super) struct Starts(Arc<Mutex<Line>>);

struct Line {
    free: usize,
    /// The oldest first. Each has a place for handshakes, or has left.
    waiting: VecDeque<oneshot::Sender<Start>>,
}

/// A turn, until it is dropped.
pub(super) struct Start(Option<Arc<Mutex<Line>>>);

impl Starts {
    pub(super) fn new(turns: usize) -> Self {
        Self(Arc::new(Mutex::new(Line { free: turns, waiting: VecDeque::new() })))
    }

    /// Waits for a turn; the caller bounds the time.
    pub(super) async fn take(&self) -> Start {
        let answered = {
            let mut line = lock(&self.0);
            if line.free > 0 {
                line.free -= 1;
                return Start(Some(self.0.clone()));
            }
            while line.waiting.front().is_some_and(oneshot::Sender::is_closed) {
                line.waiting.pop_front();
            }
            let (answer, answered) = oneshot::channel();
            line.waiting.push_back(answer);
            answered
        };
        answered.await.expect("only a waiter that has left is dropped")
    }
}

impl Drop for Start {
    fn drop(&mut self) {
        let Some(shared) = self.0.take() else { return };
        loop {
            let mut line = lock(&shared);
            let Some(newest) = line.waiting.pop_back() else { return line.free += 1 };
            // A waiter may leave while it gets the turn, and drop it here.
            drop(line);
            match newest.send(Self(Some(shared.clone()))) {
                Ok(()) => return,
                Err(mut unwanted) => unwanted.0 = None,
            }
        }
    }
}

#[cfg(test)]
impl Starts {
    pub(super) fn free(&self) -> usize {
        lock(&self.0).free
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    #[test]
    fn the_newest_waiter_goes_first_and_one_that_has_left_takes_no_turn() {
        let starts = Starts::new(1);
        let first = starts.take().now_or_never().unwrap();
        let [mut old, mut new, mut gone] = [(); 3].map(|()| Box::pin(starts.take()));
        assert!([&mut old, &mut new, &mut gone].into_iter().all(|waiter| waiter.now_or_never().is_none()));
        drop((gone, first));
        assert!((&mut old).now_or_never().is_none());
        // Its turn has come, but it leaves before it knows.
        drop(new);
        drop(old.now_or_never().unwrap());
        assert_eq!(starts.free(), 1);
    }
}
