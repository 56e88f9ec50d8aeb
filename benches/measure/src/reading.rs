//! Results of single rounds, and their medians.

use serde::{Deserialize, Serialize};

use super::latency::Latency;

/// Unit of a result. Lower values are better for all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Unit {
    /// Nanoseconds per operation.
    Nanoseconds,
    /// Mean latency in nanoseconds of operations at a fixed rate. Does not show the maximum
    /// throughput.
    Latency,
    /// Bytes.
    Bytes,
}

impl Unit {
    /// Returns the text after a number.
    #[must_use]
    pub fn text(self) -> &'static str {
        match self {
            Unit::Nanoseconds | Unit::Latency => "ns",
            Unit::Bytes => "B",
        }
    }
}

/// The result of one round.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Reading {
    /// The measured program: `libproc`, a peer, or a baseline.
    pub by: String,
    /// Name of the pattern, such as `ring`.
    pub name: String,
    /// Name of one operation, such as `hop`.
    pub of: String,
    /// Unit of `value`.
    pub unit: Unit,
    /// The result.
    pub value: f64,
    /// CPU time of all threads per operation in nanoseconds, if it was measured.
    pub cpu: Option<f64>,
    /// Latencies of single operations, if they were recorded.
    pub latency: Option<Latency>,
}

/// Time per operation.
#[derive(Debug, Clone, Copy)]
pub struct Each {
    /// Wall-clock time in nanoseconds, divided by the number of operations.
    pub nanoseconds: f64,
    /// CPU time of all threads in nanoseconds, divided by the number of operations.
    pub cpu: Option<f64>,
}

impl From<f64> for Each {
    fn from(nanoseconds: f64) -> Each {
        Each { nanoseconds, cpu: None }
    }
}

impl Reading {
    /// Creates a result in nanoseconds per operation.
    #[must_use]
    pub fn time(name: &str, of: &str, each: impl Into<Each>) -> Reading {
        let each = each.into();
        Reading {
            by: "libproc".to_owned(),
            name: name.to_owned(),
            of: of.to_owned(),
            unit: Unit::Nanoseconds,
            value: each.nanoseconds,
            cpu: each.cpu,
            latency: None,
        }
    }

    /// Creates a result for operations at a fixed rate.
    #[must_use]
    pub fn latency(name: &str, of: &str, latency: Latency) -> Reading {
        Reading {
            unit: Unit::Latency,
            ..Reading::time(name, of, latency.mean()).with_latency(latency)
        }
    }

    /// Creates a result in bytes.
    #[must_use]
    pub fn bytes(name: &str, of: &str, bytes: f64) -> Reading {
        Reading { unit: Unit::Bytes, ..Reading::time(name, of, bytes) }
    }

    /// Sets the measured program.
    #[must_use]
    pub fn by(mut self, who: &str) -> Reading {
        who.clone_into(&mut self.by);
        self
    }

    /// Adds the latencies of single operations.
    #[must_use]
    pub fn with_latency(mut self, latency: Latency) -> Reading {
        self.latency = Some(latency);
        self
    }
}

/// The results of all rounds.
#[derive(Debug, Clone, Serialize)]
pub struct Row {
    /// The measured program.
    pub by: String,
    /// Name of the pattern.
    pub name: String,
    /// Name of one operation.
    pub of: String,
    /// Number of threads, or 0 if it is unknown.
    pub arbiters: usize,
    /// Unit of the results.
    pub unit: Unit,
    /// The median of `rounds`.
    pub median: f64,
    /// The result of each round, in order.
    pub rounds: Vec<f64>,
    /// Median CPU time of all threads per operation, in nanoseconds.
    pub cpu: Option<f64>,
    /// CPU time in each round.
    #[serde(skip)]
    pub cpus: Vec<f64>,
    /// Operations per second at the median. `None` for bytes.
    pub per_second: Option<f64>,
    /// Latencies of all rounds.
    pub latency: Option<Latency>,
}

/// Collects the results of all rounds.
#[derive(Debug, Default)]
pub struct Rows(Vec<Row>);

impl Rows {
    /// Adds the result of one round.
    pub fn add(&mut self, arbiters: usize, reading: Reading) {
        let known = |row: &&mut Row| {
            row.by == reading.by && row.name == reading.name && row.arbiters == arbiters
        };
        let Some(row) = self.0.iter_mut().find(known) else {
            self.0.push(Row {
                by: reading.by,
                name: reading.name,
                of: reading.of,
                arbiters,
                unit: reading.unit,
                median: reading.value,
                rounds: vec![reading.value],
                cpu: None,
                cpus: reading.cpu.into_iter().collect(),
                per_second: None,
                latency: reading.latency,
            });
            return;
        };
        row.rounds.push(reading.value);
        row.cpus.extend(reading.cpu);
        match (&mut row.latency, reading.latency) {
            (Some(all), Some(latency)) => all.merge(&latency),
            (all @ None, latency) => *all = latency,
            (Some(_), None) => {}
        }
    }

    /// Calculates all medians, and returns the rows in the order of their first result.
    #[must_use]
    pub fn finish(mut self) -> Vec<Row> {
        for row in &mut self.0 {
            row.median = median(row.rounds.clone());
            row.cpu = (!row.cpus.is_empty()).then(|| median(row.cpus.clone()));
            row.per_second = match row.unit {
                Unit::Nanoseconds if row.median > 0.0 => Some(1e9 / row.median),
                Unit::Nanoseconds | Unit::Latency | Unit::Bytes => None,
            };
        }
        self.0
    }
}

/// Returns the median, or 0 if there are no values.
#[must_use]
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => 0.0,
        even if even % 2 == 0 => f64::midpoint(values[middle - 1], values[middle]),
        _ => values[middle],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_is_the_middle_value() {
        assert_eq!(median(vec![3.0, 1.0, 2.0]), 2.0);
        assert_eq!(median(vec![4.0, 1.0, 2.0, 3.0]), 2.5);
        assert_eq!(median(vec![]), 0.0);
    }

    #[test]
    fn rounds_are_grouped_by_name_and_number_of_threads() {
        let mut rows = Rows::default();
        for (arbiters, value) in [(1, 30.0), (2, 7.0), (1, 10.0), (1, 20.0)] {
            let mut latency = Latency::new();
            latency.record(value as u64);
            let reading = Reading::time("ring", "hop", value).with_latency(latency);
            rows.add(arbiters, reading);
        }
        let rows = rows.finish();
        let medians: Vec<_> = rows.iter().map(|row| (row.arbiters, row.median)).collect();
        assert_eq!(medians, [(1, 20.0), (2, 7.0)]);
        assert_eq!(rows[0].latency.as_ref().map(Latency::count), Some(3));
        assert_eq!(rows[0].per_second, Some(5e7));
    }
}
