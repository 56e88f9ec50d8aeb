//! Handlers that wait, and are cut off before or after they have stored something.

use entities::{EntityError, RequestId};
use libproc::AskError;

use crate::bank::*;
use crate::hosts::SECOND;

const HOSTS: &[&str] = &["a", "b"];

/// Crashes a host after two seconds, and restarts it before its lease has expired.
async fn lose(bank: &Bank, host: &str) {
    bank.world.sleep(2 * SECOND).await;
    bank.world.crash(host).await;
    bank.world.bounce(host).await;
    bank.world.sleep(30 * SECOND).await;
}

#[test]
fn steps_after_delete_are_stored() {
    check(HOSTS, async |bank| {
        let accounts = &bank.accounts;
        accounts.ask("ada", Deposit { amount: 100 }).await.unwrap();
        let (host, dissolve) = (bank.host_of("ada").await, Dissolve { to: "bob".into() });
        let asked = accounts.ask_once("ada", RequestId::new(), dissolve);
        let (asked, ()) = tokio::join!(asked, lose(&bank, &host));
        assert_eq!(asked, Err(EntityError::Ask(AskError::Interrupted)));
        assert_eq!((bank.total("ada").await, bank.total("bob").await), (0, 100));

        let dissolve = Dissolve { to: "eve".into() };
        accounts.ask("bob", dissolve).await.unwrap();
        // Its key may still be listed: a host that has seen it unfinished can start it again, without a state.
        assert_eq!(bank.store.export("account", "bob").await.unwrap(), None);
    });
}

#[test]
fn posted_handler_that_deletes_runs_once() {
    check(HOSTS, async |bank| {
        let accounts = &bank.accounts;
        accounts.ask("ada", Deposit { amount: 100 }).await.unwrap();
        let (host, key, to) = (bank.host_of("ada").await, "ada".into(), "bob".into());
        accounts.ask("eve", PostDissolve { key, to }).await.unwrap();
        lose(&bank, &host).await;
        assert_eq!((bank.total("ada").await, bank.total("bob").await), (0, 100));
    });
}

#[test]
fn posted_handler_that_is_cut_off_half_way_is_listed() {
    check(HOSTS, async |bank| {
        let pay = async |key: &str, panics| {
            let key = key.to_owned();
            bank.accounts.ask("eve", PostPay { key, panics }).await.unwrap();
        };
        pay("completes", false).await;
        pay("panics", true).await;
        bank.world.sleep(15 * SECOND).await;
        let host = bank.host_of("lost").await;
        pay("lost", false).await;
        lose(&bank, &host).await;

        let failed = bank.store.failed_posts::<Account>(10).await.unwrap();
        let failed: Vec<_> = failed.iter().map(|post| (&*post.key, post.is_interrupted)).collect();
        assert_eq!(failed, [("lost", true), ("panics", true)]);
        assert_eq!((bank.total("lost").await, bank.total("bob").await), (-30, 90));
        assert_eq!(bank.names("work/").await, [""; 0]);
    });
}

/// The only host finds the mail while the lease of its earlier run is still valid.
#[test]
fn posted_handler_that_replies_later_survives_its_node() {
    check(&["a"], async |bank| {
        let (to, panics) = ("ada".into(), false);
        let posted = bank.accounts.ask("eve", PostAccrue { to, panics });
        posted.await.unwrap();
        lose(&bank, "a").await;
        assert_eq!(bank.total("ada").await, 11);
        assert_eq!(bank.names("work/").await, [""; 0]);
    });
}

#[test]
fn posted_work_survives_its_node_while_other_messages_store_events() {
    check(HOSTS, async |bank| {
        let accounts = &bank.accounts;
        for way in 0..7 {
            let (to, panics, count) = (format!("key{way}"), false, 2);
            let (key, host) = (to.clone(), bank.host_of(&to).await);
            match way {
                3 => accounts.ask("eve", PostAccrue { to, panics }).await,
                _ => accounts.ask("eve", PostCredits { to, way, panics, count }).await,
            }
            .unwrap();
            let deposit = async {
                bank.world.sleep(SECOND / 2).await;
                accounts.ask_once(&key, RequestId::new(), Deposit { amount: 100 }).await
            };
            tokio::join!(deposit, lose(&bank, &host)).0.unwrap();
            assert_eq!(bank.total(&key).await, if way == 3 { 111 } else { 102 }, "{key}");
        }
        assert_eq!(bank.names("work/").await, [""; 0]);
        assert_eq!(bank.names("failed/").await, [""; 0]);
    });
}

#[test]
fn posted_work_takes_effect_once_or_is_listed() {
    check(HOSTS, async |bank| {
        for (way, count) in [(0, 150), (1, 150), (2, 5)] {
            for (panics, count) in [(true, 1), (false, count)] {
                let to = format!("key{way}");
                let post = PostCredits { to, way, panics, count };
                bank.accounts.ask("eve", post).await.unwrap();
            }
        }
        bank.world.sleep(40 * SECOND).await;
        let totals = [bank.total("key0").await, bank.total("key1").await, bank.total("key2").await];
        let failed = bank.store.failed_posts::<Account>(10).await.unwrap();
        assert_eq!((totals, failed.len()), ([150, 150, 5], 3));
        assert_eq!(bank.names("work/").await, [""; 0]);
    });
}

#[test]
fn mail_continues_at_once_after_its_receiver_has_ended() {
    check(HOSTS, async |bank| {
        let (key, count) = ("ada".into(), 20);
        bank.accounts.ask("eve", PostCloses { key, count }).await.unwrap();
        // The search for mail alone would take five seconds for each.
        bank.world.sleep(20 * SECOND).await;
        assert_eq!(bank.total("bob").await, 20);
    });
}

#[test]
fn expired_id_after_a_stored_step_interrupts_the_handler() {
    check(HOSTS, async |bank| {
        let request = RequestId::issued_at(1);
        let asked = bank.accounts.ask("ada", DebitThenOnce { request }).await;
        assert_eq!(asked, Err(EntityError::Ask(AskError::Interrupted)));
        bank.world.sleep(7 * SECOND).await;
        assert_eq!(bank.total("bob").await, 5);
        let asked = bank.accounts.ask("eve", StoreThenOnce { request }).await;
        assert_eq!(asked, Err(EntityError::Ask(AskError::Interrupted)));
    });
}

#[test]
fn close_begins_no_handler_of_a_long_queue_that_it_would_cut_off() {
    check(&[], async |bank| {
        let accounts = bank.store.host::<Account>().unwrap();
        accounts.whereis("ada").await.unwrap();
        let work = |_| accounts.ask("ada", Work { seconds: 1 });
        let close = async {
            bank.world.sleep(SECOND / 4).await;
            bank.store.clone().close().await;
        };
        let (answers, ()) = tokio::join!(futures_util::future::join_all((0..20).map(work)), close);
        let mut errors = answers.iter().filter_map(|answer| answer.as_ref().err());
        assert!(errors.all(EntityError::is_unhandled), "{answers:?}");
        assert_eq!((answers.iter().flatten().count(), BEGUN.get()), (8, 8));
    });
}

#[test]
fn posted_handler_that_panics_later_is_kept() {
    check(HOSTS, async |bank| {
        let (to, panics) = ("ada".into(), true);
        let posted = bank.accounts.ask("eve", PostAccrue { to, panics });
        posted.await.unwrap();
        bank.world.sleep(20 * SECOND).await;
        let failed = bank.store.failed_posts::<Account>(10).await.unwrap();
        assert_eq!((failed.len(), bank.total("ada").await), (1, 10));
    });
}

#[test]
fn close_waits_for_a_posted_handler_that_replies_later() {
    check(&[], async |bank| {
        let accounts = bank.store.host::<Account>().unwrap();
        let (to, panics) = ("ada".into(), false);
        let posted = accounts.ask("eve", PostAccrue { to, panics });
        posted.await.unwrap();
        bank.world.sleep(SECOND / 2).await;
        bank.store.clone().close().await;
        assert_eq!(bank.names("work/account/ada/mail/").await.len(), 1);
    });
}

#[test]
fn job_of_a_reminder_runs_again_until_it_has_stored_something() {
    check(HOSTS, async |bank| {
        bank.accounts.ask("ada", PlanJob {}).await.unwrap();
        bank.world.sleep(11 * SECOND).await; // it has panicked
        IS_BROKEN.set(false);
        bank.world.sleep(40 * SECOND).await;
        assert_eq!((bank.total("ada").await, REMINDED.get()), (1, 2));

        let host = bank.host_of("bob").await;
        bank.accounts.ask("bob", PlanJob {}).await.unwrap();
        lose(&bank, &host).await;
        bank.world.sleep(30 * SECOND).await;
        assert_eq!((bank.total("bob").await, REMINDED.get()), (1, 4));
    });
}

#[test]
fn reminder_that_waits_runs_again_only_if_it_is_cut_off() {
    check(HOSTS, async |bank| {
        for (number, way) in WAITS.into_iter().enumerate() {
            for is_lost in [false, true] {
                let key = format!("key{number}-{is_lost}");
                let host = bank.host_of(&key).await;
                REMINDED.set(0);
                let plan = PlanWait { way: way.into() };
                bank.accounts.ask(&key, plan).await.unwrap();
                if is_lost {
                    lose(&bank, &host).await;
                }
                bank.world.sleep(30 * SECOND).await;
                let runs = REMINDED.get();
                assert_eq!(runs, if is_lost { 2 } else { 1 }, "{way}, {is_lost}");
                assert_eq!(bank.total(&key).await, i64::from(way != "nothing"), "{way}");
            }
        }
    });
}

#[test]
fn reminder_that_sets_itself_without_a_delay_lets_its_entity_answer() {
    check(HOSTS, async |bank| {
        bank.accounts.ask("ada", RemindForEver {}).await.unwrap();
        bank.world.sleep(SECOND).await;
        assert!(bank.total("ada").await > 1);
    });
}
