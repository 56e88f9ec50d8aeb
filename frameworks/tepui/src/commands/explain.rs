//! `tepui explain`: says why something waits, or how it has ended.

pub(super) mod programs;

use std::process::ExitCode;

use ::cron::timetable::Timetable;
use ::jobs::ids::Target;
use ::jobs::queue::Queue;
use ::services::scheduler::ServiceScheduler;
use anyhow::{Result, anyhow};
use api::explain::{ExplainQuery, Explanation, Reason};
use api::master::{Explain, FrameworkState};
use sdk::server::{LABEL, Served};
use serde_json::json;
use types::{FrameworkId, is_request_named};

use super::{cron, jobs, services};
use crate::client::{Client, MasterFlag};
use crate::output;

/// Say why a job, an app, a framework or a task waits, and what would help.
///
/// The master names the place in line, and counts which agents are excluded by what. It tries each change before it
/// suggests it. Of something that has ended, it says how. If several teams use the name, all that you may see are
/// shown.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui explain               # everything that waits
  tepui explain 42            # job 42
  tepui explain /web          # an app
  tepui explain spark --json  # a framework
")]
pub(crate) struct Args {
    /// Number of a job, id of an app or task, or name of a cron job, command or framework. The task of an entity is
    /// PROGRAM/KIND/KEY/NAME. Without a name, everything that waits is listed
    name: Option<String>,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Code of the advice to start a lost agent again, because tasks can only run there.
const START_AGENT: &str = "START_AGENT";

/// What a scheduler tells about one of its jobs or apps.
#[derive(Debug)]
pub(crate) struct Told {
    /// What it is, such as `job 42`.
    pub(crate) name: String,
    /// Its state, such as `has failed`.
    pub(crate) state: String,
    /// Why it waits, or has failed.
    pub(crate) reasons: Vec<String>,
    /// The name under which the master knows it, if it waits for resources.
    pub(crate) request: Option<String>,
}

impl Told {
    fn explanation(self) -> Explanation {
        let reason =
            |text: String| Reason { code: "SCHEDULER".to_owned(), text, ..Reason::default() };
        Explanation {
            name: self.name,
            summary: match self.reasons.first() {
                Some(reason) => format!("{}: {reason}", self.state),
                None => self.state.clone(),
            },
            state: format!("{}.", self.state),
            reasons: self.reasons.into_iter().map(reason).collect(),
            ..Explanation::default()
        }
    }
}

/// Prints the explanation.
///
/// # Errors
/// Fails if the master does not answer, or nothing has this name.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        client.settled().await?;
        let mut found = ask(&client, &args.master, args.name.clone()).await?;
        let waits = |found: &Result<Vec<Explanation>, String>| {
            let mut found = found.iter().flatten();
            found.any(|explanation| explanation.waiting > 0)
        };
        // The schedulers know more about what does not wait for the master.
        let is_ambiguous = found.as_deref().is_ok_and(has_several_owners);
        let name = args.name.as_ref().filter(|_| !is_ambiguous);
        if let Some(name) = &args.name
            && let Some(tasks) = Box::pin(programs::explain(&client, name)).await?
        {
            found = Ok(tasks);
        } else if let Some(name) = name
            && is_for_queue(&client, name, found.as_deref().unwrap_or_default()).await
            && let Some(job) = Box::pin(jobs::explain_open(&client, &args.master, name)).await
        {
            found = Ok(vec![job]);
        } else if let Some(name) = name.filter(|_| !waits(&found))
            && let Some(told) = Box::pin(ask_schedulers(&client, &args.master, name)).await
        {
            let shared = match &told.request {
                Some(request) => ask(&client, &args.master, Some(request.clone())).await?,
                None => Ok(Vec::new()),
            };
            found = match waits(&shared) {
                true => shared.map(|all| all.into_iter().map(|it| named(it, &told.name)).collect()),
                false => Ok(vec![told.explanation()]),
            };
        }
        let mut found = found.map_err(|error| anyhow!(error))?;
        if args.name.is_none() {
            Box::pin(jobs::add_stalled(&client, &mut found)).await?;
        }
        // Only the scheduler knows the machine of the lost agent, and that it has data of the app.
        let is_lost = |it: &Explanation| it.remedies.iter().any(|it| it.code == START_AGENT);
        if let Some(name) = args.name.as_ref().filter(|_| found.iter().any(is_lost))
            && let Some(told) = Box::pin(ask_schedulers(&client, &args.master, name)).await
        {
            let told = told.explanation();
            for lost in found.iter_mut().filter(|it| is_lost(it)) {
                let before = std::mem::take(&mut lost.reasons);
                lost.reasons = [told.reasons.clone(), before].concat();
            }
        }
        // The list of everything that waits has no remedies as text.
        if args.name.is_some() || args.json {
            Box::pin(jobs::remove_refused_remedies(&args.master, &mut found)).await;
        }
        match args.json {
            true => output::json(&json!({"explanations": found}))?,
            false => output::line(&shown(&found, args.name.is_some()))?,
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Returns whether a name can be that of a job: a queue is connected, and the master has `found` no waiting tasks of
/// other schedulers under it.
async fn is_for_queue(client: &Client, name: &str, found: &[Explanation]) -> bool {
    if is_app(name) {
        return false;
    }
    let mut queues = client.frameworks().await.unwrap_or_default();
    queues.retain(|it| {
        it.state == FrameworkState::Active && it.info.labels.get(LABEL) == Some(Queue::ID)
    });
    let mut waiting = found.iter().filter(|it| it.waiting > 0);
    !queues.is_empty()
        && waiting.all(|it| queues.iter().any(|queue| queue.info.id == it.framework_id))
}

fn is_app(name: &str) -> bool {
    name.starts_with('/') || name.starts_with("app ")
}

/// Returns the user's queue, if a name is that of a job and several queues number their jobs. `None`: any framework can
/// be meant.
async fn own_queue(client: &Client, master: &MasterFlag, name: &str) -> Option<FrameworkId> {
    let number = name.strip_prefix("job ").unwrap_or(name);
    number.parse::<Target>().ok()?;
    let frameworks = client.frameworks().await.ok()?;
    let mut queues = frameworks.iter().filter(|it| {
        it.state != FrameworkState::Completed && it.info.labels.get(LABEL) == Some(Queue::ID)
    });
    queues.nth(1)?;
    jobs::framework(master).await
}

async fn ask(
    client: &Client,
    master: &MasterFlag,
    name: Option<String>,
) -> Result<Result<Vec<Explanation>, String>> {
    let framework_id = match &name {
        Some(name) => Box::pin(own_queue(client, master, name)).await,
        None => None,
    };
    let query = ExplainQuery { name, framework_id, ..ExplainQuery::default() };
    Ok(client.ask(Explain { query }).await?)
}

/// Asks the connected schedulers whose jobs or apps can have a name. `None`: they do not know it.
async fn ask_schedulers(client: &Client, master: &MasterFlag, name: &str) -> Option<Told> {
    let frameworks = client.frameworks().await.ok()?;
    let has = |id: &str| {
        let active = frameworks.iter().filter(|it| it.state == FrameworkState::Active);
        let mut labels = active.filter_map(|it| it.info.labels.get(LABEL));
        labels.any(|label| label == id)
    };
    let is_job = name.starts_with(|c: char| c.is_ascii_digit()) || name.starts_with("job ");
    let is_app = is_app(name);
    if !is_app
        && has(Queue::ID)
        && let Ok(told) = jobs::explain(master, name).await
    {
        return Some(told);
    }
    if !is_job
        && has(ServiceScheduler::ID)
        && let Ok(told) = services::explain(master, name).await
    {
        return Some(told);
    }
    if !is_job && !is_app && has(Timetable::ID) {
        return cron::explain(master, name).await.ok();
    }
    None
}

/// Gives an explanation the name of the job that was asked for. Equal tasks of several jobs share a request, which is
/// named after one of them.
fn named(explanation: Explanation, name: &str) -> Explanation {
    if is_request_named(&explanation.name, name) {
        return explanation;
    }
    let (other, state) = (&explanation.name, &explanation.state);
    Explanation {
        name: name.to_owned(),
        state: format!("waits together with {other}, which needs the same. {state}"),
        ..explanation
    }
}

/// Returns whether a name was found in several schedulers, or for several roles.
fn has_several_owners(found: &[Explanation]) -> bool {
    let owners =
        || found.iter().filter(|it| !it.framework.is_empty()).map(|it| (&it.role, &it.framework));
    owners().zip(owners().skip(1)).any(|(one, next)| one != next)
}

/// Returns the whole explanation of what was named, or a line for everything that waits.
fn shown(explanations: &[Explanation], named: bool) -> String {
    if explanations.is_empty() {
        return "nothing waits".to_owned();
    }
    let is_ambiguous = has_several_owners(explanations);
    let texts = explanations.iter().map(|it| match named {
        true if is_ambiguous && it.name != it.framework => {
            Explanation { name: format!("{} of {}", it.name, it.framework), ..it.clone() }
                .to_string()
        }
        true => it.to_string(),
        false => {
            let role = it.role.as_ref().filter(|role| !role.is_any());
            let role = role.map_or_else(String::new, |role| format!(", role {role}"));
            format!("{} ({}{role}): {}", it.name, it.framework, it.summary)
        }
    });
    let texts: Vec<String> = texts.collect();
    texts.join(if named { "\n\n" } else { "\n" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_request_has_the_name_of_the_job_that_was_asked_for() {
        let shared = |request: &str, name: &str| {
            let explanation = Explanation {
                name: request.to_owned(),
                state: "2 tasks have been waiting for 3 minutes.".to_owned(),
                ..Explanation::default()
            };
            named(explanation, name).to_string()
        };
        let waiting = "2 tasks have been waiting for 3 minutes.";
        assert_eq!(
            shared("cron backup", "cron tick"),
            format!("Cron tick: waits together with cron backup, which needs the same. {waiting}")
        );
        assert_eq!(shared("app /db 1", "app /db"), format!("App /db 1: {waiting}"));
        assert_eq!(shared("job 42", "job 42"), format!("Job 42: {waiting}"));
    }

    #[test]
    fn list_tells_jobs_of_several_queues_apart() {
        let in_role = |role: &str| Explanation {
            name: "job 1".to_owned(),
            framework: "jobs".to_owned(),
            role: Some(role.parse().unwrap()),
            summary: "waits".to_owned(),
            ..Explanation::default()
        };
        let text = "job 1 (jobs): waits\njob 1 (jobs, role bio): waits";
        assert_eq!(shown(&[in_role("*"), in_role("bio")], false), text);
        let named = shown(&[in_role("*"), in_role("bio")], true);
        assert_eq!(named, "Job 1 of jobs: \n\nJob 1 of jobs in the role bio: ");
    }
}
