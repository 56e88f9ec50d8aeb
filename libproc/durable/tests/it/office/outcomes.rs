//! Callers that come back for the outcome of their promise only after its entity was deleted.

use durable::entities::Level;
use tokio::time::{sleep, timeout};

use super::hall::{Hall, STOPPED, test};
use super::program::{SECOND, variables};

/// The key of each hall, and the size of its outcome: in the record, in a batch, and shared.
const HALLS: [(&str, usize); 3] = [("a-spared", 10), ("b", 700), ("c", 600_000)];
const CALLERS: [&str; 2] = ["first", "second"];

#[test]
fn outcomes_outlast_deletions_and_their_host_for_three_minutes() {
    for (level, by_operator) in [(Level::Three, false), (Level::Four, false), (Level::Four, true)] {
        test(level, async |mut host| {
            for (key, bytes) in HALLS {
                let hall = host.client.get::<Hall>(key);
                for caller in CALLERS {
                    assert!(timeout(SECOND, hall.wait().key(caller)).await.is_err());
                }
                hall.remind("keeps the hall".into()).await?;
                hall.open(bytes, false).await?;
                if by_operator {
                    sleep(STOPPED).await;
                    assert!(host.client.store().delete("hall", key).await.unwrap());
                } else {
                    hall.erase().await?;
                }
                hall.erase().await?;
            }
            host.restore(async |_| {}).await;
            for (pause, is_erased) in [(60, false), (121, true)] {
                sleep(pause * SECOND).await;
                for (key, bytes) in HALLS {
                    for caller in CALLERS {
                        let repeat = host.client.get::<Hall>(key).wait().key(caller).await;
                        let expected = if is_erased { Err(410) } else { Ok(bytes) };
                        assert_eq!(
                            repeat.map(|it| it.len()).map_err(|it| it.status()),
                            expected,
                            "{key}"
                        );
                    }
                }
            }
            sleep(120 * SECOND).await;
            let batches = variables(&host.client, "replies/").await;
            assert!(!batches.iter().any(|name| name.contains("-spared-")), "{batches:?}");
            Ok(())
        });
    }
}
