//! What a program needs from its OS process: signals, a log that never blocks, private directories, and metrics of its
//! disk.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

pub mod directories;
pub mod disk_space;
pub mod lifeline;
pub mod log_lines;

use std::path::PathBuf;

/// Returns the path of this program, even if its file was replaced.
pub fn executable() -> PathBuf {
    let path = std::env::current_exe().ok().filter(|path| std::fs::exists(path).unwrap_or(false));
    path.unwrap_or_else(|| PathBuf::from("/proc/self/exe"))
}
