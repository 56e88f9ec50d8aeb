//! Commits that reach the replicated store together.

use entities::Store;
use futures_util::future::try_join_all;
use libproc::Node;
use state::{Change, Entry, Version};

#[test]
fn each_of_many_concurrent_commits_has_its_own_outcome() {
    let directory = tempfile::tempdir().unwrap();
    let ran = libproc::run_alone(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let store = Store::open(&node, [node.address()], directory.path()).await.unwrap();
        let storage = store.storage();
        let create = |name: u8, value: u8| {
            let entry = Entry {
                name: name.to_string(),
                version: Version::fresh(),
                value: vec![value].into(),
            };
            storage.commit(vec![Change::Set { entry, expected: None }])
        };
        assert!(create(7, 200).await.unwrap());
        // One commit finds an existing variable, and two compete for each of the variables 0 to 4.
        let applied = try_join_all((0..55).map(|value| create(value % 50, value))).await.unwrap();
        for name in 0..50 {
            let winners =
                (0..55).filter(|value| value % 50 == name && applied[usize::from(*value)]);
            let winners: Vec<u8> = winners.chain((name == 7).then_some(200)).collect();
            let stored = storage.get(&name.to_string()).await.unwrap().unwrap();
            assert_eq!(stored.value, winners, "variable {name}");
        }
        node.shutdown().await;
        Ok(())
    });
    ran.unwrap();
}
