//! Measures whether the cost of an item of stored work grows with the number of items in its entity.
//!
//! One thread and a store in memory do all the work, so the elapsed time is close to the CPU time.

use std::time::{Duration, Instant};

use durable::Promise;
use durable::entities::Store;
use durable::libproc::{self, Node};
use durable::prelude::*;
use durable::tasks::{Exit, Task};
use futures_util::future::{join_all, try_join, try_join_all};
use serde::{Deserialize, Serialize};
use state::MemoryStorage;
use tokio::sync::watch;
use values::Purpose;

use crate::Result;

const KEY: &str = "a";
const HOUR: Duration = Duration::from_secs(3600);
/// Size of the result that all callers await, in bytes.
const RESULT_BYTES: usize = 500_000;
/// Number of concurrent requests that add or end items.
const AT_ONCE: usize = 10;
/// Pause between two checks for an event, and the maximum wait for it.
const POLL: Duration = Duration::from_millis(2);
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Each running step subscribes to this channel, and ends at its next message.
type Gate = watch::Sender<()>;

#[derive(Default, Serialize, Deserialize)]
struct Crowd {
    callers: Vec<Promise<String>>,
    ended: usize,
    has_rung: bool,
}

#[entity(publishes = ())]
impl Crowd {
    #[subscription]
    pub(crate) fn join(&self, cx: &Cx<Self>, user: usize) {
        cx.me().leave().on_disconnect().named(user.to_string()).after(HOUR);
    }

    fn leave(&mut self) {
        self.ended += 1;
    }

    pub(crate) fn wait(&mut self, cx: &Cx<Self>) -> durable::Result<Promise<String>> {
        let promise = cx.promise(HOUR, Failure::conflict("no result"));
        self.callers.push(promise);
        Ok(promise)
    }

    pub(crate) fn answer(&mut self, cx: &Cx<Self>) {
        for caller in self.callers.drain(..) {
            cx.resolve(caller, Ok("x".repeat(RESULT_BYTES)));
        }
    }

    pub(crate) fn start(&self, cx: &Cx<Self>) {
        cx.run(Task::argv(["true"])).then(cx.me().exited());
    }

    fn exited(&mut self, #[reply] exit: Exit) {
        self.ended += usize::from(exit.is_success());
    }

    pub(crate) fn start_step(&self, cx: &Cx<Self>) {
        cx.me().pass_gate().then(cx.me().passed());
    }

    #[step(timeout = "1h", cancellable)]
    async fn pass_gate(step: Step) -> durable::Result<bool> {
        Ok(step.get::<Gate>().subscribe().changed().await.is_ok())
    }

    fn passed(&mut self, #[reply] has_passed: bool) {
        self.ended += usize::from(has_passed);
    }

    pub(crate) fn running(&self, cx: &Cx<Self>) -> usize {
        cx.get::<Gate>().receiver_count()
    }

    pub(crate) fn open_gate(&self, cx: &Cx<Self>) {
        cx.get::<Gate>().send_replace(());
    }

    pub(crate) fn set_timer(&self, cx: &Cx<Self>) {
        cx.me().ring().after(Duration::from_millis(1));
    }

    fn ring(&mut self) {
        self.has_rung = true;
    }

    pub(crate) fn has_rung(&self) -> bool {
        self.has_rung
    }

    pub(crate) fn waiting(&self) -> usize {
        self.callers.len()
    }

    pub(crate) fn ended(&self) -> usize {
        self.ended
    }
}

async fn until(event: &str, has_happened: impl AsyncFn() -> Result<bool>) -> Result {
    let began = Instant::now();
    while !has_happened().await? {
        if began.elapsed() > WAIT_MAX {
            return Err(format!("not within {WAIT_MAX:?}: {event}").into());
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

async fn host(storage: &MemoryStorage) -> Result<(Node, Client)> {
    let node = Node::builder().workers(1).bind("127.0.0.1:0").await?;
    let store = Store::exclusive(&node, storage.clone()).await?;
    let client = App::new("crowds").entity::<Crowd>().with(Gate::new(())).host(&node, &store);
    let client = client.map_err(|error| format!("{error:?}"))?;
    client.allow_tasks();
    store.ready().await;
    Ok((node, client))
}

/// Sets a timer, and returns the time until it has run.
async fn timer(client: &Client) -> Result<Duration> {
    let (crowd, began) = (client.get::<Crowd>(KEY), Instant::now());
    crowd.set_timer().await?;
    until("the timer has run", async || Ok(crowd.has_rung().await?)).await?;
    Ok(began.elapsed())
}

/// Connects the subscribers, and begins their grace periods with a restart of the host.
async fn subscribers(count: usize) -> Result<Duration> {
    let (storage, mut subscriptions) = (MemoryStorage::default(), Vec::new());
    let (node, client) = host(&storage).await?;
    let crowd = client.get::<Crowd>(KEY);
    for first in (0..count).step_by(AT_ONCE) {
        let joins = (first..first + AT_ONCE).map(|user| crowd.join(user).into_future());
        subscriptions.extend(try_join_all(joins).await?);
    }
    client.store().clone().close().await;
    node.shutdown().await;
    let (node, client) = host(&storage).await?;
    if client.get::<Crowd>(KEY).ended().await? > 0 {
        return Err("a subscriber has left before the end of its grace period".into());
    }
    let time = timer(&client).await?;
    node.shutdown().await;
    Ok(time)
}

/// Lets the callers wait, and gives all of them the same result.
async fn callers(count: usize) -> Result<Duration> {
    let (node, client) = host(&MemoryStorage::default()).await?;
    let crowd = client.get::<Crowd>(KEY);
    let call = async |_| -> Result {
        match crowd.wait().await?.len() {
            RESULT_BYTES => Ok(()),
            bytes => Err(format!("a caller has got {bytes} bytes").into()),
        }
    };
    let answer = async {
        until("all callers wait", async || Ok(crowd.waiting().await? == count)).await?;
        let time = timer(&client).await?;
        crowd.answer().await?;
        Ok(time)
    };
    let (_, time) = try_join(try_join_all((0..count).map(call)), answer).await?;
    node.shutdown().await;
    Ok(time)
}

/// Adds the tasks, and reports their exits as a launcher does.
async fn tasks(count: usize) -> Result<Duration> {
    let (node, client) = host(&MemoryStorage::default()).await?;
    let (crowd, store) = (client.get::<Crowd>(KEY), client.store());
    for _ in 0..count / AT_ONCE {
        try_join_all((0..AT_ONCE).map(|_| crowd.start().into_future())).await?;
    }
    let (time, exit) = (timer(&client).await?, values::encode(&Exit::code(0), Purpose::Reply)?);
    for ids in store.task_ids("", count).await?.chunks(AT_ONCE) {
        let reports =
            ids.iter().map(|id| store.report_task(id, None, Some(exit.clone()), Vec::new()));
        if join_all(reports).await.contains(&false) {
            return Err("the exit of a task was not stored".into());
        }
    }
    until("all tasks have ended", async || Ok(crowd.ended().await? == count)).await?;
    node.shutdown().await;
    Ok(time)
}

/// Starts the steps, and lets them end once all of them run.
async fn steps(count: usize) -> Result<Duration> {
    let (node, client) = host(&MemoryStorage::default()).await?;
    let crowd = client.get::<Crowd>(KEY);
    for _ in 0..count / AT_ONCE {
        try_join_all((0..AT_ONCE).map(|_| crowd.start_step().into_future())).await?;
    }
    until("all steps run", async || Ok(crowd.running().await? == count)).await?;
    let time = timer(&client).await?;
    crowd.open_gate().await?;
    until("all steps have ended", async || Ok(crowd.ended().await? == count)).await?;
    node.shutdown().await;
    Ok(time)
}

fn compare(name: &str, most: usize, load: impl AsyncFn(usize) -> Result<Duration>) -> Result {
    let mut first = None;
    for count in [most / 10, most] {
        let began = Instant::now();
        let timer = libproc::run_alone(async { Ok(load(count).await) })??;
        let each = began.elapsed().div_f64(count as f64);
        let ratio = each.div_duration_f64(*first.get_or_insert(each));
        println!(
            "{count} {name}: {each:.1?} each, {ratio:.2} of the first time; a timer ran after {timer:.1?}"
        );
    }
    Ok(())
}

pub(crate) fn run() -> Result {
    compare("named subscribers", 10_000, subscribers)?;
    compare("callers of one result", 1_000, callers)?;
    compare("running steps", 10_000, steps)?;
    compare("tasks", 10_000, tasks)
}
