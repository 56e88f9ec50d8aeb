//! Decides whether a reservation fits into the pool. Performs no I/O.
//!
//! The pool is half of the host's memory, because entities get the other half. Connections leave a quarter of the pool,
//! the *reserve*, to requests, replies and events.

use entities::__private::{CRITICAL_PERCENT, REPLY_HEADROOM};

/// Bytes that a connection counts as. An idle one uses about 20 KB.
pub(crate) const CONNECTION: usize = 48 << 10;
/// Bytes by which a connection can grow after it was accepted. In a burst, all are accepted before the first one grows.
const GROWTH: usize = 28 << 10;
/// Bytes that a connection counts as once hyper has given it up: for events, or for a WebSocket.
pub(crate) const STREAM: usize = 8 << 10;
/// Size in bytes from which a request or a reply needs a reservation. Its connection covers a smaller one.
pub(crate) const LARGE: usize = 16 << 10;
/// Number of long-lived responses that are served unless the kernel is about to end the process.
const LONG_LIVED_MIN: usize = 1024;
/// Number of connections that fit with any memory. Seven eighths of it exceed [`LONG_LIVED_MIN`].
const CONNECTIONS_MIN: usize = 1200;
/// Percentages of the host's memory from which requests wait, and from which responses are refused.
const WAIT_PERCENT: usize = 60;
const REFUSE_PERCENT: usize = 70;
/// Like [`REFUSE_PERCENT`], for a response that replaces an ended one. The allocator keeps freed memory for reuse.
const REPLACE_PERCENT: usize = 75;
/// Number of connections that are accepted while memory is critical: for requests, for long-lived responses, and for
/// [`Use::Health`].
const CRITICAL_CONNECTIONS: usize = 64;
/// Maximum distance below [`CRITICAL_PERCENT`], in percentage points, at which a large buffer may no longer grow.
const HEADROOM_PERCENT: usize = 10;

/// The purpose of a reservation. The first four are connections, and each of them leaves room for those before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Use {
    /// A connection that only gets health checks and 503.
    Health,
    /// A connection for anything but routes, which need no token.
    Call,
    /// A connection for any request.
    Route,
    /// A connection whose response may never end.
    LongLived,
    /// The body of a request, from before it is read.
    Request,
    /// The one upload that continues while the others are paused.
    Upload,
    /// The message of a route's call that waits for [`Use::Handling`]. If it does not fit, the call fails to free it.
    Message,
    /// The copies of a call and of its expected reply, on this host and on that of the entity.
    Handling,
    /// Replies, responses and events that wait for their client.
    Output,
}

pub(super) const USES: usize = Use::Output as usize + 1;

/// The resources of a host.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Capacity {
    /// In bytes.
    pub(crate) memory: usize,
    /// Maximum number of connections that the limit of open files allows.
    pub(crate) sockets: usize,
    /// Maximum number of further connections, for [`Use::Health`].
    pub(crate) excess: usize,
}

/// The real memory of the process. Routes allocate without a reservation, and static files need no memory.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Reading {
    /// Percentage of the host's memory that is in use.
    pub(super) percent: usize,
    /// Percentage of the kernel's limit that is in use. 0: that limit is far away.
    pub(super) enforced_percent: usize,
}

impl Reading {
    /// Returns true if the kernel is about to end the process.
    pub(super) fn is_critical(self) -> bool {
        self.enforced_percent >= CRITICAL_PERCENT
    }

    /// Returns true if a buffer that never shrinks may grow to `bytes` on a host with this `memory`. Such buffers must
    /// leave room for calls of the same size.
    pub(super) fn allows_growth(self, bytes: usize, memory: usize) -> bool {
        let headroom = (REPLY_HEADROOM * bytes / (memory / 100).max(1)).min(HEADROOM_PERCENT);
        self.enforced_percent + headroom < CRITICAL_PERCENT
    }
}

/// The reservations of a pool.
pub(super) struct Ledger {
    capacity: Capacity,
    bytes: [usize; USES],
    counts: [usize; USES],
    /// Highest number of long-lived responses so far.
    long_lived_peak: usize,
}

impl Ledger {
    pub(super) fn new(capacity: Capacity) -> Ledger {
        Ledger { capacity, bytes: [0; USES], counts: [0; USES], long_lived_peak: 0 }
    }

    /// Returns the bytes that were counted. One huge response counts only in part, so that it cannot stop all events.
    pub(super) fn add(&mut self, purpose: Use, bytes: usize) -> usize {
        let bytes = if purpose == Use::Output { bytes.min(self.reserve() / 2) } else { bytes };
        self.bytes[purpose as usize] += bytes;
        self.counts[purpose as usize] += 1;
        self.long_lived_peak = self.long_lived_peak.max(self.counts[Use::LongLived as usize]);
        bytes
    }

    pub(super) fn remove(&mut self, purpose: Use, bytes: usize) {
        self.bytes[purpose as usize] -= bytes;
        self.counts[purpose as usize] -= 1;
    }

    fn reserve(&self) -> usize {
        self.capacity.memory / 8
    }

    pub(super) fn connections(&self) -> usize {
        of_connections(&self.counts)
    }

    /// Returns true if so much output waits that it can delay other requests.
    pub(super) fn has_backlog(&self) -> bool {
        self.bytes[Use::Output as usize] >= self.reserve() / 2
    }

    /// Returns true if there is room for `bytes`. Output of 0 bytes stands for output whose size is not known yet.
    pub(super) fn fits(
        &self,
        purpose: Use,
        bytes: usize,
        mut read: impl FnMut() -> Reading,
    ) -> bool {
        let (Capacity { memory, sockets, excess }, reserve) = (self.capacity, self.reserve());
        let (own, count) = (self.bytes[purpose as usize] + bytes, self.counts[purpose as usize]);
        let output = self.bytes[Use::Output as usize];
        let expected = [Use::Request, Use::Upload, Use::Handling]
            .iter()
            .map(|it| self.bytes[*it as usize])
            .sum::<usize>();
        let (connections, open) = (of_connections(&self.bytes), self.connections());
        let room = (memory / 2 - reserve).max(CONNECTIONS_MIN * CONNECTION);
        let below = |most: usize, used| most.saturating_sub(used) * (memory / 100);
        let for_requests = open - self.counts[Use::LongLived as usize];
        let may_grow = |Reading { enforced_percent, .. }| {
            let growth = (for_requests + self.counts[Use::Health as usize]) * GROWTH;
            enforced_percent == 0 || growth < below(CRITICAL_PERCENT, enforced_percent)
        };
        match purpose {
            Use::Health => count < excess && (count < CRITICAL_CONNECTIONS || may_grow(read())),
            Use::Call | Use::Route if for_requests >= CRITICAL_CONNECTIONS && !may_grow(read()) => {
                false
            }
            Use::Call => connections + bytes <= room && open < sockets,
            Use::Route => connections + bytes <= room - room / 16 && open < sockets - sockets / 16,
            Use::LongLived if count >= sockets - sockets / 8 => false,
            Use::LongLived if count < CRITICAL_CONNECTIONS => true,
            Use::LongLived => {
                let reading @ Reading { percent, .. } = read();
                let most =
                    if count < self.long_lived_peak { REPLACE_PERCENT } else { REFUSE_PERCENT };
                let has_room = own + expected.saturating_sub(reserve) <= room - room / 8;
                !reading.is_critical() && (count < LONG_LIVED_MIN || has_room && percent < most)
            }
            Use::Request | Use::Upload | Use::Handling => {
                let Reading { percent, enforced_percent } = read();
                let safe = below(CRITICAL_PERCENT, enforced_percent);
                let unreserved = (memory / 2 - reserve).saturating_sub(connections);
                // One at a time, whatever its size. So requests that wait to be handled cannot block each other.
                let is_alone =
                    count == 0 && !self.has_backlog() && (output < LARGE || bytes <= safe);
                if purpose == Use::Upload {
                    return is_alone;
                }
                // New bodies wait while many messages wait. Otherwise their calls would fail or pile up too.
                let ahead = if purpose == Use::Handling {
                    0
                } else {
                    2 * self.bytes[Use::Message as usize]
                };
                (is_alone && ahead <= reserve)
                    || (own + output + ahead <= reserve && expected + bytes <= safe)
                    || expected + bytes <= below(WAIT_PERCENT, percent).min(unreserved)
            }
            Use::Message if count == 0 => true,
            Use::Message => {
                let Reading { percent, enforced_percent } = read();
                // After decoding, a message can take four times the memory that is reserved for it.
                let safe = below(CRITICAL_PERCENT, enforced_percent) / 4;
                percent < REFUSE_PERCENT || own <= safe.min(reserve / 2)
            }
            Use::Output => {
                // Events continue while large responses are refused.
                let assured = if bytes == 0 { reserve + reserve / 2 } else { reserve };
                !self.has_backlog() || {
                    let reading @ Reading { percent, .. } = read();
                    !reading.is_critical() && (own <= assured || percent < REFUSE_PERCENT)
                }
            }
        }
    }
}

fn of_connections(amounts: &[usize; USES]) -> usize {
    amounts[Use::Call as usize..=Use::LongLived as usize].iter().sum()
}

#[cfg(test)]
mod tests {
    use super::Use::{Call, Handling, Health, LongLived, Message, Output, Request, Route};
    use super::*;

    const MIB: usize = 1 << 20;
    /// Percentage that stands for a critical reading.
    const CRITICAL: usize = 100;

    fn host(mib: usize, sockets: usize) -> Ledger {
        Ledger::new(Capacity { memory: mib * MIB, sockets, excess: 4 })
    }

    /// Reserves until nothing fits, and returns the number of reservations.
    fn fill(ledger: &mut Ledger, purpose: Use, bytes: usize, percent: usize) -> usize {
        let enforced_percent = if percent == CRITICAL { percent } else { 0 };
        let (reading, mut count) = (Reading { percent, enforced_percent }, 0);
        while count < 20_000 && ledger.fits(purpose, bytes, || reading) {
            ledger.add(purpose, bytes);
            count += 1;
        }
        count
    }

    #[test]
    fn large_buffers_stop_growing_earlier() {
        let first_refusal = |bytes| {
            (50..).find(|&percent| {
                !Reading { percent, enforced_percent: percent }.allows_growth(bytes, 128 << 20)
            })
        };
        assert_eq!([20_000, 900_000, 50_000_000].map(first_refusal), [90, 85, 80].map(Some));
    }

    #[test]
    fn documented_capacities_are_reached_and_leave_room() {
        let connections =
            |host: &mut Ledger| [Route, Call, Health].map(|it| fill(host, it, CONNECTION, 99));
        for (mib, sockets, alone, streams, beside) in [
            (256, usize::MAX, [1920, 128, 4], 42 * 256, [128, 128, 4]),
            (16, usize::MAX, [1125, 75, 4], 6300, [75, 75, 4]),
            (2048, 840, [788, 52, 4], 735, [53, 52, 4]),
        ] {
            assert_eq!(connections(&mut host(mib, sockets)), alone);
            let mut host = host(mib, sockets);
            assert_eq!(fill(&mut host, LongLived, STREAM, 69), streams);
            assert_eq!(connections(&mut host), beside);
            assert!(fill(&mut host, Handling, MIB, 99) >= mib / 8);
        }
    }

    #[test]
    fn real_memory_limits_only_what_exceeds_the_minimums() {
        for (purpose, bytes, expected) in [
            (LongLived, STREAM, [10_752, 1024, 64]),
            (LongLived, CONNECTION, [1792, 1024, 64]),
            (Request, MIB, [96, 32, 1]),
            (Message, MIB, [20_000, 16, 1]),
            (Message, 500 * MIB, [20_000, 1, 1]),
            (Handling, 500 * MIB, [1, 1, 1]),
            (Output, MIB, [20_000, 32, 16]),
        ] {
            let count = |percent| fill(&mut host(256, usize::MAX), purpose, bytes, percent);
            assert_eq!([10, 70, CRITICAL].map(count), expected, "{purpose:?}");
        }
    }

    #[test]
    fn ended_streams_are_replaced_although_their_memory_is_kept() {
        let mut host = host(256, usize::MAX);
        (0..2000).for_each(|_| _ = host.add(LongLived, STREAM));
        (0..500).for_each(|_| host.remove(LongLived, STREAM));
        assert_eq!([75, 74].map(|percent| fill(&mut host, LongLived, STREAM, percent)), [0, 500]);
    }

    #[test]
    fn large_call_near_the_kernels_limit_waits_until_earlier_output_is_sent() {
        let mut host = host(128, usize::MAX);
        let fits = |host: &Ledger| {
            [0, 82].map(|enforced_percent| {
                host.fits(Handling, 16 * MIB, || Reading { percent: 82, enforced_percent })
            })
        };
        assert_eq!(fits(&host), [true, true]);
        host.add(Output, 4 * MIB);
        assert_eq!(fits(&host), [true, false]);
    }

    #[test]
    fn bodies_wait_while_messages_fill_the_host_and_these_are_still_handled() {
        let mut host = host(256, usize::MAX);
        fill(&mut host, Message, MIB, 70);
        assert_eq!([Request, Handling].map(|it| fill(&mut host, it, MIB, 70)), [1, 32]);
    }

    #[test]
    fn no_body_is_read_while_messages_that_cannot_fail_exceed_their_share() {
        let mut host = host(256, usize::MAX);
        host.add(Message, 17 * MIB);
        assert_eq!([Request, Handling].map(|it| fill(&mut host, it, MIB, 70)), [0, 32]);
    }

    #[test]
    fn one_paused_upload_continues_and_leaves_room_for_other_bodies() {
        let mut host = host(128, usize::MAX);
        assert_eq!(fill(&mut host, Use::Upload, 8 * MIB, 75), 1);
        assert_eq!(fill(&mut host, Request, MIB, 75), 16);
    }

    #[test]
    fn decoded_messages_fit_below_the_kernels_limit() {
        let mut host = host(128, usize::MAX);
        host.add(Message, 3 * MIB);
        let fits = |enforced_percent| {
            host.fits(Message, MIB, || Reading { percent: 80, enforced_percent })
        };
        assert_eq!([0, 75, 80].map(fits), [true, true, false]);
    }

    #[test]
    fn uses_share_the_pool() {
        let mut host = host(256, usize::MAX);
        host.add(Route, 1024 * CONNECTION);
        assert_eq!(fill(&mut host, Request, MIB, 10), 48);
        assert_eq!(fill(&mut host, LongLived, STREAM, 10), 10_752 - 16 * MIB / STREAM);
        fill(&mut host, Output, 8 * MIB, 70);
        assert_eq!(fill(&mut host, Handling, MIB, 70), 0);
        assert!(host.fits(Output, 0, || Reading { percent: 70, enforced_percent: 0 }));
    }

    #[test]
    fn connections_are_accepted_while_all_of_them_can_grow() {
        for (percent, expected) in
            [(50, [CONNECTIONS_MIN, 256]), (80, [469, 64]), (90, [CRITICAL_CONNECTIONS; 2])]
        {
            let mut ledger =
                Ledger::new(Capacity { memory: 128 << 20, sockets: 10_000, excess: 256 });
            let read = || Reading { percent, enforced_percent: percent };
            let accepted = [Use::Call, Use::Health].map(|purpose| {
                while ledger.fits(purpose, CONNECTION, read) {
                    ledger.add(purpose, CONNECTION);
                }
                ledger.counts[purpose as usize]
            });
            assert_eq!(accepted, expected);
        }
    }
}
