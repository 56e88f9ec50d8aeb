//! Collects the results of all rounds, and formats them as text and as JSON.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{Case, Part, System, name};
use crate::log::{quantiles, quantiles_text};
use crate::measure::latency::Latency;
use crate::measure::reading::median;
use crate::measure::spread::Spread;

#[derive(Default)]
pub(super) struct Report {
    /// Requests per second in each round, and the latencies of all rounds.
    pub(super) rates: BTreeMap<Case, BTreeMap<System, (Vec<f64>, Latency)>>,
    /// Times until transfers have arrived in a deployment. `None`: they are not measured.
    pub(super) arrivals: Option<BTreeMap<Case, Latency>>,
    pub(super) figures: BTreeMap<(Part, System, &'static str), Vec<f64>>,
    pub(super) deploy_seconds: Vec<(f64, f64)>,
}

impl Report {
    /// `bytes` is the size of the deployed executable.
    pub(super) fn format(&self, bytes: u64) -> (String, Json) {
        let (mut lines, mut requests, mut report) = (Vec::new(), Vec::new(), json!({}));
        if !self.deploy_seconds.is_empty() {
            let (answers, exits) = self.deploy_seconds.iter().copied().unzip();
            let (answer, exit, mb) = (median(answers), median(exits), bytes / 1_000_000);
            lines.push(format!(
                "deploy of {mb} MB: first answer after {answer:.2} s, exit after {exit:.2} s"
            ));
            report["deploy"] =
                json!({"bytes": bytes, "first_answer_seconds": answer, "exit_seconds": exit});
        }
        for (case, systems) in &self.rates {
            let keys = if case.once { " with idempotency keys" } else { "" };
            lines.push(format!("{}{keys}, {} at once:", name(&case.workload), case.connections));
            let bases = [System::AxumPostgres, System::Restate, System::AxumLog];
            let base = bases.iter().find_map(|it| systems.get_key_value(it));
            let mut row = json!(case);
            for (system, (rounds, latency)) in systems {
                let (label, rate) = (name(system), median(rounds.clone()));
                let [p50, p99] = [0.5, 0.99].map(|quantile| latency.at(quantile) as f64 / 1e6);
                let mut line =
                    format!("  {label:14}{rate:7.0}/s  p50 {p50:6.2} ms  p99 {p99:6.2} ms");
                let replicated = systems.get_key_value(&System::AxumStandbys);
                let bases =
                    base.into_iter().chain(replicated.filter(|_| *system == System::Deployed));
                for (base, (theirs, _)) in bases.filter(|it| it.0 != system) {
                    if let Some(ratio) = Spread::of_ratios(rounds, theirs) {
                        line += &format!("  {ratio} times {}", name(base));
                    }
                }
                if *system == System::Restate {
                    line += "  (its handlers are JavaScript)";
                }
                lines.push(line);
                row[if *system == System::Deployed { "tepui" } else { &label }] = json!({
                    "per_second": rate, "rounds": rounds, "p50_ms": p50, "p99_ms": p99, "latency": quantiles(latency),
                });
            }
            if let Some(latency) = self.arrivals.as_ref().and_then(|all| all.get(case)) {
                lines.push(format!("  until the receiver handles it: {}", quantiles_text(latency)));
                row["tepui"]["until_handled"] = quantiles(latency);
            }
            requests.push(row);
        }
        report["requests"] = requests.into();
        for ((part, system, figure), rounds) in &self.figures {
            let (part, system, middle) = (name(part), name(system), median(rounds.clone()));
            lines.push(format!("{part}, {system}: {figure}: {middle:.2}, rounds {rounds:.2?}"));
            report[part][system][figure] = json!(rounds);
        }
        (lines.join("\n"), report)
    }
}
