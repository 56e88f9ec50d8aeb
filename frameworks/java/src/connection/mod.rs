//! The connection of a driver to its master or agent: consecutive subscriptions, and the calls that
//! belong to them.
//!
//! Events are moved to the driver's mailbox immediately, even if the program is slow, because the
//! master disconnects clients that do not read.

mod route;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use bytes::Bytes;
use rand::Rng as _;
use sdk::http::{Caller, Ended, Opened, Records};
use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc};
use tokio::task::AbortHandle;

pub(crate) use self::route::Route;
use crate::driver::{Input, Mailbox};
use crate::wire::scheduler::heartbeat_interval;

/// Number of missed heartbeats after which a stream is closed.
const HEARTBEATS_MISSED: u32 = 5;
/// Minimum time without events before a stream is closed.
const SILENCE_MIN: Duration = Duration::from_secs(5);
/// Maximum number of queued events before the stream is closed.
const EVENTS_MAX: usize = 1 << 20;
/// Maximum time for the last calls of a driver that ends.
const LEAVE: Duration = Duration::from_secs(10);

/// A call to send, and the channel that is notified of the response.
struct Posting {
    call: Bytes,
    answered: Option<Sender<()>>,
}

/// An active subscription, or one being established.
struct Subscription {
    calls: mpsc::UnboundedSender<Posting>,
    task: AbortHandle,
    /// Closed when the subscription's task has ended.
    ended: Receiver<()>,
}

/// The connection of one driver.
pub(crate) struct Connection<A> {
    network: &'static Handle,
    mailbox: Arc<Mailbox<A>>,
    route: Arc<Mutex<Route>>,
    subscription: Option<Subscription>,
}

impl<A: Send + 'static> Connection<A> {
    pub(crate) fn new(
        network: &'static Handle,
        mailbox: Arc<Mailbox<A>>,
        route: Route,
    ) -> Connection<A> {
        Connection { network, mailbox, route: Arc::new(Mutex::new(route)), subscription: None }
    }

    /// Notifies the driver when the master or agent can be reached.
    pub(crate) fn reach(&mut self, pause_max: Duration) {
        let (route, mailbox) = (self.route.clone(), self.mailbox.clone());
        self.network.spawn(async move {
            let mut pause_max = pause_max;
            loop {
                pause(pause_max).await;
                let endpoint = route.lock().await.find().await;
                match endpoint.probe().await {
                    Ok(()) => return mailbox.tell(Input::Reached),
                    Err(error) => tracing::debug!(%endpoint, error, "cannot be reached"),
                }
                pause_max = Duration::from_secs(2);
            }
        });
    }

    /// Subscribes after a random delay.
    pub(crate) fn subscribe(&mut self, call: Bytes, pause_max: Duration) {
        self.close();
        let (calls, waiting) = mpsc::unbounded_channel();
        let (ending, ended) = channel::<()>();
        let (route, mailbox) = (self.route.clone(), self.mailbox.clone());
        let task = self.network.spawn(async move {
            pause(pause_max).await;
            subscription(route, call, waiting, &mailbox).await;
            drop(ending);
        });
        self.subscription = Some(Subscription { calls, task: task.abort_handle(), ended });
    }

    /// Sends a call after the preceding ones. Dropped if there is no subscription.
    pub(crate) fn call(&self, call: Bytes, answered: Option<Sender<()>>) {
        if let Some(on) = &self.subscription {
            // An error means that the subscription has ended, which the driver is notified of.
            let _ = on.calls.send(Posting { call, answered });
        }
    }

    /// Waits up to [`LEAVE`] until all calls have been answered, and closes the connection.
    pub(crate) fn leave(&mut self) {
        if let Some(Subscription { calls, task, ended }) = self.subscription.take() {
            drop(calls);
            if ended.recv_timeout(LEAVE) == Err(std::sync::mpsc::RecvTimeoutError::Timeout) {
                tracing::warn!("the last calls were not answered within 10 s");
            }
            task.abort();
        }
    }

    /// Closes the connection if there is one.
    pub(crate) fn close(&mut self) {
        if let Some(on) = self.subscription.take() {
            on.task.abort();
        }
    }
}

impl<A> Drop for Connection<A> {
    fn drop(&mut self) {
        if let Some(on) = self.subscription.take() {
            on.task.abort();
        }
    }
}

/// Waits for a random time, so that the frameworks of a failed master do not reconnect all at once.
async fn pause(max: Duration) {
    if !max.is_zero() {
        let time = rand::rng().random_range(Duration::ZERO..max);
        tokio::time::sleep(time).await;
    }
}

/// Runs one subscription until it has ended and all its calls have been answered.
async fn subscription<A>(
    route: Arc<Mutex<Route>>,
    call: Bytes,
    calls: mpsc::UnboundedReceiver<Posting>,
    mailbox: &Mailbox<A>,
) {
    let mut route = route.lock().await;
    let endpoint = route.find().await;
    let Opened { records, caller, .. } = match endpoint.subscribe(call).await {
        Ok(opened) => opened,
        Err(ended) => {
            route.miss();
            return mailbox.tell(Input::Ended(ended));
        }
    };
    let calling = make_calls(caller, calls);
    tokio::pin!(calling);
    let (ended, called) = tokio::select! {
        ended = read(records, mailbox) => (ended, false),
        () = route.moved() => (Ended::Lost("another master leads".to_owned()), false),
        called = &mut calling => match called {
            Ok(()) => return, // the driver was stopped
            Err(error) => (Ended::Lost(error), true),
        },
    };
    route.miss();
    drop(route);
    mailbox.tell(Input::Ended(ended));
    if !called {
        // After a teardown, the master closes the stream before it answers the call.
        let _ = calling.await;
    }
}

/// Moves events into the mailbox until the stream ends.
async fn read<A>(mut records: Records, mailbox: &Mailbox<A>) -> Ended {
    loop {
        let record = match records.next().await {
            Ok(record) => record,
            Err(ended) => return ended,
        };
        if let Some(interval) = heartbeat_interval(&record) {
            let silence = interval.saturating_mul(HEARTBEATS_MISSED);
            records.set_silence_max(silence.max(SILENCE_MIN));
        }
        mailbox.tell(Input::Heard(record));
        if mailbox.len() > EVENTS_MAX {
            return Ended::Lost("the program does not process its events".to_owned());
        }
    }
}

/// Sends calls one after the other until the channel closes.
async fn make_calls(
    mut caller: Caller,
    mut calls: mpsc::UnboundedReceiver<Posting>,
) -> Result<(), String> {
    while let Some(Posting { call, answered }) = calls.recv().await {
        if let Some(reason) = caller.call(call).await? {
            tracing::warn!(reason, "the master or agent rejected a call");
        }
        if let Some(answered) = answered {
            let _ = answered.send(()); // an error means that the caller stopped waiting
        }
    }
    Ok(())
}
