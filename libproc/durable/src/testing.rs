//! Runs a program in a test: in memory, on one thread, with a simulated clock.

use std::ops::Deref;
use std::time::Duration;

use entities::{Store, Work};
use libproc::Node;
use state::MemoryStorage;
use tokio::time::{Instant, advance, sleep};

use crate::app::App;
use crate::client::Client;
use crate::error;
use crate::failure::Result;
use crate::local::private_node;

/// Simulated time between two checks for remaining work.
const TICK: Duration = Duration::from_millis(1);
/// Time before a timer or a step in which the clock stops at every timer. It jumps over longer periods, in which
/// hosts would only look for work again and again.
const CLOSELY: Duration = Duration::from_secs(10);
/// Time by which the simulated clock begins ahead. Hosts follow the later of the two clocks, which must not be the real
/// one.
const AHEAD: Duration = Duration::from_secs(3600);
/// Maximum simulated time for which posts may remain unhandled.
const SETTLE_MAX: Duration = Duration::from_secs(60);

/// A program in a [test](App::test). It has all methods of [`Client`].
pub struct Test {
    client: Client,
}

impl App {
    /// Runs a [test](crate::guide::testing) of the program, with an empty store in memory and a simulated clock.
    ///
    /// # Panics
    /// If `test` returns an error, or a post has failed when it ends.
    #[track_caller]
    pub fn test(self, test: impl AsyncFnOnce(Test) -> Result) {
        let tested = libproc::run_alone(async {
            tokio::time::pause();
            advance(AHEAD).await;
            Ok(self.run_test(test).await)
        });
        match tested {
            Ok(Ok(())) => {}
            Ok(Err(error)) => panic!("{error:?}"),
            Err(error) => panic!("cannot start the test: {error}"),
        }
    }

    async fn run_test(self, test: impl AsyncFnOnce(Test) -> Result) -> error::Result {
        let node = private_node(Node::builder()).await?;
        let store = Store::exclusive(&node, MemoryStorage::default()).await?;
        let client = self.host(&node, &store)?;
        store.ready().await;
        test(Test { client: client.clone() })
            .await
            .map_err(|it| error::Error::new(format!("{it:?}")))?;
        Test { client }.settle().await;
        let waiting = store.waiting(usize::MAX).await?;
        node.shutdown().await;
        match waiting.into_iter().find(|work| work.what == Work::FailedPost) {
            Some(post) => Err(error::Error::new(format!(
                "the post `{}` to {}/{} has failed: {}",
                post.name,
                post.kind,
                post.key,
                post.error.unwrap_or_default()
            ))),
            None => Ok(()),
        }
    }
}

impl Test {
    /// Waits until all posts are handled, and all steps that need no time have run.
    ///
    /// # Panics
    /// If entities keep posting to each other for a simulated minute.
    pub async fn settle(&self) {
        let until = Instant::now() + SETTLE_MAX;
        loop {
            // The paused clock only moves when nothing else can run.
            sleep(TICK).await;
            if self.next_work().await != Some(Duration::ZERO) {
                return;
            }
            assert!(Instant::now() < until, "posts are still waiting after a simulated minute");
        }
    }

    /// Lets simulated time pass, in which timers arrive and failed steps are repeated. Then
    /// [settles](Test::settle).
    pub async fn pass(&self, time: Duration) {
        let until = Instant::now() + time;
        loop {
            self.settle().await;
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return;
            }
            let next = self.next_work().await.map_or(left, |next| next.min(left));
            match next.checked_sub(CLOSELY).filter(|far| !far.is_zero()) {
                Some(far) => advance(far).await,
                None => sleep(next).await,
            }
        }
    }

    /// Returns the client, for example for the router of a test.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    async fn next_work(&self) -> Option<Duration> {
        self.client.store().next_work().await.expect("a store in memory can be read")
    }
}

impl Deref for Test {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}
