//! Finding entities, also while hosts with and without an index replace each other.

use durable::Index;
use durable::entities::{CheckError, Kinds};
use durable::prelude::*;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use super::program::{
    ALL, Expense, INBOX, Outside, PlainExpense, SECOND, inbox, office, test, variables,
};
use super::stores::in_memory;

#[test]
fn index_follows_changes_errors_and_deletions() {
    test(async |office, _| {
        let expense = |key| office.get::<Expense>(key);
        for (key, approver, amount) in [
            ("a", "ada", 5),
            ("b/ü @", "ada", 7),
            ("c", "ada", -1),
            ("d", "bob", 9),
            ("e", "ada", 5),
            ("f", "ada", 0),
        ] {
            expense(key).set(approver.into(), amount).await?;
        }
        expense("a").set("bob".into(), 13).await.unwrap_err();
        expense("new").set("ada".into(), 13).await.unwrap_err();
        assert_eq!(inbox(&office, "ada").await?, ["b/ü @", "a", "e", "c"]);
        office.restart().await;
        expense("c").set("ada".into(), 8).await?;
        expense("e").set("bob".into(), 10).await?;
        expense("a").erase().await?;
        assert_eq!(
            [inbox(&office, "ada").await?, inbox(&office, "bob").await?],
            [["c", "b/ü @"], ["e", "d"]]
        );
        office.pass(30 * SECOND).await;
        assert!(office.store().delete("expense", "d").await.unwrap());
        let all = office.find(ALL, ()).await?;
        assert_eq!(
            (all.items.len(), all.next, variables(&office, "index/").await.len()),
            (4, None, 7)
        );
        assert_eq!(all.items[1], ("c".to_owned(), Expense { approver: "ada".into(), amount: 8 }));

        assert_eq!(office.find(INBOX, String::new()).limit(0).await.unwrap_err().status(), 400);
        let unlisted = Index::<Expense, _>::new("unlisted", |_| Some(((), ())));
        assert!(office.find(unlisted, ()).await.unwrap_err().message().contains("list it in"));
        Ok(())
    });
}

#[test]
fn page_ends_at_four_megabytes() {
    test(async |office, _| {
        for key in 0..6 {
            office.get::<Expense>(key.to_string()).set("x".repeat(1_000_000), 1).await?;
        }
        let first = office.find(ALL, ()).await?;
        assert_eq!(
            (first.items.len(), office.find(ALL, ()).after(first.next).await?.items.len()),
            (5, 1)
        );
        Ok(())
    });
}

#[test]
fn index_is_unavailable_while_a_host_lacks_it_and_complete_afterwards() {
    in_memory(async |hosts| {
        let plain = || App::new("office").entity::<PlainExpense>();
        let old = hosts.start(plain()).await;
        for key in 0..1100 {
            old.get::<PlainExpense>(format!("{key:04}")).set("ada".into(), key % 500).await?;
        }
        let new = hosts.start(office(&Outside::default())).await;
        let status = async || inbox(&new, "bob").await.map_err(|failure| failure.status());
        sleep(10 * SECOND).await;
        assert_eq!(status().await, Err(503));
        old.store().clone().close().await;
        new.get::<Expense>("0001").set("bob".into(), 1).await?;
        sleep(10 * SECOND).await;
        assert_eq!(status().await, Ok(vec!["0001".to_owned()]));
        assert_eq!(variables(&new, "index/expense/inbox/").await.len(), 1097);

        // A rollback, and the upgrade again.
        new.store().clone().close().await;
        let old = hosts.start(plain()).await;
        old.get::<PlainExpense>("0001").set("eve".into(), 1).await?;
        old.get::<PlainExpense>("1099").set("bob".into(), 1).await?;
        assert_eq!(status().await, Err(503));
        old.store().clone().close().await;
        hosts.start(office(&Outside::default())).await;
        sleep(10 * SECOND).await;
        assert_eq!(status().await, Ok(vec!["1099".to_owned()]));
        assert_eq!(variables(&new, "index/expense/inbox/").await.len(), 1097);
        Ok(())
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Reordered {
    approver: String,
    amount: i64,
}

const ASCENDING: Index<Reordered, (String, i64)> =
    Index::new("inbox", |it| Some((it.approver.clone(), it.amount)));

#[entity(kind = "expense", indexes(ASCENDING))]
impl Reordered {}

#[test]
fn check_demands_a_new_name_for_a_changed_index() {
    test(async |office, _| {
        office.get::<Expense>("a").set("ada".into(), 5).await?;
        let (mut same, mut changed) = (Kinds::new(), Kinds::new());
        same.add::<Expense>();
        changed.add::<Reordered>();
        office.store().check(&same).await.unwrap();
        let error = office.store().check(&changed).await.unwrap_err();
        assert!(
            matches!(error, CheckError::ChangedIndex { .. })
                && error.to_string().contains("new name"),
            "{error}"
        );
        Ok(())
    });
}
