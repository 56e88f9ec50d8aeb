//! The memory of this OS process.

/// Returns the resident memory of this OS process in bytes, or 0 if it is unknown. Excludes code, of
/// which the kernel maps a megabyte or more when a pattern first runs it.
#[must_use]
pub fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let kib = |line: &str| line.strip_prefix("RssAnon:")?.split_whitespace().next()?.parse().ok();
    status.lines().find_map(kib).unwrap_or(0) * 1024
}

#[cfg(test)]
mod tests {
    #[test]
    fn resident_memory_is_known() {
        assert!(super::resident_bytes() > 1 << 16);
    }
}
