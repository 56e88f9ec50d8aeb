//! Reads the process table in `/proc`.

use std::str::FromStr;
use std::{fs, io};

/// Calls `parse` with the id and the `stat` file of each process, and returns its results.
pub(crate) fn read<P: FromStr, T>(parse: impl Fn(P, &str) -> Option<T>) -> io::Result<Vec<T>> {
    let mut processes = Vec::new();
    for entry in fs::read_dir("/proc")? {
        let entry = entry?;
        let name = entry.file_name();
        let Some(pid) = name.to_str().and_then(|name| name.parse().ok()) else {
            continue;
        };
        // Exited meanwhile, or hidden from this user.
        let Ok(stat) = fs::read(entry.path().join("stat")) else {
            continue;
        };
        // The kernel truncates names to 15 bytes, possibly within a character.
        processes.extend(parse(pid, &String::from_utf8_lossy(&stat)));
    }
    Ok(processes)
}
