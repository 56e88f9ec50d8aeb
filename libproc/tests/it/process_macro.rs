//! Processes written with `process!`.

use std::marker::PhantomData;
use std::time::Duration;

use crate::common::web::http;
use crate::common::{alone, dead, node};
use libproc::prelude::*;
use libproc::{DeadReason, Overflow};
use serde::{Deserialize, Serialize};

/// A type that actix does not accept as the result of a handler.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Stats {
    total: u64,
    started: bool,
}

#[derive(Default)]
struct Counter {
    total: u64,
    started: bool,
    waiting: Vec<Answer<Vec<Option<u64>>>>,
}

process! {
    /// Messages to a counter.
    protocol Counting for Counter with ctx {
        started(&mut self) { self.started = ctx.upid().id() == "counter" }
        /// Adds `by`, `times` times.
        fn Add(&mut self, by: u64, #[serde(default)] times: u64) -> u64 {
            if by == 0 {
                return self.total;
            }
            self.total += by * times;
            self.total
        }
        fn Parse(&mut self, text: String) -> Result<u64, String> {
            let number: u64 = text.parse().map_err(|_| text)?;
            Ok(number)
        }
        fn Read(&mut self) -> Stats { Stats { total: self.total, started: self.started } }
        fn Wait(&mut self) -> Vec<Option<u64>> as answer {
            self.waiting.push(answer);
            ctx.delay(Duration::from_millis(1), Ring {});
        }
        fn Ring(&mut self) {
            for answer in self.waiting.drain(..) {
                answer.send(vec![Some(self.total), None]);
            }
        }
    }
}

#[test]
fn process_macro_declares_messages_and_handlers() {
    alone(async {
        let node = node().await;
        let counter = node.spawn("counter", Counter::default());
        assert_eq!(node.ask(&counter, Add { by: 2, times: 3 }).await, Ok(6));
        assert_eq!(node.ask(&counter, Add { by: 0, times: 3 }).await, Ok(6));
        let parse = |text: &str| Parse { text: text.to_owned() };
        assert_eq!(node.ask(&counter, parse("7")).await, Ok(Ok(7)));
        let invalid = Ok(Err("x".to_owned()));
        assert_eq!(node.ask(&counter, parse("x")).await, invalid);
        let stats = Stats { total: 6, started: true };
        assert_eq!(node.ask(&counter, Read {}).await, Ok(stats));
        assert_eq!(node.ask(&counter, Wait {}).await, Ok(vec![Some(6), None]));
        node.shutdown().await;
    });
}

trait Storage {
    fn put(&mut self, text: String) -> usize;
    fn count(&self) -> usize;
}

impl Storage for Vec<String> {
    fn put(&mut self, text: String) -> usize {
        self.push(text);
        self.len()
    }
    fn count(&self) -> usize {
        self.len()
    }
}

/// A process with type parameters.
struct Archive<S, C> {
    storage: S,
    _codec: PhantomData<C>,
}

process! {
    protocol Archiving for Archive<S: Storage + Default, C> with ctx {
        const CAPACITY: u32 = 2;
        const OVERFLOW: Overflow = Overflow::Reject;
        routes(routes) { routes.get("texts", |archive, _, _| http::Response::text(archive.storage.count())); }
        started(&mut self) { self.storage.put(ctx.upid().id().to_owned()); }
        fn Store(&mut self, text: String) -> usize { self.storage.put(text) }
        async fn Clear(&mut self) {
            tokio::task::yield_now().await;
            self.storage = S::default();
        }
        fn StoreLater(&mut self, text: String) -> usize as answer { answer.send(self.storage.put(text)) }
    }
}

#[test]
fn process_can_have_type_parameters() {
    alone(async {
        let node = node().await;
        let empty = Archive { storage: Vec::new(), _codec: PhantomData::<u8> };
        let archive = node.spawn("archive", empty);
        let text = "text".to_owned();
        assert_eq!(node.ask(&archive, Store { text: text.clone() }).await, Ok(2));
        assert!(http(&node, "GET /archive/texts").await.ends_with("\r\n\r\n2"));
        assert_eq!(node.ask(&archive, Clear {}).await, Ok(()));
        assert_eq!(node.ask(&archive, StoreLater { text }).await, Ok(1));
        (0..3).for_each(|_| node.tell(&archive, Clear {}));
        assert_eq!(dead(&node, DeadReason::MailboxFull), 1);
        node.shutdown().await;
    });
}
