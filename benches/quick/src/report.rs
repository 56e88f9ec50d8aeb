//! Measures the main patterns and their baseline, and prints each result as soon as it is known.

use std::io::{Write, stdout};

use message_patterns::channels::{self, Kind};
use message_patterns::measure::reading::median;
use message_patterns::measure::spread::Spread;
use message_patterns::{COUNTED, Load, PATTERNS};

use crate::Outcome;

const ROUNDS: usize = 5;
const LOAD: Load = Load { arbiters: 1, scale: 0.5 };

fn ours(name: &str) -> Outcome<f64> {
    let pattern = PATTERNS.iter().find(|it| it.name == name).ok_or("the pattern is unknown")?;
    Ok((pattern.run)(LOAD)?[0].value)
}

pub(crate) fn print() -> Outcome {
    if cfg!(debug_assertions) {
        eprintln!("This is a debug build, which is many times slower: add --release.");
    }
    // First, because later the heap would have free memory to reuse.
    let bytes = ours("memory-linked")?;
    writeln!(stdout(), "Time per operation on one thread, and its ratio to tokio's channels:")?;
    for (name, _) in COUNTED {
        let round = |_| Ok((ours(name)?, channels::measure(name, Kind::Fastest, LOAD)?[0].value));
        let (times, baseline): (Vec<_>, Vec<_>) = (0..ROUNDS).map(round).collect::<Outcome<_>>()?;
        let ratio = Spread::of_ratios(&times, &baseline).ok_or("no round was measured")?;
        writeln!(stdout(), "{name:12} {:5.0} ns  {ratio:.2}", median(times))?;
    }
    writeln!(stdout(), "An idle process with a name and a link takes {bytes:.0} B.")?;
    let more = "`tepui bench actors --list` describes these and further patterns.";
    Ok(writeln!(stdout(), "{more}")?)
}
