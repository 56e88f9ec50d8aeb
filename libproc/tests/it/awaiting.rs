//! Handlers that `await`.

use std::time::Duration;

use crate::common::{alone, node, paused};
use libproc::prelude::*;
use libproc::{AsyncContext, AsyncHandler, Awaited};
use serde::{Deserialize, Serialize};

const SECOND: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) enum Refused {
    TooExpensive(u64),
    Unavailable(AskError),
}

impl From<AskError> for Refused {
    fn from(error: AskError) -> Refused {
        Refused::Unavailable(error)
    }
}

#[derive(Default)]
struct Shop;

process! {
    protocol Shopping for Shop with ctx {
        /// Returns the price after `item` milliseconds.
        async fn Price(&mut self, item: u64) -> u64 {
            tokio::time::sleep(Duration::from_millis(item)).await;
            2 * item
        }
    }
}

#[derive(Default)]
struct Bank {
    balance: u64,
}

process! {
    protocol Banking for Bank {
        fn Withdraw(&mut self, amount: u64) -> Result<u64, Refused> {
            self.balance = self.balance.checked_sub(amount).ok_or(Refused::TooExpensive(amount))?;
            Ok(self.balance)
        }
    }
}

struct Customer {
    shop: Pid<Shopping>,
    bank: Pid<Banking>,
    spent: u64,
    log: Vec<&'static str>,
}

process! {
    protocol Buying for Customer with ctx {
        /// Buys an item, and returns the money that is left.
        async fn Buy(&mut self, item: u64) -> Result<u64, Refused> {
            self.log.push("asked");
            let price = ctx.ask_within(&self.shop, Price { item }, SECOND).await?;
            let left = ctx.ask(&self.bank, Withdraw { amount: price }).await??;
            self.spent += price;
            self.log.push("bought");
            Ok(left)
        }
        async fn BuyLater(&mut self) {
            ctx.with(|ctx| drop(ctx.handle_async(Buy { item: 1 })));
            tokio::task::yield_now().await;
        }
        fn BuyTwo(&mut self) {
            self.handle(Buy { item: 1 }, ctx);
            self.handle(Buy { item: 2 }, ctx);
        }
        fn Spent(&mut self) -> u64 { self.spent }
        /// Like `Buy`, but the customer handles other messages meanwhile.
        fn Order(&mut self, item: u64) -> Result<u64, AskError> as answer {
            let (me, node, shop) = (ctx.local(), ctx.node().clone(), self.shop.clone());
            ctx.answer_with(answer, async move {
                let price = node.ask_within(&shop, Price { item }, SECOND).await?;
                me.with(move |me, _| { me.spent += price; me.spent }).await
            });
        }
        fn Steps(&mut self) -> u64 { self.log.len() as u64 }
        async fn Panic(&mut self) {
            tokio::task::yield_now().await;
            panic!("as planned")
        }
        async fn PanicWith(&mut self) {
            tokio::task::yield_now().await;
            ctx.with(|_| panic!("as planned"))
        }
        async fn Leave(&mut self) -> u64 {
            ctx.stop();
            tokio::task::yield_now().await;
            7
        }
        async fn Fail(&mut self) -> u64 {
            ctx.with(|ctx| ctx.fail("enough"));
            std::future::pending().await
        }
    }
}

fn customer(node: &Node, id: &str, shop: &Pid<Shopping>, bank: &Pid<Banking>) -> Pid<Buying> {
    let customer = Customer { shop: shop.clone(), bank: bank.clone(), spent: 0, log: Vec::new() };
    node.spawn(id, customer)
}

fn sellers(node: &Node) -> (Pid<Shopping>, Pid<Banking>) {
    let bank = Bank { balance: 100 };
    (node.spawn("shop", Shop), node.spawn("bank", bank))
}

/// Runs on real and on simulated nodes.
async fn buy(node: &Node) {
    let (shop, bank) = sellers(node);
    let customer = customer(node, "customer", &shop, &bank);
    let asked = node.ask(&customer, Buy { item: 20 });
    let spent = node.ask(&customer, Spent {}); // waits for the purchase
    assert_eq!(asked.await, Ok(Ok(60)));
    assert_eq!(spent.await, Ok(40));
    let refused = Err(Refused::TooExpensive(80));
    assert_eq!(node.ask(&customer, Buy { item: 40 }).await, Ok(refused));
    let late = Refused::Unavailable(AskError::Timeout);
    assert_eq!(node.ask(&customer, Buy { item: 1100 }).await, Ok(Err(late)));
    assert_eq!(node.ask(&customer, Steps {}).await, Ok(4));
    // The shop still works on that request.
    assert_eq!(node.ask(&shop, Price { item: 0 }).await, Ok(0));

    // An order does not keep the customer from other messages.
    let ordered = node.ask(&customer, Order { item: 30 });
    let spent = node.ask(&customer, Spent {});
    assert_eq!((spent.await, ordered.await), (Ok(40), Ok(Ok(100))));

    node.tell(&customer, BuyTwo {});
    assert_eq!(node.ask(&customer, Spent {}).await, Ok(102)); // sent before the second purchase
    assert_eq!(node.ask(&customer, Spent {}).await, Ok(106));
    node.tell(&customer, BuyLater {});
    assert_eq!(node.ask(&customer, Spent {}).await, Ok(106));
    assert_eq!(node.ask(&customer, Spent {}).await, Ok(108));

    // A stop cancels the handler, also with messages behind it.
    let asked = node.ask(&customer, Buy { item: 500 });
    let waiting = node.ask(&customer, Spent {});
    // The bank has its turn after the customer.
    assert!(node.ask(&bank, Withdraw { amount: 0 }).await.is_ok());
    node.terminate(customer.upid());
    assert_eq!(asked.await, Err(AskError::Lost));
    assert_eq!(waiting.await, Err(AskError::NoProcess));
    assert_eq!(node.exit_of(customer.upid()).await, ExitReason::NoProcess);
}

async fn exit(node: &Node) {
    let (shop, bank) = sellers(node);
    let customer = |id| {
        let customer = customer(node, id, &shop, &bank);
        let exit = node.exit_of(customer.upid());
        (customer, exit)
    };
    let panicked = ExitReason::Panicked("as planned".into());
    let (one, exit) = customer("one");
    assert_eq!(node.ask(&one, Panic {}).await, Err(AskError::Panicked));
    assert_eq!(exit.await, panicked);
    let (two, exit) = customer("two");
    assert_eq!(node.ask(&two, PanicWith {}).await, Err(AskError::Panicked));
    assert_eq!(exit.await, panicked);
    let (three, exit) = customer("three");
    assert_eq!(node.ask(&three, Leave {}).await, Ok(7));
    assert_eq!(exit.await, ExitReason::Stopped);
    let (four, exit) = customer("four");
    assert_eq!(node.ask(&four, Fail {}).await, Err(AskError::Lost));
    assert_eq!(exit.await, ExitReason::Failed("enough".into()));
}

#[test]
fn handler_awaits_answers() {
    paused(async {
        let node = node().await;
        buy(&node).await;
        node.shutdown().await;
    });
}

#[test]
fn exit_ends_async_handler() {
    alone(async {
        let node = node().await;
        exit(&node).await;
        node.shutdown().await;
    });
}

#[cfg(feature = "sim")]
#[test]
fn simulated_handler_awaits_answers() {
    use libproc::sim;
    sim::check(sim::seeds(4), |seed| {
        sim::run(seed, async |world| {
            buy(&world.start("one").await).await;
            exit(&world.start("two").await).await;
        });
    });
}

#[derive(Default)]
struct Opener {
    ready: bool,
}

process! {
    protocol Opening for Opener with ctx {
        started(&mut self) {
            ctx.run_async(|me, ctx| Box::pin(async move {
                tokio::time::sleep(Duration::from_millis(20)).await;
                me.ready = ctx.node().process_count() > 0;
            }));
        }
        fn Ready(&mut self) -> bool { self.ready }
    }
}

#[test]
fn messages_wait_for_async_start() {
    alone(async {
        let node = node().await;
        let opener = node.spawn("opener", Opener::default());
        let ended = node.spawn("ended", Opener::default());
        let asked = node.ask(&ended, Ready {});
        node.terminate(ended.upid());
        assert_eq!(node.ask(&opener, Ready {}).await, Ok(true));
        assert_eq!(asked.await, Err(AskError::NoProcess));
        node.shutdown().await;
    });
}

#[test]
fn drain_and_receipts_wait_for_async_handler() {
    alone(async {
        let node = node().await;
        let (shop, bank) = sellers(&node);
        let customer = customer(&node, "customer", &shop, &bank);
        node.deliver(&customer, Buy { item: 5 }).await.expect("it is handled");
        assert_eq!(node.ask(&bank, Withdraw { amount: 0 }).await, Ok(Ok(90)));
        let asked = node.ask(&customer, Buy { item: 40 });
        node.drain(10 * SECOND).await;
        assert_eq!(asked.await, Ok(Ok(10)));
    });
}

/// Handles each message after another one, which it sends to itself.
struct Twice(u64);

protocol! { protocol Doubling { message Double { by: u64 } -> u64; message Note { by: u64 } -> String; } }

impl Actor for Twice {
    type Context = Context<Self>;
}

impl Process for Twice {
    type Protocol = Doubling;
}

impl Handler<Double> for Twice {
    type Result = Awaited;
    fn handle(&mut self, double: Double, ctx: &mut Context<Self>) -> Awaited {
        drop(ctx.handle_async(Note { by: double.by }));
        ctx.handle_async(double)
    }
}

impl Handler<Note> for Twice {
    type Result = Awaited;
    fn handle(&mut self, note: Note, ctx: &mut Context<Self>) -> Awaited {
        ctx.handle_async(note)
    }
}

impl AsyncHandler<Double> for Twice {
    async fn handle_async(&mut self, Double { by }: Double, _: &AsyncContext<Self>) -> u64 {
        self.0 * by
    }
}

impl AsyncHandler<Note> for Twice {
    async fn handle_async(&mut self, Note { by }: Note, _: &AsyncContext<Self>) -> String {
        tokio::task::yield_now().await;
        self.0 += by;
        self.0.to_string()
    }
}

#[test]
fn answer_comes_from_the_returned_handler() {
    alone(async {
        let node = node().await;
        let twice = node.spawn("twice", Twice(1));
        assert_eq!(node.ask(&twice, Double { by: 3 }).await, Ok(12));
        assert_eq!(node.ask(&twice, Note { by: 1 }).await, Ok("5".to_owned()));
        node.shutdown().await;
    });
}

struct Friend {
    name: &'static str,
    other: Option<Pid<Befriending>>,
}

process! {
    protocol Befriending for Friend with ctx {
        fn Meet(&mut self, other: Pid<Befriending>) { self.other = Some(other) }
        async fn Greet(&mut self, times: u64) -> Result<String, AskError> {
            match &self.other {
                Some(other) if times > 0 => ctx.ask(other, Greet { times: times - 1 }).await?,
                _ => Ok(self.name.to_owned()),
            }
        }
        fn Name(&mut self) -> String { self.name.to_owned() }
        async fn AskName(&mut self) -> Result<String, AskError> {
            let other = self.other.clone().expect("they have met");
            ctx.ask(&other, Name {}).await
        }
        async fn Pause(&mut self) { tokio::time::sleep(Duration::from_millis(20)).await }
        /// Returns the name of the other one if it is available within a second.
        async fn TryName(&mut self) -> Option<String> {
            let other = self.other.clone().expect("they have met");
            tokio::select! {
                name = ctx.node().ask(&other, Name {}) => name.ok(),
                () = tokio::time::sleep(SECOND) => None,
            }
        }
    }
}

#[test]
fn processes_that_wait_for_each_other_get_an_error() {
    alone(async {
        let node = node().await;
        let names = ["ann", "bob", "cat"];
        let all = names.map(|name| node.spawn(name, Friend { name, other: None }));
        for (one, other) in [(0, 1), (1, 2), (2, 0)] {
            let other = all[other].clone();
            node.tell(&all[one], Meet { other });
        }
        let greet = |from: usize, times| node.ask(&all[from], Greet { times });
        assert_eq!(greet(0, 2).await, Ok(Ok("cat".into())));
        assert_eq!(greet(0, 5).await, Ok(Err(AskError::Deadlock)));
        // Both ask at the same time. One of them may fail, and both answer.
        let (one, two) = (greet(1, 1), greet(2, 1));
        assert!(one.await.is_ok() && two.await.is_ok());
        let other = all[0].clone();
        node.tell(&all[0], Meet { other });
        assert_eq!(greet(0, 1).await, Ok(Err(AskError::Deadlock)));
        node.shutdown().await;
    });
}

/// Starts two processes that know each other.
fn friends(here: &Node, there: &Node) -> [Pid<Befriending>; 2] {
    let friend = |node: &Node, name| node.spawn(name, Friend { name, other: None });
    let (ann, bob) = (friend(here, "ann"), friend(there, "bob"));
    let [to_ann, to_bob] = [ann.clone(), bob.clone()];
    here.tell(&ann, Meet { other: to_bob });
    there.tell(&bob, Meet { other: to_ann });
    [ann, bob]
}

#[test]
fn answered_process_can_be_asked_before_it_continues() {
    paused(async {
        let node = node().await;
        let [ann, bob] = friends(&node, &node);
        let paused = node.ask(&bob, Pause {});
        let asked = node.ask(&ann, AskName {});
        tokio::time::sleep(Duration::from_millis(5)).await;
        // Bob answers Ann and then asks her, both in one turn.
        let asked_back = node.ask(&bob, AskName {});
        assert_eq!(paused.await, Ok(()));
        assert_eq!(asked.await, Ok(Ok("bob".into())));
        assert_eq!(asked_back.await, Ok(Ok("ann".into())));
        node.shutdown().await;
    });
}

#[test]
fn process_that_can_continue_without_an_answer_causes_no_deadlock() {
    paused(async {
        let node = node().await;
        let [ann, bob] = friends(&node, &node);
        let (tried, asked) = (node.ask(&ann, TryName {}), node.ask(&bob, AskName {}));
        assert_eq!(tried.await, Ok(None));
        assert_eq!(asked.await, Ok(Ok("ann".into())));
        node.shutdown().await;
    });
}

#[test]
fn deadlock_between_two_nodes_is_found() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let [ann, bob] = friends(&here, &there);
        assert_eq!(here.ask(&ann, Greet { times: 1 }).await, Ok(Ok("bob".into())));
        for times in [2, 3] {
            let greeted = here.ask(&ann, Greet { times }).await;
            assert_eq!(greeted, Ok(Err(AskError::Deadlock)));
        }
        // Both ask at the same time: one of them fails, or both.
        let greeted = [here.ask(&ann, Greet { times: 1 }), there.ask(&bob, Greet { times: 1 })];
        for greeted in greeted {
            let greeted = greeted.await.expect("they answer");
            assert!(!matches!(greeted, Err(AskError::Timeout)));
        }
        for _ in 0..50 {
            let (one, two) = (here.ask(&ann, AskName {}), there.ask(&bob, Name {}));
            assert_eq!((one.await, two.await), (Ok(Ok("bob".into())), Ok("bob".into())));
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[derive(Default)]
struct Clerk {
    next: Option<Pid<Working>>,
    busy: bool,
    done: u64,
    ticks: u64,
    exits: u64,
}

process! {
    protocol Working for Clerk with ctx {
        fn Follow(&mut self, next: Pid<Working>) { self.next = Some(next) }
        /// Passes the work on `depth` times, and waits for timers and other threads in between.
        async fn Work(&mut self, depth: u64) -> u64 {
            assert!(!std::mem::replace(&mut self.busy, true), "two handlers at once");
            tokio::task::yield_now().await;
            let next = self.next.clone().filter(|_| depth > 0);
            let below = match next {
                Some(next) => ctx.ask(&next, Work { depth: depth - 1 }).await.expect("it works"),
                None => 0,
            };
            if self.done.is_multiple_of(64) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            self.busy = false;
            self.done += 1;
            below + 1
        }
        /// Timers and exits wait for the handler.
        async fn Rest(&mut self, whom: Pid<Working>) -> u64 {
            ctx.with(|ctx| {
                ctx.link(whom.upid());
                ctx.after(Duration::from_millis(10), |me, _| me.ticks += 1);
            });
            let exit = ctx.node().exit_of(whom.upid());
            ctx.node().terminate(whom.upid());
            exit.await;
            tokio::time::sleep(Duration::from_millis(20)).await;
            self.ticks + self.exits
        }
        fn Ticks(&mut self) -> u64 { self.ticks }
        fn Exits(&mut self) -> u64 { self.exits }
    }
}

impl Handler<Exited> for Clerk {
    type Result = ();
    fn handle(&mut self, _: Exited, _: &mut Context<Self>) {
        self.exits += 1;
    }
}

#[test]
fn async_handlers_run_one_at_a_time_on_all_cores() {
    let ran = libproc::run(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let clerk = |n| node.spawn(&format!("clerk{n}"), Clerk::default());
        let clerks: Vec<_> = (0..50).map(clerk).collect();
        for pair in clerks.windows(2) {
            let next = pair[1].clone();
            node.tell(&pair[0], Follow { next });
        }
        let mut asked = Vec::new();
        for round in 0..100 {
            let depth = round % 5;
            let ask = |clerk| node.ask(clerk, Work { depth });
            asked.extend(clerks[..45].iter().map(ask));
        }
        for (place, answer) in asked.into_iter().enumerate() {
            assert_eq!(answer.await, Ok(place as u64 / 45 % 5 + 1));
        }
        let whom = clerks[49].clone();
        assert_eq!(node.ask(&clerks[0], Rest { whom }).await, Ok(0));
        while node.ask(&clerks[0], Ticks {}).await != Ok(1) {}
        while node.ask(&clerks[0], Exits {}).await != Ok(1) {}
        node.shutdown().await;
        Ok(())
    });
    ran.expect("a port is free");
}
