//! The measurements between two nodes.

use std::time::Duration;

/// A measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Case {
    /// Name on the command line and in reports.
    pub name: &'static str,
    /// Name of one operation.
    pub of: &'static str,
    /// Kind of measurement.
    pub kind: Kind,
    /// Payload of each message in bytes. Responses have the same size.
    pub bytes: usize,
    /// Number of operations.
    pub count: u64,
}

/// The kind of a measurement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// One-way messages to several processes in turn.
    OneWay {
        /// Number of processes.
        targets: usize,
    },
    /// One-way messages from several processes, each to a process of its own.
    Senders {
        /// Number of sending processes.
        senders: usize,
    },
    /// One-way messages from one process, each to one process on every server.
    FanOut {
        /// Number of servers.
        servers: usize,
    },
    /// One stream of items, each with the payload.
    Stream,
    /// Requests with responses.
    Ask {
        /// Number of concurrent requests.
        in_flight: u64,
    },
    /// Requests, one at a time, to a process next to busy ones, whose messages take 200 us each.
    BesideBusy {
        /// Number of busy processes.
        busy: usize,
    },
    /// Requests at a fixed rate, without waiting for responses.
    Paced {
        /// Requests per second.
        per_second: u64,
    },
}

/// Number of receiving processes in the case with many.
pub(super) const TARGETS: usize = 1000;
/// Number of sending processes in the case with many.
const SENDERS: usize = 16;
/// Number of servers in the case with many.
const SERVERS: usize = 4;
/// CPU time per message of a busy process.
pub(super) const LABOUR: Duration = Duration::from_micros(200);
/// Messages to busy processes per request to their neighbour, so that they are busy until the end.
pub(super) const LABOUR_EACH: u64 = 20;
/// Number of concurrent requests in the case with many.
const IN_FLIGHT: u64 = 100;
/// Duration of the load at a fixed rate, in seconds per round.
const PACED_SECONDS: u64 = 2;
/// Default payload in bytes.
const USUAL: usize = 100;

const fn one_way(name: &'static str, bytes: usize, count: u64, targets: usize) -> Case {
    let kind = Kind::OneWay { targets };
    let of = "message";
    Case { name, of, kind, bytes, count }
}

const fn ask(name: &'static str, of: &'static str, count: u64, in_flight: u64) -> Case {
    let kind = Kind::Ask { in_flight };
    let bytes = USUAL;
    Case { name, of, kind, bytes, count }
}

const fn beside_busy(name: &'static str, busy: usize) -> Case {
    Case { name, of: "ask", kind: Kind::BesideBusy { busy }, bytes: USUAL, count: 1000 }
}

/// All cases except the one with a fixed rate.
pub const CASES: [Case; 13] = [
    one_way("one-way-0", 0, 2_000_000, 1),
    one_way("one-way-100", USUAL, 2_000_000, 1),
    one_way("one-way-1024", 1024, 500_000, 1),
    one_way("one-way-65536", 65_536, 50_000, 1),
    one_way("one-way-1048576", 1 << 20, 2_000, 1),
    one_way("one-way-many", USUAL, 2_000_000, TARGETS),
    Case { kind: Kind::Senders { senders: SENDERS }, ..one_way("senders-16", USUAL, 2_000_000, 1) },
    Case { kind: Kind::FanOut { servers: SERVERS }, ..one_way("fan-out-4", USUAL, 500_000, 1) },
    Case { name: "stream-100", of: "item", kind: Kind::Stream, bytes: USUAL, count: 2_000_000 },
    ask("round-trip", "round trip", 20_000, 1),
    ask("ask-100", "ask", 500_000, IN_FLIGHT),
    beside_busy("beside-busy", 1),
    beside_busy("beside-100-busy", 100),
];

/// The cases whose names leave the size to `--bytes`.
pub(super) const UNSIZED: [Case; 2] = [
    one_way("one-way", USUAL, 2_000_000, 1),
    Case { name: "stream", of: "item", kind: Kind::Stream, bytes: USUAL, count: 2_000_000 },
];

impl Case {
    /// Returns the case with a fixed rate.
    #[must_use]
    pub fn paced(per_second: u64) -> Case {
        Case {
            name: "paced",
            of: "from when due",
            kind: Kind::Paced { per_second },
            bytes: USUAL,
            count: per_second * PACED_SECONDS,
        }
    }

    /// Returns the number of servers that the case needs.
    #[must_use]
    pub fn servers(self) -> usize {
        match self.kind {
            Kind::FanOut { servers } => servers,
            _ => 1,
        }
    }

    /// Returns the case with its number of operations multiplied by `scale`.
    #[must_use]
    pub fn scaled(self, scale: f64) -> Case {
        let count = ((self.count as f64 * scale) as u64).max(1);
        Case { count, ..self }
    }
}
