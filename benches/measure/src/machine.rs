//! Describes the machine on which a benchmark ran.

use std::fs;
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};

/// A machine and the start of a benchmark.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Machine {
    /// Model of the processor.
    pub processor: String,
    /// Number of threads available to this program.
    pub cores: usize,
    /// Version of the kernel.
    pub kernel: String,
    /// Name of the distribution.
    pub system: String,
    /// Memory in MiB.
    pub memory_mib: u64,
    /// Load average of the last minute when the benchmark started.
    pub load: f64,
    /// Start of the benchmark, in seconds since 1970.
    pub unix_seconds: u64,
}

impl Machine {
    /// Returns this machine. Unknown values are empty.
    #[must_use]
    pub fn here() -> Machine {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let system = read("/etc/os-release");
        let system = field(&system, "PRETTY_NAME=").trim_matches('"');
        let memory = read("/proc/meminfo");
        let kib = field(&memory, "MemTotal:").trim_end_matches("kB").trim();
        let load = read("/proc/loadavg");
        Machine {
            processor: field(&read("/proc/cpuinfo"), "model name").to_owned(),
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
            system: system.to_owned(),
            memory_mib: kib.parse::<u64>().unwrap_or_default() / 1024,
            load: load.split(' ').next().and_then(|load| load.parse().ok()).unwrap_or_default(),
            unix_seconds: UNIX_EPOCH.elapsed().unwrap_or_default().as_secs(),
        }
    }

    /// Returns a description in one line.
    #[must_use]
    pub fn line(&self) -> String {
        format!(
            "{}, {} cores, {} MiB, {}, Linux {}; load {} before",
            self.processor, self.cores, self.memory_mib, self.system, self.kernel, self.load
        )
    }
}

/// Returns the name of this machine, which is empty if it is unknown.
#[must_use]
pub fn host_name() -> String {
    fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default().trim().to_owned()
}

/// Returns the value in the first line that begins with `name`, without the colon.
fn field<'a>(text: &'a str, name: &str) -> &'a str {
    text.lines()
        .find_map(|line| line.strip_prefix(name))
        .map_or("", |rest| rest.trim_matches([' ', '\t', ':']))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_returns_the_text_after_its_name() {
        assert_eq!(field("a: 1\nmodel name\t: EPYC\n", "model name"), "EPYC");
        assert_eq!(field("VmRSS:\t  12 kB\n", "VmRSS:"), "12 kB");
        assert_eq!(field("", "VmRSS:"), "");
    }
}
