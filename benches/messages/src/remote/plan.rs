//! Combines cases and options into the settings of each measurement.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};

use super::case::{CASES, Case, Kind, TARGETS, UNSIZED};
use super::serve::ARBITERS_MAX;
use super::{Args, RATE, ROUNDS_MAX};
use crate::measure::pace;

/// Maximum payload in bytes: a frame of libproc, less room for headers.
const BYTES_MAX: usize = (16 << 20) - 1024;
/// Maximum number of requests per second that one thread can send on schedule.
const RATE_MAX: u64 = 200_000;
/// Maximum duration of a round in seconds: a day.
const SECONDS_MAX: f64 = 86_400.0;
/// Seconds after which a round with a number of messages stops sending, so that it ends on a slow link.
const COUNTED_SECONDS: f64 = 5.0;
/// Default bytes in flight for all senders together.
pub(super) const WINDOW_BYTES: u64 = 4 << 20;
/// Maximum bytes in flight for all senders together. Bounds the memory of both sides.
const WINDOW_BYTES_MAX: u64 = 256 << 20;
/// Maximum number of messages in flight. Well below the capacity of the receiver's queue.
const WINDOW_MESSAGES: u64 = 100_000;
/// Approximate size of a message without its payload.
const OVERHEAD: u64 = 40;
/// Bytes that both nodes may queue for each other, so that no window fills the queue.
pub(super) const PEER_BUFFER: usize = 2 * WINDOW_BYTES_MAX as usize;

/// A case with all its settings.
#[derive(Debug, Clone, Copy)]
pub(super) struct Plan {
    /// Its count is `u64::MAX` if only the time ends a round.
    pub(super) case: Case,
    pub(super) senders: u64,
    /// Unconfirmed messages per sender. `None`: as many as fit into the default window.
    pub(super) in_flight: Option<u64>,
    /// Default bytes in flight on a slow link. `None`: the link is fast, or was not probed.
    pub(super) link_window: Option<u64>,
    /// Time after which a round stops sending.
    pub(super) time: Duration,
}

impl From<Case> for Plan {
    fn from(case: Case) -> Plan {
        let (senders, in_flight) = match case.kind {
            Kind::Senders { senders } => (senders as u64, None),
            Kind::Ask { in_flight } => (1, Some(in_flight)),
            Kind::BesideBusy { .. } => (1, Some(1)),
            _ => (1, None),
        };
        Plan { case, senders, in_flight, link_window: None, time: Duration::MAX }
    }
}

impl Plan {
    /// Returns the maximum number of unconfirmed messages of one sender.
    pub(super) fn window(&self) -> u64 {
        self.in_flight.unwrap_or((self.default_window() / self.senders).max(1))
    }

    /// Returns the default number of unconfirmed messages of all senders together.
    fn default_window(&self) -> u64 {
        // With the window of single messages, a stream can leave a slow link idle half of the time.
        let factor = if self.case.kind == Kind::Stream { 4 } else { 1 };
        let bytes = self.link_window.map_or(WINDOW_BYTES, |it| WINDOW_BYTES.min(it * factor));
        (bytes / (self.case.bytes as u64 + OVERHEAD)).clamp(2, WINDOW_MESSAGES)
    }

    /// Returns the window of a raw socket. `None`: only TCP limits it.
    pub(super) fn raw_window(&self) -> Option<u64> {
        self.in_flight.or(self.link_window.map(|_| self.default_window()))
    }

    /// Returns how many one-way senders may have a message in flight, if a slow link has no room for one of each.
    pub(super) fn concurrent_senders(&self) -> Option<u64> {
        let is_shared = self.in_flight.is_none() && self.rate().is_none();
        self.raw_window().filter(|all| is_shared && *all < self.senders)
    }

    /// Returns the maximum number of messages of the sender `number`.
    pub(super) fn share(&self, number: u64) -> u64 {
        self.case.count / self.senders + u64::from(number < self.case.count % self.senders)
    }

    /// Returns the fixed rate of all senders together, if there is one.
    pub(super) fn rate(&self) -> Option<u64> {
        match self.case.kind {
            Kind::Paced { per_second } => Some(per_second),
            _ => None,
        }
    }

    /// Returns the same load for a single sender.
    pub(super) fn merged(self) -> Plan {
        Plan { senders: 1, in_flight: self.in_flight.map(|each| each * self.senders), ..self }
    }

    fn new(case: Case, args: &Args) -> anyhow::Result<Plan> {
        check_options(case, args)?;
        let mut plan = Plan::from(case.scaled(args.scale));
        plan.case.bytes = args.bytes.unwrap_or(case.bytes);
        plan.senders = args.senders.unwrap_or(plan.senders);
        plan.in_flight = args.in_flight.or(plan.in_flight);
        let is_timed = args.has_load() && !matches!(case.kind, Kind::BesideBusy { .. });
        let seconds = match is_timed {
            true => args.seconds.unwrap_or(1.0) * args.scale,
            false => (COUNTED_SECONDS * args.scale).clamp(COUNTED_SECONDS, SECONDS_MAX),
        };
        let is_valid = seconds > 0.0 && seconds <= SECONDS_MAX;
        ensure!(is_valid, "--seconds times --scale must be above 0 and at most {SECONDS_MAX}");
        plan.time = Duration::from_secs_f64(seconds);
        if is_timed {
            let scheduled = |rate| (rate as f64 * seconds).ceil() as u64;
            plan.case.count = plan.rate().map_or(u64::MAX, scheduled);
        }
        if let Some(rate) = plan.rate() {
            plan.case.count = plan.case.count.min(rate * SECONDS_MAX as u64);
            plan.time = pace::due(plan.case.count, rate);
        }
        let (messages, bytes) = (plan.window() * plan.senders, plan.case.bytes as u64);
        ensure!(
            messages <= WINDOW_MESSAGES && messages * bytes <= WINDOW_BYTES_MAX,
            "{messages} messages of {bytes} bytes would be in flight, but the limits are {WINDOW_MESSAGES} messages \
             and {} MiB: lower --in-flight, --senders or --bytes",
            WINDOW_BYTES_MAX >> 20
        );
        Ok(plan)
    }
}

/// Rejects options that contradict the name of a case, or that it cannot apply.
fn check_options(Case { name, kind, bytes, .. }: Case, args: &Args) -> anyhow::Result<()> {
    let is_beside = matches!(kind, Kind::BesideBusy { .. });
    let names_size = UNSIZED.iter().any(|case| name == format!("{}-{bytes}", case.name));
    let names_window = matches!(kind, Kind::Ask { in_flight: 2.. });
    let takes_senders =
        matches!(kind, Kind::OneWay { targets: 1 } | Kind::Ask { .. } | Kind::Paced { .. });
    for (flag, is_rejected) in [
        ("--bytes", args.bytes.is_some() && names_size),
        ("--in-flight", args.in_flight.is_some() && (names_window || is_beside)),
        ("--senders", args.senders.is_some() && !takes_senders),
        ("--seconds", args.seconds.is_some() && is_beside),
    ] {
        ensure!(
            !is_rejected,
            "{flag} does not apply to the case `{name}`: use one-way, round-trip or paced"
        );
    }
    Ok(())
}

/// Validates the arguments, and returns the selected measurements.
pub(super) fn chosen(args: &Args) -> anyhow::Result<Vec<Plan>> {
    ensure!(args.scale.is_finite() && args.scale > 0.0, "--scale must be above 0");
    for (flag, value, most) in [
        ("--rounds", args.rounds as u64, ROUNDS_MAX as u64),
        ("--arbiters", args.arbiters as u64, ARBITERS_MAX as u64),
        ("--rate", args.rate, RATE_MAX),
        ("--senders", args.senders.unwrap_or(1), TARGETS as u64),
        ("--in-flight", args.in_flight.unwrap_or(1), WINDOW_MESSAGES),
    ] {
        ensure!((1..=most).contains(&value), "{flag} must be between 1 and {most}");
    }
    let all = || CASES.into_iter().chain([Case::paced(args.rate)]);
    let has_servers = |case: &Case| args.address.is_none() || case.servers() == 1;
    let names = match (&args.cases[..], args.has_load()) {
        ([], false) => all().filter(has_servers).map(|case| case.name).collect(),
        ([], true) if args.has_rate.0 => vec!["paced"],
        ([], true) => vec!["one-way", "round-trip"],
        (names, _) => names.iter().map(String::as_str).collect(),
    };
    // Releases accept the default rate with any case.
    let is_released = args.rate == RATE && !args.has_load();
    ensure!(
        names.contains(&"paced") || !args.has_rate.0 || is_released,
        "--rate only applies to the case `paced`: add it to --cases"
    );
    let plan = |name| {
        let Some(case) = all().chain(UNSIZED).find(|case| case.name == name) else {
            bail!("unknown case `{name}`: see --help for all cases");
        };
        ensure!(
            has_servers(&case),
            "`{name}` needs several servers: omit the address to start them on this machine"
        );
        Plan::new(case, args)
    };
    names.into_iter().map(plan).collect()
}

/// Parses the size of a payload. As in the other commands, units are multiples of 1,024.
pub(super) fn parse_size(text: &str) -> anyhow::Result<usize> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let factor = match unit.to_ascii_uppercase().as_str() {
        "" | "B" => 1,
        "K" | "KB" | "KI" | "KIB" => 1 << 10,
        "M" | "MB" | "MI" | "MIB" => 1 << 20,
        "G" | "GB" | "GI" | "GIB" => 1 << 30,
        _ => bail!("unknown unit `{unit}`: expected B, KB or MB"),
    };
    let is_valid = |it: &f64| *it >= 0.0 && (factor > 1 || !number.contains('.'));
    let number = number.trim().parse().ok().filter(is_valid);
    let bytes = number.context("expected a size such as 100, 4KB or 1.5MB")? * f64::from(factor);
    ensure!(
        bytes <= BYTES_MAX as f64,
        "a message is limited to 16 MiB with its headers: use at most {}KB",
        BYTES_MAX >> 10
    );
    Ok(bytes.round() as usize)
}

#[cfg(test)]
pub(super) mod tests {
    use clap::{Args as _, FromArgMatches as _};

    use super::*;

    pub(in crate::remote) fn plans(line: &str) -> anyhow::Result<Vec<Plan>> {
        let command = Args::augment_args(clap::Command::new("remote").no_binary_name(true));
        chosen(&Args::from_arg_matches(&command.try_get_matches_from(line.split(' '))?)?)
    }

    #[test]
    fn options_select_cases_and_set_their_load() {
        let settings = |line| -> Vec<_> {
            let plans = plans(line).expect(line).into_iter();
            plans.map(|it| (it.case.name, it.case.bytes, it.window(), it.time.as_secs())).collect()
        };
        let expected = [("one-way", 1536, 8, 3), ("round-trip", 1536, 8, 3)];
        assert_eq!(settings("--bytes=1.5k --in-flight=8 --seconds=3"), expected);
        assert_eq!(settings("--bytes=1MB --rate=10000"), [("paced", 1 << 20, 3, 1)]);
        assert_eq!(settings("--rate=5").len(), CASES.len() + 1);
    }

    #[test]
    fn options_that_cannot_apply_are_rejected() {
        for (line, reason) in [
            ("--bytes=16MB", "at most 16383KB"),
            ("--bytes=4.000", "expected a size"),
            ("--bytes=1MB --in-flight=300", "lower --in-flight"),
            ("--cases=one-way-100 --bytes=5", "--bytes does not apply"),
            ("--cases=ask-100 --in-flight=5", "--in-flight does not apply"),
            ("--cases=stream --senders=2", "--senders does not apply"),
            ("--cases=one-way --bytes=5 --rate=10000", "--rate only applies"),
            ("--seconds=nan", "above 0"),
            ("--senders=0", "between 1 and"),
        ] {
            let error = plans(line).expect_err(line).to_string();
            assert!(error.contains(reason), "{line}: {error}");
        }
    }
}
