//! Measures how the allocator shares a cluster among jobs of mixed sizes, and prints the figures beside their targets.
//!
//! `cargo bench -p simulation -- [WORKLOAD]... [LOG.swf]`. Without arguments, all generated workloads run. The exit
//! code is 1 if a target is missed. `TEPUI_SEEDS=FROM..TO` generates other workloads, in which all tasks have to start
//! and all rounds are checked too. The targets are those of the default seeds, so other seeds can miss them.

mod offers;
mod random;
mod workloads;

use std::io::{self, Write as _};
use std::ops::Range;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use simulation::{JobClass, JobSize, Outcome, simulate_until};
use types::Priority;

use self::Target::{AtLeast, AtMost, Near};
use self::workloads::{Generator, WEIGHTS, Workload, hpc2n, role};

/// By default, figures are means over these seeds.
const SEEDS: Range<u32> = 11..16;
/// Maximum distance of a share from that of its weight, in percentage points.
const SHARE_POINTS: f64 = 6.0;

#[derive(Clone, Copy)]
enum Target {
    AtLeast(f64),
    AtMost(f64),
    /// The share of the group with this position matches its weight.
    Near(usize),
}

impl Target {
    /// Returns the target in words, and whether a figure meets it.
    fn judge(self, value: f64) -> (String, bool) {
        match self {
            AtLeast(least) => (format!("at least {least}"), value >= least),
            AtMost(most) => (format!("at most {most}"), value <= most),
            Near(group) => {
                let due =
                    100.0 * f64::from(WEIGHTS[group]) / f64::from(WEIGHTS.iter().sum::<u32>());
                (format!("{due:.0} ± {SHARE_POINTS}"), (value - due).abs() <= SHARE_POINTS)
            }
        }
    }
}

/// Targets by the name of their figure.
type Targets = &'static [(&'static str, Target)];

/// A generated workload.
struct Benchmark {
    name: &'static str,
    generate: fn(u32) -> Workload,
    targets: Targets,
}

const BENCHMARKS: [Benchmark; 6] = [
    Benchmark {
        name: "sweep",
        generate: |seed| Generator::new(seed, true).sweep(),
        targets: &[
            ("use %", AtLeast(92.0)),
            ("large mean", AtMost(85.0)),
            ("wide mean", AtMost(220.0)),
            ("wide longest", AtMost(400.0)),
        ],
    },
    Benchmark {
        name: "mixed",
        generate: |seed| Generator::new(seed, true).mixed(),
        targets: &[
            ("use %", AtLeast(84.0)),
            ("slowdown", AtMost(1.7)),
            ("small longest", AtMost(450.0)),
            ("large longest", AtMost(450.0)),
            ("gang longest", AtMost(450.0)),
            ("wide longest", AtMost(450.0)),
        ],
    },
    Benchmark {
        name: "nolimit",
        generate: |seed| Generator::new(seed, false).mixed(),
        targets: &[("use %", AtLeast(79.0)), ("slowdown", AtMost(5.5))],
    },
    Benchmark {
        name: "flood",
        generate: |seed| Generator::new(seed, true).flood(),
        targets: &[
            ("use %", AtLeast(97.0)),
            ("g0 %", Near(0)),
            ("g1 %", Near(1)),
            ("g2 %", Near(2)),
        ],
    },
    Benchmark {
        name: "flood-nolimit",
        generate: |seed| Generator::new(seed, false).flood(),
        targets: &[
            ("use %", AtLeast(88.0)),
            ("g0 %", Near(0)),
            ("g1 %", Near(1)),
            ("g2 %", Near(2)),
        ],
    },
    Benchmark {
        name: "lend",
        generate: |seed| Generator::new(seed, true).lend(),
        targets: &[
            ("use %", AtLeast(83.0)),
            ("lost %", AtMost(7.0)),
            ("gang mean", AtMost(120.0)),
            ("urgent mean", AtMost(3.0)),
        ],
    },
];

const HPC2N: Targets = &[
    ("use %", AtLeast(74.0)),
    ("slowdown", AtMost(20.0)),
    ("small mean", AtMost(24.0)),
    ("wide mean", AtMost(900.0)),
    ("wide longest", AtMost(4_000.0)),
    ("seconds", AtMost(10.0)),
];

/// Simulates a workload, and returns its figures by name. Waits are in minutes.
fn measure(name: &str, workload: &Workload) -> Result<Vec<(String, f64)>> {
    let began = Instant::now();
    let outcome = simulate_until(&workload.records, Some(Duration::from_secs_f64(workload.until)))?;
    let seconds = began.elapsed().as_secs_f64();
    let never: u64 = outcome.roles.values().map(|role| role.never_started).sum();
    if never > 0 {
        bail!("{never} tasks of {name} never started");
    }
    let mut figures = vec![("use %".to_owned(), outcome.used_percent)];
    if name.starts_with("flood") {
        figures.extend(
            outcome.roles.iter().map(|(name, role)| (format!("{name} %"), role.share_percent)),
        );
    } else {
        // The group that fills the cluster waits for its own jobs.
        let filler = (name == "sweep").then(|| role(2));
        figures.extend(waits(&outcome, &|class| filler.as_ref() != Some(&class.role)));
    }
    let stopped: u64 = outcome.roles.values().map(|role| role.stopped).sum();
    if name == "lend" {
        let urgent = outcome.waits(|class| class.priority == Priority::High);
        figures.push(("urgent mean".to_owned(), minutes(urgent.mean_wait_ms)));
        figures.push(("lost %".to_owned(), outcome.lost_percent));
        figures.push(("stopped tasks".to_owned(), stopped as f64));
    }
    figures.push(("seconds".to_owned(), seconds));
    Ok(figures)
}

fn waits(outcome: &Outcome, counts: &dyn Fn(&JobClass) -> bool) -> Vec<(String, f64)> {
    let mut figures = vec![("slowdown".to_owned(), outcome.waits(counts).slowdown)];
    for size in [JobSize::Small, JobSize::Large, JobSize::Gang, JobSize::Wide] {
        let waits = outcome.waits(|class| class.size == size && counts(class));
        if waits.jobs > 0 {
            figures.push((format!("{} mean", size.name()), minutes(waits.mean_wait_ms)));
            figures.push((format!("{} longest", size.name()), minutes(waits.longest_wait_ms)));
        }
    }
    figures
}

fn minutes(ms: u64) -> f64 {
    ms as f64 / 60_000.0
}

/// Prints the means of the figures of some workloads. Returns whether they meet all targets.
fn report(name: &str, workloads: &[Workload], targets: Targets) -> Result<bool> {
    let runs: Vec<_> = workloads.iter().map(|it| measure(name, it)).collect::<Result<_>>()?;
    let mut met = 0;
    for (figure, _) in &runs[0] {
        let values = runs.iter().flatten().filter(|(other, _)| other == figure);
        let values: Vec<f64> = values.map(|(_, value)| *value).collect();
        let mean = values.iter().sum::<f64>() / values.len() as f64;
        let target = targets.iter().find(|(of, _)| of == figure);
        let verdict = match target.map(|(_, target)| target.judge(mean)) {
            Some((target, true)) => {
                met += 1;
                format!("  {target}")
            }
            Some((target, false)) => format!("  {target}: MISSED"),
            None => String::new(),
        };
        writeln!(io::stdout(), "{name:14}{figure:14}{mean:8.1}{verdict}")?;
    }
    Ok(met == targets.len())
}

fn seeds() -> Result<Range<u32>> {
    let Ok(text) = std::env::var("TEPUI_SEEDS") else { return Ok(SEEDS) };
    let range =
        text.split_once("..").and_then(|(from, to)| Some(from.parse().ok()?..to.parse().ok()?));
    range.filter(|it| !it.is_empty()).context("TEPUI_SEEDS has to be a range such as 100..300")
}

fn main() -> Result<ExitCode> {
    let mut names: Vec<String> = std::env::args().skip(1).filter(|it| it != "--bench").collect();
    if names.is_empty() {
        names = BENCHMARKS.iter().map(|it| it.name.to_owned()).collect();
        names.push(offers::NAME.to_owned());
    }
    writeln!(io::stdout(), "Waits are in minutes.")?;
    let mut are_met = true;
    for name in &names {
        are_met &= match BENCHMARKS.iter().find(|it| it.name == name) {
            Some(it) => report(name, &seeds()?.map(it.generate).collect::<Vec<_>>(), it.targets)?,
            None if name == offers::NAME => offers::report()?,
            None if name.ends_with(".swf") => {
                let text = std::fs::read_to_string(name);
                let text = text.with_context(|| {
                    format!("{name} cannot be read: name it by its absolute path")
                })?;
                report("HPC2N", &[hpc2n(&text)?], HPC2N)?
            }
            None => {
                let known = BENCHMARKS.map(|it| it.name).join(", ");
                bail!(
                    "there is no workload {name}: expected {known}, offers, or the log of HPC2N as FILE.swf"
                );
            }
        };
    }
    Ok(if are_met { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
