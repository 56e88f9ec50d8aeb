//! Callers that come back for the outcome of their promise only after its entity was deleted.

use durable::entities::__private::{Asked, CallPart, CallTerms, SendsCalls as _};
use durable::entities::{Entities, EntityError, Level, RequestId};
use durable::libproc::AskError;
use tokio::time::sleep;

use super::hall::{Hall, Halls, Host, Wait, test};
use super::program::SECOND;

/// Sends a part of a call of `wait`, and returns the size of its outcome.
async fn wait(host: &Host, key: &str, part: CallPart) -> Result<usize, EntityError> {
    let mut ask = Asked::<Halls, _>::new(Wait {}, None)?;
    let terms =
        CallTerms { request: Some(RequestId::named("first")), is_read: false, on_pending: None };
    Entities::<Hall>::of(&host.node).send_call(key, &mut ask, terms, part, None).await?;
    Ok(ask.into_reply()?.unwrap().len())
}

#[test]
fn outcomes_outlast_a_deletion_also_without_memory_for_them_and_are_then_erased() {
    for level in [Level::Three, Level::Four] {
        test(level, async |host| {
            let _ = host.client.store().clone().memory(8 << 20); // has room for two of the large outcomes
            let halls = [("a", 600_000), ("b", 600_000), ("c", 600_000), ("d", 600_000), ("e", 10)];
            for (key, bytes) in halls {
                let stored = wait(&host, key, CallPart::Arguments).await;
                assert_eq!(stored, Err(EntityError::Ask(AskError::NeedsRoom(0))));
                host.client.get::<Hall>(key).open(bytes, false).await?;
                host.client.get::<Hall>(key).erase().await?;
            }
            sleep(150 * SECOND).await;
            for (key, bytes) in halls {
                assert_eq!(wait(&host, key, CallPart::Outcome).await, Ok(bytes), "{key}");
            }
            assert_eq!(
                wait(&host, "d", CallPart::Whole).await,
                Ok(600_000),
                "only the store has it"
            );
            sleep(40 * SECOND).await;
            for (key, _) in halls {
                let repeated = wait(&host, key, CallPart::Whole).await;
                assert_eq!(repeated, Err(EntityError::Ask(AskError::Erased)), "{key}");
            }
            Ok(())
        });
    }
}
