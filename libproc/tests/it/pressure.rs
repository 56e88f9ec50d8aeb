//! Overload: all queues stay bounded, and control frames are not delayed.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use crate::common::*;
use libproc::prelude::*;
use libproc::{DeadReason, Overflow};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::sync::oneshot;

/// Outbox limit in these tests, in bytes.
const BUFFER: usize = 256 << 10;
/// Window of a connection, and bytes held back before the peer is asked to pause, as in
/// libproc/WIRE.md.
const WINDOW: u64 = 8 << 20;
const PAUSE: u64 = 24 << 20;
/// Mailbox capacity of a slow process.
const CAPACITY: u32 = 16;
const LETTER: usize = 1 << 10;
/// More messages than fit in all queues together.
const LETTERS: u64 = 60_000;

protocol! {
    /// Messages to a slow process.
    protocol Loading {
        message Load { number: u64, #[serde(with = "serde_bytes")] bytes: Vec<u8> };
        message Handled {} -> (u64, u64, u64);
    }
}

/// Number of messages sent so far, or the highest number after the last one.
type Sent = Arc<AtomicU64>;

macro_rules! slow_process {
    ($name:ident, $overflow:expr) => {
        /// Handles one message while ten are sent. Remembers their number, the last one, and the
        /// maximum bytes that its node held back.
        struct $name(u64, u64, u64, Sent);

        impl $name {
            fn new(sent: Sent) -> $name {
                $name(0, 0, 0, sent)
            }
        }

        impl Actor for $name {
            type Context = Context<Self>;
        }

        impl Process for $name {
            type Protocol = Loading;
            const CAPACITY: u32 = CAPACITY;
            const OVERFLOW: Overflow = $overflow;
        }

        impl Handler<Load> for $name {
            type Result = ();
            fn handle(&mut self, Load { number, .. }: Load, ctx: &mut Context<Self>) {
                (self.0, self.1) = (self.0 + 1, number);
                while self.3.load(Relaxed) < 10 * self.0 {
                    thread::yield_now();
                }
                let held = ctx.node().backlogs().into_iter().map(|log| log.held_bytes);
                self.2 = held.fold(self.2, u64::max);
            }
        }

        impl Handler<Handled> for $name {
            type Result = Reply<(u64, u64, u64)>;
            fn handle(&mut self, _: Handled, _: &mut Context<Self>) -> Self::Result {
                Reply((self.0, self.1, self.2))
            }
        }
    };
}

slow_process!(Rejecting, Overflow::Reject);
slow_process!(Dropping, Overflow::DropOldest);
slow_process!(Blocking, Overflow::Block);
slow_process!(Growing, Overflow::Grow);

/// The result of an overload test.
#[derive(Debug)]
struct Outcome {
    handled: u64,
    last: u64,
    /// The last message accepted by the sending node.
    last_sent: u64,
    busy: u64,
    full: u64,
    /// Maximum bytes queued for sending, and held back at the receiver.
    unsent: u64,
    held: u64,
}

/// Runs `spawn` on a node with its own thread until the sender is dropped. Returns the number of
/// dead letters caused by full mailboxes.
fn elsewhere(
    spawn: impl FnOnce(&Node) -> Pid<Loading> + Send + 'static,
) -> (Pid<Loading>, mpsc::Receiver<u64>, oneshot::Sender<()>) {
    let (started, pid) = mpsc::channel();
    let (ended, ending) = mpsc::channel();
    let (end, wait) = oneshot::channel::<()>();
    thread::spawn(move || {
        alone(async move {
            let there = node().await;
            started.send(spawn(&there)).expect("the test waits");
            assert!(wait.await.is_err(), "it is only dropped");
            let full = dead(&there, DeadReason::MailboxFull);
            ended.send(full).expect("the test waits");
            there.shutdown().await;
        });
    });
    (pid.recv().expect("it starts"), ending, end)
}

/// Sends far more messages than a slow process can handle, without waiting.
fn overload(spawn: impl FnOnce(&Node, Sent) -> Pid<Loading> + Send + 'static) -> Outcome {
    let sent = Sent::default();
    let seen = sent.clone();
    let (pid, ending, end) = elsewhere(|node| spawn(node, seen));
    let outcome = mpsc::channel();
    alone(async {
        let here = Node::builder().shed_load().peer_buffer(BUFFER).bind("127.0.0.1:0");
        let here = here.await.expect("a port is free");
        assert_eq!(here.ask(&pid, Handled {}).await, Ok((0, 0, 0)));
        let (mut unsent, mut last_sent, mut busy) = (0, 0, 0);
        for number in 0..LETTERS {
            let bytes = vec![7; LETTER];
            here.tell(&pid, Load { number, bytes });
            unsent = unsent.max(unsent_of(&here));
            let refused = refused_by(&here);
            if refused == busy {
                last_sent = number;
            }
            busy = refused;
            sent.store(number + 1, Relaxed);
            if unsent_of(&here) > BUFFER as u64 / 2 {
                tokio::task::yield_now().await; // lets the node send
            }
        }
        sent.store(u64::MAX, Relaxed);
        let mut refused_there = 0;
        let (handled, last, held) = loop {
            // Rejected as busy by either node while earlier messages wait.
            let before = refused_by(&here);
            if let Ok(handled) = here.ask(&pid, Handled {}).await {
                break handled;
            }
            refused_there += u64::from(refused_by(&here) == before);
            tokio::time::sleep(Duration::from_millis(1)).await;
        };
        drop(end);
        let full = ending.recv().expect("it ends") - refused_there;
        let all = Outcome { handled, last, last_sent, busy, full, unsent, held };
        outcome.0.send(all).expect("it is received below");
        here.shutdown().await;
    });
    outcome.1.recv().expect("it was sent above")
}

/// Returns the number of messages that the sending node has refused, because its queue is full or
/// the peer has asked for a pause.
fn refused_by(node: &Node) -> u64 {
    dead(node, DeadReason::PeerBusy) + dead(node, DeadReason::MailboxFull)
}

fn unsent_of(node: &Node) -> u64 {
    let unsent = node.backlogs().into_iter().map(|log| log.unsent_bytes);
    unsent.sum()
}

/// Checks what must hold under every policy.
fn check(outcome: &Outcome) {
    let Outcome { handled, busy, full, unsent, held, .. } = *outcome;
    let letter = LETTER as u64 + 100;
    assert!(unsent <= BUFFER as u64 + letter, "{outcome:?}");
    assert!(held <= PAUSE + WINDOW + BUFFER as u64, "{outcome:?}");
    assert_eq!(handled + busy + full, LETTERS, "{outcome:?}");
}

#[test]
fn blocking_process_loses_no_accepted_message() {
    let outcome = overload(|node, sent| node.spawn("slow", Blocking::new(sent)));
    check(&outcome);
    assert_eq!(outcome.full, 0, "{outcome:?}");
    assert!(outcome.busy > 0 && outcome.held > 0, "{outcome:?}");
}

#[test]
fn rejecting_process_does_not_delay_senders() {
    let outcome = overload(|node, sent| node.spawn("slow", Rejecting::new(sent)));
    check(&outcome);
    assert!(outcome.full > 0 && outcome.held == 0, "{outcome:?}");
}

#[test]
fn process_that_drops_oldest_handles_newest() {
    let outcome = overload(|node, sent| node.spawn("slow", Dropping::new(sent)));
    check(&outcome);
    assert!(outcome.full > 0 && outcome.held == 0, "{outcome:?}");
    assert_eq!(outcome.last, outcome.last_sent, "{outcome:?}");
}

#[test]
fn growing_mailbox_leaves_other_queues_bounded() {
    let outcome = overload(|node, sent| node.spawn("slow", Growing::new(sent)));
    check(&outcome);
    assert!(outcome.full == 0 && outcome.held == 0, "{outcome:?}");
}

/// A process whose mailbox is always full.
struct Stuck;

impl Actor for Stuck {
    type Context = Context<Self>;
}

impl Process for Stuck {
    type Protocol = Listening;
    const CAPACITY: u32 = 0;
}

impl Handler<Total> for Stuck {
    type Result = ();
    fn handle(&mut self, _: Total, _: &mut Context<Self>) {}
}

impl Handler<Gone> for Stuck {
    type Result = ();
    fn handle(&mut self, _: Gone, _: &mut Context<Self>) {}
}

/// Silence limit in these tests.
const SILENCE: Duration = Duration::from_millis(90);

async fn attentive() -> Node {
    let node = Node::builder().silence(SILENCE).bind("127.0.0.1:0");
    node.await.expect("a port is free")
}

#[test]
fn full_mailbox_delays_neither_neighbours_nor_control_frames() {
    alone(async {
        let (here, there) = (attentive().await, attentive().await);
        let watcher = here.spawn("watcher", Counter::default());
        let mut listener = here.probe::<Listening>("listener");
        let stuck = there.spawn("stuck", Stuck);
        let counter = there.spawn("counter", Counter::default());
        let watch = |whom: &Upid| Watch { whom: whom.clone(), listener: listener.pid() };
        here.tell(&watcher, watch(stuck.upid()));
        assert_eq!(here.ask(&counter, Add { by: 1 }).await, Ok(1));
        here.tell(&stuck, Total { total: 1 });
        // Another process on the same connection is not delayed.
        assert_eq!(here.ask(&counter, Add { by: 1 }).await, Ok(2));
        tokio::time::sleep(4 * SILENCE).await;
        // Neither node timed out the other, and links are answered immediately.
        let absent = format!("absent@{}", there.address()).parse().expect("a valid address");
        here.tell(&watcher, watch(&absent));
        let gone = listener.expect::<Gone>().await;
        assert_eq!((gone.whom, gone.how.as_str()), (absent, "no such process"));
        // The waiting messages are dropped after the process has exited.
        there.terminate(stuck.upid());
        assert_eq!(listener.expect::<Gone>().await.how, "stopped");
        while dead(&there, DeadReason::NoProcess) < 1 {
            tokio::task::yield_now().await; // the message that waited for the process
        }
        here.shutdown().await;
        there.shutdown().await;
    });
}

/// Converts an address to text and back, which removes cached data.
trait AsText {
    fn as_text(&self) -> Self;
}

impl<P> AsText for Pid<P> {
    fn as_text(&self) -> Self {
        self.to_string().parse().expect("an address is a value")
    }
}

#[test]
fn failed_peer_is_detected_behind_full_mailbox() {
    alone(async {
        let there = Node::builder().shed_load().silence(SILENCE).bind("127.0.0.1:0");
        let there = there.await.expect("a port is free");
        there.spawn("stuck", Stuck);
        let mut peer = raw::greet(&there, raw::elsewhere(1), 1).await;
        let total = rmp_serde::to_vec_named(&Total { total: 1 }).expect("encoding succeeds");
        let says = [
            raw::frame(1, b"stuck"),
            raw::frame(3, b"Total"),
            raw::letter(0, 0, &total),
            raw::letter(0, 0, &total),
        ];
        peer.write_all(&says.concat()).await.expect("reading succeeds");
        assert!(raw::is_ended(&mut peer).await, "silence is noticed");
        while dead(&there, DeadReason::Disconnected) < 2 {
            tokio::task::yield_now().await;
        }
        assert_eq!(there.backlogs(), [], "nothing is left of it");
        there.shutdown().await;
    });
}

#[test]
fn peer_exceeding_window_is_disconnected() {
    alone(async {
        let (here, there) = (node().await, crate::common::shedding_node().await);
        there.spawn("stuck", Stuck);
        let counter = there.spawn("counter", Counter::default());
        let mut peer = raw::greet(&there, raw::elsewhere(1), 1).await;
        let known = [raw::frame(1, b"stuck"), raw::frame(3, b"Total")].concat();
        peer.write_all(&known).await.expect("reading succeeds");
        // {"total": 1, "x": 1 MiB}: the node treats it as a later version of the message.
        let total = b"\x82\xa5total\x01\xa1x\xc6\x00\x10\x00\x00";
        let letter = raw::letter(0, 0, &[&total[..], &[0; 1 << 20]].concat());
        let mut sent = 0;
        while peer.write_all(&letter).await.is_ok() {
            sent += letter.len();
            assert!(sent < 128 << 20, "it is cut off");
        }
        assert_eq!(here.ask(&counter.as_text(), Add { by: 1 }).await, Ok(1));
        here.shutdown().await;
        there.shutdown().await;
    });
}

/// The frames that ask a peer to send no messages to a process, and to continue.
const PAUSED: u8 = 17;
const RESUMED: u8 = 18;

#[test]
fn senders_wait_while_peer_pauses_a_process() {
    alone(async {
        let here = crate::common::shedding_node().await;
        let mut peer = raw::greet(&here, raw::elsewhere(1), 1).await;
        let counter: Pid<Counting> =
            format!("counter@{}", raw::elsewhere(1)).parse().expect("a valid address");
        let other: Pid<Counting> =
            format!("other@{}", raw::elsewhere(1)).parse().expect("a valid address");
        let pause = raw::frame(PAUSED, b"counter");
        peer.write_all(&pause).await.expect("reading succeeds");
        while here.ask_within(&counter, Greet {}, Duration::ZERO).await != Err(AskError::Busy) {
            tokio::task::yield_now().await;
        }
        let mut waiting = Vec::new();
        for _ in 0..3 {
            let mut sent = Box::pin(here.send(&counter, Greet {}));
            let early = tokio::time::timeout(Duration::ZERO, &mut sent).await;
            assert!(early.is_err(), "the process is paused");
            waiting.push(sent);
        }
        assert_eq!(here.send(&other, Greet {}).await, Ok(()));
        let resume = raw::frame(RESUMED, b"counter");
        peer.write_all(&resume).await.expect("reading succeeds");
        for sent in waiting {
            assert_eq!(sent.await, Ok(()));
        }
        here.shutdown().await;
    });
}

#[test]
fn waiting_sender_continues_after_acknowledgement() {
    alone(async {
        let here = Node::builder().peer_buffer(BUFFER).bind("127.0.0.1:0");
        let here = here.await.expect("a port is free");
        let mut peer = raw::greet(&here, raw::elsewhere(1), 1).await;
        let slow: Pid<Loading> =
            format!("slow@{}", raw::elsewhere(1)).parse().expect("a valid address");
        // Twice as much as the window and the queue take.
        let many = 2 * (WINDOW + BUFFER as u64) / LETTER as u64;
        let node = here.clone();
        let sent = tokio::task::spawn_local(async move {
            for number in 0..many {
                let bytes = vec![7; LETTER];
                let sent = node.send(&slow, Load { number, bytes }).await;
                assert_eq!(sent, Ok(()));
            }
        });
        let (mut received, mut bytes) = (0_u64, vec![0; 1 << 20]);
        while !sent.is_finished() {
            // When nothing more arrives, the window is closed and the sender waits for room.
            while let Ok(count) = tokio::time::timeout(SILENCE, peer.read(&mut bytes)).await {
                received += count.expect("the node is connected") as u64;
            }
            let consumed = raw::frame(15, &received.to_le_bytes());
            peer.write_all(&consumed).await.expect("reading succeeds");
        }
        sent.await.expect("the sender does not panic");
        here.shutdown().await;
    });
}

/// Counts the pages that it has produced.
struct Printer(usize);

libproc::process! { protocol Printing for Printer {
    fn Print(&mut self) -> libproc::Blob {
        self.0 += 1;
        vec![0; 1 << 20].into()
    }
    fn Printed(&mut self) -> usize { self.0 }
} }

#[test]
fn ask_that_fails_with_busy_was_not_handled() {
    alone(async {
        let (here, there) = (node().await, node().await);
        let printer = there.spawn("printer", Printer(0));
        let asks = Vec::from_iter((0..200).map(|_| here.ask(&printer, Print {})));
        let mut answered = 0;
        for ask in asks {
            match ask.await {
                Ok(_) => answered += 1,
                Err(error) => assert_eq!(error, AskError::Busy),
            }
            assert!(unsent_of(&there) < 20 << 20);
        }
        assert_eq!(here.ask(&printer, Printed {}).await, Ok(answered));
        here.shutdown().await;
        there.shutdown().await;
    });
}

#[test]
fn busy_from_an_earlier_release_is_trusted_only_for_a_receipt() {
    const ASK: u8 = 5;
    const REFUSED: u8 = 14;
    alone(async {
        let here = node().await;
        let mut peer = raw::greet(&here, raw::elsewhere(1), 1).await;
        let printer: Pid<Printing> =
            format!("printer@{}", raw::elsewhere(1)).parse().expect("a valid address");
        let (asked, delivered) = (here.ask(&printer, Print {}), here.deliver(&printer, Print {}));
        let mut refused = 0;
        while refused < 2 {
            let mut frame = vec![0; peer.read_u32_le().await.expect("a frame") as usize];
            peer.read_exact(&mut frame).await.expect("a whole frame");
            if frame[0] == ASK {
                let busy = raw::frame(REFUSED, &[&frame[11..19], b"\xa4Busy"].concat());
                peer.write_all(&busy).await.expect("the node reads");
                refused += 1;
            }
        }
        assert_eq!(
            (asked.await, delivered.await),
            (Err(AskError::Overloaded), Err(AskError::Busy))
        );
        here.shutdown().await;
    });
}
