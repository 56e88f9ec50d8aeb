//! The guarantees of `entity!`, at their limits and beyond them.

use std::collections::BTreeMap;

use entities::{Entity as _, EntityError, RequestId, Update};
use futures_util::future::join_all;
use libproc::AskError;
use tokio::time::{Instant, timeout};

use crate::bank::*;
use crate::hosts::SECOND;

const TWO: &[&str] = &["a", "b"];

fn failed<T>(error: AskError) -> Result<T, EntityError> {
    Err(EntityError::Ask(error))
}

#[test]
fn repeat_gets_its_reply_on_a_busy_entity_until_its_id_expires() {
    check(TWO, async |bank| {
        let deposit = |request, amount, receipt| DepositOnce { request, amount, receipt };
        let (accounts, first, second) = (&bank.accounts, RequestId::new(), RequestId::new());
        let (unused, began) = (RequestId::new(), Instant::now());
        let repeat = async || {
            let in_message = accounts.ask_at_least_once("ada", deposit(first, 500, 0)).await;
            (in_message, accounts.ask_once("ada", second, Deposit { amount: 7 }).await)
        };
        let replies = (Ok("500".to_owned()), Ok(507));
        assert_eq!(repeat().await, replies);
        for (others, receipt) in [(1100, 0), (100, 1000)] {
            let other = |_| accounts.ask("ada", deposit(RequestId::new(), 0, receipt));
            assert!(join_all((0..others).map(other)).await.iter().all(Result::is_ok));
            assert_eq!(repeat().await, replies);
        }
        bank.world.crash(&bank.host_of("ada").await).await;
        tokio::time::sleep_until(began + Account::REPLIES - 2 * SECOND).await;
        assert_eq!(repeat().await, replies);

        bank.world.sleep(4 * SECOND).await;
        let late = accounts.ask_once("ada", unused, Deposit { amount: 7 }).await;
        assert_eq!(late, failed(AskError::Expired));
        bank.world.sleep(150 * SECOND).await;
        assert_eq!(repeat().await, (failed(AskError::Expired), failed(AskError::Expired)));
        assert_eq!(bank.total("ada").await, 507);
        assert_eq!(bank.names("replies/").await, [""; 0]);
    });
}

#[test]
fn name_of_a_request_is_recognized_until_its_reply_is_dropped() {
    check(TWO, async |bank| {
        let deposit = |name| bank.accounts.ask_once("ada", name, Deposit { amount: 7 });
        let began = Instant::now();
        assert_eq!((deposit("invoice-17").await, deposit("invoice-18").await), (Ok(7), Ok(14)));
        let other_type = bank.accounts.ask_once("ada", "invoice-17", Read {});
        assert_eq!(other_type.await.map(|account| account.total), Ok(14));
        let other = |_| bank.accounts.ask_once("ada", RequestId::new(), Deposit { amount: 0 });
        assert!(join_all((0..1100).map(other)).await.iter().all(Result::is_ok));
        bank.world.crash(&bank.host_of("ada").await).await;
        tokio::time::sleep_until(began + Account::NAMED_REPLIES - 2 * SECOND).await;
        assert_eq!(deposit("invoice-17").await, Ok(7));
        bank.world.sleep(Account::REPLIES + 70 * SECOND).await;
        assert_eq!(deposit("invoice-17").await, Ok(21));
    });
}

#[test]
fn id_of_another_message_is_refused_by_every_kind_of_handler() {
    check(TWO, async |bank| {
        let (accounts, request) = (&bank.accounts, RequestId::new());
        let send = async |amount: u32| {
            let (seconds, amount, panics) = (amount, i64::from(amount), false);
            let to = seconds.to_string();
            let (now, later, awaited, deleted) = tokio::join!(
                accounts.ask_once("now", "invoice-17", Deposit { amount }),
                accounts.ask_once("later", request, DepositLater { amount, panics }),
                accounts.ask_once("awaited", request, Work { seconds }),
                accounts.ask_once("deleted", request, Close { to }),
            );
            [now, later, awaited.map(i64::from), deleted]
        };
        let (replies, refusals) =
            ([2, 2, 2, 0].map(Ok), [(); 4].map(|()| failed(AskError::IdReused)));
        let meanwhile = async {
            bank.world.sleep(SECOND / 2).await;
            send(3).await
        };
        bank.total("now").await; // the hosts have their leases
        assert_eq!(tokio::join!(send(2), meanwhile), (replies.clone(), refusals.clone()));
        let other = |_| accounts.ask_once("now", RequestId::new(), Deposit { amount: 0 });
        assert!(join_all((0..100).map(other)).await.iter().all(Result::is_ok));
        bank.world.crash(&bank.host_of("now").await).await;
        assert_eq!((send(3).await, send(2).await), (refusals, replies));
        let other_type = accounts.ask_once("later", request, Deposit { amount: 2 });
        assert_eq!(other_type.await, failed(AskError::IdReused));
        assert_eq!((bank.total("now").await, bank.total("later").await), (2, 2));
    });
}

#[test]
fn ask_that_expires_while_its_entity_closes_is_not_begun() {
    check(&[], async |bank| {
        let accounts = bank.store.host::<Account>().unwrap();
        let ada = accounts.whereis("ada").await.unwrap();
        // `Accrue` owes its reply for three seconds, which is more than half of the limit.
        let accrue = accounts.ask("ada", Accrue { amount: 1, panics: false });
        let close = async {
            bank.world.sleep(SECOND / 10).await;
            bank.store.clone().close_within(4 * SECOND).await;
        };
        let late = async {
            bank.world.sleep(SECOND / 5).await;
            let (node, work) = (bank.world.here().await, Work { seconds: 0 });
            tokio::join!(
                node.ask_within(&ada, work.clone(), SECOND),
                node.ask_within(&ada, work, 3 * SECOND),
            )
        };
        let (accrued, (), late) = tokio::join!(accrue, close, late);
        assert_eq!((accrued, late, BEGUN.get()), (Ok(1), (Err(AskError::Timeout), Ok(0)), 1));
    });
}

#[test]
fn reply_and_posts_outlive_a_deleted_entity() {
    check(TWO, async |bank| {
        let (accounts, request) = (&bank.accounts, RequestId::new());
        accounts.ask("ada", Deposit { amount: 50 }).await.unwrap();
        for pause in [0, 1, 60] {
            bank.world.sleep(SECOND * pause).await;
            let closed = accounts.ask_once("ada", request, Close { to: "bob".into() });
            assert_eq!(closed.await, Ok(50));
        }
        assert_eq!(bank.total("bob").await, 50);
        bank.world.sleep(200 * SECOND).await;
        assert_eq!(accounts.keys("", 10).await.unwrap(), ["bob"]);
        assert_eq!(bank.names("replies/").await, [""; 0]);
    });
}

#[test]
fn concurrent_repeats_of_a_handler_that_waits_share_its_reply() {
    check(TWO, async |bank| {
        let (accounts, request, amount) = (&bank.accounts, RequestId::new(), 5);
        let later = || accounts.ask_once("later", request, DepositLater { amount, panics: false });
        assert_eq!((tokio::join!(later(), later()), later().await), ((Ok(5), Ok(5)), Ok(5)));
        let slowly = || accounts.ask("slowly", DepositSlowly { request, amount });
        assert_eq!(tokio::join!(slowly(), slowly()), (Ok(5), Ok(5)));
        let work = || accounts.ask_once("work", request, Work { seconds: 2 });
        assert_eq!((tokio::join!(work(), work()), BEGUN.get()), ((Ok(2), Ok(2)), 1));
    });
}

#[test]
fn slow_handler_is_begun_once_and_expired_asks_not_at_all() {
    check(TWO, async |bank| {
        let accounts = &bank.accounts;
        assert_eq!(accounts.ask_at_least_once("a", Work { seconds: 58 }).await, Ok(58));
        let late = accounts.ask_at_least_once("a", Work { seconds: 62 }).await;
        assert_eq!((late, BEGUN.take()), (failed(AskError::Timeout), 2));

        bank.total("a").await;
        let work = |_| accounts.ask_within("a", Work { seconds: 2 }, 5 * SECOND);
        let answers = join_all((0..20).map(work)).await;
        bank.total("a").await;
        assert_eq!((answers.iter().flatten().count(), BEGUN.take()), (2, 3));

        let unlimited = accounts.ask_within("a", Work { seconds: 40 }, std::time::Duration::MAX);
        assert_eq!(unlimited.await, Ok(40));

        // `HANDLER_LIMIT` ends a handler, and later requests are answered.
        let work = |seconds| accounts.ask_within("a", Work { seconds }, 200 * SECOND);
        let answers = tokio::join!(work(69), work(71), work(1));
        assert_eq!(answers, (Ok(69), failed(AskError::Lost), Ok(1)));
    });
}

#[test]
fn request_is_repeated_before_the_connection_to_a_silent_host_times_out() {
    check(TWO, async |bank| {
        let host = bank.host_of("ada").await;
        for other in ["a", "b", "script"].iter().filter(|other| **other != host) {
            bank.world.partition(&host, other);
        }
        bank.world.crash(&host).await;
        let deposited = bank.accounts.ask_once("ada", RequestId::new(), Deposit { amount: 5 });
        assert_eq!(timeout(9 * SECOND, deposited).await, Ok(Ok(5)));
    });
}

#[test]
fn handler_that_is_cut_off_is_reported_and_its_entity_continues() {
    check(TWO, async |bank| {
        let accounts = &bank.accounts;
        let pay = |panics| Pay { amount: 30, to: "bob".into(), panics };
        assert_eq!(accounts.ask("ada", pay(true)).await, failed(AskError::Interrupted));
        bank.world.sleep(7 * SECOND).await;
        assert_eq!(bank.total("bob").await, 30);

        let (host, request) = (bank.host_of("ada").await, RequestId::new());
        let given_up = timeout(SECOND, accounts.ask_once("ada", request, pay(false))).await;
        assert!(given_up.is_err());
        bank.world.crash(&host).await;
        bank.world.sleep(20 * SECOND).await;
        assert_eq!(bank.total("bob").await, 60);
        let repeated = accounts.ask_once("ada", request, pay(false)).await;
        assert_eq!((repeated, bank.total("ada").await), (failed(AskError::Interrupted), -60));

        let later = accounts.ask("eve", DepositLater { amount: 5, panics: true }).await;
        assert_eq!((later, bank.total("eve").await), (failed(AskError::Interrupted), 5));
        let early = accounts.ask("eve", FragileSlowly { amount: 5 }).await;
        assert_eq!((early, bank.total("eve").await), (failed(AskError::Panicked), 5));
        assert_eq!(bank.names("work/").await, [""; 0]);
    });
}

#[test]
fn every_wait_for_an_entity_is_found_in_a_deadlock() {
    check(TWO, async |bank| {
        for (way, pair) in (0..5).flat_map(|way| (0..3).map(move |pair| (way, pair))) {
            let (a, b) = (format!("a{way}{pair}"), format!("b{way}{pair}"));
            let greet = |key, other: &String| {
                let other = other.clone();
                bank.accounts.ask_within(key, Greet { other, way }, 5 * SECOND)
            };
            let (one, two) = tokio::join!(greet(&a, &b), greet(&b, &a));
            let greeted = [one.unwrap(), two.unwrap()];
            assert!(greeted.contains(&failed(AskError::Deadlock)), "{way}: {greeted:?}");
            let handled = greeted.iter().flatten().count() as i64;
            assert_eq!(bank.total(&a).await + bank.total(&b).await, handled);
        }
        let both = WorkOnBoth { one: "x".into(), two: "y".into() };
        assert_eq!(bank.accounts.ask_within("z", both, 7 * SECOND).await, Ok(Ok(10)));
    });
}

#[test]
fn last_host_finishes_requests_that_need_other_entities() {
    check(&[], async |bank| {
        let accounts = bank.store.host::<Account>().unwrap();
        accounts.ask("idle", Deposit { amount: 0 }).await.unwrap();
        let pay =
            |key, to: &str| accounts.ask(key, Pay { amount: 30, to: to.into(), panics: false });
        let busy = accounts.ask("busy", DepositLater { amount: 0, panics: false });
        let close = async {
            bank.world.sleep(SECOND).await;
            let new = accounts.ask_within("idle", Deposit { amount: 1 }, 5 * SECOND);
            let new = async {
                bank.world.sleep(SECOND / 2).await;
                new.await
            };
            tokio::join!(timeout(4 * SECOND, bank.store.clone().close()), new)
        };
        let (a, b, c, busy, (closed, new)) =
            tokio::join!(pay("a", "idle"), pay("b", "new"), pay("c", "busy"), busy, close);
        assert_eq!([a, b, c], [Ok(Ok(())), Ok(Ok(())), Ok(Ok(()))]);
        assert!(busy.is_ok() && closed.is_ok() && new.unwrap_err().is_unhandled());
        assert_eq!(bank.names("work/").await, [""; 0]);
    });
}

#[test]
fn request_beyond_the_limit_of_close_continues_on_another_host() {
    check(&[], async |bank| {
        let accounts = bank.store.host::<Account>().unwrap();
        let paid = accounts.ask("ada", Pay { amount: 30, to: "bob".into(), panics: false });
        let close = async {
            bank.world.sleep(SECOND).await;
            bank.store.clone().close_within(SECOND).await;
        };
        assert_eq!(tokio::join!(paid, close).0, failed(AskError::Lost));
        let next = bank.world.start("next").await;
        let accounts =
            entities::Store::with(&next, bank.storage.clone()).host::<Account>().unwrap();
        bank.world.sleep(8 * SECOND).await;
        assert_eq!(accounts.ask("bob", Read {}).await.unwrap().total, 30);
    });
}

#[test]
fn reminder_that_panics_is_postponed_and_its_entity_answers() {
    check(TWO, async |bank| {
        bank.accounts.ask("ada", Remind {}).await.unwrap();
        for _ in 0..30 {
            bank.world.sleep(SECOND).await;
            let read = bank.accounts.ask_within("ada", Read {}, SECOND).await;
            assert_eq!(read.unwrap().total, 0);
        }
        assert!((3..=4).contains(&REMINDED.get()), "after 1, 6, 16 and 36 seconds");
        IS_BROKEN.set(false);
        bank.world.sleep(50 * SECOND).await;
        assert_eq!(bank.total("ada").await, 1);
    });
}

#[test]
fn any_key_works_up_to_its_length() {
    check(TWO, async |bank| {
        let room = 253 - Account::KIND.len();
        let (plain, special) = ("x".repeat(room), "/".repeat(room / 3));
        let mut keys =
            ["", "a/b", "a@2Fb", "a%2Fb", "New York", "a\n:%", "a/mail", &plain, &special];
        for key in keys {
            assert_eq!(bank.accounts.ask(key, Key {}).await.as_deref(), Ok(key));
            let transfer = Transfer { amount: 2, to: key.into() };
            bank.accounts.ask("payer@", transfer).await.unwrap();
        }
        bank.world.sleep(45 * SECOND).await; // they stop
        assert_eq!(bank.names("work/").await, [""; 0]);
        let mut listed = vec![String::new()]; // this key is not listed
        while let Some(key) = bank.accounts.keys(listed.last().unwrap(), 1).await.unwrap().pop() {
            listed.push(key);
        }
        listed.retain(|key| key != "payer@");
        listed.sort();
        keys.sort_unstable();
        assert_eq!(listed, keys);
        for key in keys {
            assert_eq!(bank.total(key).await, 3, "{key}");
        }
        for long in [plain + "xx", special + "/"] {
            let refused = bank.accounts.ask(&long, Key {}).await;
            assert_eq!(refused, Err(EntityError::InvalidKey(long)));
        }
    });
}

#[test]
fn handler_that_posts_too_much_stores_nothing() {
    check(TWO, async |bank| {
        let spread = |to: &str, count, bytes| {
            bank.accounts.ask("ada", Spread { to: to.into(), count, bytes })
        };
        assert_eq!(spread("bob", 1000, 0).await, Ok(()));
        assert_eq!(spread("bob", 1, (64 << 10) - 20).await, Ok(()));
        for (to, count, bytes) in
            [("bob", 1001, 0), ("bob", 1, 64 << 10), (&*"x".repeat(255), 1, 0)]
        {
            assert_eq!(spread(to, count, bytes).await, failed(AskError::Panicked));
        }
        bank.world.sleep(SECOND).await;
        assert_eq!((bank.total("ada").await, bank.total("bob").await), (-1001, 1001));
    });
}

#[test]
fn posted_message_that_panics_is_kept_until_it_is_retried_or_discarded() {
    check(TWO, async |bank| {
        let (store, to) = (&bank.store, "bob/1".to_owned());
        bank.accounts.ask("ada", PostFragile { to }).await.unwrap();
        bank.world.sleep(15 * SECOND).await;
        assert_eq!(bank.total("bob/1").await, 1);
        let failed = store.failed_posts::<Account>(10).await.unwrap();
        let [first, second] = &failed[..] else { panic!("{failed:?}") };
        assert_eq!(first.message(), Some(Fragile { amount: 10 }));
        let described = [&second.key, &second.from, &second.name, &second.error];
        assert_eq!(described, ["bob/1", "account/ada", "FragileSlowly", "as planned"]);

        IS_BROKEN.set(false);
        assert!(
            store.discard_post(first).await.unwrap() && store.retry_post(second).await.unwrap()
        );
        assert!(
            !store.retry_post(first).await.unwrap() && !store.retry_post(second).await.unwrap()
        );
        bank.world.sleep(8 * SECOND).await;
        assert_eq!(bank.total("bob/1").await, 101);
        assert_eq!(store.failed_posts::<Account>(10).await.unwrap(), []);
    });
}

#[test]
fn slow_read_model_catches_up_while_entities_change() {
    const QUIET: usize = 1100; // more than a page
    check(&[], async |bank| {
        let accounts = bank.store.host::<Account>().unwrap();
        let deposit = async |key: String| accounts.ask(&key, Deposit { amount: 1 }).await.unwrap();
        join_all((0..QUIET).map(|number| deposit(format!("quiet {number}")))).await;
        let (mut changes, mut totals) = (bank.store.changes::<Account>(), BTreeMap::new());
        // Every row takes as long as three changes, of more entities than are read at once.
        let (mut rows, mut marks) = (0, 0);
        while marks < 2 {
            match changes.next_update().await.unwrap() {
                Update::Changed(changed) => {
                    totals.insert(changed.key, changed.state.unwrap().total);
                }
                _ => {
                    assert_eq!(
                        totals.keys().filter(|key| key.starts_with("quiet ")).count(),
                        QUIET
                    );
                    marks += 1;
                }
            }
            rows += 1;
            if rows % 100 == 0 {
                join_all((0..300).map(|number| deposit(format!("busy-{number}")))).await;
            }
            assert!(rows < 4 * QUIET);
        }
        while let Ok(changed) = timeout(SECOND, changes.next()).await {
            let changed = changed.unwrap();
            totals.insert(changed.key, changed.state.unwrap().total);
        }
        assert_eq!(totals.values().sum::<i64>() as usize, QUIET + rows / 100 * 300);
    });
}

#[test]
fn posted_message_of_a_later_version_waits_for_the_upgrade() {
    check(&["a"], async |bank| {
        let tellers = bank.store.host::<later::Teller>().unwrap();
        for (key, doubles, deposits) in [("new", true, 100), ("old", false, 3)] {
            tellers.ask(key, later::Serve { doubles, deposits }).await.unwrap();
        }
        bank.world.sleep(7 * SECOND).await;
        assert_eq!(bank.total("ada").await, 3);
        bank.world.node("a").await.shutdown().await;
        let accounts = bank.store.host::<later::Account>().unwrap();
        bank.world.sleep(15 * SECOND).await;
        assert_eq!(accounts.ask("ada", later::Deposit { amount: 0 }).await, Ok(106));
    });
}

#[test]
fn error_names_the_panic_of_an_entity_that_keeps_failing_after_its_start() {
    check(&["a"], async |bank| {
        let read = bank.accounts.ask_within("broken", Read {}, 5 * SECOND).await;
        let error = read.unwrap_err();
        assert!(error.is_unhandled() && error.to_string().contains("as planned"), "{error}");
    });
}

#[test]
fn hosts_that_close_together_finish_their_requests() {
    check(&[], async |bank| {
        let other = bank.world.start("other").await;
        other.cluster([bank.world.here().await.address()]).unwrap();
        let stores = [bank.store.clone(), entities::Store::with(&other, bank.storage.clone())];
        stores.iter().for_each(|store| drop(store.host::<Account>().unwrap()));
        bank.world.sleep(5 * SECOND).await;
        let pay = async |number: u32| {
            let (amount, to, panics) = (1, format!("to-{}", number / 2), false);
            bank.accounts.ask(&format!("from-{number}"), Pay { amount, to, panics }).await
        };
        let close = async {
            bank.world.sleep(SECOND).await;
            join_all(stores.map(entities::Store::close)).await;
        };
        let (paid, ()) = tokio::join!(join_all((0..12).map(pay)), close);
        assert_eq!(paid, vec![Ok(Ok(())); 12]);
    });
}
