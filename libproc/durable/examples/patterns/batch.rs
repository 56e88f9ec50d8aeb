//! Collects items, and sends them to the outside together: when there are enough, or a second after the first one.

use std::time::Duration;

use durable::prelude::*;
use serde::{Deserialize, Serialize};

const ITEMS_MAX: usize = 100;
const BYTES_MAX: usize = 256 << 10;
const DELAY: Duration = Duration::from_secs(1);

#[derive(Default, Serialize, Deserialize)]
pub struct Batch {
    items: Vec<String>,
    /// Size of the last batch that has arrived.
    last_sent: usize,
}

#[entity]
impl Batch {
    pub fn add(&mut self, cx: &Cx<Self>, item: String) {
        self.items.push(item);
        let bytes: usize = self.items.iter().map(String::len).sum();
        if self.items.len() == ITEMS_MAX || bytes >= BYTES_MAX {
            self.flush(cx);
        } else if self.items.len() == 1 {
            cx.me().flush().after(DELAY).named("flush");
        }
    }

    fn flush(&mut self, cx: &Cx<Self>) {
        cx.cancel("flush");
        cx.me().send(std::mem::take(&mut self.items)).then(cx.me().sent());
    }

    #[step(concurrency = 4)]
    async fn send(items: Vec<String>) -> std::io::Result<usize> {
        Ok(items.len()) // a real step sends them, with `step.key()` as the idempotency key
    }

    fn sent(&mut self, #[reply] count: usize) {
        self.last_sent = count;
    }

    pub fn last_sent(&self) -> usize {
        self.last_sent
    }
}

#[test]
fn batch_leaves_when_it_is_full_or_old() {
    super::app().test(async |app| {
        let batch = app.get::<Batch>("mails");
        for _ in 0..ITEMS_MAX + 3 {
            batch.add("x".repeat(1000)).await?;
        }
        app.settle().await;
        assert_eq!(batch.last_sent().await?, ITEMS_MAX);
        app.pass(2 * DELAY).await;
        assert_eq!(batch.last_sent().await?, 3);
        batch.add("x".repeat(BYTES_MAX)).await?;
        app.settle().await;
        assert_eq!(batch.last_sent().await?, 1);
        Ok(())
    });
}
