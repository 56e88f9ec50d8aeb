//! `--waiting`, `--retry` and `--drop` of a program that runs without a cluster.

use std::collections::BTreeSet;

use entities::{Kinds, Store, Waiting};

use super::options::Decision;
use crate::error::Result;

/// Lists the stored work that has failed or is late, and applies a decision to all of it that has failed. Timers
/// and steps that this version cannot run count as failed.
pub(super) async fn run(store: &Store, kinds: &Kinds, decision: Option<Decision>) -> Result {
    let unreadable = store.unreadable_timers(kinds).await?;
    let listed: BTreeSet<_> =
        unreadable.iter().map(|row| (&row.kind, &row.key, row.id())).collect();
    let mut rows = store.waiting(usize::MAX).await?;
    rows.retain(|row| !listed.contains(&(&row.kind, &row.key, row.id())));
    rows.extend(unreadable);
    for row in &rows {
        let Waiting { kind, key, what, name, attempts, error, .. } = row;
        // Other work is only late because the program is not running.
        let done = match decision.filter(|_| error.is_some()) {
            Some(Decision::Retry) if store.retry(row).await? => " (runs again at the next start)",
            Some(Decision::Drop) if store.discard(row).await? => " (dropped by the next start)",
            Some(_) | None => "",
        };
        let error = error.as_deref().unwrap_or("it runs at the next start");
        let work = one_line(&format!("{what} {name}: {attempts} attempts, {error}"));
        println!("{kind}/{} {work}{done}", key.escape_debug());
    }
    if rows.is_empty() {
        println!("nothing has failed or is late");
    }
    Ok(())
}

/// Escapes characters that control terminals. Names and errors can contain text from clients.
fn one_line(text: &str) -> String {
    let escaped = |c: char| match c {
        '"' | '\'' | '\\' => c.to_string(),
        _ => c.escape_debug().to_string(),
    };
    text.chars().map(escaped).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_invisible_characters_are_escaped() {
        assert_eq!(super::one_line("\"zoë\"\n\x1b[2J\u{202e}"), r#""zoë"\n\u{1b}[2J\u{202e}"#);
    }
}
