//! Awaits many futures at once, like the functions of `futures_util` with the same names.
//!
//! Those are compiled again for each type of future. These box the futures and their results instead, so use them where
//! two allocations for each future do not matter.

use std::any::Any;
use std::convert::Infallible;

use futures_util::future::BoxFuture;

type Value = Box<dyn Any + Send>;
type Erased<'a> = BoxFuture<'a, Result<Value, Value>>;

/// Returns the results of all futures, in their order.
pub fn join_all<'a, T: Send + 'static>(
    futures: impl IntoIterator<Item: Future<Output = T> + Send + 'a>,
) -> BoxFuture<'a, Vec<T>> {
    let mut erased: Vec<Erased<'a>> = Vec::new();
    for future in futures {
        erased.push(Box::pin(async move { Ok(Box::new(future.await) as Value) }));
    }
    let joined = join::<T, Infallible>(erased);
    Box::pin(async move {
        let Ok(values) = joined.await;
        values
    })
}

/// Returns the values of all futures in their order, or the first error. An error cancels the other futures.
pub fn try_join_all<'a, T: Send + 'static, E: Send + 'static>(
    futures: impl IntoIterator<Item: Future<Output = Result<T, E>> + Send + 'a>,
) -> BoxFuture<'a, Result<Vec<T>, E>> {
    let mut erased: Vec<Erased<'a>> = Vec::new();
    for future in futures {
        erased.push(Box::pin(async move {
            match future.await {
                Ok(value) => Ok(Box::new(value) as Value),
                Err(error) => Err(Box::new(error) as Value),
            }
        }));
    }
    join(erased)
}

fn join<T: 'static, E: 'static>(futures: Vec<Erased<'_>>) -> BoxFuture<'_, Result<Vec<T>, E>> {
    let joined = join_erased(futures);
    Box::pin(async move {
        let erased = joined.await.map_err(unbox::<E>)?;
        let mut values = Vec::with_capacity(erased.len());
        for value in erased {
            values.push(unbox(value));
        }
        Ok(values)
    })
}

fn join_erased(futures: Vec<Erased<'_>>) -> BoxFuture<'_, Result<Vec<Value>, Value>> {
    Box::pin(futures_util::future::try_join_all(futures))
}

fn unbox<T: 'static>(value: Value) -> T {
    *value.downcast().expect("the future has returned this type")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::time::{Instant, sleep};

    use super::*;

    async fn fail_at_two(seconds: u64) -> Result<u64, String> {
        sleep(Duration::from_secs(seconds)).await;
        if seconds == 2 { Err("two".to_owned()) } else { Ok(seconds) }
    }

    #[tokio::test(start_paused = true)]
    async fn futures_run_together_and_only_try_join_all_ends_at_an_error() {
        let began = Instant::now();
        assert_eq!(try_join_all([3, 1].map(fail_at_two)).await, Ok(vec![3, 1]));
        assert_eq!(try_join_all([9, 2].map(fail_at_two)).await, Err("two".to_owned()));
        assert_eq!(join_all([4, 2].map(fail_at_two)).await, [Ok(4), Err("two".to_owned())]);
        assert_eq!(began.elapsed().as_secs(), 3 + 2 + 4);
    }
}
