//! Timers: requests between processes with many pending timers, compared with none; and requests
//! with timeouts.

use std::io;

use crate::ask::{ASKS, Manner, play};
use crate::measure::reading::Reading;
use crate::stage::Load;

/// Number of pending timers in both processes.
const TIMERS: u64 = 100_000;

pub(crate) fn run(load: Load) -> io::Result<Vec<Reading>> {
    let none = Manner { asks: ASKS, in_flight: 1, ..Manner::default() };
    let timers = load.of(TIMERS);
    let many = Manner { timers, ..none };
    let within = Manner { within: true, ..none };
    let read = |name: &str, of: &str, manner| {
        let (each, _) = play(load, manner)?;
        io::Result::Ok(Reading::time(name, of, each))
    };
    Ok(vec![
        read("timers-none", "ask, no timers", none)?,
        read("timers-100k", "ask, 100,000 pending", many)?,
        read("timers-within", "ask with a time-out", within)?,
    ])
}
