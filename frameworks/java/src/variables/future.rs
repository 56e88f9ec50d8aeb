//! Operations in progress, and the Java futures that wait for them.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::FutureExt as _;
use parking_lot::{Condvar, Mutex};

use super::StorageResult;
use crate::jvm::{Exception, Failure};
use crate::runtime::spawn_local;

/// An operation that is in progress or complete.
pub(crate) struct Pending<T> {
    answer: Mutex<Option<StorageResult<T>>>,
    answered: Condvar,
}

impl<T: Clone + Send + 'static> Pending<T> {
    /// Starts an operation.
    ///
    /// # Errors
    /// Fails if there is no thread for it.
    pub(crate) fn begin(
        work: impl Future<Output = StorageResult<T>> + Send + 'static,
    ) -> Result<Arc<Pending<T>>, Failure> {
        let pending = Arc::new(Pending { answer: Mutex::new(None), answered: Condvar::new() });
        let told = pending.clone();
        let answer = async move {
            let answer = work.await;
            *told.answer.lock() = Some(answer);
            told.answered.notify_all();
        };
        spawn_local(|| answer.boxed_local())?;
        Ok(pending)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.answer.lock().is_some()
    }

    /// Waits for the result, without a limit if `timeout` is `None`.
    ///
    /// # Errors
    /// As `java.util.concurrent.Future`: `ExecutionException` if the operation has failed, and
    /// `TimeoutException`.
    pub(crate) fn wait(&self, timeout: Option<Duration>) -> Result<T, Failure> {
        let until = timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let mut answer = self.answer.lock();
        while answer.is_none() {
            match until {
                None => self.answered.wait(&mut answer),
                Some(until) => {
                    let waited = self.answered.wait_until(&mut answer, until);
                    if waited.timed_out() && answer.is_none() {
                        let text = "the operation did not complete in time".to_owned();
                        return Err(Failure::Throw(Exception::Timeout, text));
                    }
                }
            }
        }
        let answer = answer.clone().unwrap_or_else(|| Err("no answer".to_owned()));
        answer.map_err(|text| Failure::Throw(Exception::Execution, text))
    }
}
