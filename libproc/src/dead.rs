//! Dead letters: messages that could not be delivered. They are counted by reason and can be
//! subscribed to.

use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::envelope::Sender;
use crate::node::Node;
use crate::pid::{Pid, Upid};
use crate::protocol::Wire;

/// Maximum number of subscribers per node.
const SUBSCRIBERS_MAX: usize = 16;
/// Minimum time between two log messages about dead letters with the same reason, in seconds. The
/// others are only counted.
const LOG_EVERY_S: u64 = 60;

crate::protocol! {
    /// Messages to a subscriber of [dead letters](Node::report_dead_letters).
    pub protocol DeadLetterOffice {
        /// A message named `message` could not be delivered to `to`. `from` is `None` if it was
        /// sent from outside any process.
        message DeadLetter {
            reason: DeadReason,
            to: Upid,
            from: Option<Upid>,
            message: String,
        };
    }
}

/// Why a message could not be delivered.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub enum DeadReason {
    /// There is no process at the address, or it exited before it handled the message.
    NoProcess,
    /// The mailbox was full.
    MailboxFull,
    /// Too many bytes are already queued for the node.
    PeerBusy,
    /// The node could not be reached.
    Unreachable,
    /// The process does not accept this message.
    NotAccepted,
    /// The message could not be encoded or decoded.
    Undecodable,
    /// The message exceeds the maximum size of 16 MiB.
    TooLarge,
    /// The connection was lost while the message was waiting, either to be sent or for room in the
    /// mailbox.
    Disconnected,
}

impl fmt::Display for DeadReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            DeadReason::NoProcess => "there is no process at this address",
            DeadReason::MailboxFull => "the mailbox of the process is full",
            DeadReason::PeerBusy => "too many bytes are queued for the node",
            DeadReason::Unreachable => "the node cannot be reached",
            DeadReason::NotAccepted => "the process does not accept this message",
            DeadReason::Undecodable => {
                "the message cannot be encoded or decoded; the nodes may have incompatible versions of it"
            }
            DeadReason::TooLarge => "the message exceeds the maximum size of 16 MiB",
            DeadReason::Disconnected => "the connection was lost",
        })
    }
}

const REASONS: [DeadReason; 8] = [
    DeadReason::NoProcess,
    DeadReason::MailboxFull,
    DeadReason::PeerBusy,
    DeadReason::Unreachable,
    DeadReason::NotAccepted,
    DeadReason::Undecodable,
    DeadReason::TooLarge,
    DeadReason::Disconnected,
];

/// Limits a log message to one per minute. Contains the node's uptime, in seconds, at which the next one is due.
#[derive(Default)]
pub(crate) struct LogInterval(AtomicU64);

impl LogInterval {
    /// Returns true if the message must be logged at this uptime of the node.
    pub(crate) fn is_due(&self, uptime_s: u64) -> bool {
        let due = self.0.load(Relaxed);
        let next = uptime_s + LOG_EVERY_S;
        uptime_s >= due && self.0.compare_exchange(due, next, Relaxed, Relaxed).is_ok()
    }
}

/// The dead letters of a node, counted by reason, and their subscribers.
#[derive(Default)]
pub(crate) struct DeadLetters {
    counts: [AtomicU64; REASONS.len()],
    intervals: [LogInterval; REASONS.len()],
    subscribers: Mutex<Vec<Pid<DeadLetterOffice>>>,
    reported: AtomicBool,
}

impl DeadLetters {
    pub(crate) fn add(&self, reason: DeadReason, count: u64) {
        self.counts[reason as usize].fetch_add(count, Relaxed);
    }

    /// Returns true if a dead letter must be logged at this uptime of the node.
    fn is_log_due(&self, reason: DeadReason, uptime_s: u64) -> bool {
        self.intervals[reason as usize].is_due(uptime_s)
    }

    pub(crate) fn count(&self, reason: DeadReason) -> u64 {
        self.counts[reason as usize].load(Relaxed)
    }

    pub(crate) fn by_reason(&self) -> impl Iterator<Item = (DeadReason, u64)> {
        REASONS.iter().map(|&reason| (reason, self.count(reason)))
    }
}

/// # Dead letters
/// Find out which messages could not be delivered.
impl Node {
    /// Returns the number of dead letters by reason.
    pub fn dead_letters(&self) -> impl Iterator<Item = (DeadReason, u64)> {
        self.dead_office().by_reason()
    }

    /// Subscribes `office` to the dead letters of this node until it exits. While there is a subscriber, a message that
    /// is dropped for lack of room does not make [`run`](crate::run) fail.
    ///
    /// Reports that cannot be delivered are counted as dead letters but not reported again. There
    /// can be sixteen subscribers; a further one replaces the oldest.
    ///
    /// When a connection breaks, all lost messages are counted, and the first 1,000 per direction are reported.
    /// Messages in transit are neither counted nor reported, because they may have arrived.
    pub fn report_dead_letters(&self, office: &Pid<DeadLetterOffice>) {
        let dead = self.dead_office();
        let mut subscribers = dead.subscribers.lock();
        subscribers.retain(|other| other != office);
        subscribers.push(office.clone());
        if subscribers.len() > SUBSCRIBERS_MAX {
            subscribers.remove(0);
        }
        dead.reported.store(true, Relaxed);
    }

    /// Ends a subscription made with [`report_dead_letters`](Node::report_dead_letters).
    pub fn stop_reporting_dead_letters(&self, office: &Pid<DeadLetterOffice>) {
        let dead = self.dead_office();
        let mut subscribers = dead.subscribers.lock();
        subscribers.retain(|other| other != office);
        dead.reported.store(!subscribers.is_empty(), Relaxed);
    }

    /// Counts and reports a dead letter.
    pub(crate) fn dead(&self, reason: DeadReason, to: &Upid, from: Option<&Upid>, message: &str) {
        self.dead_office().add(reason, 1);
        if self.is_log_due(reason) {
            log(reason, to, from, message);
        }
        self.report(reason, to, from, message);
    }

    /// Like [`dead`](Node::dead), for messages to a process id of this node.
    pub(crate) fn dead_here(&self, reason: DeadReason, id: &str, from: &Sender, message: &str) {
        self.dead_office().add(reason, 1);
        if self.is_log_due(reason) {
            let to = Upid::elsewhere(id, self.address());
            log(reason, &to, self.upid_of(from).as_ref(), message);
        }
        self.report_here(reason, id, from, message);
    }

    /// Returns true if the next dead letter with this reason must be logged: each one at level debug,
    /// otherwise one per minute.
    pub(crate) fn is_log_due(&self, reason: DeadReason) -> bool {
        let is_due = || {
            let uptime_s = self.uptime().as_secs();
            self.dead_office().is_log_due(reason, uptime_s)
        };
        tracing::enabled!(tracing::Level::DEBUG)
            || tracing::enabled!(tracing::Level::INFO) && is_due()
    }

    /// Reports, but does not count, a dead letter for a process id of this node.
    pub(crate) fn report_here(&self, reason: DeadReason, id: &str, from: &Sender, message: &str) {
        if self.reports_dead() {
            let to = Upid::elsewhere(id, self.address());
            self.report(reason, &to, self.upid_of(from).as_ref(), message);
        }
    }

    /// Returns true if there are subscribers.
    pub(crate) fn reports_dead(&self) -> bool {
        self.dead_office().reported.load(Relaxed)
    }

    /// Reports a dead letter without counting it.
    pub(crate) fn report(&self, reason: DeadReason, to: &Upid, from: Option<&Upid>, message: &str) {
        let dead = self.dead_office();
        if !dead.reported.load(Relaxed) || message == DeadLetter::NAME {
            return;
        }
        let subscribers = dead.subscribers.lock().clone();
        for office in subscribers {
            if self.is_gone(office.upid()) {
                self.stop_reporting_dead_letters(&office);
                continue;
            }
            let report = DeadLetter {
                reason,
                to: to.clone(),
                from: from.cloned(),
                message: message.to_owned(),
            };
            self.tell(&office, report);
        }
    }
}

/// Logs a dead letter, which is the only sign of a lost message for programs without a subscriber.
pub(crate) fn log(reason: DeadReason, to: &Upid, from: Option<&Upid>, message: &str) {
    let from = from.map(tracing::field::display);
    tracing::info!(%to, from, name = message, "message not delivered: {reason}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dead_letters_are_logged_once_per_minute_and_reason() {
        let dead = DeadLetters::default();
        assert!(dead.is_log_due(DeadReason::NoProcess, 0));
        assert!(!dead.is_log_due(DeadReason::NoProcess, 59));
        assert!(dead.is_log_due(DeadReason::TooLarge, 59));
        assert!(dead.is_log_due(DeadReason::NoProcess, 60));
        assert!(!dead.is_log_due(DeadReason::NoProcess, 61));
    }
}
