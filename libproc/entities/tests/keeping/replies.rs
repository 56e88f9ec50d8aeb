//! When replies and messages leave, relative to the writes of the store.

use std::time::Duration;

use entities::{Condition, Entity, EntityError, On, RequestId, Scope};
use futures_util::future::join_all;
use libproc::AskError;
use libproc::prelude::*;
use serde::{Deserialize, Serialize};

use crate::gated::{Gate, run};

protocol! {
    protocol Accounts {
        message Deposit { amount: u64 } -> u64;
        message Total {} -> u64;
        message Notify { listener: Pid<Listening>, amount: u64 };
        message Sleep {};
        /// Adds `amount` after a delay.
        message DepositLater { amount: u64, after_s: u64 };
    }
}
protocol! { protocol Listening { message Deposited { total: u64 }; } }

#[derive(Default, Serialize, Deserialize)]
struct Account {
    total: u64,
}

impl Entity for Account {
    const KIND: &'static str = "account";
    const NAMED_REPLIES: Duration = Duration::from_secs(900);
    type Protocol = Accounts;
    type Event = u64;
    fn apply(&mut self, amount: u64) {
        self.total += amount;
    }
}

impl On<Deposit> for Account {
    fn on(&mut self, Deposit { amount }: Deposit, scope: &mut Scope<'_, Self>) -> u64 {
        scope.keep(self, amount);
        self.total
    }
}

impl On<Total> for Account {
    fn on(&mut self, _: Total, _: &mut Scope<'_, Self>) -> u64 {
        self.total
    }
}

impl On<Notify> for Account {
    fn on(&mut self, Notify { listener, amount }: Notify, scope: &mut Scope<'_, Self>) {
        scope.keep(self, amount);
        let total = self.total;
        scope.tell(&listener, Deposited { total });
    }
}

impl On<Sleep> for Account {
    fn on(&mut self, _: Sleep, scope: &mut Scope<'_, Self>) {
        scope.stop();
    }
}

impl On<DepositLater> for Account {
    fn on(&mut self, later: DepositLater, scope: &mut Scope<'_, Self>) {
        let DepositLater { amount, after_s } = later;
        scope.after(Duration::from_secs(after_s), move |account, scope| {
            scope.keep(account, amount);
        });
    }
}

#[test]
fn replies_and_messages_wait_for_stored_events() {
    run(async |node, store, gate, _| {
        let accounts = store.host::<Account>().unwrap();
        let mut listener = node.probe::<Listening>("listener");
        assert_eq!(accounts.ask("a", Deposit { amount: 1 }).await, Ok(1));
        gate.send_replace(Gate::Shut);
        let notify = Notify { listener: listener.pid(), amount: 2 };
        accounts.tell("a", notify).await.unwrap();
        // A message that only reads waits too, because its reply depends on events that are not
        // stored.
        for early in [
            accounts.ask_within("a", Deposit { amount: 3 }, Duration::from_secs(1)).await,
            accounts.ask_within("a", Total {}, Duration::from_secs(1)).await,
        ] {
            assert_eq!(early, Err(EntityError::Ask(AskError::Timeout)));
        }
        listener.expect_nothing(Duration::from_secs(1)).await;
        gate.send_replace(Gate::Open);
        assert_eq!(listener.receive::<Deposited>().await.message.total, 3);
        assert_eq!(accounts.ask("a", Total {}).await, Ok(6));
    });
}

#[test]
fn restarted_entity_restores_snapshot_and_events() {
    run(async |node, store, _, _| {
        let accounts = store.host::<Account>().unwrap();
        for amount in 1..=200 {
            accounts.ask("a", Deposit { amount }).await.unwrap();
            if amount % 50 == 0 {
                let account = accounts.whereis("a").await.unwrap();
                let exit = node.exit_of(account.upid());
                node.tell(&account, Sleep {});
                assert_eq!(exit.await, ExitReason::Stopped);
            }
        }
        assert_eq!(accounts.ask("a", Total {}).await, Ok(200 * 201 / 2));
    });
}

#[test]
fn timer_runs_after_a_time_longer_than_idle_time() {
    run(async |node, store, _, _| {
        let accounts = store.host::<Account>().unwrap();
        let after_s = 5 * Account::IDLE.as_secs();
        let later = DepositLater { amount: 7, after_s };
        accounts.ask("a", later).await.unwrap();
        let account = accounts.whereis("a").await.unwrap();
        // The entity stops when the timer has run and no message arrives.
        assert_eq!(node.exit_of(account.upid()).await, ExitReason::Stopped);
        assert_eq!(accounts.ask("a", Total {}).await, Ok(7));
    });
}

#[test]
fn expired_replies_leave_the_records_of_stopped_entities() {
    run(async |node, store, _, _| {
        let accounts = store.host::<Account>().unwrap();
        let reply_bytes = async || {
            let Condition::Serving(mut usage) = store.condition().await else { panic!() };
            store.count_replies(&["account".to_owned()], &mut usage).await;
            usage.reply_bytes.unwrap()
        };
        for key in ["stopped", "running"] {
            accounts.ask_once(key, RequestId::named("a"), Deposit { amount: 1 }).await.unwrap();
        }
        accounts.ask("running", DepositLater { amount: 1, after_s: 10_000 }).await.unwrap();
        let (running, both) = (accounts.whereis("running").await.unwrap(), reply_bytes().await);
        assert!(both > 100, "{both}");
        for expected in [both, both / 2] {
            tokio::time::sleep(Account::NAMED_REPLIES + Account::REPLIES).await;
            assert_eq!(reply_bytes().await, expected);
        }
        assert_eq!(node.ask(&running, Deposit { amount: 1 }).await, Ok(2));
        assert_eq!(accounts.ask("stopped", Total {}).await, Ok(1));
    });
}

#[test]
fn commit_with_unknown_outcome_is_applied_once() {
    run(async |_, store, gate, _| {
        let accounts = store.host::<Account>().unwrap();
        gate.send_replace(Gate::Silent);
        for total in 1..=5 {
            assert_eq!(accounts.ask("a", Deposit { amount: 1 }).await, Ok(total));
        }
    });
}

#[test]
fn entity_stops_without_reply_when_store_is_unresponsive() {
    run(async |node, store, gate, _| {
        let accounts = store.host::<Account>().unwrap();
        let account = accounts.whereis("a").await.unwrap();
        let asked = node.ask(&account, Deposit { amount: 1 });
        let exit = node.exit_of(account.upid());
        gate.send_replace(Gate::Shut);
        assert_eq!(asked.await, Err(AskError::Lost));
        assert!(matches!(exit.await, ExitReason::Failed(_)));
        gate.send_replace(Gate::Open);
        let total = accounts.ask("a", Total {}).await.unwrap();
        assert!(total <= 1, "the deposit without a reply is stored at most once");
    });
}

#[test]
fn requests_are_not_lost_when_the_lease_expires() {
    run(async |_, store, gate, _| {
        let accounts = store.host::<Account>().unwrap();
        assert_eq!(accounts.ask("a", Deposit { amount: 1 }).await, Ok(1));
        gate.send_replace(Gate::Lost);
        // Some of them reach the entity after its lease has expired, but before it is stopped.
        let accounts = &accounts;
        let ask = |number: u32| async move {
            tokio::time::sleep(number * Duration::from_millis(50)).await;
            let within = Duration::from_secs(60);
            assert_eq!(accounts.ask_within("a", Total {}, within).await, Ok(1));
        };
        let open = async {
            tokio::time::sleep(Duration::from_secs(10)).await;
            gate.send_replace(Gate::Open);
        };
        tokio::join!(join_all((0..200).map(ask)), open);
    });
}

#[test]
fn store_can_be_closed_without_its_replicas() {
    run(async |_, store, gate, _| {
        let accounts = store.host::<Account>().unwrap();
        assert_eq!(accounts.ask("a", Deposit { amount: 1 }).await, Ok(1));
        gate.send_replace(Gate::Lost);
        let closed = tokio::time::timeout(Duration::from_secs(60), store.close()).await;
        assert_eq!(closed, Ok(()));
        gate.send_replace(Gate::Open);
    });
}

#[test]
fn errors_can_be_part_of_a_reply() {
    for error in [EntityError::NoHost("account"), EntityError::Ask(AskError::Expired)] {
        let encoded = serde_json::to_string(&error).unwrap();
        assert_eq!(serde_json::from_str::<EntityError>(&encoded).unwrap(), error);
    }
}
