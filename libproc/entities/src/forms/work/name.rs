//! The stored names of work. Their prefixes only keep the sources of names apart. Reminders have no prefix.

const GIVEN: &str = "scheduled:=";
/// Beginning of the names of all promises.
pub(crate) const PROMISES: &str = "promise:";

/// Returns the stored name for a name that the program has given.
pub(crate) fn of_given(name: &str) -> String {
    [GIVEN, name].concat()
}

/// Reverses [`of_given`]. `None`: the program has not named the work.
pub(crate) fn given(stored: &str) -> Option<&str> {
    stored.strip_prefix(GIVEN)
}

/// Returns the name of unnamed work that is added in this epoch, at this length of the journal.
pub(crate) fn of_unnamed(epoch: u64, length: u64) -> String {
    format!("scheduled:#{epoch:08x}{length:012x}")
}

pub(crate) fn of_promise(id: u128) -> String {
    format!("{PROMISES}{id:032x}")
}

/// Reverses [`of_promise`].
pub(crate) fn promise(stored: &str) -> Option<u128> {
    u128::from_str_radix(stored.strip_prefix(PROMISES)?, 16).ok()
}

/// Returns the name of the post that announces an attempt of the task with this stored name.
pub(crate) fn of_announcement(task: &str) -> String {
    ["started:", task].concat()
}

/// Returns the name of the post with the latest status of the task with this stored name.
pub(crate) fn of_status(task: &str) -> String {
    ["status:", task].concat()
}
