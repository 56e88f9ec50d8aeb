//! The entities of these tests.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use durable::entities::Store;
use durable::prelude::*;
use durable::{Index, Position, Promise, ResponseError, Subscription, Update};
use futures_util::StreamExt as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

pub const MILLISECOND: Duration = Duration::from_millis(1);
pub const SECOND: Duration = Duration::from_secs(1);
pub const HOUR: Duration = Duration::from_secs(3600);

pub fn office(outside: &Outside) -> App {
    let app = App::new("office").entity::<Job>().entity::<Lock>().entity::<Room>().entity::<Game>();
    app.entity::<Expense>().with(outside.clone())
}

/// Runs a test of the program.
pub fn test(test: impl AsyncFnOnce(durable::Test, Outside) -> durable::Result) {
    let outside = Outside::default();
    durable::entities::__private::checking_invariants(|| {
        office(&outside).test(async |office| test(office, outside.clone()).await);
    });
}

/// What the outside has seen of the steps.
#[derive(Clone, Default)]
pub struct Outside(pub Arc<Mutex<Seen>>);

#[derive(Default)]
pub struct Seen {
    /// Keys of the entities whose attempts have begun, in their order.
    pub begun: Vec<String>,
    pub running: usize,
    pub most_running: usize,
    pub completed: usize,
    /// Statuses of the calls through `step.entity()` that have failed.
    pub refusals: Vec<u16>,
}

/// Counts an attempt until it is dropped.
struct Running(Outside);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.0.lock().unwrap().running -= 1;
    }
}

impl Outside {
    pub fn seen<T>(&self, read: impl FnOnce(&Seen) -> T) -> T {
        read(&self.0.lock().unwrap())
    }

    async fn work(step: &Step, time: Duration) {
        let running = Running(step.get::<Outside>().clone());
        {
            let mut seen = running.0.0.lock().unwrap();
            seen.begun.push(step.entity_key().to_owned());
            seen.running += 1;
            seen.most_running = seen.most_running.max(seen.running);
        }
        sleep(time).await;
        running.0.0.lock().unwrap().completed += 1;
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Job {
    pub results: Vec<u64>,
    /// Number of reports, and their number when the job was cancelled.
    pub reports: u32,
    pub cancelled_at: Option<u32>,
}

#[entity]
impl Job {
    const IDLE: Duration = Duration::from_secs(10);

    pub fn start(&self, cx: &Cx<Self>, step: String, time: Duration) {
        let me = cx.me();
        let post = match &*step {
            "plain" => me.plain(time),
            "long" => me.long(time),
            "limited" => me.limited(time),
            _ => me.reporting(time),
        };
        post.named("work").then(me.done());
    }

    pub fn cancel(&mut self, cx: &Cx<Self>) {
        cx.cancel("work");
        self.cancelled_at = Some(self.reports);
    }

    pub fn cancel_and_fail(&self, cx: &Cx<Self>) -> durable::Result {
        cx.cancel("work");
        Err(Failure::conflict("as requested"))
    }

    pub fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }

    pub fn measure(&self, cx: &Cx<Self>, bytes: usize, count: usize, delay: Duration) {
        for _ in 0..count {
            cx.me().length("x".repeat(bytes)).after(delay).then(cx.me().done());
        }
    }

    pub fn done_at(&self, cx: &Cx<Self>, result: u64, time: SystemTime) {
        cx.me().add(result).at(time);
    }

    pub fn fan_out(&self, cx: &Cx<Self>, count: u64) {
        (0..count).for_each(|number| _ = cx.post::<Job>(format!("to-{}", number % 3)).add(number));
    }

    /// Takes a lock, and stores its token. 0: it has timed out.
    pub fn lock(&self, cx: &Cx<Self>, name: String, wait: Duration) {
        cx.post::<Lock>(name).acquire(wait).then(cx.me().locked());
    }

    pub fn lock_in_step(&self, cx: &Cx<Self>, name: String) {
        cx.me().acquire(name).then(cx.me().done());
    }

    pub fn results(&self) -> Vec<u64> {
        self.results.clone()
    }

    #[step]
    async fn plain(step: Step, time: Duration) -> durable::Result<u64> {
        Outside::work(&step, time / step.attempt()).await;
        Ok(step.attempt().into())
    }

    #[step(timeout = "2h", cancellable)]
    async fn long(step: Step, time: Duration) -> durable::Result<u64> {
        Outside::work(&step, time).await;
        Ok(step.attempt().into())
    }

    #[step(concurrency = 2, timeout = "1h")]
    async fn limited(step: Step, time: Duration) -> durable::Result<u64> {
        Outside::work(&step, time).await;
        if step.entity_key() == "failing" && step.attempt() < 3 {
            return Err(Failure::internal("as requested"));
        }
        Ok(step.attempt().into())
    }

    #[step(timeout = "1h")]
    async fn reporting(step: Step, time: Duration) -> durable::Result<u64> {
        for _ in 0..10 {
            sleep(time / 10).await;
            if let Err(failure) = step.entity::<Self>().report().await {
                step.get::<Outside>().0.lock().unwrap().refusals.push(failure.status());
            }
        }
        Ok(step.entity::<Self>().report().await?.into())
    }

    #[step]
    async fn length(text: String) -> durable::Result<u64> {
        Ok(text.len() as u64)
    }

    #[step]
    async fn acquire(step: Step, name: String) -> durable::Result<u64> {
        let token = step.client().get::<Lock>(name).acquire(SECOND).key(step.key()).await??;
        if step.attempt() == 1 { Err(Failure::internal("as requested")) } else { Ok(token) }
    }

    fn report(&mut self) -> u32 {
        self.reports += 1;
        self.reports
    }

    fn add(&mut self, result: u64) {
        self.results.push(result);
    }

    fn done(&mut self, #[reply] result: u64) {
        self.results.push(result);
    }

    fn locked(&mut self, #[reply] token: Result<u64, Refusal>) {
        self.results.push(token.unwrap_or(0));
    }
}

#[derive(Debug, Clone, PartialEq, thiserror::Error, Serialize, Deserialize, JsonSchema)]
pub enum Refusal {
    #[error("the lock is held")]
    Held,
    #[error("{name} may not enter")]
    Banned { name: String },
    #[error("the status is wrong")]
    Odd,
}

impl ResponseError for Refusal {
    fn status(&self) -> u16 {
        match self {
            Refusal::Held => 409,
            Refusal::Banned { .. } => 403,
            Refusal::Odd => 200,
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Lock {
    pub token: u64,
    is_held: bool,
    waiters: VecDeque<Promise<u64, Refusal>>,
}

#[entity]
impl Lock {
    const IDLE: Duration = Duration::from_secs(10);

    /// Waits for the lock.
    ///
    /// Returns its token.
    pub fn acquire(
        &mut self,
        cx: &Cx<Self>,
        wait: Duration,
    ) -> Result<Promise<u64, Refusal>, Refusal> {
        if wait.is_zero() {
            return Err(Refusal::Odd);
        }
        let waiter = cx.promise(wait, Refusal::Held);
        self.waiters.push_back(waiter);
        self.grant(cx);
        Ok(waiter)
    }

    /// Like `acquire`, with an argument of any size.
    pub(crate) fn apply_for(
        &mut self,
        cx: &Cx<Self>,
        wait: Duration,
        reason: String,
    ) -> Result<Promise<u64, Refusal>, Refusal> {
        drop(reason);
        self.acquire(cx, wait)
    }

    pub fn release(&mut self, cx: &Cx<Self>) {
        self.is_held = false;
        self.grant(cx);
    }

    pub fn waiting(&self) -> usize {
        self.waiters.len()
    }

    pub fn release_and_fail(&mut self, cx: &Cx<Self>) -> durable::Result {
        self.release(cx);
        Err(Refusal::Held.into())
    }

    pub fn unavailable(&self, _: &Cx<Self>) -> durable::Result {
        Err(Failure::new(503, "as requested"))
    }

    pub fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }

    /// Returns `other`, or else a new promise. With `is_doubled`, it opens one more.
    pub fn misuse(
        &self,
        cx: &Cx<Self>,
        other: Option<Promise<u8>>,
        is_doubled: bool,
    ) -> durable::Result<Promise<u8>> {
        let open = || cx.promise(SECOND, Failure::conflict("late"));
        let _ = is_doubled.then(open);
        Ok(other.unwrap_or_else(open))
    }

    pub(crate) fn first(&self) -> Option<Promise<u64, Refusal>> {
        self.waiters.front().copied()
    }

    pub(crate) fn resolve(&self, cx: &Cx<Self>, promise: Promise<u64, Refusal>) -> [bool; 2] {
        [7, 8].map(|token| cx.resolve(promise, Ok(token)))
    }
}

impl Lock {
    fn grant(&mut self, cx: &Cx<Self>) {
        while !self.is_held
            && let Some(waiter) = self.waiters.pop_front()
        {
            if cx.resolve(waiter, Ok(self.token + 1)) {
                (self.token, self.is_held) = (self.token + 1, true);
            }
        }
    }
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
pub enum RoomEvent {
    /// A line with its number, from 1.
    Said(u64, String),
    Typing,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Room {
    pub lines: u64,
    /// Number of connections of each member.
    pub online: BTreeMap<String, u32>,
}

#[entity(publishes = RoomEvent)]
impl Room {
    const IDLE: Duration = Duration::from_secs(10);
    const RETAINED_EVENTS: u64 = 100;

    /// Returns the number of lines, and whether the subscriber has received all of them.
    #[subscription]
    pub fn join(&mut self, cx: &Cx<Self>, name: String) -> Result<(u64, bool), Refusal> {
        *self.online.entry(name.clone()).or_default() += 1;
        cx.me().leave(name.clone()).on_disconnect();
        if name == "mallory" {
            Err(Refusal::Banned { name })
        } else {
            Ok((self.lines, cx.is_resumed()))
        }
    }

    /// Like `join`, for a member that stays online for a minute after a disconnect.
    #[subscription]
    pub fn linger(&mut self, cx: &Cx<Self>, name: String) {
        self.online.insert(name.clone(), 1);
        cx.me().leave(name.clone()).on_disconnect().after(60 * SECOND).named(name);
    }

    #[subscription(anonymous)]
    pub fn watch(&self, tags: Vec<u8>, note: Option<String>) -> (Vec<u8>, Option<String>) {
        (tags, note)
    }

    pub fn say(&mut self, cx: &Cx<Self>, text: String, count: u64) -> durable::Result {
        for _ in 0..count {
            self.lines += 1;
            cx.publish(RoomEvent::Said(self.lines, text.clone()));
        }
        if text == "fail" { Err(Failure::conflict("as requested")) } else { Ok(()) }
    }

    pub fn type_key(&self, cx: &Cx<Self>) {
        cx.broadcast(RoomEvent::Typing);
    }

    pub fn leave_later(&self, cx: &Cx<Self>) {
        cx.me().leave(String::new()).on_disconnect();
    }

    pub fn online(&self) -> Vec<(String, u32)> {
        self.online.clone().into_iter().collect()
    }

    pub fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }

    fn leave(&mut self, name: String) {
        let connections = self.online.remove(&name).expect("each subscriber leaves once");
        self.online.extend((connections > 1).then_some((name, connections - 1)));
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Game {
    score: u32,
    #[serde(skip)]
    frame: u32,
}

#[entity(publishes = u32, transient(frame))]
impl Game {
    #[subscription]
    pub fn play(&self) -> u32 {
        self.frame
    }

    #[tick(every = "50ms")]
    fn advance(&mut self, cx: &Cx<Self>) {
        self.frame += 1;
        cx.broadcast(self.frame);
    }

    pub fn jump(&mut self, frames: u32) {
        self.frame += frames;
    }

    pub fn score_and_fail(&mut self) -> durable::Result {
        (self.score, self.frame) = (self.score + 1, self.frame + 1000);
        Err(Failure::conflict("as requested"))
    }

    pub fn state(&self) -> (u32, u32) {
        (self.score, self.frame)
    }
}

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct Expense {
    pub approver: String,
    pub amount: i64,
}

/// The expenses of an approver, the largest first.
pub const INBOX: Index<Expense, (String, Reverse<i64>)> =
    Index::new("inbox", |it| (it.amount != 0).then(|| (it.approver.clone(), Reverse(it.amount))));
pub const ALL: Index<Expense, ((), ())> = Index::new("all", |_| Some(((), ())));

#[entity(indexes(INBOX, ALL))]
impl Expense {
    const IDLE: Duration = Duration::from_secs(10);

    pub fn set(&mut self, approver: String, amount: i64) -> durable::Result {
        *self = Expense { approver, amount };
        if amount == 13 { Err(Failure::conflict("as requested")) } else { Ok(()) }
    }

    pub fn erase(&self, cx: &Cx<Self>) {
        cx.delete();
    }
}

/// A version of [`Expense`] without indexes.
#[derive(Default, Serialize, Deserialize)]
pub struct PlainExpense {
    approver: String,
    amount: i64,
}

#[entity(kind = "expense")]
impl PlainExpense {
    pub fn set(&mut self, approver: String, amount: i64) {
        *self = PlainExpense { approver, amount };
    }
}

/// Returns the keys in the inbox of an approver, read in pages of two.
pub async fn inbox(client: &Client, approver: &str) -> durable::Result<Vec<String>> {
    let (mut keys, mut after) = (Vec::new(), None);
    loop {
        let page = client.find(INBOX, approver.to_owned()).after(after).limit(2).await?;
        keys.extend(page.items.into_iter().map(|(key, _)| key));
        after = page.next;
        if after.is_none() {
            return Ok(keys);
        }
    }
}

/// Like [`inbox`], by reading all expenses whose keys are below `count`.
pub async fn scanned_inbox(store: &Store, approver: &str, count: u32) -> Vec<String> {
    let mut scanned = Vec::new();
    for key in (0..count).map(|number| number.to_string()) {
        let expense = store.read::<Expense>(&key).await.unwrap();
        let found = expense.filter(|it| it.approver == approver && it.amount != 0);
        scanned.extend(found.map(|it| (-it.amount, key)));
    }
    scanned.sort();
    scanned.into_iter().map(|(_, key)| key).collect()
}

pub type Chat = Subscription<(u64, bool), RoomEvent>;

pub async fn next<S, E>(subscription: &mut Subscription<S, E>) -> durable::Result<Update<S, E>>
where
    S: Send + 'static,
    E: Serialize + serde::de::DeserializeOwned + Send + 'static,
{
    timeout(30 * SECOND, subscription.next())
        .await
        .expect("an update arrives")
        .expect("the subscription lasts")
}

/// Returns the numbers of the lines before the next snapshot, and its number of lines, its position and whether it is
/// resumed.
pub async fn until_snapshot(chat: &mut Chat) -> (Vec<u64>, u64, Position, bool) {
    let mut numbers = Vec::new();
    loop {
        match next(chat).await.unwrap() {
            Update::Snapshot { value: (lines, was_told), position, is_resumed } => {
                assert_eq!(was_told, is_resumed);
                return (numbers, lines, position, is_resumed);
            }
            Update::Event { value: RoomEvent::Said(number, _), position: Some(_) } => {
                numbers.push(number)
            }
            other => panic!("{other:?}"),
        }
    }
}

/// Returns the number of the next line.
pub async fn line(chat: &mut Chat) -> u64 {
    match next(chat).await.unwrap() {
        Update::Event { value: RoomEvent::Said(number, _), position: Some(_) } => number,
        other => panic!("{other:?}"),
    }
}

/// Returns the names of the variables with a prefix.
pub async fn variables(client: &Client, prefix: &str) -> Vec<String> {
    client.store().storage().names_after(prefix, "", usize::MAX).await.unwrap()
}
