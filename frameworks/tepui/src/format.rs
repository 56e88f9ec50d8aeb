//! Text forms of times, amounts and states in tables.

pub(crate) use api::clock::elapsed as time;
use types::{ResourceName, Resources, Scalar, TaskState};

/// Shown for unknown values.
pub(crate) const NOTHING: &str = "-";
/// Shown in place of the omitted part of a name.
pub(crate) const CUT: char = '…';

/// Returns the time since an event: `now`, `12s ago`, `3m ago`, `5h ago`, `2d ago`.
pub(crate) fn ago(now_ms: u64, then_ms: u64) -> String {
    match time(now_ms, then_ms).as_str() {
        "0s" => "now".to_owned(),
        time => format!("{time} ago"),
    }
}

/// Returns the used and the total amount of a resource: `1.5/4`.
pub(crate) fn share(used: &Resources, total: &Resources, name: &ResourceName) -> String {
    format!("{}/{}", used.scalar(name), total.scalar(name))
}

/// Returns an amount, or a dash for zero.
pub(crate) fn amount(amount: Scalar) -> String {
    if amount.is_zero() { NOTHING.to_owned() } else { amount.to_string() }
}

/// Returns at most `max` characters of a text. A longer one ends with [`CUT`].
pub(crate) fn shortened(text: &str, max: usize) -> String {
    match text.char_indices().nth(max) {
        None => text.to_owned(),
        Some(_) => text.chars().take(max.saturating_sub(1)).chain([CUT]).collect(),
    }
}

/// Returns a state without its prefix: `running` for `TASK_RUNNING`.
pub(crate) fn state(state: TaskState) -> String {
    let text = state.to_string();
    text.strip_prefix("TASK_").unwrap_or(&text).to_ascii_lowercase().replace('_', " ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_relative() {
        assert_eq!(ago(10_000, 9_500), "now");
        assert_eq!(ago(10_000, 11_000), "now");
        assert_eq!(ago(72_000, 0), "1m ago");
        assert_eq!(ago(59_999, 0), "59s ago");
        assert_eq!(ago(7_200_000, 0), "2h ago");
        assert_eq!(ago(200_000_000, 0), "2d ago");
    }

    #[test]
    fn shortened_text_shows_that_it_is_longer() {
        assert_eq!(shortened("sleep", 5), "sleep");
        assert_eq!(shortened("schläft", 5), "schl…");
    }

    #[test]
    fn states_and_amounts_are_formatted() {
        assert_eq!(state(TaskState::GoneByOperator), "gone by operator");
        let (used, total) = (Resources::new().cpus(0.5), Resources::new().cpus(4.0));
        assert_eq!(share(&used, &total, &ResourceName::CPUS), "0.5/4");
        assert_eq!(amount(Scalar::ZERO), "-");
    }
}
