//! The work that waits in the store of a deployed program: `tepui actors show --waiting`, and the summary for the
//! master.

use std::time::Duration;

use anyhow::{Result, bail};
use api::problems::Backlog;
use entities::{StorageError, Store, Waiting, Work};
use serde_json::{Value, json};

use super::gateway::EntityName;
use crate::{format, output, table};

/// Age from which work is a problem although it has not failed.
const OVERDUE: Duration = Duration::from_secs(60);
/// Maximum number of rows that a summary counts. Bounds the load of each `tepui status` on the store.
const COUNTED_MAX: usize = 200;
/// Maximum number of rows that one command retries or drops.
const RESOLVED_MAX: usize = 10_000;

/// Returns true if `tepui status` reports this work.
pub(super) fn is_problem(work: &Waiting) -> bool {
    work.error.is_some() || work.age >= Some(OVERDUE)
}

/// Counts the work that has failed or is overdue.
pub(super) async fn backlog(store: &Store) -> Result<Backlog, StorageError> {
    let rows = store.waiting(COUNTED_MAX).await?;
    let mut backlog = Backlog::default();
    backlog.has_more = rows.len() == COUNTED_MAX;
    for work in rows.iter().filter(|work| is_problem(work)) {
        match work.error {
            Some(_) => backlog.failed += 1,
            None => backlog.overdue += 1,
        }
        backlog.oldest_ms = backlog.oldest_ms.max(work.age.map(milliseconds));
    }
    Ok(backlog)
}

fn milliseconds(time: Duration) -> u64 {
    time.as_millis() as u64
}

/// Returns up to `most` rows, and true if there are more.
pub(super) async fn rows(
    store: &Store,
    entity: Option<&EntityName>,
    most: usize,
) -> Result<(Vec<Waiting>, bool)> {
    let mut rows = match entity {
        Some(EntityName { kind, key }) => store.waiting_for(kind, key, most + 1).await?,
        None => store.waiting(most + 1).await?,
    };
    let has_more = rows.len() > most;
    rows.truncate(most);
    Ok((rows, has_more))
}

fn entity_of(work: &Waiting) -> String {
    format!("{}/{}", work.kind, work.key)
}

/// Describes work without its entity: `post Deposit`, `start`.
fn name_of(work: &Waiting) -> String {
    format!("{} {}", work.what, work.name).trim_end().to_owned()
}

pub(super) fn json(work: &Waiting) -> Value {
    json!({
        "entity": entity_of(work), "work": work.what, "name": work.name, "from": work.from,
        "age_ms": work.age.map(milliseconds), "attempts": work.attempts, "error": work.error,
    })
}

pub(super) fn table(rows: &[Waiting]) -> String {
    let mut table = table::new(&["ENTITY", "WORK", "FROM", "AGE", "ATTEMPTS", "ERROR"]);
    let or_nothing = |text: Option<String>| text.unwrap_or_else(|| format::NOTHING.to_owned());
    for work in rows {
        table.add_row(vec![
            entity_of(work),
            name_of(work),
            or_nothing(work.from.clone()),
            or_nothing(work.age.map(|age| api::clock::elapsed(milliseconds(age), 0))),
            work.attempts.to_string(),
            or_nothing(work.error.clone()),
        ]);
    }
    table::text(&table)
}

/// Prints the waiting work of a program, or of one entity.
pub(super) async fn show(
    store: &Store,
    entity: Option<&EntityName>,
    most: usize,
    as_json: bool,
) -> Result<()> {
    let (rows, has_more) = rows(store, entity, most).await?;
    if as_json {
        let rows: Vec<Value> = rows.iter().map(json).collect();
        return output::json(&json!({"waiting": rows, "has_more_waiting": has_more}));
    }
    if rows.is_empty() {
        return output::line("no work has failed, or has waited for more than ten seconds");
    }
    let more = if has_more { "--most shows more. " } else { "" };
    let behind = match rows.iter().any(|work| work.what == Work::Post) {
        true => "Later posts of the same sender wait behind each post. ",
        false => "",
    };
    output::line(&format!(
        "{}\n\n{more}{behind}Add --retry to run failed work again, or --drop to delete it",
        table(&rows)
    ))
}

/// Prints the first `most` pending timers and steps.
pub(super) fn show_timers(all: &[Waiting], most: usize, as_json: bool) -> Result<()> {
    let (rows, total) = (&all[..all.len().min(most)], all.len());
    if as_json {
        let rows: Vec<Value> = rows.iter().map(json).collect();
        return output::json(&json!({"timers": rows, "total": total}));
    }
    if rows.is_empty() {
        return output::line("no timer or step needs this method");
    }
    output::line(&format!("{}\n\n{total} in total. Add --drop to delete them", table(rows)))
}

/// Returns the rows that `--retry` or `--drop` can apply to.
async fn all_rows(store: &Store, entity: Option<&EntityName>) -> Result<Vec<Waiting>> {
    let (rows, has_more) = rows(store, entity, RESOLVED_MAX).await?;
    if has_more {
        output::note(&format!(
            "tepui: only {RESOLVED_MAX} rows are read: run this command again for the others"
        ));
    }
    Ok(rows)
}

/// Runs failed posts and timers again.
pub(super) async fn retry(store: &Store, entity: Option<&EntityName>) -> Result<()> {
    let is_paused = |work: &Waiting| {
        work.error.is_some() && !matches!(work.what, Work::Post | Work::Start | Work::Other)
    };
    let (paused, others): (Vec<_>, Vec<_>) =
        all_rows(store, entity).await?.into_iter().partition(is_paused);
    if !others.is_empty() {
        output::note(&format!(
            "tepui: {} of the rows need no retry, because hosts keep attempting them: deploy a version that can run them, or \
             use --drop",
            others.len()
        ));
    }
    let mut done = Vec::new();
    for work in &paused {
        done.push((work, store.retry(work).await?));
    }
    report("retried", &done)
}

/// Deletes the work that has failed. For one entity, also deletes the work that is only late.
pub(super) async fn discard(store: &Store, entity: Option<&EntityName>) -> Result<()> {
    let is_chosen = |work: &Waiting| work.error.is_some() || entity.is_some();
    let (chosen, late): (Vec<_>, Vec<_>) =
        all_rows(store, entity).await?.into_iter().partition(is_chosen);
    if !late.is_empty() {
        output::note(&format!(
            "tepui: {} of the rows are kept, because they are late and have not failed: name their KIND/KEY to drop them",
            late.len()
        ));
    }
    discard_rows(store, &chosen).await
}

/// Deletes work after a confirmation.
pub(super) async fn discard_rows(store: &Store, chosen: &[Waiting]) -> Result<()> {
    if !chosen.is_empty() {
        let question = format!("{}\n\nThis deletes these rows for good.", table(chosen));
        if !output::confirm(&question)? {
            bail!("nothing was deleted");
        }
    }
    let mut done = Vec::new();
    for work in chosen {
        done.push((work, store.discard(work).await?));
    }
    report("deleted", &done)
}

/// Prints the work that was resolved. Fails if other work had changed since it was read.
fn report(verb: &str, done: &[(&Waiting, bool)]) -> Result<()> {
    if done.is_empty() {
        return output::line(&format!("{verb} nothing"));
    }
    for (work, _) in done.iter().filter(|(_, is_done)| *is_done) {
        let (name, entity) = (name_of(work), entity_of(work));
        let (name, entity) = (table::plain(&name), table::plain(&entity));
        output::line(&match work.what {
            Work::Start => format!("{entity} is no longer listed, until it fails to start again"),
            _ => format!("{verb} {name} of {entity}"),
        })?;
    }
    match done.iter().filter(|(_, is_done)| !is_done).count() {
        0 => Ok(()),
        changed => bail!(
            "{changed} of the rows have changed meanwhile, and were not {verb}: run this command again"
        ),
    }
}
