//! Runs blocking work outside the worker threads, and lets such work wait for a future.

use std::any::Any;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

type AnyValue = Box<dyn Any + Send>;

/// Runs blocking `work` on a separate thread and returns its result.
///
/// Pass the future to [`Context::defer`](crate::Context::defer) to handle the result in the
/// process. A panic of `work` ends the process, like a panic in a handler. In a simulation, `work`
/// runs on the simulation's own thread, because threads would make the run unrepeatable.
///
/// ```
/// use libproc::prelude::*;
/// # protocol! { pub protocol Reading { message Read { path: String }; } }
/// # #[derive(Default)] struct Reader { text: String }
/// # impl Actor for Reader { type Context = Context<Self>; }
/// # impl Process for Reader { type Protocol = Reading; }
/// impl Handler<Read> for Reader {
///     type Result = ();
///     fn handle(&mut self, Read { path }: Read, ctx: &mut Context<Self>) {
///         let reading = libproc::blocking(|| std::fs::read_to_string(path));
///         ctx.defer(reading, |this, read, _| this.text = read.unwrap_or_default());
///     }
/// }
/// ```
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    if crate::net::in_simulation() {
        return work();
    }
    let value = on_other_thread(Box::new(move || Box::new(work()))).await;
    *value.downcast().expect("the work returns this type")
}

/// Runs `work` on a thread for blocking work. Not generic, so that the runtime's code for tasks is compiled once.
async fn on_other_thread(work: Box<dyn FnOnce() -> AnyValue + Send>) -> AnyValue {
    let work = move || {
        crate::hooks::prepare_thread();
        work()
    };
    match tokio::task::spawn_blocking(work).await {
        Ok(value) => value,
        Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
        // The runtime is shutting down, and the process with it.
        Err(_) => std::future::pending().await,
    }
}

/// Wakes a thread that waits for a future.
struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Blocks the thread until a future completes. Returns `None` if it takes longer than `within`.
pub(crate) fn wait_for<T>(
    mut future: Pin<&mut impl Future<Output = T>>,
    within: Duration,
) -> Option<T> {
    let waker = Waker::from(Arc::new(Unpark(thread::current())));
    let (mut cx, began) = (Context::from_waker(&waker), Instant::now());
    loop {
        if let Poll::Ready(value) = future.as_mut().poll(&mut cx) {
            return Some(value);
        }
        let left = within.checked_sub(began.elapsed())?;
        thread::park_timeout(left);
    }
}
