//! Runs a program in a test: in memory, on one thread, with a simulated clock.

use std::ops::Deref;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use entities::{Store, Work};
use libproc::Node;
use parking_lot::Mutex;
use state::MemoryStorage;
use tokio::time::{Instant, advance, sleep, timeout};

use crate::hosting::app::App;
use crate::hosting::local::private_node;
use crate::hosting::runner::{self, Agent, Fields, Machine, Site};
use crate::hosting::start::Start;
use crate::hosting::workers;
use crate::methods::client::Client;
use crate::methods::error;
use crate::methods::failure::Result;
use crate::methods::http_client::HttpClient;
use crate::methods::tasks::{Choose, Exit, Fake, Verdict};
use crate::operations::tokens::Tokens;
use crate::serving::gateway::{Served, in_memory};

/// Simulated time between two checks for remaining work.
const TICK: Duration = Duration::from_millis(1);
/// Time before a timer or a step in which the clock stops at every timer. Unless there are subscribers, it jumps over
/// longer periods, in which hosts would only look for work again and again.
const CLOSELY: Duration = Duration::from_secs(10);
/// Time by which the simulated clock begins ahead. Hosts follow the later of the two clocks, which must not be the real
/// one.
const AHEAD: Duration = Duration::from_secs(3600);
/// Simulated time in which hosts find their work after a restart, and subscribers reconnect.
const RETURNING: Duration = Duration::from_millis(500);
/// Maximum simulated time for which posts may remain unhandled.
const SETTLE_MAX: Duration = Duration::from_secs(60);

/// A program in a [test](App::test). It has all methods of [`Client`].
pub struct Test {
    client: Client,
    served: Served,
    starts: Vec<Start>,
    machines: runner::Handle,
    site: Arc<Site>,
    /// The hostnames that the test has listed.
    hostnames: Mutex<Vec<String>>,
}

impl App {
    /// Runs a [test](crate::guide::testing) of the program, with an empty store in memory and a simulated clock.
    ///
    /// # Panics
    /// If `test` returns an error, or if a post or the last call of `#[offers]` has failed when it ends.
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

    async fn run_test(mut self, test: impl AsyncFnOnce(Test) -> Result) -> error::Result {
        let node = private_node(Node::builder()).await?;
        let store = Store::exclusive(&node, MemoryStorage::default()).await?;
        let (name, kinds, starts) =
            (self.name.clone(), self.kinds.clone(), std::mem::take(&mut self.starts));
        let client = self.host(&node, &store)?;
        let unanswered = Arc::new(OnceLock::new());
        let missing = unanswered.clone();
        let fake =
            client.shared().optional::<Fake>().cloned().unwrap_or(Fake(Arc::new(move |task| {
                missing.get_or_init(|| task.argv.join(" "));
                Box::pin(std::future::ready(Exit::new(
                    Verdict::Invalid,
                    "the test has no `App::fake_tasks`",
                )))
            })));
        client.allow_tasks();
        let site = Site::of_fakes(fake);
        site.serve_files(&client);
        let machines = runner::spawn(&client, site.clone());
        let served = Served::new(name, (node.clone(), client.clone()), kinds, Tokens::Fixed(None));
        let program = || Test {
            client: client.clone(),
            served: served.clone(),
            starts: starts.clone(),
            machines: machines.clone(),
            site: site.clone(),
            hostnames: Mutex::default(),
        };
        let tested = async {
            program().start().await?;
            test(program()).await
        };
        tested.await.map_err(|it| error::Error::new(format!("{it:?}")))?;
        program().settle().await;
        if let Some(command) = unanswered.get() {
            return Err(error::Error::new(format!(
                "a test runs no processes: answer `{command}` with `App::fake_tasks`"
            )));
        }
        let scheduler = client.shared().optional::<Choose>();
        if let Some((error, _)) = scheduler.and_then(|it| it.failed.lock().clone()) {
            return Err(error::Error::new(format!("the `#[offers]` method has failed: {error}")));
        }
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
            if self.has_tasks().await {
                // The clock cannot jump, because the time at which a fake ends is unknown.
                let ended = async {
                    while self.has_tasks().await {
                        sleep(CLOSELY).await;
                    }
                };
                let _ = timeout(next, ended).await;
                continue;
            }
            match next
                .checked_sub(CLOSELY)
                .filter(|far| !far.is_zero() && !self.store().has_subscriptions())
            {
                Some(far) => advance(far).await,
                None => sleep(next).await,
            }
        }
    }

    /// Ends all instances of entities, with their attempts of steps, their subscribers and their transient fields, as
    /// an upgrade does. Then runs [`on_start`](App::on_start) again, and [settles](Test::settle).
    ///
    /// # Panics
    /// If `on_start` fails.
    pub async fn restart(&self) {
        self.store().end_attempts(Instant::now()).await;
        sleep(TICK).await;
        self.store().clone().close_within(Duration::ZERO).await;
        sleep(TICK).await; // the names of the hosts are free once they have exited
        self.served.kinds.host(self.store()).expect("the kinds were hosted before");
        self.start().await.unwrap_or_else(|failure| panic!("{failure:?}"));
        sleep(RETURNING).await;
        self.settle().await;
    }

    /// Replaces the machines for [tasks](crate::guide::tasks#tests), and ends their drains and silences. Attempts on
    /// machines that are no longer listed are lost. By default, one machine runs all tasks, whatever their constraints.
    pub fn machines(&self, machines: impl IntoIterator<Item = Machine>) {
        let machines = Vec::from_iter(machines);
        *self.hostnames.lock() = machines.iter().map(|it| it.hostname.clone()).collect();
        self.machines.change_machines(|fleet, _| fleet.set(machines));
    }

    /// Like [`machines`](Test::machines), with only hostnames and CPUs. Constraints on attributes are ignored.
    pub fn agents<'a>(&self, agents: impl IntoIterator<Item = (&'a str, f64)>) {
        let machine = |(name, cpus)| Machine::new(name).cpus(cpus).with_fields(Fields::Hostname);
        self.machines(agents.into_iter().map(machine));
    }

    /// Removes a machine. Its attempts are lost at once. Tasks with its volumes wait until it is listed again.
    pub fn lose(&self, hostname: &str) {
        let hostname = hostname.to_owned();
        self.machines.change_machines(move |fleet, _| _ = fleet.agents.remove(&hostname));
    }

    /// Drains a machine. It gets no new tasks, and its attempts are [draining](crate::tasks::Phase::Draining). Those
    /// that still run after `deadline` are lost.
    ///
    /// # Panics
    /// If the test has not listed the machine.
    #[track_caller]
    pub fn drain(&self, hostname: &str, deadline: Duration) {
        self.change_agent(hostname, move |it, now_ms| {
            it.drained_ms = Some(after(now_ms, deadline))
        });
    }

    /// Disconnects a machine for some time. It gets no new tasks, and the ends of its attempts are delayed. They are
    /// [unreachable](crate::tasks::Phase::Unreachable) after 75 seconds, and lost five minutes later.
    ///
    /// # Panics
    /// If the test has not listed the machine.
    #[track_caller]
    pub fn silence(&self, hostname: &str, time: Duration) {
        self.change_agent(hostname, move |it, now_ms| it.silent_ms = now_ms..after(now_ms, time));
    }

    /// Sets the result of the health checks of present and later tasks. `task` is `KIND/KEY/NAME`, or `KIND/KEY` for
    /// those without a name. By default, all checks pass.
    pub fn set_healthy(&self, task: &str, is_healthy: bool) {
        let mut unhealthy = self.site.unhealthy.lock();
        match is_healthy {
            true => unhealthy.remove(task),
            false => unhealthy.insert(task.to_owned()),
        };
    }

    /// Returns the simulated time, as [`Cx::now`](crate::Cx::now) does.
    pub fn now(&self) -> std::time::SystemTime {
        self.store().now()
    }

    /// Returns a client that calls the program as it would over HTTP, where only its public methods are served.
    pub fn http(&self) -> HttpClient {
        let store = self.store().clone();
        HttpClient::with(in_memory::transport(self.served.clone()), move || store.now())
    }

    async fn start(&self) -> Result {
        self.store().ready().await;
        self.served.kinds.await_indexes(self.store()).await;
        for start in &self.starts {
            start(self.client())
                .await
                .map_err(|failure| failure.and("This is the error of `on_start`"))?;
        }
        Ok(())
    }

    /// Returns the client, for example for the router of a test.
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    async fn has_tasks(&self) -> bool {
        self.store().task_ids("", 1).await.is_ok_and(|ids| !ids.is_empty())
            || workers::are_needed(self).await
    }

    #[track_caller]
    fn change_agent(&self, hostname: &str, change: impl FnOnce(&mut Agent, u64) + Send + 'static) {
        let hostname = hostname.to_owned();
        let is_listed = self.hostnames.lock().contains(&hostname);
        assert!(is_listed, "the test has no machine `{hostname}`: list it with `machines`");
        self.machines.change_machines(move |fleet, now_ms| {
            if let Some(agent) = fleet.agents.get_mut(&hostname) {
                change(agent, now_ms);
            }
        });
    }

    async fn next_work(&self) -> Option<Duration> {
        self.client.store().next_work().await.expect("a store in memory can be read")
    }
}

fn after(now_ms: u64, time: Duration) -> u64 {
    now_ms.saturating_add(time.as_millis().try_into().unwrap_or(u64::MAX))
}

impl Deref for Test {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}
