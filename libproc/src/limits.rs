//! Limits of a node that [`NodeBuilder`](crate::NodeBuilder) can change.

use std::time::Duration;

/// Time without any data from a peer after which the connection counts as broken.
const SILENCE: Duration = Duration::from_secs(15);
/// Minimum for this time. With less, ordinary scheduling delays would look like a broken
/// connection.
const SILENCE_MIN: Duration = Duration::from_millis(30);
/// Maximum bytes in a queue whose senders cannot wait. Takes any usual burst, and fits into the memory of a small
/// machine.
pub(crate) const BURST_BYTES: usize = 256 << 20;
/// Maximum bytes queued for a peer by a node that sheds load: about one second on a fast network.
const SHEDDING_PEER_BUFFER: usize = 16 << 20;
/// Minimum for this limit: one chunk of the outbox.
const PEER_BUFFER_MIN: usize = 64 << 10;
/// Maximum connections of a node, HTTP included. Each needs a file descriptor and some kilobytes.
const CONNECTIONS: usize = 16_384;
/// How long a thread polls its sockets after a read: a few round trips in a local network, and
/// about as long as waking the thread takes.
const STAY_AWAKE: Duration = Duration::from_micros(50);
/// Maximum for this time. Beyond it, waking the thread is cheaper.
const STAY_AWAKE_MAX: Duration = Duration::from_millis(1);

/// Maximum time that an ask waits for a process on another node. Longer than the computations that
/// programs wait for, and bounds how long a process that hangs can keep others waiting.
const ASK: Duration = Duration::from_secs(3600);

#[derive(Debug, Clone)]
pub(crate) struct Limits {
    pub(crate) silence: Duration,
    /// `None`: the default of [`Limits::peer_buffer`].
    peer_buffer: Option<usize>,
    /// True if queues are short, and dropped messages are expected.
    pub(crate) sheds_load: bool,
    pub(crate) connections: usize,
    pub(crate) stay_awake: Duration,
    pub(crate) ask: Duration,
    /// True if peers may send the frame `Many`.
    pub(crate) many: bool,
    /// True if peers may send [calls](crate::calls).
    pub(crate) calls: bool,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            silence: SILENCE,
            peer_buffer: None,
            sheds_load: false,
            connections: CONNECTIONS,
            stay_awake: STAY_AWAKE,
            ask: ASK,
            many: true,
            calls: false,
        }
    }
}

impl Limits {
    /// Returns the maximum bytes queued for one peer.
    pub(crate) fn peer_buffer(&self) -> usize {
        let default = if self.sheds_load { SHEDDING_PEER_BUFFER } else { BURST_BYTES };
        self.peer_buffer.unwrap_or(default)
    }

    /// Returns the bytes up to which a blocking mailbox accepts messages beyond its capacity.
    pub(crate) fn burst_bytes(&self) -> usize {
        if self.sheds_load { 0 } else { BURST_BYTES }
    }
}

impl crate::NodeBuilder {
    /// Time without any data from a peer after which the connection counts as broken (default: 15
    /// s, minimum: 30 ms). A heartbeat is sent after a third of it.
    #[must_use]
    pub fn silence(mut self, silence: Duration) -> Self {
        self.limits.silence = silence.max(SILENCE_MIN);
        self
    }

    /// Maximum bytes queued for one peer (default: 256 MiB, minimum: 64 KiB).
    ///
    /// Beyond this limit, a `tell` to the peer is [dropped](crate::guide::semantics#full-queues), and an `ask` fails
    /// with [`Busy`](crate::AskError::Busy). A [`send`](crate::Node::send) waits while half of it is used, or 8 MiB, so
    /// that others find room. Answers, links, exits, errors and heartbeats are always sent.
    #[must_use]
    pub fn peer_buffer(mut self, bytes: usize) -> Self {
        self.limits.peer_buffer = Some(bytes.max(PEER_BUFFER_MIN));
        self
    }

    /// Keeps queues short, for a server whose memory must not depend on its slowest client, and whose protocol recovers
    /// from lost messages.
    ///
    /// A mailbox then holds only [`CAPACITY`](crate::Process::CAPACITY) messages, the default of
    /// [`peer_buffer`](Self::peer_buffer) is 16 MiB, and nothing is queued for a process whose node has asked for a
    /// pause. A dropped `tell` is logged as a warning, and does not make [`run`](crate::run) fail.
    #[must_use]
    pub fn shed_load(mut self) -> Self {
        self.limits.sheds_load = true;
        self
    }

    /// Maximum number of connections, HTTP included (default: 16,384). Further ones are closed
    /// immediately and counted.
    #[must_use]
    pub fn connections(mut self, most: usize) -> Self {
        self.limits.connections = most;
        self
    }

    /// How long a thread polls its sockets after a read before it sleeps (default: 50 µs, maximum:
    /// 1 ms, zero: no polling).
    ///
    /// Waking a thread takes longer than a reply on a fast network, so polling saves most of a
    /// round trip. It is suspended while nothing arrives, and never used in a simulation or when
    /// all cores are busy.
    #[must_use]
    pub fn stay_awake(mut self, time: Duration) -> Self {
        self.limits.stay_awake = time.min(STAY_AWAKE_MAX);
        self
    }

    /// Maximum time that an ask without its own limit waits for a process on another node (default:
    /// one hour). It then fails with [`Timeout`](crate::AskError::Timeout), up to 2 % later, or one
    /// heartbeat.
    ///
    /// An ask fails earlier if the process exits or its node is lost. Use
    /// [`ask_within`](crate::Node::ask_within) to set the limit of a single ask.
    #[must_use]
    pub fn ask_limit(mut self, limit: Duration) -> Self {
        self.limits.ask = limit;
        self
    }

    /// Accepts the calls of the crate `actors`. Their senders decide how much memory they take here, so only nodes that
    /// trust all their peers do.
    #[doc(hidden)]
    #[must_use]
    pub fn accept_calls(mut self) -> Self {
        self.limits.calls = true;
        self
    }

    /// Greets peers like a node of an earlier release, which does not know the frame `Many`. For tests.
    #[cfg(feature = "sim")]
    #[doc(hidden)]
    #[must_use]
    pub fn without_many(mut self) -> Self {
        self.limits.many = false;
        self
    }
}
