//! Runs alternative attempts concurrently, so that one that hangs does not block the others.

use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use small_code::SortedMap;
use tokio::time::{Instant, sleep, sleep_until};

/// Time after which the next attempt starts although the previous one still runs, and a failed one is repeated.
pub(super) const STEP: Duration = Duration::from_millis(250);

/// Returns the result of the first attempt that succeeds, or the errors of all in their order.
///
/// Until `precedence` has passed, a result waits for the attempts before it. An attempt whose error `is_transient` is
/// repeated as long as another has no result.
pub(super) async fn race<T, E, F: Future<Output = Result<T, E>>>(
    count: usize,
    precedence: Duration,
    is_transient: fn(&E) -> bool,
    attempt: impl Fn(usize) -> F,
) -> Result<T, Vec<E>> {
    let (mut next, end) = (Instant::now(), Instant::now() + precedence);
    let (mut running, mut started) = (FuturesUnordered::new(), 0);
    let (mut results, mut errors) = (SortedMap::<usize, T>::new(), SortedMap::<usize, E>::new());
    loop {
        if let Some(first) = results.first_entry() {
            let index = *first.key();
            if errors.range(..index).count() == index || Instant::now() >= end {
                return Ok(first.remove());
            }
        } else if errors.len() == count {
            return Err(errors.into_values().collect());
        }
        tokio::select! {
            () = sleep_until(next), if started < count && results.is_empty() => {
                running.push(delayed(started, Duration::ZERO, attempt(started)));
                (started, next) = (started + 1, Instant::now() + STEP);
            }
            () = sleep_until(end), if !results.is_empty() => {}
            Some((index, result)) = running.next() => match result {
                Ok(value) => {
                    results.insert(index, value);
                }
                Err(error) => {
                    if is_transient(&error) {
                        running.push(delayed(index, STEP, attempt(index)));
                    }
                    errors.insert(index, error);
                    next = Instant::now();
                }
            },
        }
    }
}

async fn delayed<F: Future>(index: usize, delay: Duration, attempt: F) -> (usize, F::Output) {
    sleep(delay).await;
    (index, attempt.await)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn failed_attempt_is_repeated_while_another_hangs() {
        let is_promoted = &Cell::new(false);
        let attempt = |index: usize| async move {
            if index == 0 {
                std::future::pending::<()>().await;
            }
            is_promoted.replace(true).then_some(index).ok_or(index)
        };
        assert_eq!(race(2, Duration::ZERO, |_| true, attempt).await, Ok(1));
        let fail = |index: usize| async move { Err::<(), _>(index) };
        assert_eq!(race(3, Duration::ZERO, |_| true, fail).await, Err(vec![0, 1, 2]));
    }

    #[tokio::test]
    async fn slower_attempt_wins_while_it_has_precedence() {
        let second = &Notify::new();
        let attempt = |index: usize| async move {
            match index {
                0 => second.notified().await,
                _ => second.notify_one(),
            }
            Ok::<_, ()>(index)
        };
        assert_eq!(race(2, Duration::from_secs(600), |_| true, attempt).await, Ok(0));
    }
}
