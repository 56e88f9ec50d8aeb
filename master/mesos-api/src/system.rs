//! Metrics of the machine, which masters and agents have.

use std::fs;

/// Returns the metrics `system/…`, as far as Linux provides them.
pub fn metrics() -> Vec<(String, f64)> {
    let cpus = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let mut metrics = vec![("system/cpus_total".to_owned(), cpus as f64)];
    let load = fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').map_while(|number| number.parse::<f64>().ok());
    for (minutes, load) in ["1min", "5min", "15min"].into_iter().zip(load) {
        metrics.push((format!("system/load_{minutes}"), load));
    }
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    for (name, line) in [("free", "MemFree:"), ("total", "MemTotal:")] {
        let rest = memory.lines().find_map(|text| text.strip_prefix(line));
        let kib = rest.and_then(|rest| rest.trim().strip_suffix(" kB")?.parse::<f64>().ok());
        if let Some(kib) = kib {
            metrics.push((format!("system/mem_{name}_bytes"), kib * 1_024.0));
        }
    }
    metrics
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn machine_has_all_metrics() {
        let metrics = metrics();
        let names: Vec<&str> = metrics.iter().map(|(name, _)| name.as_str()).collect();
        let expected = [
            "cpus_total",
            "load_1min",
            "load_5min",
            "load_15min",
            "mem_free_bytes",
            "mem_total_bytes",
        ];
        assert_eq!(names, expected.map(|name| format!("system/{name}")));
        let value = |name: &str| metrics.iter().find(|(of, _)| of == name).unwrap().1;
        assert!(value("system/cpus_total") >= 1.0);
        assert!(value("system/mem_total_bytes") > value("system/mem_free_bytes"));
    }
}
