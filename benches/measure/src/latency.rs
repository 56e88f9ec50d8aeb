//! Latencies of single operations, as a histogram that can be merged and serialized.

use std::time::Instant;

use hdrhistogram::Histogram;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Number of significant digits.
const DIGITS: u8 = 3;

/// The quantiles in reports.
pub const QUANTILES: [(&str, f64); 4] =
    [("p50", 0.5), ("p99", 0.99), ("p99.9", 0.999), ("max", 1.0)];

/// Latencies in nanoseconds.
///
/// At a fixed rate, the latency of an operation counts from when it was due, not from when it was
/// sent. So a stall affects all operations that it delayed, as for real users. This corrects for
/// coordinated omission.
#[derive(Debug, Clone)]
pub struct Latency(Histogram<u64>);

impl Default for Latency {
    fn default() -> Latency {
        Latency::new()
    }
}

impl Latency {
    /// Creates an empty histogram.
    #[must_use]
    pub fn new() -> Latency {
        Latency(Histogram::new(DIGITS).expect("three digits are supported"))
    }

    /// Records a latency in nanoseconds.
    #[inline]
    pub fn record(&mut self, nanoseconds: u64) {
        // Cannot fail, because the histogram resizes itself.
        let _ = self.0.record(nanoseconds);
    }

    /// Records an operation that has just ended. `since` is when it was started or due.
    #[inline]
    pub fn record_since(&mut self, since: Instant) {
        self.record(since.elapsed().as_nanos() as u64);
    }

    /// Adds all values of another histogram.
    pub fn merge(&mut self, other: &Latency) {
        // Cannot fail, because the histogram resizes itself.
        let _ = self.0.add(&other.0);
    }

    /// Returns the number of recorded operations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// Returns the mean in nanoseconds.
    #[must_use]
    pub fn mean(&self) -> f64 {
        self.0.mean()
    }

    /// Returns the quantile (0 to 1) in nanoseconds.
    #[must_use]
    pub fn at(&self, quantile: f64) -> u64 {
        self.0.value_at_quantile(quantile)
    }
}

/// Serialized form: all values with their counts, which is lossless, and the quantiles for readers.
#[derive(Serialize, Deserialize)]
struct Written {
    count: u64,
    mean_ns: f64,
    p50_ns: u64,
    p90_ns: u64,
    p99_ns: u64,
    p999_ns: u64,
    max_ns: u64,
    values: Vec<(u64, u64)>,
}

impl Serialize for Latency {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let values = self.0.iter_recorded();
        Written {
            count: self.count(),
            mean_ns: self.0.mean(),
            p50_ns: self.at(0.5),
            p90_ns: self.at(0.9),
            p99_ns: self.at(0.99),
            p999_ns: self.at(0.999),
            max_ns: self.0.max(),
            values: values
                .map(|value| (value.value_iterated_to(), value.count_at_value()))
                .collect(),
        }
        .serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Latency {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Latency, D::Error> {
        let mut latency = Latency::new();
        for (value, count) in Written::deserialize(deserializer)?.values {
            latency.0.record_n(value, count).map_err(serde::de::Error::custom)?;
        }
        Ok(latency)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn serialization_is_lossless() {
        let mut latency = Latency::new();
        for value in 1..=1000 {
            latency.record(value * 1000);
        }
        let text = serde_json::to_string(&latency).expect("latencies can be serialized");
        let again: Latency = serde_json::from_str(&text).expect("latencies can be deserialized");
        assert_eq!(again.count(), 1000);
        for (_, quantile) in QUANTILES {
            assert_eq!(again.at(quantile), latency.at(quantile));
        }
    }
}
