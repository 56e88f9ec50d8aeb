//! The log of programs that have not set up their own: entities, runs of actors, schedulers and executors.
//!
//! Prints information of the program, and warnings of the runtime, to standard error. `RUST_LOG` replaces these levels.

mod fallback;
mod lines;
mod panics;

use std::io::{self, Write};
use std::sync::{Once, OnceLock};

use tracing::level_filters::LevelFilter;
use tracing::subscriber::NoSubscriber;
use tracing::{Dispatch, Subscriber, dispatcher};
use tracing_subscriber::filter::{ParseError, Targets};
use tracing_subscriber::layer::SubscriberExt as _;

pub use lines::{Lines, OneLine};
pub use panics::escape_panics;

/// Crates of the runtime. Their information concerns their own developers.
const RUNTIME: [&str; 11] = [
    "libproc",
    "entities",
    "delivery",
    "replog",
    "state",
    "foca",
    "actors",
    "sdk",
    "executor",
    "election",
    "zookeeper_client",
];

/// Receives the text of one event.
type Sink = fn(&[u8]);

/// Replaces standard error, once it is set.
static SINK: OnceLock<Sink> = OnceLock::new();
static INSTALLED: OnceLock<()> = OnceLock::new();

/// Sets up the log for all threads, unless the program has a subscriber. The program cannot install one afterwards.
/// Also [escapes panics](escape_panics).
pub fn install() {
    escape_panics();
    if tracing::subscriber::set_global_default(subscriber()).is_ok() {
        INSTALLED.get_or_init(|| ());
        report_invalid_levels();
    }
}

/// Sets up the log for this thread, for the workers of nodes that are bound later, and for `libproc::blocking`. A
/// subscriber that the program installs, earlier or later, receives the events instead.
pub fn install_fallback() {
    static FALLBACK: OnceLock<Dispatch> = OnceLock::new();
    if dispatcher::get_default(|current| current.is::<NoSubscriber>()) {
        let fallback = FALLBACK.get_or_init(|| fallback::around(subscriber()));
        // The default lasts as long as the thread.
        std::mem::forget(dispatcher::set_default(fallback));
        libproc::__private::prepare_threads_with(install_fallback);
        report_invalid_levels();
    }
}

/// Returns true if the program has installed a global subscriber of its own.
pub fn is_replaced() -> bool {
    INSTALLED.get().is_none() && fallback::find_global().is_some()
}

/// Passes the text of each event to `sink` instead of standard error, on the thread of the event. Only the first call
/// has an effect.
pub fn redirect(sink: fn(&[u8])) {
    SINK.get_or_init(|| sink);
}

/// Returns the levels in `RUST_LOG`. `None`: the variable is empty or not set.
fn chosen_levels() -> Option<Result<Targets, ParseError>> {
    std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty()).map(|text| text.parse())
}

fn report_invalid_levels() {
    static REPORTED: Once = Once::new();
    REPORTED.call_once(|| {
        if let Some(Err(error)) = chosen_levels() {
            tracing::warn!(
                %error,
                "RUST_LOG is invalid, and the default levels apply: use a list such as `info,shop=debug`"
            );
        }
    });
}

fn subscriber() -> impl Subscriber + Send + Sync {
    let levels = chosen_levels().and_then(Result::ok).unwrap_or_else(|| {
        let runtime = RUNTIME.map(|name| (format!("{name}::"), LevelFilter::WARN));
        Targets::new().with_default(LevelFilter::INFO).with_targets(runtime)
    });
    // A full disk must not end the program.
    let lines =
        tracing_subscriber::fmt::layer().with_writer(|| Lines(Output)).log_internal_errors(false);
    let log = tracing_subscriber::registry().with(lines.with_ansi(false));
    // Spans with this target name the entity of a line.
    log.with(levels.with_target("entity", LevelFilter::INFO))
}

/// Writes to the sink, or to standard error.
struct Output;

impl Write for Output {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        match SINK.get() {
            Some(sink) => sink(text),
            None => io::stderr().write_all(text)?,
        }
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
