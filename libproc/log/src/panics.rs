//! Prints a panic on one line. Rust's own hook begins a line with the message, which may repeat a client's text.

use std::backtrace::Backtrace;
use std::io::{self, Write as _};
use std::panic::{self, PanicHookInfo};
use std::sync::Once;

use crate::lines::Lines;

/// Replaces Rust's default panic hook. A hook that the program has set is kept.
pub fn escape_panics() {
    static REPLACED: Once = Once::new();
    REPLACED.call_once(|| {
        // The first call restores the default hook, so the second one returns it.
        let (current, default) = (panic::take_hook(), panic::take_hook());
        match std::ptr::eq(&raw const *current, &raw const *default) {
            true => panic::set_hook(Box::new(print)),
            false => panic::set_hook(current),
        }
    });
}

fn print(panic: &PanicHookInfo<'_>) {
    static NOTED: Once = Once::new();
    let thread = std::thread::current();
    let line = format!(
        "thread '{}' panicked at {}: {}",
        thread.name().unwrap_or("<unnamed>"),
        panic.location().map(ToString::to_string).unwrap_or_default(),
        panic.payload_as_str().unwrap_or("Box<dyn Any>"),
    );
    let mut text = Vec::new();
    let _ = Lines(&mut text).write_all(line.as_bytes()); // writing to memory cannot fail
    if let Some(style) = std::env::var_os("RUST_BACKTRACE").filter(|style| style != "0") {
        let frames = Backtrace::force_capture().to_string();
        let frames = if style == "full" { &frames } else { shortened(&frames) };
        text.extend(format!("stack backtrace:\n{}\n", frames.trim_end()).bytes());
    } else {
        let note =
            "note: run with `RUST_BACKTRACE=1` environment variable to display a backtrace\n";
        NOTED.call_once(|| text.extend(note.bytes()));
    }
    let _ = io::stderr().write_all(&text); // a second panic would abort the program
}

/// Omits the frames that handle the panic, and those that start the thread.
fn shortened(frames: &str) -> &str {
    let line_of = |symbol| frames[..frames.find(symbol)?].rfind('\n').map(|end| end + 1);
    let start = line_of("rust_begin_unwind").unwrap_or(0);
    let end = line_of("__rust_begin_short_backtrace").unwrap_or(frames.len());
    frames.get(start..end).unwrap_or(frames)
}
