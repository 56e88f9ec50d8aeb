//! Brings the executable of a run to its hosts.
//!
//! A run uploads `/proc/self/exe`, so a later `cargo build` cannot mix versions. If that is not possible, its hosts
//! start from the same path on their agents.

use std::sync::Arc;
use std::time::Duration;

use sdk::executable::{NotSent, SentProgram};
use sdk::{Remote, Task};
use tokio::time::sleep;
use types::{Constraint, FrameworkInfo, UploadDigest, Uri};

use crate::builds::{Build, BuildCheck};
use crate::error::Result;
use crate::inputs::SentInputs;
use crate::overseer::tell;
use crate::protocol::HOST;
use crate::scheduler::Scheduler;

/// Time limit for the list of agents, during which the masters may elect a leader.
const LISTING: Duration = Duration::from_secs(60);
/// Interval at which a program that uses HTTP requests the list of agents.
const SURVEY: Duration = Duration::from_secs(5);

/// The command of hosts, and the origin of their executable.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    /// The program and its arguments.
    words: Vec<String>,
    origin: Origin,
    pub(crate) inputs: SentInputs,
}

#[derive(Debug, Clone)]
enum Origin {
    /// The user has set the command, or the URI from which agents fetch the program.
    Chosen { fetch: Option<String> },
    /// Agents have the executable at the same path as this machine. Contains the reason why it is not sent.
    SamePath(Option<String>),
    /// The executable is an upload.
    Sent { digest: UploadDigest, name: String, constraints: Vec<Constraint> },
}

impl Source {
    /// Returns the source for the settings of a program. `own`: the path of this executable and its arguments.
    pub(crate) fn new(own: &[String], command: Option<&[String]>, fetch: Option<&str>) -> Source {
        let origin = match (command, fetch.map(str::to_owned)) {
            (None, None) => Origin::SamePath(None),
            (_, fetch) => Origin::Chosen { fetch },
        };
        let words = command.unwrap_or(own).to_vec();
        Source { words, origin, inputs: SentInputs::default() }
    }

    /// Uploads this executable for the tasks of a framework, unless the user has chosen another one. Returns the check
    /// for the builds of hosts.
    ///
    /// # Errors
    /// No agent can run the executable, or the master does not answer.
    pub(crate) async fn prepare(
        &mut self,
        scheduler: &Remote<Scheduler>,
        info: &FrameworkInfo,
    ) -> Result<BuildCheck> {
        let master = scheduler.master();
        if master.uses_http() {
            drop(tokio::spawn(watch_agents(scheduler.clone())));
        }
        if let Origin::SamePath(_) = self.origin {
            let role = info.roles.first().cloned().unwrap_or_default();
            self.origin = match SentProgram::send(master, &role, self.path(), LISTING, tell).await {
                Ok(SentProgram { digest, name, constraints, .. }) => {
                    Origin::Sent { digest, name, constraints }
                }
                Err(NotSent::Unsupported(reason)) => Origin::SamePath(Some(reason)),
                Err(NotSent::Unfit(unfit)) => return Err(unfit.into()),
                Err(error) => return Err(error.into()),
            };
        }
        let path = match self.origin {
            Origin::Sent { .. } => return Ok(BuildCheck::default()),
            Origin::SamePath(_) => Some(self.path().to_owned()),
            Origin::Chosen { .. } => None,
        };
        Ok(BuildCheck::new(libproc::blocking(Build::own).await, path))
    }

    fn path(&self) -> &str {
        self.words.first().map_or("", String::as_str)
    }

    /// Returns whether agents verify the executable by its digest.
    pub(crate) fn is_sent(&self) -> bool {
        matches!(self.origin, Origin::Sent { .. })
    }

    /// Returns the constraints for agents that can run the executable, and fetch the inputs.
    pub(crate) fn constraints(&self) -> Vec<Constraint> {
        match &self.origin {
            Origin::Sent { constraints, .. } => constraints.clone(),
            _ if self.inputs.uploads().is_empty() => Vec::new(),
            _ => vec![Constraint::supports_uploads()],
        }
    }

    /// Returns the uploads that hosts need.
    pub(crate) fn uploads(&self) -> Arc<[UploadDigest]> {
        let executable = match &self.origin {
            Origin::Sent { digest, .. } => Some(digest),
            Origin::Chosen { .. } | Origin::SamePath(_) => None,
        };
        executable.into_iter().chain(self.inputs.uploads()).copied().collect()
    }

    /// Returns why agents may lack the executable. `None`: it was sent, or the user has chosen it.
    pub(crate) fn caveat(&self) -> Option<String> {
        let Origin::SamePath(Some(reason)) = &self.origin else {
            return None;
        };
        let path = self.path();
        Some(format!(
            "hosts need the program at {path} on their agents, or Program::fetch, because it was not sent: {reason}"
        ))
    }

    /// Sets the command of a host's task, and the files that its agent fetches.
    pub(crate) fn apply(&self, task: Task) -> Task {
        let (value, name) = match &self.origin {
            Origin::Chosen { fetch: Some(uri) } => (uri.clone(), HOST),
            Origin::Sent { digest, name, .. } => (digest.uri(name), name.as_str()),
            Origin::Chosen { fetch: None } | Origin::SamePath(_) => {
                return self.inputs.apply(task, self.words.clone());
            }
        };
        let name = self.inputs.unused_name(name);
        let arguments = self.words.iter().skip(1).cloned();
        let words = [format!("./{name}")].into_iter().chain(arguments);
        self.inputs.apply(task, words.collect()).uri(Uri {
            value,
            executable: true,
            extract: false,
            cache: true,
            output_file: Some(name),
        })
    }
}

/// Passes the agents to a scheduler that uses HTTP, whose API has no call for them. Ends with the scheduler.
async fn watch_agents(scheduler: Remote<Scheduler>) {
    loop {
        let agents = scheduler.master().agents().await.ok();
        let passed = scheduler.ask(|scheduler, _| agents.map(|all| scheduler.set_agents(all)));
        if passed.await.is_none() {
            return;
        }
        sleep(SURVEY).await;
    }
}
