//! Shows the progress of a benchmark on terminals.

use std::io::{self, Write as _};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

/// Interval at which the display is updated.
const TICK: Duration = Duration::from_millis(200);

/// A progress bar. Hidden if standard error is not a terminal.
#[derive(Debug)]
pub struct Progress(ProgressBar);

impl Progress {
    /// Creates a progress bar for `steps` measurements.
    #[must_use]
    pub fn new(steps: usize) -> Progress {
        let bar = ProgressBar::new(steps as u64);
        let style = ProgressStyle::with_template("{pos:>4}/{len} {bar:30} {msg} ({eta} left)");
        bar.set_style(style.expect("the template is valid"));
        // Five updates per second do not affect the results.
        bar.enable_steady_tick(TICK);
        Progress(bar)
    }

    /// Shows the next measurement.
    pub fn next(&self, what: &str) {
        self.0.set_message(what.to_owned());
    }

    /// Prints an intermediate result to standard error, above the bar.
    pub fn report(&self, line: &str) {
        let _ = self.0.suspend(|| writeln!(io::stderr(), "{line}")); // the final report repeats it
    }

    /// Marks the current measurement as complete.
    pub fn done(&self) {
        self.0.inc(1);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
