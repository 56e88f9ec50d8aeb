//! The attributes `#[step(…)]`, `#[tick(…)]`, `#[subscription(…)]` and `#[offers]`, and their options.

use std::str::FromStr;

use proc_macro2::Span;
use syn::meta::ParseNestedMeta;
use syn::spanned::Spanned as _;
use syn::{Attribute, Error, Lit, Meta, Result};

/// Default time limit of an attempt, in milliseconds.
const TIMEOUT_MS: u64 = 30_000;
const WORKER_TIMEOUT_MS: u64 = 3_600_000;
/// Default and maximum of `concurrency` for a step with workers. They are the tasks of one entity.
const WORKERS: u32 = 100;
const WORKERS_MAX: u32 = 400;
/// Maximum of CPUs and MiB, as for other tasks.
const AMOUNT_MAX: f64 = (1 << 30) as f64;
/// Maximum of `concurrency`. Hosts read all permits of a step whenever one is freed.
const CONCURRENCY_MAX: u32 = 1000;
/// Minimum interval of a tick, in milliseconds.
const EVERY_MIN_MS: u64 = 10;
/// Longest duration in milliseconds: a year.
const DURATION_MAX_MS: u64 = 366 * 24 * 3_600_000;

/// What the attributes of a function ask for.
#[derive(Clone, Default)]
pub(crate) struct Attributes {
    timeout_ms: Option<u64>,
    concurrency: Option<u32>,
    pub(crate) is_cancellable: bool,
    /// `None`: the step needs no workers.
    pub(crate) needs: Option<Needs>,
    /// Position of `#[tick]`, and its interval in milliseconds.
    pub(crate) tick: Option<(Span, u64)>,
    /// Position of `#[subscription]`.
    pub(crate) subscription: Option<Span>,
    pub(crate) is_anonymous: bool,
    /// Position of `#[offers]`.
    pub(crate) offers: Option<Span>,
}

/// The resources of each worker of a step.
#[derive(Clone)]
pub(crate) struct Needs {
    pub(crate) cpus: f64,
    pub(crate) mem_mib: u64,
    pub(crate) gpus: u32,
    pub(crate) constraints: Vec<String>,
}

impl Default for Needs {
    fn default() -> Needs {
        Needs { cpus: 1.0, mem_mib: 256, gpus: 0, constraints: Vec::new() }
    }
}

/// Parses a size such as `512MB` or `1.5GB`, and returns its MiB. As on the command line, a GB has 1,024 MB.
fn mebibytes(text: &str) -> Option<u64> {
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
    let factor = match unit.trim_start().to_ascii_uppercase().as_str() {
        "M" | "MB" | "MIB" => 1.0,
        "G" | "GB" | "GIB" => 1024.0,
        "T" | "TB" | "TIB" => 1024.0 * 1024.0,
        _ => return None,
    };
    let mib = (number.parse::<f64>().ok()? * factor).ceil();
    (1.0..=AMOUNT_MAX).contains(&mib).then_some(mib as u64)
}

/// Reads the value of an option. `valid` converts it, or returns `None` to reject it with the advice.
fn value<T>(
    option: &ParseNestedMeta<'_>,
    advice: &str,
    valid: impl FnOnce(&Lit) -> Option<T>,
) -> Result<T> {
    let literal: Lit = option.value()?.parse().map_err(|error| Error::new(error.span(), advice))?;
    valid(&literal).ok_or_else(|| Error::new(literal.span(), advice))
}

fn number<T: FromStr>(literal: &Lit) -> Option<T> {
    match literal {
        Lit::Int(number) => number.base10_digits().parse().ok(),
        Lit::Float(number) => number.base10_digits().parse().ok(),
        _ => None,
    }
}

fn text(literal: &Lit) -> Option<String> {
    if let Lit::Str(text) = literal { Some(text.value()) } else { None }
}

/// Parses a duration such as `90s` or `1h30m`, and returns its milliseconds.
fn milliseconds(text: &str) -> Option<u64> {
    let (mut rest, mut sum) = (text, 0_u64);
    while !rest.is_empty() {
        let (digits, tail) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit())?);
        let units = [("ms", 1), ("s", 1000), ("m", 60_000), ("h", 3_600_000), ("d", 86_400_000)];
        let (tail, unit) =
            units.into_iter().find_map(|(name, unit)| Some((tail.strip_prefix(name)?, unit)))?;
        sum = sum.checked_add(digits.parse::<u64>().ok()?.checked_mul(unit)?)?;
        rest = tail;
    }
    Some(sum)
}

fn duration(option: &ParseNestedMeta<'_>, least_ms: u64) -> Result<u64> {
    let advice = format!(
        "expected a duration from {least_ms} ms to a year, such as \"50ms\", \"90s\" or \"1h30m\""
    );
    value(option, &advice, |it| {
        milliseconds(&text(it)?).filter(|ms| (least_ms..=DURATION_MAX_MS).contains(ms))
    })
}

/// Calls `read` for each option of an attribute, which need not have any.
fn options(
    attribute: &Attribute,
    mut read: impl FnMut(ParseNestedMeta<'_>) -> Result<()>,
) -> Result<()> {
    let mut seen = Vec::new();
    match &attribute.meta {
        Meta::Path(_) => Ok(()),
        _ => attribute.parse_nested_meta(|option| {
            if seen.contains(&option.path.get_ident().cloned())
                && !option.path.is_ident("constraint")
            {
                return Err(option.error("this option is given twice: remove one"));
            }
            seen.push(option.path.get_ident().cloned());
            read(option)
        }),
    }
}

impl Attributes {
    /// Returns the position of an attribute that only a method of an entity can have.
    pub(crate) fn of_method(&self) -> Option<Span> {
        self.subscription.or(self.tick.map(|(span, _)| span)).or(self.offers)
    }

    /// Returns true for the attributes that [`read`](Attributes::read) accepts.
    pub(crate) fn knows(attribute: &Attribute) -> bool {
        ["step", "tick", "subscription", "offers"]
            .iter()
            .any(|name| attribute.path().is_ident(name))
    }

    pub(crate) fn read(&mut self, attribute: &Attribute) -> Result<()> {
        if attribute.path().is_ident("step") {
            options(attribute, |option| self.read_step(&option))
        } else if attribute.path().is_ident("tick") {
            let advice = "a tick needs only its interval: write `#[tick(every = \"50ms\")]`";
            options(attribute, |option| match option.path.is_ident("every") {
                true => duration(&option, EVERY_MIN_MS)
                    .map(|ms| self.tick = Some((attribute.span(), ms))),
                false => Err(option.error(advice)),
            })?;
            self.tick.map(drop).ok_or_else(|| Error::new(attribute.span(), advice))
        } else if attribute.path().is_ident("offers") {
            self.offers = Some(attribute.span());
            options(
                attribute,
                |option| Err(option.error("`#[offers]` has no options: remove this")),
            )
        } else {
            self.subscription = Some(attribute.span());
            options(attribute, |option| {
                self.is_anonymous = option.path.is_ident("anonymous");
                self.is_anonymous
                    .then_some(())
                    .ok_or_else(|| option.error("unknown option: expected `anonymous`"))
            })
        }
    }

    pub(crate) fn timeout_ms(&self) -> u64 {
        self.timeout_ms.unwrap_or(if self.needs.is_some() { WORKER_TIMEOUT_MS } else { TIMEOUT_MS })
    }

    /// `None`: the step has no limit.
    pub(crate) fn concurrency(&self) -> Option<u32> {
        self.concurrency.or(self.needs.as_ref().map(|_| WORKERS))
    }

    fn read_step(&mut self, option: &ParseNestedMeta<'_>) -> Result<()> {
        match option.path.get_ident().map(ToString::to_string).unwrap_or_default().as_str() {
            "timeout" => self.timeout_ms = Some(duration(option, 1)?),
            "cancellable" => self.is_cancellable = true,
            "concurrency" => {
                let advice = "expected the number of concurrent attempts, from 1 to 1000";
                let valid = |it: &Lit| number(it).filter(|it| (1..=CONCURRENCY_MAX).contains(it));
                self.concurrency = Some(value(option, advice, valid)?);
            }
            "cpus" => {
                let valid = |it: &Lit| number(it).filter(|it| (0.001..=AMOUNT_MAX).contains(it));
                self.needs.get_or_insert_default().cpus =
                    value(option, "expected a number of CPUs, such as 4 or 0.5", valid)?;
            }
            "mem" => {
                let advice = "expected a size, such as \"512MB\" or \"2GB\"";
                self.needs.get_or_insert_default().mem_mib =
                    value(option, advice, |it| mebibytes(&text(it)?))?;
            }
            "gpus" => {
                self.needs.get_or_insert_default().gpus =
                    value(option, "expected a whole number of GPUs", number)?
            }
            "constraint" => {
                let valid = |it: &Lit| text(it).filter(|it| it.contains(':'));
                let constraint =
                    value(option, "expected a constraint, such as \"rack:IS:a\"", valid)?;
                self.needs.get_or_insert_default().constraints.push(constraint);
            }
            _ => {
                return Err(option.error(
                    "unknown option: expected `timeout`, `concurrency`, `cancellable`, `cpus`, `mem`, `gpus` \
                     or `constraint`",
                ));
            }
        }
        match self.needs.is_some() && self.concurrency > Some(WORKERS_MAX) {
            true => Err(option.error("a step can have at most 400 workers: lower `concurrency`")),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_need_a_unit() {
        assert_eq!(
            ["512MB", "1.5GB", "2 GiB", "1g"].map(mebibytes),
            [512, 1536, 2048, 1024].map(Some)
        );
        for text in ["512", "GB", "0MB", "-1GB", "1KB", "1.2.3GB", "9999TB"] {
            assert_eq!(mebibytes(text), None, "{text}");
        }
    }

    #[test]
    fn durations_need_a_unit_for_each_number() {
        assert_eq!(
            ["50ms", "1h30m", "2d", "1m1ms"].map(milliseconds),
            [50, 5_400_000, 172_800_000, 60_001].map(Some)
        );
        for text in ["5", "m", "1.5s", "5 s", "1min", "1h30", "99999999999999999999s"] {
            assert_eq!(milliseconds(text), None, "{text}");
        }
    }
}
