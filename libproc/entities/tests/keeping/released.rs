//! Opens stores that earlier releases have written.
//!
//! Each file in `tests/released` has the name, version and hexadecimal value of all variables. The node that wrote
//! `d9303896.json` was killed while it ran the entity `owned`. `de7492a3.json` has posts that wait, a failed one, and a
//! reminder that has panicked.

use std::time::Duration;

use delivery::Replies;
use entities::{Entity, RequestId, Scope, entity};
use serde::{Deserialize, Serialize};
use state::{Change, Entry, Storage as _, Version};

use crate::gated::run;

include!("../released/kinds.rs");

impl Entity for Account {
    const KIND: &'static str = "account";
    const REPLIES: Duration = Duration::MAX; // the files get older
    type Protocol = Banking;
    type Event = Event;
    fn apply(&mut self, event: Event) {
        self.change(event);
    }
    fn reminded(&mut self, name: &str, scope: &mut Scope<'_, Self>) {
        scope.keep(self, Event::Reminded(name.to_owned()));
    }
}

fn variables(file: &str) -> Vec<Change> {
    let variables: Vec<(String, Version, String)> = serde_json::from_str(file).unwrap();
    let change = |(name, version, hex): (String, Version, String)| {
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let value = (0..hex.len()).step_by(2).map(byte).collect();
        let (entry, expected) = (Entry { name, version, value }, None);
        Change::Set { entry, expected }
    };
    variables.into_iter().map(change).collect()
}

/// Returns one of the ids with which the stores were written.
fn request(number: u64) -> RequestId {
    let high = 0x9e37_79b9_7f4a_7c15_u64.wrapping_mul(number);
    serde_json::from_str(&format!("[{high},{number}]")).unwrap()
}

#[test]
fn store_of_d9303896_keeps_events_reminders_and_replies() {
    run(async |_, store, _, storage| {
        let variables = variables(include_str!("../released/d9303896.json"));
        assert!(storage.commit(variables).await.unwrap());
        let accounts = store.host::<Account>().unwrap();
        let keys = ["100%25:zoë", "owned", "reminders", "replies", "snapshot"];
        assert_eq!(accounts.keys("", 10).await.unwrap(), keys);

        // The reminder that is due runs without a message.
        let mut changes = store.changes::<Account>();
        while changes.next().await.unwrap().state.unwrap().reminded != ["soon"] {}
        let record = storage.get("entities/account/reminders").await.unwrap();
        assert!(record.unwrap().value.windows(4).any(|name| name == b"late"));

        for (number, total) in [(2, 5), (3, 10), (4, 15)] {
            let (request, amount) = (request(number), 5);
            let repeated = accounts.ask("replies", DepositOnce { request, amount });
            assert_eq!(repeated.await, Ok(total));
        }
        let bonus = Bonus { request: request(1) };
        assert_eq!(accounts.ask("snapshot", bonus).await, Ok(Some(1000)));
        for (key, total) in keys.into_iter().zip([7, 3, 0, 15, 6050]) {
            assert_eq!(accounts.ask(key, Read {}).await.unwrap().0, total, "{key}");
        }
        assert_eq!(accounts.ask("deleted", Read {}).await, Ok((0, vec![])));
        assert!(accounts.ask("deleted", Token {}).await.unwrap() > 1);
    });
}

mod mail {
    use entities::{Kinds, Work};

    use super::*;

    include!("../released/mail.rs");

    #[test]
    fn store_of_de7492a3_keeps_waiting_and_failed_work() {
        run(async |_, store, _, storage| {
            let variables = variables(include_str!("../released/de7492a3.json"));
            assert!(storage.commit(variables).await.unwrap());
            let mut kinds = Kinds::new();
            kinds.add::<Till>();
            store.check(&kinds).await.unwrap();
            let rows = store.waiting(10).await.unwrap();
            let posts = rows.iter().filter(|row| row.from.is_some());
            let posts: Vec<_> = posts.map(|row| (row.what, &*row.name, row.age)).collect();
            let failed = (Work::FailedPost, "AddUnlessBroken", None);
            assert_eq!(posts, [failed, (Work::Post, "AddSlowly", None)]);

            assert!(store.retry(&rows[0]).await.unwrap());
            let tills = store.host::<Till>().unwrap();
            for (key, total) in [("failed", 1), ("waiting", 110), ("sender", 1000)] {
                while tills.ask(key, Total {}).await.unwrap() != total {
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
            }
            assert!(store.waiting(10).await.unwrap().is_empty());
        });
    }
}
