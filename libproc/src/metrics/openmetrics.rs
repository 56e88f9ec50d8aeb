//! Formats metrics as text: OpenMetrics 1.0, or the text format 0.0.4 of Prometheus.
//!
//! Does not use the crate `prometheus-client`: its registry cannot remove metrics or detect
//! duplicate names, it has no summaries for percentiles over a window, and it does not escape help
//! texts.

use std::fmt::Write as _;

use super::format::TextFormat;
use super::histogram::{Distribution, QUANTILES};
use super::name::Labels;
use super::reading::{Number, Reading, Readings};
use super::registry::{Family, Kind};

/// Microseconds per second, the unit of durations in OpenMetrics.
const US_A_SECOND: f64 = 1e6;

/// Returns the whole page in a format.
pub(crate) fn page(all: &[Readings], format: TextFormat) -> String {
    let mut page = String::new();
    for readings in all {
        // Writing to a string cannot fail.
        let _ = family(&mut page, readings, format);
    }
    if format.is_openmetrics() {
        page.push_str("# EOF\n");
    }
    page
}

fn family(
    page: &mut String,
    Readings { family, members }: &Readings,
    format: TextFormat,
) -> std::fmt::Result {
    let Family { exposed, help, kind, unit, .. } = &**family;
    let of = match kind {
        Kind::Counter => "counter",
        Kind::Gauge => "gauge",
        Kind::Histogram | Kind::Timer => "summary",
    };
    let declared = match kind {
        Kind::Counter if !format.is_openmetrics() => "_total",
        Kind::Counter | Kind::Gauge | Kind::Histogram | Kind::Timer => "",
    };
    writeln!(page, "# TYPE {exposed}{declared} {of}")?;
    if let Some(unit) = unit.as_ref().filter(|_| format.is_openmetrics()) {
        writeln!(page, "# UNIT {exposed} {unit}")?;
    }
    if !help.is_empty() {
        let help = match format.is_openmetrics() {
            true => escaped(help),
            false => escaped(help).replace("\\\"", "\""), // quotes end nothing there
        };
        writeln!(page, "# HELP {exposed}{declared} {help}")?;
    }
    for (labels, reading) in members {
        match reading {
            Reading::Number(number) => {
                let ending = if *kind == Kind::Counter { "_total" } else { "" };
                sample(page, exposed, ending, labels, None, *number)?;
            }
            Reading::Distribution(distribution) => {
                summary(page, exposed, labels, distribution, *kind == Kind::Timer)?;
            }
        }
    }
    Ok(())
}

fn summary(
    page: &mut String,
    exposed: &str,
    labels: &Labels,
    distribution: &Distribution,
    timed: bool,
) -> std::fmt::Result {
    let scale = if timed { US_A_SECOND } else { 1.0 };
    let number = |value: f64| Number::Real(value / scale);
    if let Some(window) = &distribution.window {
        for ((_, part), value) in QUANTILES.iter().zip(window.quantiles) {
            sample(page, exposed, "", labels, Some(*part), number(value as f64))?;
        }
    }
    let count = Number::Whole(distribution.count);
    sample(page, exposed, "_count", labels, None, count)?;
    sample(page, exposed, "_sum", labels, None, number(distribution.sum as f64))
}

fn sample(
    page: &mut String,
    exposed: &str,
    ending: &str,
    labels: &Labels,
    quantile: Option<f64>,
    number: Number,
) -> std::fmt::Result {
    write!(page, "{exposed}{ending}")?;
    let quantile = quantile.map(|part| ("quantile", part.to_string()));
    for (index, (name, value)) in labels.iter().chain(&quantile).enumerate() {
        let opening = if index == 0 { '{' } else { ',' };
        write!(page, "{opening}{name}=\"{}\"", escaped(value))?;
    }
    if !labels.is_empty() || quantile.is_some() {
        page.push('}');
    }
    match number {
        Number::Whole(value) => writeln!(page, " {value}"),
        Number::Real(value) if value.is_nan() => writeln!(page, " NaN"),
        Number::Real(value) if value.is_infinite() => {
            writeln!(page, " {}Inf", if value < 0.0 { '-' } else { '+' })
        }
        Number::Real(value) => writeln!(page, " {value}"),
    }
}

/// Escapes a help text or label value.
fn escaped(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '\\' => escaped.push_str("\\\\"),
            '"' => escaped.push_str("\\\""),
            '\n' => escaped.push_str("\\n"),
            c if c.is_control() => escaped.push(' '),
            c => escaped.push(c),
        }
    }
    escaped
}
