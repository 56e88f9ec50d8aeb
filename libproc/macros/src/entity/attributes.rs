//! The attributes `#[step(…)]`, `#[tick(…)]`, `#[subscription(…)]` and `#[offers]`, and their options.

use proc_macro2::Span;
use syn::meta::ParseNestedMeta;
use syn::spanned::Spanned as _;
use syn::{Attribute, Error, LitInt, LitStr, Meta, Result};

/// Default time limit of an attempt, in milliseconds.
const TIMEOUT_MS: u64 = 30_000;
/// Maximum of `concurrency`. Hosts read all permits of a step whenever one is freed.
const CONCURRENCY_MAX: u32 = 1000;
/// Minimum interval of a tick, in milliseconds.
const EVERY_MIN_MS: u64 = 10;
/// Longest duration in milliseconds: a year.
const DURATION_MAX_MS: u64 = 366 * 24 * 3_600_000;

/// What the attributes of a function ask for.
#[derive(Clone, Copy)]
pub(crate) struct Attributes {
    pub(crate) timeout_ms: u64,
    pub(crate) concurrency: Option<u32>,
    pub(crate) is_cancellable: bool,
    /// Position of `#[tick]`, and its interval in milliseconds.
    pub(crate) tick: Option<(Span, u64)>,
    /// Position of `#[subscription]`.
    pub(crate) subscription: Option<Span>,
    pub(crate) is_anonymous: bool,
    /// Position of `#[offers]`.
    pub(crate) offers: Option<Span>,
}

impl Default for Attributes {
    fn default() -> Attributes {
        let (concurrency, is_cancellable, tick, subscription, is_anonymous) = Default::default();
        Attributes {
            timeout_ms: TIMEOUT_MS,
            concurrency,
            is_cancellable,
            tick,
            subscription,
            is_anonymous,
            offers: None,
        }
    }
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
    let text: LitStr =
        option.value()?.parse().map_err(|error| Error::new(error.span(), &advice))?;
    let valid = milliseconds(&text.value()).filter(|ms| (least_ms..=DURATION_MAX_MS).contains(ms));
    valid.ok_or_else(|| Error::new(text.span(), advice))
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
            if seen.contains(&option.path.get_ident().cloned()) {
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

    fn read_step(&mut self, option: &ParseNestedMeta<'_>) -> Result<()> {
        if option.path.is_ident("timeout") {
            self.timeout_ms = duration(option, 1)?;
        } else if option.path.is_ident("cancellable") {
            self.is_cancellable = true;
        } else if option.path.is_ident("concurrency") {
            let advice = "expected the number of concurrent attempts, from 1 to 1000";
            let number: LitInt =
                option.value()?.parse().map_err(|error| Error::new(error.span(), advice))?;
            let valid = number.base10_parse().ok().filter(|it| (1..=CONCURRENCY_MAX).contains(it));
            self.concurrency = Some(valid.ok_or_else(|| Error::new(number.span(), advice))?);
        } else {
            return Err(option.error(
                "unknown option: expected `timeout = …`, `concurrency = …` or `cancellable`",
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
