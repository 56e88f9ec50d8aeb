//! Guarantees of every storage for ranges of variables, and for commits that race.

use futures_util::future::{join, join_all};
use futures_util::stream::TryStreamExt as _;
use state::{Change, Entry, Version};

use crate::storages::each;

fn entry(name: &str, value: u8) -> Entry {
    Entry { name: name.to_owned(), version: Version::fresh(), value: vec![value].into() }
}

fn create(name: &str) -> Change {
    Change::Set { entry: entry(name, 0), expected: None }
}

#[test]
fn ranges_are_in_the_order_of_bytes() {
    let names =
        ["B", "a", "b", "b/", "b/1", "b/2", "b/Z", "b/a", "b/ü", "b0", "due/1", "e", "work/1", "x"];
    each(1, async |clients| {
        let (storage, kind) = (&clients.handles[0], clients.name);
        assert!(storage.commit(names.map(create).into()).await.unwrap());
        for prefix in ["", "b/", "due/", "f"] {
            let all = names.into_iter().filter(|name| name.starts_with(prefix));
            for (after, most) in
                [("", 99), ("b", 2), ("b/", 99), ("b/1", 1), ("b/ü", 3), ("z", 9), ("", 0)]
            {
                let expected: Vec<&str> =
                    all.clone().filter(|name| *name > after).take(most).collect();
                let case = format!("{kind}: {prefix}, {after}");
                assert_eq!(
                    storage.names_after(prefix, after, most).await.unwrap(),
                    expected,
                    "{case}"
                );
                let page = storage.page(prefix, after, most).await.unwrap();
                let bounded = storage.bounded_page(prefix, after, most).await.unwrap();
                assert_eq!(bounded, page, "{case}");
                assert!(page.entries.iter().map(|entry| &entry.name).eq(&expected), "{case}");
                assert_eq!(
                    page.next.as_deref(),
                    expected.last().copied().filter(|_| expected.len() == most),
                    "{case}"
                );
            }
            if !prefix.is_empty() {
                assert_eq!(
                    storage.extent(prefix).await.unwrap().count,
                    all.count() as u64,
                    "{kind}: {prefix}"
                );
            }
        }
    });
}

#[test]
fn bounded_pages_of_large_values_end_early_and_omit_nothing() {
    each(1, async |clients| {
        let (storage, kind) = (&clients.handles[0], clients.name);
        for number in 0..34 {
            let entry = Entry { value: vec![7; 128 << 10].into(), ..entry(&number.to_string(), 0) };
            assert!(storage.commit(vec![Change::Set { entry, expected: None }]).await.unwrap());
        }
        let first = storage.bounded_page("", "", 1000).await.unwrap();
        let rest = storage.bounded_page("", &first.next.expect(kind), 1000).await.unwrap();
        assert_eq!((first.entries.len(), rest.entries.len(), rest.next), (32, 2, None), "{kind}");
    });
}

#[test]
fn only_one_of_two_commits_succeeds_that_each_require_the_other_to_be_absent() {
    each(2, async |clients| {
        let race = async |round: u32| {
            let attempt = |own: usize| {
                let absent = Change::Check { name: format!("{round}/{}", 1 - own), expected: None };
                clients.handles[own].commit(vec![create(&format!("{round}/{own}")), absent])
            };
            // Clients of a log refuse commits while they compete to be its writer.
            let commit =
                |own| test_rig::retry_async("a commit has an outcome", move || attempt(own));
            let (first, second) = join(commit(0), commit(1)).await;
            assert_ne!(first, second, "{}", clients.name);
        };
        for round in 0..3 {
            race(round).await;
        }
        assert_eq!(clients.handles[0].names().await.unwrap().len(), 3, "{}", clients.name);
    });
}

#[test]
fn stale_commit_does_not_affect_those_beside_it() {
    each(1, async |clients| {
        let storage = &clients.handles[0];
        let commit = |number: usize| {
            let check = Change::Check {
                name: "absent".to_owned(),
                expected: number.is_multiple_of(3).then(Version::fresh),
            };
            storage.commit(vec![create(&number.to_string()), check])
        };
        let outcomes = join_all((0..30).map(commit)).await;
        assert!(
            outcomes.into_iter().map(Result::unwrap).eq((0..30).map(|it| it % 3 != 0)),
            "{}",
            clients.name
        );
        assert_eq!(storage.names().await.unwrap().len(), 20, "{}", clients.name);
    });
}

#[test]
fn scan_shows_one_moment_although_commits_follow() {
    each(2, async |clients| {
        let (reader, writer, kind) = (&clients.handles[0], &clients.handles[1], clients.name);
        let before = ["a", "leases/1", "work/1", "z"].map(|name| entry(name, 1));
        let set = |entry: &Entry| Change::Set { entry: entry.clone(), expected: None };
        assert!(writer.commit(before.iter().map(set).collect()).await.unwrap());
        let scan = reader.scan(&["leases/"]).await.unwrap();
        let change =
            |old: &Entry| Change::Set { entry: entry(&old.name, 2), expected: Some(old.version) };
        assert!(
            writer.commit(before.iter().map(change).chain([create("b")]).collect()).await.unwrap()
        );
        let [a, _, work, z] = before;
        assert_eq!(
            (scan.count, scan.entries.try_collect().await.unwrap()),
            (3, vec![a, work, z]),
            "{kind}"
        );
    });
}
