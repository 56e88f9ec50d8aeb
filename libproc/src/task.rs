//! Tasks that run on a worker's thread, in addition to its processes.

use std::any::Any;
use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::task::Poll;

use futures_util::future::{Either, select};

/// Runs `task` on this thread as a separate task.
///
/// Boxed, so that the runtime's code for tasks is compiled once and not per future type.
pub(crate) fn spawn_task(task: impl Future<Output = ()> + 'static) {
    spawn(Box::pin(task));
}

pub(crate) fn spawn(task: Pin<Box<dyn Future<Output = ()>>>) {
    tokio::task::spawn_local(task);
}

/// Boxes a future of the public API, so that it is compiled once in this crate and not again in
/// each program.
pub(crate) fn boxed<'a, T>(
    future: impl Future<Output = T> + Send + 'a,
) -> Pin<Box<dyn Future<Output = T> + Send + 'a>> {
    Box::pin(future)
}

/// Waits until one of two futures completes, and drops the other. Prefers `first` if both are
/// ready.
///
/// Replaces `tokio::select!`, whose macro crate would add to the build time of every program.
pub(crate) async fn either<A, B>(
    first: impl Future<Output = A>,
    second: impl Future<Output = B>,
) -> Either<A, B> {
    match select(pin!(first), pin!(second)).await {
        Either::Left((output, _)) => Either::Left(output),
        Either::Right((output, _)) => Either::Right(output),
    }
}

/// Awaits `future` and catches its panic, if any. Calls `enter` before each poll, and keeps the
/// returned guard meanwhile.
pub(crate) async fn caught<T, G>(
    future: impl Future<Output = T>,
    enter: impl Fn() -> G,
) -> Result<T, Box<dyn Any + Send>> {
    let mut future = pin!(future);
    poll_fn(|cx| {
        let poll = || {
            let _entered = enter();
            future.as_mut().poll(cx)
        };
        match catch_unwind(AssertUnwindSafe(poll)) {
            Ok(poll) => poll.map(Ok),
            Err(panic) => Poll::Ready(Err(panic)),
        }
    })
    .await
}
