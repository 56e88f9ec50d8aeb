//! Starts tasks on the current thread.

use futures_util::FutureExt as _;
use tokio::task::JoinHandle;

/// Like `tokio::task::spawn_local`, whose code would be compiled again for each type of future.
pub(crate) fn spawn_local<T: 'static>(future: impl Future<Output = T> + 'static) -> JoinHandle<T> {
    tokio::task::spawn_local(future.boxed_local())
}
