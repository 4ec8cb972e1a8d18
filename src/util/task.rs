//! Starts tasks on tokio without their types.
//!
//! The compiler makes a copy of tokio's task machinery for each type that is spawned, and a copy of an `async`
//! body in each codegen unit that polls it. A box behind `dyn` costs one allocation and avoids both, which
//! shortens the build. Large futures with many callers are boxed for the same reason.

use std::any::Any;
use std::panic::resume_unwind;

use futures_util::FutureExt as _;
use tokio::task::{JoinError, JoinHandle};

tokio::task_local! {
    /// Set inside [`passing_on_panics`].
    static PASSES_ON_PANICS: ();
}

/// As [`tokio::spawn`].
pub fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}

/// As [`tokio::task::spawn_blocking`]: the work begins at once, and goes on if the future is dropped.
pub fn spawn_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = Result<T, JoinError>> {
    let work: Box<dyn FnOnce() -> Box<dyn Any + Send> + Send> = Box::new(|| Box::new(work()));
    let running = tokio::task::spawn_blocking(work);
    async { Ok(*running.await.map_err(pass_on_join_error)?.downcast().expect("the work returns this type")) }
}

/// Runs `task` so that a panic in blocking work that it waits for becomes its own panic. Elsewhere that is an error.
pub fn passing_on_panics<F: Future>(task: F) -> impl Future<Output = F::Output> {
    PASSES_ON_PANICS.scope((), task)
}

/// Resumes a caught `panic` inside [`passing_on_panics`]. Elsewhere it returns.
pub fn pass_on_panic(panic: Box<dyn Any + Send>) {
    if PASSES_ON_PANICS.try_with(|()| ()).is_ok() {
        resume_unwind(panic);
    }
}

/// As [`pass_on_panic`], for the error of a task.
pub fn pass_on_join_error(error: JoinError) -> JoinError {
    if error.is_panic() && PASSES_ON_PANICS.try_with(|()| ()).is_ok() {
        resume_unwind(error.into_panic());
    }
    error
}
