//! Finds the number of bytes in flight that fills a link, and still arrives soon after the end of a round.
//!
//! The probe precedes the rounds, because a window that grows during a round would lower the rate of a long link.

use std::io;
use std::time::Duration;

use super::plan::WINDOW_BYTES;

/// Size of the smallest window in bytes. All others are multiples of it.
pub(super) const STEP: u64 = 8 << 10;
/// Time that the transfer of a window may take, in addition to `ROUND_TRIPS`.
const DRAIN: Duration = Duration::from_millis(200);
/// Round trips that the transfer of a window may take. Leaves room for TCP's slow start.
const ROUND_TRIPS: u32 = 5;

/// Returns the window of a slow link in bytes, or `None` if the default window arrives in time. `transfer` sends a
/// number of bytes, and returns the time until their confirmation.
pub(super) async fn window(
    mut transfer: impl AsyncFnMut(u64) -> io::Result<Duration>,
) -> io::Result<Option<u64>> {
    let limit = DRAIN + ROUND_TRIPS * transfer(0).await?.min(transfer(0).await?);
    let mut window = STEP;
    while window < WINDOW_BYTES {
        // The second attempt distinguishes a slow link from a lost packet or a stall.
        if transfer(2 * window).await? > limit && transfer(2 * window).await? > limit {
            return Ok(Some(window));
        }
        window *= 2;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_slow_links_get_a_smaller_window() {
        for (megabits, round_trip, stall, expected) in [
            (2.0, 0.001, 0.0, Some(32 << 10)),
            (20.0, 0.3, 0.0, Some(2 << 20)),
            (100.0, 0.08, 0.0, None),
            (1000.0, 0.001, 3.0, None),
        ] {
            let mut stalls = [0.0, 0.0, 0.0, stall].into_iter();
            let found = libproc::run_alone(window(async |bytes| {
                let seconds = round_trip + bytes as f64 * 8e-6 / megabits;
                Ok(Duration::from_secs_f64(seconds + stalls.next().unwrap_or(0.0)))
            }));
            assert_eq!(found.expect("no transfer fails"), expected, "{megabits} Mbit/s");
        }
    }
}
