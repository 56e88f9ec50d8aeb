//! Nodes on every kind of tokio runtime, used from every kind of task.

use std::pin::pin;
use std::sync::Arc;
use std::task::{self, Poll, Wake};
use std::thread::{self, Thread};
use std::time::Duration;

use libproc::prelude::*;

#[derive(Default)]
struct Counter {
    total: u64,
}

process! {
    /// Messages to a counter.
    protocol Counting for Counter {
        fn Add(&mut self, by: u64) -> u64 { self.total += by; self.total }
    }
}

fn is_send<T: Send>(future: T) -> T {
    future
}

/// Sends, asks, spawns, links and stops from tasks and threads that no node knows.
async fn use_from_everywhere() -> std::io::Result<()> {
    let (here, there) = (Node::bind("127.0.0.1:0").await?, Node::bind("127.0.0.1:0").await?);
    let counter = there.spawn("counter", Counter::default());

    let (node, to) = (here.clone(), counter.clone());
    let first = is_send(async move { node.ask(&to, Add { by: 1 }).await });
    assert_eq!(tokio::spawn(first).await?, Ok(1));

    let (node, to) = (here.clone(), counter.clone());
    let runtime = tokio::runtime::Handle::current();
    let blocking = move || {
        let asked = node.ask_within(&to, Add { by: 1 }, Duration::from_secs(20));
        runtime.block_on(asked)
    };
    assert_eq!(tokio::task::spawn_blocking(blocking).await?, Ok(2));

    let (node, to) = (here.clone(), counter.clone());
    let sent = is_send(async move { node.send(&to, Add { by: 1 }).await });
    assert_eq!(tokio::spawn(sent).await?, Ok(()));
    assert_eq!(here.ask(&counter, Add { by: 1 }).await?, 4);

    let (node, owner) = (here.clone(), there.clone());
    let spawned = is_send(async move {
        let second = owner.spawn("second", Counter::default());
        let exit = node.exit_of(second.upid());
        let answer = node.ask(&second, Add { by: 5 }).await;
        owner.terminate(second.upid());
        (answer, exit.await)
    });
    assert_eq!(tokio::spawn(spawned).await?, (Ok(5), ExitReason::Stopped));

    let stopped = is_send(async move {
        there.shutdown().await;
        here.shutdown().await;
    });
    Ok(tokio::spawn(stopped).await?)
}

/// Like `use_from_everywhere`, in a task that is outside of any `LocalSet`.
async fn spawned() -> std::io::Result<()> {
    tokio::spawn(is_send(use_from_everywhere())).await?
}

#[test]
fn nodes_work_inside_run() {
    libproc::run(use_from_everywhere()).expect("every answer is as expected");
    libproc::run(spawned()).expect("every answer is as expected");
}

#[test]
fn nodes_work_inside_run_alone() {
    libproc::run_alone(use_from_everywhere()).expect("every answer is as expected");
    libproc::run_alone(spawned()).expect("every answer is as expected");
}

#[test]
fn nodes_work_inside_plain_tokio_runtimes() {
    use tokio::runtime::Builder;
    for mut runtime in [Builder::new_multi_thread(), Builder::new_current_thread()] {
        let runtime = runtime.enable_all().build().expect("a runtime starts");
        runtime.block_on(use_from_everywhere()).expect("every answer is as expected");
        runtime.block_on(spawned()).expect("every answer is as expected");
    }
}

#[test]
fn node_without_local_set_on_paused_clock_is_refused() {
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    let runtime = runtime.enable_all().start_paused(true).build();
    let runtime = runtime.expect("a runtime starts");
    let refused = runtime.block_on(Node::bind("127.0.0.1:0"));
    let error = refused.map(|node| node.address()).expect_err("no `LocalSet`");
    assert!(error.to_string().contains("run_paused"), "{error}");
}

#[test]
fn port_is_free_after_shutdown() {
    let ran = libproc::run(async {
        let peer = Node::bind("127.0.0.1:0").await?;
        peer.cluster([])?;
        let mut address = "127.0.0.1:0".to_owned();
        for _ in 0..5 {
            let node = Node::bind(&address).await?;
            address = node.address().to_string();
            node.cluster([peer.address()])?;
            node.members_when(|members| members.len() == 2).await;
            node.shutdown().await;
        }
        peer.shutdown().await;
        Ok(())
    });
    ran.expect("the port is free each time");
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

/// Polls a future on a thread without a runtime, as other executors do.
fn wait_for<T>(future: impl Future<Output = T>) -> T {
    let waker = Arc::new(Unpark(thread::current())).into();
    let (mut cx, mut future) = (task::Context::from_waker(&waker), pin!(future));
    loop {
        match future.as_mut().poll(&mut cx) {
            Poll::Ready(output) => return output,
            Poll::Pending => thread::park(),
        }
    }
}

/// Uses two nodes from a thread without a runtime, and stops the first one.
fn use_from_thread(here: &Node, counter: &Pid<Counting>, drains: bool) {
    let minute = Duration::from_secs(60);
    assert_eq!(wait_for(here.ask_within(counter, Add { by: 1 }, minute)), Ok(1));
    assert_eq!(wait_for(here.deliver(counter, Add { by: 1 })), Ok(()));
    assert_eq!(wait_for(here.send(counter, Add { by: 1 })), Ok(()));
    assert_eq!(wait_for(here.members_when(|members| members.len() == 2)).len(), 2);
    let found = wait_for(here.lookup::<Counting>(counter.address(), "counter"));
    assert_eq!(found.as_ref(), Ok(counter));
    let near = here.spawn("near", Counter::default());
    let exit = here.exit_of(near.upid());
    here.terminate(near.upid());
    assert_eq!(wait_for(exit), ExitReason::Stopped);
    wait_for(here.leave_cluster());
    match drains {
        true => wait_for(here.drain(minute)),
        false => wait_for(here.shutdown()),
    }
    assert_eq!(wait_for(here.ask(&near, Add { by: 1 })), Err(AskError::NoProcess));
}

#[test]
fn thread_without_runtime_uses_and_stops_a_node() {
    let ran = libproc::run(async {
        for drains in [false, true] {
            let (here, there) =
                (Node::bind("127.0.0.1:0").await?, Node::bind("127.0.0.1:0").await?);
            here.cluster([])?;
            there.cluster([here.address()])?;
            let counter = there.spawn("counter", Counter::default());
            let (tell, told) = tokio::sync::oneshot::channel();
            thread::spawn(move || {
                use_from_thread(&here, &counter, drains);
                let _ = tell.send(()); // the test may have failed
            });
            assert_eq!(told.await, Ok(()), "the thread has panicked");
            there.shutdown().await;
        }
        Ok(())
    });
    ran.expect("a port is free");
}
