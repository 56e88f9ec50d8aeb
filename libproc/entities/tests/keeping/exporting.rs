//! An operator exports and deletes an entity while its host runs.

use std::time::Duration;

use entities::{AdminError, Entity, RequestId, entity};
use serde::{Deserialize, Serialize};
use serde_json::json;
use state::{Change, Entry, Storage as _, Version};
use tokio::time::sleep;

use crate::gated::run;

const KEY: &str = "a/b c";

#[derive(Default, Serialize, Deserialize)]
struct Sum {
    total: u32,
}

impl Entity for Sum {
    const KIND: &'static str = "sum";
    const IDLE: Duration = Duration::from_secs(20);
    type Protocol = Summing;
    type Event = u32;
    fn apply(&mut self, amount: u32) {
        self.total += amount;
    }
}

entity! { protocol Summing for Sum with scope {
    fn Add(&mut self, ones: u32) -> u32 {
        (0..ones).for_each(|_| scope.keep(self, 1));
        scope.remind("audit", Duration::from_secs(3600));
        self.total
    }
}}

#[test]
fn unreadable_entity_is_exported_and_deleted_and_then_starts_empty() {
    for (broken, shown) in
        [("snapshots/sum/a@", "/state"), ("entities/sum/a@", "/variables/entities~1sum~1a@2Fb@20c")]
    {
        run(async |_, store, _, storage| {
            let (sums, request) = (store.host::<Sum>().unwrap(), RequestId::named("last"));
            for key in [KEY, "a"] {
                sums.ask(key, Add { ones: 70 }).await.unwrap();
            }
            sums.ask_once(KEY, request, Add { ones: 2 }).await.unwrap();
            let export = async || store.export("sum", KEY).await.unwrap();
            let whole = export().await.unwrap();
            assert_eq!(
                (&whole["state"], &whole["events"]),
                (&json!({"total": 70}), &json!([1, 1]))
            );
            assert_eq!(whole["timers"][0]["name"], "audit");
            assert!(matches!(store.delete("sum", KEY).await, Err(AdminError::Running { .. })));

            sleep(3 * Sum::IDLE).await;
            let Entry { name, version, .. } = storage.entries_of(broken).await.unwrap().remove(0);
            let value = rmp_serde::to_vec(&json!({"total": "many"})).unwrap().into();
            let entry = Entry { name, version: Version::fresh(), value };
            storage.commit(vec![Change::Set { entry, expected: Some(version) }]).await.unwrap();
            assert!(sums.ask(KEY, Add { ones: 1 }).await.is_err());
            assert_eq!(export().await.unwrap().pointer(shown), Some(&json!({"total": "many"})));

            assert!(store.delete("sum", KEY).await.unwrap());
            assert!(export().await.is_none() && !store.delete("sum", KEY).await.unwrap());
            sleep(Duration::from_secs(30)).await;
            // A damaged record has lost the ids of its requests.
            if shown == "/state" {
                assert!(sums.ask_once(KEY, request, Add { ones: 2 }).await.is_err());
            }
            assert_eq!(sums.ask(KEY, Add { ones: 80 }).await, Ok(80));
            assert_eq!(sums.ask("a", Add { ones: 0 }).await, Ok(70));
        });
    }
}
