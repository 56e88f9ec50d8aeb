//! The commands of `tepui actors` and of the program's own options: they send requests, confirm, and print.

use std::time::Duration;

use entities::{Level, Work};
use serde_json::{Value, json};
use small_code::SortedSet;

use super::text::{NOTHING, counted, one_line, table, table_of_failed_posts};
use super::{
    AdminError, Answer, Answers, DatabaseReport, Decision, EntityName, Raised, Report, Request,
    Resolved, Row, Rows, Scope, Selection, TOKEN_VARIABLE, ask,
};
use crate::methods::store_state::{report_of, state_of};

/// Number of keys that are read at once.
const KEYS: usize = 1000;
/// Time after which all hosts have read a new token. They read it every five seconds.
const ADOPTION: Duration = Duration::from_secs(6);
/// The output of [`Terminal::waiting_lines`] if no work waits.
pub(crate) const NO_LINES: &str = "nothing has failed or is late";

/// The streams of a command.
pub trait Console {
    type Error: From<AdminError>;

    /// Prints a result.
    fn line(&self, text: &str) -> Result<(), Self::Error>;
    /// Prints a result as JSON.
    fn json(&self, json: &Value) -> Result<(), Self::Error>;
    /// Prints a remark on standard error.
    fn note(&self, text: &str);
    /// Asks whether to continue. Returns true without a terminal, because scripts cannot answer.
    fn confirm(&self, text: &str) -> Result<bool, Self::Error>;
}

/// The way in which resolved work is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Detail {
    Rows,
    Counts,
}

/// Runs commands on one program.
pub struct Terminal<'a, C> {
    name: &'a str,
    program: &'a dyn Answers,
    console: C,
}

impl<'a, C: Console> Terminal<'a, C> {
    /// Prepares commands for the program `name`.
    pub fn new(name: &'a str, program: &'a dyn Answers, console: C) -> Terminal<'a, C> {
        Terminal { name, program, console }
    }

    /// Prints the entities of one kind, or of all.
    pub async fn keys(&self, kind: Option<&str>, as_json: bool) -> Result<(), C::Error> {
        let (mut kinds, mut all) = (ask!(self.program, Request::Kinds => Kinds)?, Vec::new());
        if let Some(kind) = kind {
            let others = if kinds.is_empty() { "none".to_owned() } else { kinds.join(", ") };
            kinds.retain(|stored| stored == kind);
            if kinds.is_empty() {
                self.console
                    .note(&format!("no entity has the kind {kind}. Stored kinds: {others}"));
            }
        }
        for kind in kinds {
            let mut next = Some(String::new());
            while let Some(after) = next {
                let page =
                    Request::Keys { kind: kind.clone(), prefix: String::new(), after, most: KEYS };
                let mut keys = ask!(self.program, page => Keys)?;
                for name in keys.iter().map(|key| format!("{kind}/{key}")) {
                    match as_json {
                        true => all.push(Value::String(name)),
                        false => {
                            let parts: Vec<String> = name.split('\t').map(one_line).collect();
                            self.console.line(&parts.join("\t"))?;
                        }
                    }
                }
                next = keys.pop();
            }
        }
        if as_json { self.console.json(&Value::Array(all)) } else { Ok(()) }
    }

    async fn rows(&self, selection: &Selection) -> Answer<Rows> {
        let listed = ask!(self.program, Request::Waiting(selection.clone()) => Waiting)?;
        match &selection.row {
            Some(id) if listed.rows.is_empty() => Err(AdminError::NoRow(id.clone())),
            _ => Ok(listed),
        }
    }

    /// Returns no rows while the store does not serve.
    async fn rows_for(&self, report: &Report, scope: Scope, most: usize) -> Answer<Rows> {
        match report.level {
            Some(_) => self.rows(&Selection::new(scope, most)).await,
            None => Ok(Rows::default()),
        }
    }

    /// Prints the store, the reasons for the health, and up to `most` rows of work that has failed or is overdue.
    pub async fn summary(&self, report: &Report, most: usize) -> Result<(), C::Error> {
        if let Some((usage, level)) = report_of(&report.condition, None).usage().zip(report.level) {
            let kinds = if report.kinds.is_empty() {
                NOTHING.to_owned()
            } else {
                one_line(&report.kinds.join(", "))
            };
            let advice = match level < Level::LATEST.number() {
                true => format!(
                    ", which earlier builds can serve. `tepui actors raise-level {}` raises it",
                    self.name
                ),
                false => String::new(),
            };
            self.console
                .line(&format!("store  {usage}\nkinds  {kinds}\nlevel  {level}{advice}"))?;
        }
        let warnings = report.database.as_ref().map(DatabaseReport::warnings).unwrap_or_default();
        for trouble in report.health.reasons().iter().chain(&warnings) {
            self.console.line(&format!("! {}", one_line(trouble)))?;
        }
        let Rows { mut rows, more } = self.rows_for(report, Scope::Work(None), most).await?;
        rows.retain(|row| row.is_problem && row.work != Work::FailedPost);
        let print = |table: String, more: usize, advice: &str| {
            let more = if more > 0 { "There are more rows. " } else { "" };
            self.console.line(&format!("\n{table}\n\n{more}{advice}"))
        };
        if !rows.is_empty() {
            print(table(&rows), more, "--waiting lists this work, and can retry or drop it")?;
        }
        let Rows { rows, more } = self.rows_for(report, Scope::FailedPosts(None), most).await?;
        if rows.is_empty() {
            return Ok(());
        }
        print(
            table_of_failed_posts(&rows),
            more,
            "--retry posts them again, and --drop deletes them",
        )
    }

    /// Adds the [summary](Terminal::summary) to a JSON object, and prints that.
    pub async fn summary_as_json(
        &self,
        report: &Report,
        mut json: Value,
        most: usize,
    ) -> Result<(), C::Error> {
        let failed = self.rows_for(report, Scope::FailedPosts(None), most).await?;
        let waiting = self.rows_for(report, Scope::Work(None), most).await?;
        if let Some(database) = &report.database {
            json["warnings"] = json!(database.warnings());
        }
        json["store"] = json!(state_of(&report.condition));
        json["reply_bytes"] = json!(report_of(&report.condition, None).reply_bytes);
        json["level"] = json!(report.level);
        json["kinds"] = json!(report.kinds);
        json["failed_posts"] = failed.rows.iter().map(Row::json_of_failed_post).collect();
        json["has_more_failed_posts"] = json!(failed.more > 0);
        json["waiting"] = waiting.rows.iter().map(Row::json).collect();
        json["has_more_waiting"] = json!(waiting.more > 0);
        self.console.json(&json)
    }

    /// Prints waiting work.
    pub async fn waiting(&self, selection: &Selection, as_json: bool) -> Result<(), C::Error> {
        let Rows { rows, more } = self.rows(selection).await?;
        let (are_timers, total) =
            (matches!(selection.scope, Scope::Timers { .. }), rows.len() + more);
        if as_json {
            let rows: Value = rows.iter().map(Row::json).collect();
            return self.console.json(&match are_timers {
                true => json!({"timers": rows, "total": total}),
                false => json!({"waiting": rows, "has_more_waiting": more > 0}),
            });
        }
        let more = if more > 0 { "--most shows more. " } else { "" };
        let behind = match rows.iter().any(|row| row.work == Work::Post) {
            true => "Later posts of the same sender wait behind each post. ",
            false => "",
        };
        self.console.line(&match (are_timers, rows.is_empty()) {
            (true, true) => "no timer or step needs this method".to_owned(),
            (true, false) => format!("{}\n\n{total} in total. Add --drop to delete them", table(&rows)),
            (false, true) => "no work has failed, or has waited for more than ten seconds".to_owned(),
            (false, false) => format!(
                "{}\n\n{more}{behind}Add --retry to run failed work again, or --drop to delete it. --row=ID selects \
                 one row",
                table(&rows)
            ),
        })
    }

    /// Applies a decision without a confirmation, and prints one line for each row, also for those that it omits.
    pub(crate) async fn waiting_lines(
        &self,
        selection: Selection,
        decision: Option<Decision>,
    ) -> Result<(), C::Error> {
        let mut done = SortedSet::new();
        let Rows { rows, .. } = self.rows(&selection).await?;
        if rows.is_empty() {
            return self.console.line(NO_LINES);
        }
        if let Some(decision) = decision {
            let chosen = rows.iter().filter(|row| selection.covers(row, decision));
            let chosen: Vec<Row> = chosen.cloned().collect();
            done.extend(self.apply(selection, &chosen, decision).await?.into_iter().map(Row::id));
        }
        let is_running = !done.is_empty()
            && super::report(self.program).await.is_ok_and(|report| !report.hosts.is_empty());
        rows.iter().try_for_each(|row| {
            let outcome = match decision.filter(|_| done.contains(&row.id())) {
                Some(Decision::Retry) if row.is_cancelled => " (dropped)",
                Some(Decision::Retry) if is_running => " (runs again now)",
                Some(Decision::Drop) if is_running => " (dropped)",
                Some(Decision::Retry) => " (runs again at the next start)",
                Some(Decision::Drop) => " (dropped by the next start)",
                None => "",
            };
            self.console.line(&(row.line() + outcome))
        })
    }

    /// Retries work, or drops it after a confirmation. With [`Detail::Rows`], fails if some has changed meanwhile.
    pub async fn resolve(
        &self,
        selection: Selection,
        decision: Decision,
        detail: Detail,
    ) -> Result<(), C::Error> {
        let chosen = self.choose(&selection, decision).await?;
        if decision == Decision::Drop && !chosen.is_empty() {
            self.confirm(&format!("{}\n\nThis deletes these rows for good.", table(&chosen)))?;
        }
        let done = self.apply(selection, &chosen, decision).await?;
        self.console.line(&described(&done, decision, detail))?;
        match (chosen.len() - done.len(), detail) {
            (0, _) => {}
            (changed, Detail::Counts) => {
                self.console.note(&AdminError::Changed(changed).to_string())
            }
            (changed, Detail::Rows) => return Err(AdminError::Changed(changed).into()),
        }
        Ok(())
    }

    /// Applies a decision, and returns the rows that had not changed meanwhile.
    async fn apply<'r>(
        &self,
        selection: Selection,
        chosen: &'r [Row],
        decision: Decision,
    ) -> Answer<Vec<&'r Row>> {
        let rows = chosen.iter().map(Row::id).collect();
        let results =
            ask!(self.program, Request::Resolve { selection, rows, decision } => Resolved)?;
        let done = chosen.iter().zip(results).filter(|(_, result)| *result == Resolved::Done);
        Ok(done.map(|(row, _)| row).collect())
    }

    /// Returns the rows to which a decision applies, and explains why it omits others.
    async fn choose(&self, selection: &Selection, decision: Decision) -> Answer<Vec<Row>> {
        let Rows { mut rows, more } = self.rows(selection).await?;
        let listed = rows.len();
        if more > 0 {
            self.console.note(&format!(
                "only {listed} rows are read: run this command again for the others"
            ));
        }
        rows.retain(|row| selection.covers(row, decision));
        match (listed - rows.len(), decision) {
            (0, _) => {}
            (omitted, Decision::Retry) => self.console.note(&format!(
                "{omitted} of the rows need no retry, because hosts keep attempting them: start a version that can run \
                 them, or use --waiting --drop"
            )),
            (omitted, Decision::Drop) => self.console.note(&format!(
                "{omitted} of the rows are kept, because they are late and have not failed: --row=ID drops one"
            )),
        }
        Ok(rows)
    }

    fn confirm(&self, text: &str) -> Result<(), C::Error> {
        if self.console.confirm(text)? { Ok(()) } else { Err(AdminError::Declined.into()) }
    }

    /// Prints what an entity has stored.
    pub async fn export(&self, entity: &EntityName) -> Result<(), C::Error> {
        self.console.json(&ask!(self.program, Request::Export(entity.clone()) => Exported)?)
    }

    /// Deletes an entity after a confirmation.
    pub async fn delete(&self, entity: &EntityName) -> Result<(), C::Error> {
        self.confirm(&format!("This deletes the state and the timers of {entity} for good."))?;
        self.program.ask(Request::Delete(entity.clone())).await?;
        self.console.line(&format!("deleted {entity}"))
    }

    /// Raises the level of the store.
    pub async fn raise_level(&self) -> Result<(), C::Error> {
        let raised = ask!(self.program, Request::RaiseLevel => Raised)?;
        self.note_unguarded(&raised);
        // This is not an error, because the same command has succeeded with the release of that host.
        if raised.after < Level::LATEST.number() {
            self.console.note(&format!(
                "the level was not raised to {}, because the running host of {} was built with an earlier release: \
                 rebuild the program after `cargo update`, replace all hosts, and run this command again",
                Level::LATEST,
                self.name
            ));
        }
        self.console.line(&format!("the store of {} has level {}", self.name, raised.after))
    }

    fn note_unguarded(&self, raised: &Raised) {
        if let Some(why) = &raised.unguarded {
            self.console.note(&format!(
                "the database will not stop earlier hosts that are paused or use --force: {why}. Run `tepui actors \
                 raise-level` as the owner of the schema"
            ));
        }
    }

    /// Replaces the token, and returns its generation. Hosts have not read it yet.
    pub async fn rotate(&self, overlap: Duration) -> Answer<(u64, Raised)> {
        let (generation, raised) = ask!(self.program, Request::RotateToken { overlap } => Rotated)?;
        self.note_unguarded(&raised);
        if raised.after > raised.before {
            let (name, level) = (self.name, raised.after);
            self.console.note(&format!(
                "the store of {name} now has level {level}, and refuses earlier builds"
            ));
        }
        Ok((generation, raised))
    }

    /// Prints the token of a program without a cluster. With an overlap, replaces it first.
    pub async fn token(&self, overlap: Option<Duration>) -> Result<(), C::Error> {
        // Fails for a deployed program, before its token is replaced by one that this command cannot print.
        let (name, mut token) = (self.name, super::token(self.program).await?);
        if let Some(overlap) = overlap {
            if self.rotate(overlap).await?.1.after < Level::Three.number() {
                self.console.note(&format!(
                    "copies of the database still give access to {name}, because it was built with an earlier release: \
                     run cargo update, build it, replace all hosts, and run this command again"
                ));
            }
            tokio::time::sleep(ADOPTION).await;
            token = super::token(self.program).await?;
        }
        let Some(token) = token else {
            self.console
                .note(&format!("{name} needs no token, unless you start it with {TOKEN_VARIABLE}"));
            return Ok(());
        };
        self.console.line(&format!("Authorization: Bearer {}", token.trim()))
    }
}

/// Describes the rows that were resolved.
fn described(done: &[&Row], decision: Decision, detail: Detail) -> String {
    let verb = if decision == Decision::Drop { "deleted" } else { "retried" };
    let line = |row: &Row| match row.work {
        Work::Start => format!("{} is no longer listed, until it fails to start again", row.entity),
        _ if row.is_cancelled => format!("deleted {} of {}", row.described(), row.entity),
        _ => format!("{verb} {} of {}", row.described(), row.entity),
    };
    let is_skipped = |row: &Row| row.is_cancelled && decision == Decision::Retry;
    let count = |work: Work| {
        let count = done.iter().filter(|row| row.work == work && !is_skipped(row)).count();
        (count > 0 || work == Work::FailedPost).then(|| counted(count, work))
    };
    match detail {
        Detail::Rows if done.is_empty() => format!("{verb} nothing"),
        Detail::Rows => done.iter().map(|row| one_line(&line(row))).collect::<Vec<_>>().join("\n"),
        Detail::Counts => {
            let counts = [Work::FailedPost, Work::Step, Work::Timer].into_iter().filter_map(count);
            let skipped = done.iter().filter(|row| is_skipped(row)).count();
            let skipped = (skipped > 0).then(|| {
                format!("deleted {} of cancelled work", counted(skipped, Work::FailedPost))
            });
            counts
                .map(|count| format!("{verb} {count}"))
                .chain(skipped)
                .collect::<Vec<_>>()
                .join("\n")
        }
    }
}
