//! Accounts that use requests with ids, posted messages, and handlers that wait.

use std::cell::Cell;
use std::time::Duration;

use entities::{Entities, Entity, EntityError, RequestId, Scope, Store, entity};
use libproc::sim::{self, World};
use libproc::{ClusterOptions, Node};
use serde::{Deserialize, Serialize};
use state::MemoryStorage;
use tokio::time::sleep;

use crate::hosts::{LEASE, SECOND, simulation};

thread_local! {
    /// Number of times that a handler of `Work` has begun.
    pub(crate) static BEGUN: Cell<u32> = const { Cell::new(0) };
    /// Number of times that the reminder has run.
    pub(crate) static REMINDED: Cell<u32> = const { Cell::new(0) };
    /// True while `Fragile` and the reminder panic.
    pub(crate) static IS_BROKEN: Cell<bool> = const { Cell::new(true) };
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) total: i64,
    /// Number of posted transfers.
    pub(crate) sent: u64,
    /// Senders and numbers of the transfers that were received, in order.
    pub(crate) received: Vec<(String, u64)>,
    /// A payment that was debited, and is not known to be delivered.
    pub(crate) owed: Option<Payment>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Payment {
    request: RequestId,
    to: String,
    amount: i64,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Event {
    Changed(i64),
    Sent(i64),
    Received(i64, String, u64),
    Debited(Payment),
    Delivered,
}

impl Entity for Account {
    const KIND: &'static str = "account";
    const IDLE: Duration = Duration::from_secs(20);
    const REPLIES: Duration = Duration::from_secs(90);
    const NAMED_REPLIES: Duration = Duration::from_secs(400);
    const HANDLER_LIMIT: Option<Duration> = Some(Duration::from_secs(70));
    type Protocol = Banking;
    type Event = Event;

    fn apply(&mut self, event: Event) {
        match event {
            Event::Changed(by) => self.total += by,
            Event::Sent(amount) => (self.total, self.sent) = (self.total - amount, self.sent + 1),
            Event::Received(amount, from, number) => {
                self.total += amount;
                self.received.push((from, number));
            }
            Event::Debited(payment) => {
                self.total -= payment.amount;
                self.owed = Some(payment);
            }
            Event::Delivered => self.owed = None,
        }
    }

    fn started(&mut self, scope: &mut Scope<'_, Self>) {
        if scope.key() == "broken" {
            scope.run_async(|_, _| Box::pin(async { panic!("as planned") }));
        }
        if let Some(Payment { request, to, amount }) = self.owed.clone() {
            scope.run_async(move |account, scope| {
                Box::pin(async move {
                    let accounts = scope.entities::<Account>().await;
                    accounts.ask_once(&to, request, Deposit { amount }).await.unwrap();
                    scope.keep(account, Event::Delivered);
                })
            });
        }
    }

    fn reminded(&mut self, name: &str, scope: &mut Scope<'_, Self>) {
        REMINDED.set(REMINDED.get() + 1);
        if name == "again" {
            scope.keep(self, Event::Changed(1));
            return scope.remind(name, std::time::Duration::ZERO);
        }
        if let Some(way) = name.strip_prefix("wait ") {
            return credit_after_waiting(way, scope);
        }
        if name == "job" {
            return scope.run_async(|account, scope| {
                Box::pin(async move {
                    scope.stored().await;
                    sleep(8 * SECOND).await;
                    assert!(!IS_BROKEN.get(), "as planned");
                    scope.keep(account, Event::Changed(1));
                })
            });
        }
        scope.keep(self, Event::Changed(1));
        assert!(!IS_BROKEN.get(), "as planned");
    }
}

/// Ways in which a reminder waits. Each takes longer than the pause of a postponed reminder.
pub(crate) const WAITS: [&str; 5] = ["defer", "async, defer", "async, async", "two", "nothing"];

/// Adds 1 to the total after eight seconds, except in the way `nothing`.
fn credit_after_waiting(way: &str, scope: &mut Scope<'_, Account>) {
    fn by_defer(scope: &mut Scope<'_, Account>) {
        scope.defer(sleep(8 * SECOND), |account, (), scope| {
            scope.keep(account, Event::Changed(1));
        });
    }
    fn by_async(scope: &mut Scope<'_, Account>) {
        scope.run_async(|account, scope| {
            Box::pin(async move {
                sleep(8 * SECOND).await;
                scope.keep(account, Event::Changed(1));
            })
        });
    }
    match way {
        "defer" => by_defer(scope),
        "async, defer" => scope.run_async(|_, scope| Box::pin(async move { scope.with(by_defer) })),
        "async, async" => scope.run_async(|_, scope| Box::pin(async move { scope.with(by_async) })),
        "two" => {
            scope.run_async(|_, _| Box::pin(async {}));
            by_async(scope);
        }
        _ => scope.defer(sleep(8 * SECOND), |_, (), _| {}),
    }
}

entity! {
    pub(crate) protocol Banking for Account with scope {
        fn Read(&mut self) -> Account { self.clone() }
        fn Key(&mut self) -> String {
            scope.keep(self, Event::Changed(1));
            scope.key().to_owned()
        }
        fn Deposit(&mut self, amount: i64) -> i64 {
            scope.keep(self, Event::Changed(amount));
            self.total
        }
        /// Replies with a receipt of this size.
        fn DepositOnce(&mut self, request: RequestId, amount: i64, receipt: usize) -> String {
            scope.once(self, request, |account, scope| {
                scope.keep(account, Event::Changed(amount));
                format!("{:0receipt$}", account.total)
            })
        }
        fn DepositLater(&mut self, amount: i64, panics: bool) -> i64 as answer {
            scope.keep(self, Event::Changed(amount));
            scope.defer(sleep(3 * SECOND), move |account, (), scope| {
                assert!(!panics, "as planned");
                scope.answer(answer, account.total);
            });
        }
        async fn DepositSlowly(&mut self, request: RequestId, amount: i64) -> i64 {
            scope.once(self, request, async |account, scope| {
                scope.keep(account, Event::Changed(amount));
                scope.stored().await;
                sleep(3 * SECOND).await;
                account.total
            }).await
        }
        /// Deletes the account, and posts its total to another one.
        fn Close(&mut self, to: String) -> i64 {
            scope.post::<Account, _>(&to, Deposit { amount: self.total });
            scope.delete();
            self.total
        }
        /// Returns the number of the transfer. Odd ones are received by an `async` handler.
        fn Transfer(&mut self, amount: i64, to: String) -> u64 {
            scope.keep(self, Event::Sent(amount));
            let (from, number) = (scope.key().to_owned(), self.sent);
            match number % 2 {
                0 => scope.post::<Account, _>(&to, Receive { amount, from, number }),
                _ => scope.post::<Account, _>(&to, ReceiveSlowly { amount, from, number }),
            }
            number
        }
        fn Receive(&mut self, amount: i64, from: String, number: u64) {
            scope.keep(self, Event::Received(amount, from, number));
        }
        async fn ReceiveSlowly(&mut self, amount: i64, from: String, number: u64) {
            sleep(SECOND / 50).await;
            scope.keep(self, Event::Received(amount, from, number));
        }
        /// Posts messages with a text of this size, each of which adds 1.
        fn Spread(&mut self, to: String, count: u32, bytes: usize) {
            scope.keep(self, Event::Changed(-i64::from(count)));
            (0..count).for_each(|_| scope.post::<Account, _>(&to, Note { text: "x".repeat(bytes) }));
        }
        fn Note(&mut self, text: String) { scope.keep(self, Event::Changed(1)) }
        fn PostFragile(&mut self, to: String) {
            scope.post::<Account, _>(&to, Fragile { amount: 10 });
            scope.post::<Account, _>(&to, FragileSlowly { amount: 100 });
            scope.post::<Account, _>(&to, Deposit { amount: 1 });
        }
        fn Fragile(&mut self, amount: i64) {
            scope.keep(self, Event::Changed(amount));
            assert!(!IS_BROKEN.get(), "as planned");
        }
        async fn FragileSlowly(&mut self, amount: i64) {
            scope.stored().await; // as before each ask
            scope.keep(self, Event::Changed(amount));
            sleep(SECOND).await;
            assert!(!IS_BROKEN.get(), "as planned");
        }
        /// Debits an amount, and delivers it after three seconds.
        async fn Pay(&mut self, amount: i64, to: String, panics: bool) -> Result<(), EntityError> {
            let request = RequestId::new();
            scope.keep(self, Event::Debited(Payment { request, to: to.clone(), amount }));
            let accounts = scope.entities::<Account>().await;
            sleep(3 * SECOND).await;
            assert!(!panics, "as planned");
            accounts.ask_once(&to, request, Deposit { amount }).await?;
            scope.keep(self, Event::Delivered);
            Ok(())
        }
        async fn Work(&mut self, seconds: u32) -> u32 {
            BEGUN.set(BEGUN.get() + 1);
            sleep(SECOND * seconds).await;
            seconds
        }
        /// Waits for another account, in one of several ways.
        async fn Greet(&mut self, other: String, way: u8) -> Result<(), EntityError> {
            sleep(SECOND).await;
            let (accounts, deposit) = (scope.entities::<Account>().await, Deposit { amount: 1 });
            match way {
                0 => scope.ask_entity::<Account, _>(&other, deposit).await.map(drop),
                1 => scope.tell_entity::<Account, _>(&other, deposit).await,
                2 => accounts.ask(&other, deposit).await.map(drop),
                3 => accounts.ask_at_least_once(&other, deposit).await.map(drop),
                _ => accounts.ask_once(&other, RequestId::new(), deposit).await.map(drop),
            }
        }
        async fn WorkOnBoth(&mut self, one: String, two: String) -> Result<u32, EntityError> {
            scope.keep(self, Event::Changed(1));
            let (one, two) = tokio::join!(
                scope.ask_entity::<Account, _>(&one, Work { seconds: 5 }),
                scope.ask_entity::<Account, _>(&two, Work { seconds: 5 }),
            );
            Ok(one? + two?)
        }
        /// Deletes the account, moves its total to another one, and completes after three seconds.
        async fn Dissolve(&mut self, to: String) {
            let amount = self.total;
            scope.keep(self, Event::Changed(-amount));
            scope.delete();
            scope.ask_entity::<Account, _>(&to, Deposit { amount }).await.unwrap();
            sleep(3 * SECOND).await;
        }
        fn PostDissolve(&mut self, key: String, to: String) { scope.post::<Account, _>(&key, Dissolve { to }) }
        /// Stores nothing for three seconds.
        fn Accrue(&mut self, amount: i64, panics: bool) -> i64 as answer {
            scope.defer(sleep(3 * SECOND), move |account, (), scope| {
                assert!(!panics, "as planned");
                scope.keep(account, Event::Changed(amount));
                scope.answer(answer, account.total);
            });
        }
        fn PostAccrue(&mut self, to: String, panics: bool) {
            scope.post::<Account, _>(&to, Accrue { amount: 1, panics });
            scope.post::<Account, _>(&to, Accrue { amount: 10, panics: false });
        }
        fn PostPay(&mut self, key: String, panics: bool) {
            scope.post::<Account, _>(&key, Pay { amount: 30, to: "bob".into(), panics });
        }
        /// Adds 1 after three seconds, in one of several ways. Stores nothing before.
        fn CreditSoon(&mut self, way: u8, panics: bool) {
            let credit = move |account: &mut Account, scope: &mut Scope<'_, Account>| {
                assert!(!panics, "as planned");
                scope.keep(account, Event::Changed(1));
            };
            match way {
                0 => scope.defer(sleep(3 * SECOND), move |account, (), scope| credit(account, scope)),
                1 => scope.defer(sleep(SECOND), move |_, (), scope| {
                    scope.defer(sleep(2 * SECOND), move |account, (), scope| credit(account, scope));
                }),
                4 => scope.run_async(move |_, scope| Box::pin(async move {
                    scope.with(|scope| scope.defer(sleep(3 * SECOND), move |account, (), scope| credit(account, scope)));
                })),
                5 => scope.run_async(move |_, scope| Box::pin(async move {
                    scope.with(|scope| scope.run_async(move |account, scope| Box::pin(async move {
                        sleep(3 * SECOND).await;
                        scope.with(|scope| credit(account, scope));
                    })));
                })),
                _ => scope.run_async(move |account, scope| Box::pin(async move {
                    sleep(3 * SECOND).await;
                    scope.with(|scope| credit(account, scope));
                })),
            }
        }
        /// Like `CreditSoon`, from an `async` handler.
        async fn CreditAfterwards(&mut self) {
            scope.with(|scope| scope.defer(sleep(3 * SECOND), |account, (), scope| scope.keep(account, Event::Changed(1))));
        }
        fn PostCredits(&mut self, to: String, way: u8, panics: bool, count: u32) {
            (0..count).for_each(|_| match way {
                6 => scope.post::<Account, _>(&to, CreditAfterwards {}),
                _ => scope.post::<Account, _>(&to, CreditSoon { way, panics }),
            });
        }
        /// Posts messages that each delete their receiver, and forward its total.
        fn PostCloses(&mut self, key: String, count: u32) {
            for _ in 0..count {
                scope.post::<Account, _>(&key, Deposit { amount: 1 });
                scope.post::<Account, _>(&key, Close { to: "bob".into() });
            }
        }
        async fn DebitThenOnce(&mut self, request: RequestId) {
            scope.keep(self, Event::Debited(Payment { request: RequestId::new(), to: "bob".into(), amount: 5 }));
            scope.stored().await;
            scope.once(self, request, async |_, _| ()).await;
        }
        async fn StoreThenOnce(&mut self, request: RequestId) {
            scope.keep(self, Event::Changed(1));
            scope.stored().await;
            scope.with(|scope| scope.once(self, request, |_, _| ()));
        }
        fn RemindForEver(&mut self) { scope.remind("again", std::time::Duration::ZERO) }
        fn PlanWait(&mut self, way: String) { scope.remind(&format!("wait {way}"), SECOND) }
        fn PlanJob(&mut self) { scope.remind("job", SECOND) }
        fn Remind(&mut self) { scope.remind("interest", SECOND) }
    }
}

/// Nodes that host accounts with a storage in memory, and a client.
pub(crate) struct Bank {
    pub(crate) world: World,
    pub(crate) storage: MemoryStorage,
    pub(crate) accounts: Entities<Account>,
    /// The store of the client, which hosts nothing.
    pub(crate) store: Store,
}

/// Runs a test with several seeds.
pub(crate) fn check(hosts: &'static [&'static str], test: impl AsyncFn(Bank) + Copy + 'static) {
    for seed in sim::seeds(2) {
        BEGUN.set(0);
        REMINDED.set(0);
        IS_BROKEN.set(true);
        simulation(seed).run(async move |world| test(Bank::start(world, hosts).await).await);
    }
}

impl Bank {
    async fn start(world: World, hosts: &[&str]) -> Bank {
        let (storage, here) = (MemoryStorage::default(), world.here().await);
        here.cluster([]).unwrap();
        for host in hosts {
            let storage = storage.clone();
            let cluster = ClusterOptions::new().seeds([here.address()]);
            world.host_with(host, Node::builder().cluster(cluster), move |node| {
                let store = Store::with(&node, storage.clone()).lease(LEASE);
                async move { drop(store.host::<Account>().unwrap()) }
            });
            world.node(host).await;
        }
        world.sleep(5 * SECOND).await;
        Bank {
            accounts: Entities::of(&here),
            store: Store::with(&here, storage.clone()),
            world,
            storage,
        }
    }

    pub(crate) async fn total(&self, key: &str) -> i64 {
        self.accounts.ask_at_least_once(key, Read {}).await.unwrap().total
    }

    /// Returns the name of the host that runs an account.
    pub(crate) async fn host_of(&self, key: &str) -> String {
        let address = self.accounts.whereis(key).await.unwrap().upid().address();
        let mut hosts = self.world.hosts().into_iter();
        hosts.find(|host| self.world.address(host) == address).unwrap()
    }

    /// Returns the names of the variables with this beginning.
    pub(crate) async fn names(&self, prefix: &str) -> Vec<String> {
        state::Storage::names_after(&self.storage, prefix, "", 10_000).await.unwrap()
    }
}

/// A later version of the accounts, with a new message.
pub(crate) mod later {
    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    pub(crate) struct Account {
        total: i64,
    }

    impl Entity for Account {
        const KIND: &'static str = "account";
        type Protocol = Banking;
        type Event = Event;
        fn apply(&mut self, event: Event) {
            if let Event::Changed(by) = event {
                self.total += by;
            }
        }
    }

    /// Posts to the later version.
    #[derive(Default, Serialize, Deserialize)]
    pub(crate) struct Teller;

    impl Entity for Teller {
        const KIND: &'static str = "teller";
        type Protocol = Telling;
        type Event = ();
        fn apply(&mut self, (): ()) {}
    }

    entity! {
        pub(crate) protocol Banking for Account with scope {
            fn Deposit(&mut self, amount: i64) -> i64 {
                scope.keep(self, Event::Changed(amount));
                self.total
            }
            fn Double(&mut self) { scope.keep(self, Event::Changed(self.total)) }
        }
    }

    entity! {
        pub(crate) protocol Telling for Teller with scope {
            fn Serve(&mut self, doubles: bool, deposits: u32) {
                if doubles { scope.post::<Account, _>("ada", Double {}) }
                (0..deposits).for_each(|_| scope.post::<Account, _>("ada", Deposit { amount: 1 }));
            }
        }
    }
}
