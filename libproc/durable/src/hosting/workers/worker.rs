//! One worker: it runs one attempt at a time, and decides when it ends.

use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use entities::__private::{Assignment, Claim, StepQueue};
use entities::Store;
use futures_util::future::{BoxFuture, FutureExt as _, OptionFuture};
use libproc::Node;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::{WorkerStep, thread};
use crate::hosting::startup::WorkerTask;
use crate::methods::client::Client;
use crate::methods::error::{Error, Result};
use crate::methods::pool::{HEARTBEAT, Pool};
use crate::methods::tasks::exchange::Added;
use crate::methods::tasks::window::class;
use crate::methods::tasks::{Exit, Verdict};
use crate::operations::member::{JOIN, Settings};
use crate::operations::place::Purpose;
use crate::serving::file_relay::through_hosts;

/// Time for which it accepts steps. It then returns its resources, so that other roles get their shares.
const LIFE: Duration = Duration::from_secs(600);
/// Time limit of its task, without that of its last attempt. The margin is for hosts that do not answer.
pub(super) const LONGEST: Duration = Duration::from_secs(1200);
/// Time without steps after which it ends, and the same while other tasks of its program wait.
const IDLE: Duration = Duration::from_secs(60);
const YIELDING: Duration = Duration::from_secs(3);
/// Interval at which an idle worker reads the queue.
const POLL: Duration = Duration::from_secs(1);
/// Interval at which it checks that a host answers, and the timeout of that check.
const SEARCH: Duration = Duration::from_secs(5);
/// Time for which an attempt may block after it was cancelled, or has timed out.
const GRACE: Duration = Duration::from_secs(5);
/// Numbers of the ids and of the tasks that it reads to find a waiting one.
const IDS_MAX: usize = 1000;
const TASKS_MAX: usize = 64;

struct Worker<'a> {
    client: &'a Client,
    step: &'a WorkerStep,
    /// Id of its task.
    id: &'a str,
    /// Time limit of its task. `None`: its role has no maximum.
    limit: Option<Duration>,
    /// Has a receiver while the thread of an attempt runs. `None` in tests, whose clock does not wait for threads.
    thread: Option<&'a watch::Sender<()>>,
}

impl Worker<'_> {
    /// Returns true if a command, or a worker of another step, may be waiting for resources.
    async fn others_wait(&self) -> bool {
        let store = self.client.store();
        let mut ids = store.task_ids("", IDS_MAX).await.unwrap_or_default();
        ids.retain(|id| class(id) != class(self.id));
        ids.len() > TASKS_MAX
            || store.tasks(&ids).await.is_ok_and(|all| all.iter().any(|it| it.attempts == 0))
    }

    /// Returns the future that delivers the result. Fails if the attempt still blocks its thread.
    async fn run(&self, assignment: Assignment) -> Result<BoxFuture<'static, ()>> {
        let (WorkerStep { options, prepare, .. }, began) = (self.step, Instant::now());
        let mut prepared = prepare(options.name, &assignment.body);
        if let Some(running) = self.thread {
            prepared = thread::isolated(prepared, running.subscribe());
        }
        let outcome = tokio::select! {
            biased;
            outcome = assignment.attempt.clone().run_within(prepared, options.timeout) => Some(outcome),
            () = assignment.cancelled() => None,
        };
        let ended = OptionFuture::from(self.thread.map(watch::Sender::closed));
        let (took, has_ended) = (began.elapsed(), timeout(GRACE, ended).await.is_ok());
        let delivery = Box::pin(async move {
            OptionFuture::from(outcome.map(|outcome| assignment.finish(outcome, took))).await;
        });
        if has_ended {
            return Ok(delivery);
        }
        let _ = timeout(POLL, delivery).await;
        Err(Error::new(
            "an attempt still blocks 5 s after it was cancelled or has timed out, so its worker ends",
        ))
    }

    /// Runs attempts while more steps wait. Claims each during the delivery of the previous result, so that the two
    /// share a flush.
    async fn run_series(
        &self,
        queue: &mut StepQueue,
        first: Assignment,
        is_open: impl Fn() -> bool,
    ) -> Result {
        let (mut ended, mut delivery) = (first.attempt.clone(), self.run(first).await?);
        while is_open() {
            let shared = delivery.shared();
            // The next attempt could end this process, so it waits a little for the delivery.
            let (claim, _) =
                tokio::join!(queue.claim_beside(Some(&ended)), timeout(POLL, shared.clone()));
            let Ok(Claim::Assigned(next)) = claim else {
                shared.await;
                return Ok(());
            };
            ended = next.attempt.clone();
            delivery = tokio::join!(self.run(next), shared).0?;
        }
        delivery.await;
        Ok(())
    }

    async fn send_heartbeats(&self, number: u64) -> Infallible {
        let pool = self.client.get::<Pool>(self.step.name());
        sleep(HEARTBEAT).await;
        loop {
            let next = sleep(HEARTBEAT);
            let _ = timeout(HEARTBEAT, pool.heartbeat(number)).await;
            next.await;
        }
    }

    async fn serve(&self, number: u64, version: &str) -> Result {
        let (store, WorkerStep { kind, options, .. }) = (self.client.store(), self.step);
        let ready = self.client.get::<Pool>(self.step.name()).ready(number).await;
        if !ready
            .map_err(|error| Error::new(format!("a worker cannot reach its hosts: {error:?}")))?
        {
            return Ok(());
        }
        let mut changes = store.step_changes(kind, options.name);
        let mut queue = store.step_queue((kind, options.name), self.id, version);
        let (began, mut idle_since) = (Instant::now(), Instant::now());
        // The second half of a short time limit is left for the last attempt.
        let limit = self.limit.unwrap_or(LONGEST);
        let is_open = || began.elapsed() < LIFE.min(limit / 2) && !self.client.is_stopping();
        while is_open() {
            changes.changed.mark_unchanged();
            let (claim, idle) = (queue.claim().await, idle_since.elapsed());
            match claim {
                Ok(Claim::Assigned(assignment)) => {
                    self.run_series(&mut queue, assignment, is_open).await?;
                    idle_since = Instant::now();
                }
                Ok(Claim::OtherVersion) => break,
                _ if idle >= IDLE || idle >= YIELDING && self.others_wait().await => break,
                Ok(Claim::Empty) | Err(_) => tokio::select! {
                    biased;
                    _ = timeout(POLL, changes.changed.changed()) => {}
                    () = self.client.stopped() => {}
                },
            }
        }
        Ok(())
    }
}

/// Serves as the worker whose task has this id and these arguments.
async fn serve(
    client: &Client,
    (id, argv): (&str, &[String]),
    version: &str,
    limit: Option<Duration>,
    thread: Option<&watch::Sender<()>>,
) -> Result {
    let unknown = || Error::new(format!("this version has no worker {argv:?}"));
    let [name, number] = argv else { return Err(unknown()) };
    let step =
        WorkerStep::of(client).iter().find(|step| step.name() == *name).ok_or_else(unknown)?;
    let number = number.parse().map_err(|_| unknown())?;
    let worker = Worker { client, step, id, limit, thread };
    tokio::select! {
        biased;
        served = worker.serve(number, version) => served,
        never = Box::pin(worker.send_heartbeats(number)) => match never {},
    }
}

/// Runs a worker within the host of a program without a cluster.
pub(crate) async fn serve_in_host(client: &Client, added: &Added, uses_threads: bool) -> Exit {
    let version = client.store().worker_version();
    let thread = uses_threads.then(watch::Sender::default);
    let served =
        Box::pin(serve(client, (&added.id, &added.task.argv), version, None, thread.as_ref()))
            .await;
    // A thread cannot be killed, so its worker keeps its CPUs and its share of the step's concurrency.
    if let Some(thread) = thread.filter(|thread| !thread.is_closed()) {
        tracing::warn!(
            pool = added.entity,
            "an attempt still blocks after it was cancelled or has timed out: its worker waits for it"
        );
        tokio::select! {
            biased;
            () = thread.closed() => {}
            () = client.stopped() => {}
        }
    }
    match served {
        Ok(()) => Exit::code(0),
        Err(error) => Exit::new(Verdict::Failed, format!("{error:?}")),
    }
}

/// Greets the hosts that have leases in a database.
async fn greet_hosts(node: &Node, settings: &Settings) -> Result {
    let store = settings.place().open(&settings.name, Purpose::Read).await?.store(node).await?;
    let _ = node.meet(store.stored_leases().await?.iter().map(|lease| lease.address).collect());
    Ok(())
}

/// Searches for hosts while the known ones do not answer. With replicas, it learns of new hosts from those instead.
async fn follow_hosts(node: &Node, store: &Store, settings: &Settings) -> Infallible {
    while settings.database.is_some() {
        sleep(SEARCH).await;
        if !matches!(timeout(SEARCH, store.task_ids("", 1)).await, Ok(Ok(_)))
            && let Ok(Err(error)) = timeout(JOIN, greet_hosts(node, settings)).await
        {
            tracing::warn!(?error, "cannot find the hosts in the database, retrying");
        }
    }
    pending().await
}

/// Makes this process a worker of a deployed program.
pub(crate) async fn serve_as_task(
    task: WorkerTask,
    client: impl FnOnce(&Node) -> Client,
) -> Result {
    let WorkerTask { instance, id, argv, version, limit } = task;
    let node = instance.bind().await?;
    if timeout(JOIN, node.members_when(|members| members.len() > 1)).await.is_err() {
        let text = format!(
            "no host answers at {:?}: check that this machine can reach these ports",
            instance.seeds
        );
        return Err(Error::new(text));
    }
    let client = client(&node);
    client.set_file_source(through_hosts(node.clone(), client.store().clone()));
    let thread = watch::Sender::default();
    let served = tokio::select! {
        served = serve(&client, (&id, &argv), &version, limit, Some(&thread)) => served,
        never = Box::pin(follow_hosts(&node, client.store(), &instance.settings)) => match never {},
    };
    node.shutdown().await;
    served
}
