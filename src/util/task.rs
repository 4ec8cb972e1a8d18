//! Starts tasks on tokio without their types.
//!
//! The compiler makes a copy of tokio's task machinery for each type that is spawned, and a copy of an `async`
//! body in each codegen unit that polls it. A box behind `dyn` costs one allocation and avoids both, which
//! shortens the build. Large futures with many callers are boxed for the same reason.

use std::any::Any;

use futures_util::FutureExt as _;
use tokio::task::{JoinError, JoinHandle};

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
    async { Ok(*running.await?.downcast().expect("the work returns this type")) }
}
