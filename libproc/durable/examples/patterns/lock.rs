//! A lock whose callers wait in a queue. Its holder has a lease, and a fencing token.

use std::collections::VecDeque;
use std::time::Duration;

use durable::Promise;
use durable::prelude::*;
use serde::{Deserialize, Serialize};

const LEASE: Duration = Duration::from_secs(30);

#[derive(Default, Serialize, Deserialize)]
pub struct Lock {
    /// Fencing token of the latest holder.
    token: u64,
    is_held: bool,
    waiters: VecDeque<Promise<u64>>,
}

#[entity]
impl Lock {
    /// Waits for the lock, and returns a fencing token. A caller that has disconnected holds it for one lease.
    pub fn acquire(&mut self, cx: &Cx<Self>, wait_s: u64) -> Result<Promise<u64>, Failure> {
        let waiter = cx.promise(Duration::from_secs(wait_s), Failure::conflict("the lock is held"));
        self.waiters.push_back(waiter);
        self.grant(cx);
        Ok(waiter)
    }

    pub fn release(&mut self, cx: &Cx<Self>, token: u64) {
        if token == self.token {
            self.is_held = false;
            cx.cancel("lease");
            self.grant(cx);
        }
    }
}

impl Lock {
    fn grant(&mut self, cx: &Cx<Self>) {
        while !self.is_held
            && let Some(waiter) = self.waiters.pop_front()
        {
            // False if the waiter has timed out.
            if cx.resolve(waiter, Ok(self.token + 1)) {
                (self.token, self.is_held) = (self.token + 1, true);
                cx.me().release(self.token).after(LEASE).named("lease");
            }
        }
    }
}

#[test]
fn waiter_gets_the_lock_when_the_lease_ends() {
    super::app().test(async |app| {
        let lock = app.get::<Lock>("printer");
        assert_eq!(lock.acquire(60).await?, 1);
        assert_eq!(lock.acquire(1).await.unwrap_err().status(), 409);
        let waiting = tokio::spawn(lock.acquire(60).key("job-7").into_future());
        app.settle().await;
        app.restart().await;
        app.pass(LEASE).await;
        assert_eq!(waiting.await.unwrap()?, 2);
        assert_eq!(app.http().get::<Lock>("printer").acquire(60).key("job-7").await?, 2);
        Ok(())
    });
}
