//! Processes that are written with `#[actor]`, and their typed handles.

use std::time::Duration;

use libproc::AsyncContext;
use libproc::prelude::*;

/// Has neither `Debug` nor `PartialEq`, and is private.
#[derive(Clone, serde::Serialize, serde::Deserialize)]
struct Amount(u64);

struct Counter<T> {
    total: u64,
    waiting: Vec<Answer<u64>>,
    senders: Vec<Option<String>>,
    _label: T,
}

#[libproc::actor]
impl<T: Send + Unpin + 'static> Counter<T> {
    const CAPACITY: u32 = 100;

    fn new(label: T) -> Self {
        Counter { total: 0, waiting: Vec::new(), senders: Vec::new(), _label: label }
    }

    fn started(&mut self) {
        self.total = 100;
    }

    #[name("Increase")]
    fn add(&mut self, ctx: &mut Context<Self>, mut by: Amount) {
        self.senders.push(ctx.sender().map(|sender| sender.id().to_owned()));
        by.0 += self.total;
        self.total = by.0;
        self.waiting.drain(..).for_each(|answer| answer.send(by.0));
    }

    fn senders(&self) -> Vec<Option<String>> {
        self.senders.clone()
    }

    fn next_total(&mut self) -> Later<u64> {
        let (answer, later) = Later::new();
        self.waiting.push(answer);
        later
    }

    fn forward(&self, ctx: &mut Context<Self>, to: Pid<CounterProtocol>) {
        ctx.at(&to).add(Amount(1)).tell();
    }

    async fn give(
        &mut self,
        ctx: &AsyncContext<Self>,
        to: Pid<CounterProtocol>,
    ) -> Result<(), AskError> {
        ctx.at(&to).add(Amount(self.total)).await
    }
}

protocol! {
    /// The counter as a program of an earlier version knows it.
    protocol Earlier { message Increase { by: u64 }; }
}

#[test]
fn methods_are_called_from_nodes_and_from_handlers() {
    let tested = libproc::run_alone(async {
        let (here, there) = (Node::bind("127.0.0.1:0").await?, Node::bind("127.0.0.1:0").await?);
        let (first, second) =
            (here.spawn("first", Counter::new(())), there.spawn("second", Counter::new(0)));
        assert_eq!(<Counter<()> as Process>::CAPACITY, 100);

        let next = here.at(&second).next_total().into_future();
        here.ask(&Pid::<Earlier>::assume(second.upid().clone()), Increase { by: 5 }).await?;
        assert_eq!(next.await?, 105);

        here.at(&first).forward(second.clone()).tell();
        assert_eq!(here.at(&first).give(second.clone()).await?, Ok(()));
        let from_first = Some("first".to_owned());
        // The first message came from the node, and not from a process.
        assert_eq!(there.at(&second).senders().await?[1..], [from_first.clone(), from_first]);
        assert_eq!(here.at(&first).give(first.clone()).await?, Err(AskError::Deadlock));
        let unanswered = here.at(&first).next_total().within(Duration::from_millis(10));
        assert_eq!(unanswered.await, Err(AskError::Timeout));
        here.shutdown().await;
        there.shutdown().await;
        Ok(())
    });
    tested.expect("all calls are answered");
}
