//! A clock that is cheap to read.

/// Returns the nanoseconds since an arbitrary start, as of the last tick of the system's timer, 1 to 10 ms
/// ago. Takes a sixth of the time of `Instant::now`, which reads a register of the processor.
#[cfg(target_os = "linux")]
#[inline]
pub(crate) fn coarse_time() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is a valid place for the result. The call only fails for unknown clocks, and
    // then leaves it as it is.
    unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC_COARSE, &mut time) };
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}

/// Other systems have no such clock.
#[cfg(not(target_os = "linux"))]
pub(crate) fn coarse_time() -> u64 {
    use std::sync::LazyLock;
    use std::time::Instant;

    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_nanos() as u64
}
