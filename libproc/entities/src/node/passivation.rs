//! Keeps the running entities of a host within its memory, by stopping those that were not used recently.
//!
//! The order is that of the CLOCK algorithm: a message only sets a flag, and a hand that passes all entities in turn
//! clears it, or stops the entity if it is clear. The sizes of entities are only estimates, so idle entities also stop
//! once the process uses half of its memory limit. A start is refused only when the process is close to that limit.
//!
//! The size of a stored state is unknown until it is read. So only a few entities load their states at once, and each
//! of them first waits for room again.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{Instant, sleep};

use crate::node::allocator;
use crate::node::copies::{Copies, Reservation};
use crate::node::memory::used_percent;

/// Estimated memory of an entity without its stored data, in bytes.
const BASE: usize = 8 << 10;
/// Estimated bytes of memory for each stored byte, unless the lists and maps of a state take more.
pub(crate) const EXPANSION: usize = 3;
/// Change of an estimate in bytes from which it is recorded. Spares most messages the lock.
const STEP: usize = 512;
/// Percentage of the memory from which entities stop, and up to which others start without waiting for that.
const STOP_PERCENT: usize = 45;
const FULL_PERCENT: usize = 50;
/// Memory counts as short when the process uses this percentage of its limit.
const SHORT_PERCENT: usize = 80;
/// Percentage of the memory that entities keep even if a cache uses the rest. Does not apply while memory is short.
const ASSURED_PERCENT: usize = 15;
/// Maximum number of entities that the hand passes at a time.
const PASSED_MAX: usize = 256;
/// Growth of the estimates in bytes after which the real memory is read again.
const GROWTH_PER_READING: usize = 32 * BASE;
/// Number of small entities that may run however short the memory is.
const RESIDENTS_MIN: usize = 32;
/// Maximum number of entities that start at once.
const STARTS_MAX: usize = 256;
/// Bytes of memory for each byte that is being read, and written. Decoding and the storage make further copies.
const MEMORY_PER_READ: usize = 64;
const MEMORY_PER_WRITE: usize = 32;
/// Maximum time for which the load of a state waits for room. It delays other loads meanwhile.
const LOAD_PATIENCE: Duration = Duration::from_millis(50);
/// Time for which an entity that has started is kept for its first request.
const FIRST_REQUEST: Duration = Duration::from_secs(1);
/// Maximum time for which a start waits for room, and its first pause between two checks.
const PATIENCE: Duration = Duration::from_secs(1);
const AGAIN: Duration = Duration::from_millis(2);
/// Minimum interval of the warnings about refused starts.
const WARNING: Duration = Duration::from_secs(60);

/// Asks an entity to stop. It does, or calls [`Seat::stay`].
type Stop = Box<dyn Fn() + Send>;

/// The running entities of a host, of all kinds.
pub(crate) struct Residents {
    /// Memory of the process in bytes. Unset: there is no limit.
    limit: OnceLock<usize>,
    clock: Mutex<Clock>,
    starts: Semaphore,
    pub(crate) reads: Arc<Copies>,
    pub(crate) pages: Arc<Copies>,
    pub(crate) writes: Arc<Copies>,
}

struct Clock {
    residents: BTreeMap<u64, Resident>,
    /// Number of the next resident, and of the one that the hand passes next.
    next: u64,
    hand: u64,
    /// Sum of all estimates, and of those of the entities that were asked to stop.
    bytes: usize,
    leaving: usize,
    /// Sum of the increases of estimates since the real memory was read.
    growth: usize,
    /// Returns the percentage of the real memory that is used.
    read: fn() -> usize,
    is_short: bool,
    /// The percentage of the real memory at which the allowed sum of the estimates was set, and that sum. `None`: less
    /// than [`FULL_PERCENT`] is used.
    ceiling: Option<(usize, usize)>,
    /// Time of the last warning about refused starts. `None`: there was none.
    warned: Option<Instant>,
}

struct Resident {
    bytes: usize,
    flags: Arc<Flags>,
    is_asked: bool,
    /// `None`: the entity is still starting.
    stop: Option<Stop>,
}

#[derive(Default)]
struct Flags {
    was_used: AtomicBool,
    is_busy: AtomicBool,
}

impl Default for Clock {
    fn default() -> Clock {
        Clock {
            residents: BTreeMap::new(),
            next: 0,
            hand: 0,
            bytes: 0,
            leaving: 0,
            growth: 0,
            read: used_percent,
            is_short: false,
            ceiling: None,
            warned: None,
        }
    }
}

impl Clock {
    /// Asks entities to stop, until the others fit into their share of the memory `limit`.
    fn shrink(&mut self, limit: usize) {
        if self.growth >= GROWTH_PER_READING {
            self.observe();
        }
        let target = self.share(limit, STOP_PERCENT);
        for _ in 0..PASSED_MAX.min(2 * self.residents.len()) {
            if self.bytes - self.leaving <= target {
                return;
            }
            if self.residents.range(self.hand..).next().is_none() {
                self.hand = 0;
            }
            let Some((number, resident)) = self.residents.range_mut(self.hand..).next() else {
                return;
            };
            self.hand = number + 1;
            let stays = resident.flags.was_used.swap(false, Relaxed)
                || resident.flags.is_busy.load(Relaxed);
            if let Some(stop) = resident.stop.as_ref().filter(|_| !stays && !resident.is_asked) {
                stop();
                resident.is_asked = true;
                self.leaving += resident.bytes;
            }
        }
    }

    /// Lowers the ceiling whenever the real memory grows. That may not shrink when entities stop, because the allocator
    /// keeps freed memory.
    fn observe(&mut self) {
        let (percent, was_short) = ((self.read)(), self.is_short);
        (self.growth, self.is_short) = (0, percent >= SHORT_PERCENT);
        let lower = (self.bytes - self.bytes / 20).max(RESIDENTS_MIN * BASE);
        self.ceiling = (percent >= FULL_PERCENT).then_some(match self.ceiling {
            Some(kept @ (highest, _)) if percent <= highest && was_short == self.is_short => kept,
            _ => (percent, lower),
        });
    }

    /// Returns the sum of the estimates at a percentage of the memory `limit`.
    fn share(&self, limit: usize, percent: usize) -> usize {
        let assured = if self.is_short { 0 } else { limit / 100 * ASSURED_PERCENT };
        let ceiling =
            self.ceiling.map_or(usize::MAX, |it| it.1.max(assured) / FULL_PERCENT * percent);
        (limit / 100 * percent).min(ceiling)
    }

    /// Changes a resident, and keeps the sums right.
    fn update(&mut self, number: u64, change: impl FnOnce(&mut Resident)) {
        let Some(resident) = self.residents.get_mut(&number) else { return };
        self.bytes -= resident.bytes;
        self.leaving -= resident.bytes * usize::from(resident.is_asked);
        change(resident);
        self.bytes += resident.bytes;
        self.leaving += resident.bytes * usize::from(resident.is_asked);
    }
}

impl Default for Residents {
    fn default() -> Residents {
        Residents {
            limit: OnceLock::new(),
            clock: Mutex::default(),
            starts: Semaphore::new(STARTS_MAX),
            reads: Arc::default(),
            pages: Arc::default(),
            writes: Arc::default(),
        }
    }
}

/// The permission to start an entity. `None`: it needs none.
pub(crate) struct Admitted<'a>(Option<(Seat, SemaphorePermit<'a>)>);

impl Admitted<'_> {
    pub(crate) fn seat(&mut self) -> Option<&mut Seat> {
        self.0.as_mut().map(|(seat, _)| seat)
    }

    /// Lets the next entity start.
    pub(crate) fn into_seat(self) -> Option<Seat> {
        self.0.map(|(seat, _)| seat)
    }
}

impl Residents {
    pub(crate) fn set_limit(&self, bytes: usize) {
        let limit = self.limit.get_or_init(|| bytes);
        self.reads.set_limit(limit / MEMORY_PER_READ);
        self.pages.set_limit(limit / MEMORY_PER_READ);
        self.writes.set_limit(limit / MEMORY_PER_WRITE);
    }

    /// Returns true if memory is short, or the entities exceed their share of it.
    pub(crate) fn is_crowded(&self) -> bool {
        let clock = self.clock.lock();
        clock.is_short || clock.bytes > clock.share(self.limit(), FULL_PERCENT)
    }

    pub(crate) fn limit(&self) -> usize {
        self.limit.get().copied().unwrap_or(usize::MAX)
    }

    /// Waits until another entity may start. `None`: there is no room. Without `may_stop`, the entity is not counted.
    pub(crate) async fn admit(self: &Arc<Self>, may_stop: bool) -> Option<Admitted<'_>> {
        if !may_stop || self.limit.get().is_none() {
            return Some(Admitted(None));
        }
        let until = Instant::now() + PATIENCE;
        let permit = self.starts.acquire().await.ok()?;
        self.await_room(until).await.then(|| Admitted(Some((self.seat(), permit))))
    }

    /// Returns false if there is no room at the time `until`.
    async fn await_room(&self, until: Instant) -> bool {
        let mut pause = AGAIN;
        loop {
            let (is_full, is_shrinking, is_short) = {
                let mut clock = self.clock.lock();
                clock.shrink(self.limit());
                (
                    clock.bytes > clock.share(self.limit(), FULL_PERCENT),
                    clock.leaving > 0,
                    clock.is_short,
                )
            };
            let is_late = Instant::now() >= until;
            if !is_full || (!is_shrinking || is_late) && !is_short {
                return true;
            }
            if is_late {
                // No start follows that would notice the end of the shortage.
                let mut clock = self.clock.lock();
                clock.observe();
                if clock.warned.is_none_or(|warned| warned.elapsed() >= WARNING) {
                    clock.warned = Some(Instant::now());
                    tracing::warn!(
                        running = clock.residents.len(),
                        "this host lacks the memory to start entities, because the running ones have work or \
                         subscribers: give it more memory, or add hosts"
                    );
                }
                return false;
            }
            sleep(pause.min(until - Instant::now())).await;
            pause += pause / 4; // frequent checks of hundreds of starts would occupy a thread
        }
    }

    fn seat(self: &Arc<Self>) -> Seat {
        let (mut clock, flags) = (self.clock.lock(), Arc::<Flags>::default());
        let number = clock.next;
        clock.next += 1;
        clock.bytes += BASE;
        clock.growth += BASE;
        clock.residents.insert(
            number,
            Resident { bytes: BASE, flags: flags.clone(), is_asked: false, stop: None },
        );
        Seat {
            residents: self.clone(),
            number,
            bytes: BASE,
            overhead: 0,
            measured_at: 0,
            flags,
            load: None,
            started: Instant::now(),
        }
    }
}

/// The place of one entity among the residents, until it is dropped.
pub(crate) struct Seat {
    residents: Arc<Residents>,
    number: u64,
    /// The estimate that was recorded last.
    bytes: usize,
    /// Estimated bytes of the lists and maps in the state, and the stored size at the time of that estimate.
    overhead: usize,
    measured_at: usize,
    flags: Arc<Flags>,
    /// `None`: the entity is not loading its state.
    load: Option<Reservation>,
    started: Instant,
}

impl Seat {
    /// Waits until the entity may load its stored state. Returns false if there is no room.
    pub(crate) async fn begin_load(&mut self) -> bool {
        self.load = Some(self.residents.reads.clone().reserve().await);
        self.residents.await_room(Instant::now() + LOAD_PATIENCE).await
    }

    /// Returns true if the request that has started the entity may still be on its way.
    pub(crate) fn is_new(&self) -> bool {
        self.started.elapsed() < FIRST_REQUEST
    }

    /// Records that the entity has started, which lets the next one load its state.
    pub(crate) fn started(&mut self, stop: Stop) {
        if let Some(load) = self.load.take() {
            load.finish(self.bytes / EXPANSION);
        }
        self.started = Instant::now();
        self.residents.clock.lock().update(self.number, |resident| resident.stop = Some(stop));
    }

    /// Estimates the lists and maps of the state again if the stored size has changed by more than a quarter.
    pub(crate) fn measure(&mut self, stored: usize, state: &dyn values::Value) {
        if stored.abs_diff(self.measured_at) > STEP.max(self.measured_at / 4) {
            // An entity that stores events keeps running if its state cannot be serialized.
            let sizes = catch_unwind(AssertUnwindSafe(|| values::size_and_overhead_of(state)));
            (self.overhead, self.measured_at) = (sizes.map_or(0, |it| it.1), stored);
        }
    }

    /// Records that the entity has done something, how many bytes it has stored, and whether it has pending work.
    pub(crate) fn used(&mut self, stored: usize, is_busy: bool) {
        self.flags.was_used.store(true, Relaxed);
        self.flags.is_busy.store(is_busy, Relaxed);
        let bytes = BASE + (EXPANSION * stored).max(stored + self.overhead);
        if bytes.abs_diff(self.bytes) >= STEP {
            let mut clock = self.residents.clock.lock();
            clock.growth = clock.growth.saturating_add(bytes.saturating_sub(self.bytes));
            self.bytes = bytes;
            clock.update(self.number, |resident| resident.bytes = bytes);
            clock.shrink(self.residents.limit());
        }
    }

    /// Records that the entity writes, and so may have replaced its state.
    pub(crate) fn note_write(&self) {
        allocator::note_write(self.bytes - BASE);
    }

    /// Returns true if the entity was asked to stop, to make room.
    pub(crate) fn is_asked(&self) -> bool {
        self.residents.clock.lock().residents.get(&self.number).is_some_and(|it| it.is_asked)
    }

    /// Called by an entity that was asked to stop, and has work.
    pub(crate) fn stay(&self) {
        self.flags.was_used.store(true, Relaxed);
        self.residents.clock.lock().update(self.number, |resident| resident.is_asked = false);
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let mut clock = self.residents.clock.lock();
        clock.update(self.number, |resident| resident.bytes = 0);
        clock.residents.remove(&self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entities stop from the 46th on, and the host is full with 51.
    const LIMIT: usize = 100 * BASE;

    /// A host whose entities stop as soon as they are asked.
    #[derive(Default)]
    struct Host {
        residents: Arc<Residents>,
        seats: BTreeMap<u32, Seat>,
        asked: Arc<Mutex<Vec<u32>>>,
    }

    impl Host {
        async fn start(&mut self, key: u32, is_busy: bool, read: fn() -> usize) -> bool {
            self.residents.set_limit(LIMIT);
            let residents = self.residents.clone();
            residents.clock.lock().read = read;
            let admitted = residents.admit(true).await;
            self.stop_asked();
            let Some(admitted) = admitted else { return false };
            let (mut seat, asked) = (admitted.into_seat().unwrap(), self.asked.clone());
            seat.started(Box::new(move || asked.lock().push(key)));
            seat.used(0, is_busy);
            self.seats.insert(key, seat);
            self.stop_asked();
            true
        }

        fn stop_asked(&mut self) {
            let asked = std::mem::take(&mut *self.asked.lock());
            self.seats.retain(|key, _| !asked.contains(key));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn entities_that_are_used_or_busy_outlast_the_others() {
        let mut host = Host::default();
        for key in 0..1000 {
            assert!(host.start(key, key == 0, || 0).await);
            host.seats.get_mut(&7).into_iter().for_each(|seat| seat.used(0, false));
            assert!(host.seats.len() <= 46);
        }
        assert!(
            [0, 7, 999].iter().all(|key| host.seats.contains_key(key)) && host.seats.len() >= 45
        );
    }

    #[tokio::test(start_paused = true)]
    async fn admitted_entity_is_not_loaded_once_another_has_filled_the_memory() {
        let residents = Arc::new(Residents::default());
        residents.set_limit(128 << 20);
        let [mut first, mut second] = [residents.seat(), residents.seat()];
        assert!(first.begin_load().await);
        residents.clock.lock().read = || 90;
        first.used(900_000, true);
        assert!(!second.begin_load().await);
    }

    #[test]
    fn state_of_many_small_maps_counts_with_its_size_in_memory() {
        let mut seat = Arc::new(Residents::default()).seat();
        let mut estimate = |state: serde_json::Value| {
            let stored = values::size_of(&state);
            seat.measure(stored, &state);
            seat.used(stored, false);
            (seat.bytes - BASE) / stored
        };
        let document = |rows| vec![serde_json::json!({"x": 12, "y": 34}); rows].into();
        for rows in [1000, 5000, 500] {
            assert!((40..150).contains(&estimate(document(rows))), "{rows}");
        }
        assert_eq!(estimate("x".repeat(60_000).into()), EXPANSION);
    }

    #[tokio::test(start_paused = true)]
    async fn entity_that_grows_makes_others_stop() {
        let mut host = Host::default();
        for key in 0..40 {
            host.start(key, false, || 0).await;
        }
        host.seats.get_mut(&39).unwrap().used(7 * BASE, false);
        host.stop_asked();
        assert_eq!(host.seats.len(), 24);
    }

    #[tokio::test(start_paused = true)]
    async fn start_is_refused_only_if_all_are_busy_and_memory_is_really_short() {
        let mut host = Host::default();
        for key in 0..200 {
            assert!(host.start(key, true, || 0).await);
        }
        for key in 200..224 {
            assert!(host.start(key, true, || 90).await);
        }
        assert!(!host.start(224, false, || 90).await);
        host.seats.retain(|key, _| *key < 40);
        assert!(host.start(224, false, || 90).await);
    }

    #[tokio::test(start_paused = true)]
    async fn no_more_entities_run_while_memory_is_short_although_the_estimates_allow_it() {
        let mut host = Host::default();
        host.residents.set_limit(100 * LIMIT);
        for key in 0..1000 {
            assert!(
                host.start(key, false, if key < 128 { || 0 } else { || 80 }).await || key == 128
            );
        }
        assert!((100..128).contains(&host.seats.len()), "{}", host.seats.len());
    }

    #[tokio::test(start_paused = true)]
    async fn idle_entities_make_room_once_half_of_the_real_memory_is_used() {
        // The estimates would allow 4,500 entities, and 1,350 are assured.
        for (half_at, is_busy, expected) in
            [(2500, false, 2000..2500), (0, false, 1300..1400), (2500, true, 5000..5001)]
        {
            let mut host = Host::default();
            host.residents.set_limit(100 * LIMIT);
            for key in 0..5000 {
                assert!(host.start(key, is_busy, if key < half_at { || 49 } else { || 50 }).await);
            }
            assert!(expected.contains(&host.seats.len()), "{half_at}: {}", host.seats.len());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn real_memory_is_read_when_entities_grow_without_a_start() {
        let mut host = Host::default();
        host.residents.set_limit(10 * LIMIT);
        for key in 0..300 {
            host.start(key, false, || 0).await;
        }
        host.residents.clock.lock().read = || 60;
        host.seats.get_mut(&299).unwrap().used(11 * BASE, true);
        host.stop_asked();
        host.seats.get_mut(&299).unwrap().used(12 * BASE, true);
        host.stop_asked();
        assert!(host.seats.len() < 270, "{}", host.seats.len());
    }
}
