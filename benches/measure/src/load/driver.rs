//! Starts, polls and times out the operations of a load.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use futures_util::future::{Aborted, abortable};
use futures_util::stream::FuturesUnordered;
use futures_util::task::AtomicWaker;
use futures_util::{FutureExt as _, StreamExt as _};

use super::round::{Operation, Tally};
use super::{Error, Load, Measurement};
use crate::pace;

/// Interval at which timeouts are checked while no operation starts or ends.
const TICK: Duration = Duration::from_millis(10);
/// Maximum number of operations that start in one poll. Lets other tasks of the thread run.
const STARTS_MAX: usize = 256;

/// Runs a load from its warm-up until its last operation has ended.
pub(super) async fn run<F, T, E>(
    name: &str,
    load: Load,
    mut call: impl FnMut() -> F,
) -> Result<Measurement, Error>
where
    F: IntoFuture<Output = Result<T, E>>,
    E: Display,
{
    let (mut tally, mut pending) = (Tally::new(name, load), FuturesUnordered::new());
    let (mut deadlines, timeout) = (BTreeMap::new(), load.timeout);
    let began = Instant::now();
    let ticks = start_ticks(began, load.per_second);
    poll_fn(|cx| {
        ticks.register(cx.waker());
        let mut now = began.elapsed();
        for _ in 0..STARTS_MAX {
            while let Poll::Ready(Some((operation, result))) = pending.poll_next_unpin(cx) {
                now = began.elapsed();
                let Operation { number, .. } = operation;
                deadlines.remove(&number);
                match result {
                    Ok(Ok(_)) => tally.succeed(operation, now),
                    Ok(Err::<T, E>(error)) => tally.fail(&error, now),
                    Err(Aborted) => {
                        let count = pending.len() + 1;
                        tally.fail(
                            &format_args!("timed out after {timeout:?}, with {count} in flight"),
                            now,
                        );
                    }
                }
            }
            if tally.is_finished(now) {
                return Poll::Ready(());
            }
            let started = tally.start(now);
            if let Some(operation) = started {
                let (future, handle) = abortable(call().into_future());
                deadlines.insert(operation.number, (now.saturating_add(timeout), handle));
                pending.push(future.map(move |result| (operation, result)));
            }
            while let Some(oldest) = deadlines.first_entry().filter(|it| it.get().0 <= now) {
                oldest.remove().1.abort();
            }
            if started.is_none() {
                return Poll::Pending;
            }
            now = began.elapsed();
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
    tally.finish()
}

/// Wakes a task when each operation is due, and at every [`TICK`] in between, until the waker is dropped.
///
/// Uses a thread, because tokio's timers would add up to a millisecond to each latency.
fn start_ticks(began: Instant, per_second: Option<u64>) -> Arc<AtomicWaker> {
    let waker = Arc::new(AtomicWaker::new());
    let weak = Arc::downgrade(&waker);
    thread::spawn(move || {
        let mut number = 1;
        loop {
            match per_second.map(|rate| began + pace::due(number, rate)) {
                Some(due) if due < Instant::now() + 2 * TICK => {
                    pace::wait_until(due);
                    number += 1;
                }
                _ => thread::sleep(TICK),
            }
            let Some(waker) = weak.upgrade() else { return };
            waker.wake();
        }
    });
    waker
}
