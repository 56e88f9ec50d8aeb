//! Brings the executable of a run to its hosts.
//!
//! A run uploads `/proc/self/exe`, so a later `cargo build` cannot mix versions. If that is not possible, its hosts
//! start from the same path on their agents.

use std::path::Path;
use std::time::Duration;

use api::master::AgentSummary;
use libproc::AskError;
use sdk::executable::Executable;
use sdk::uploads::{Content, UploadError, Uploads};
use sdk::{MasterClient, Remote, Task};
use tokio::time::{sleep, timeout};
use types::{Constraint, FrameworkInfo, Platform, Role, UploadDigest, Uri};

use crate::builds::{Build, BuildCheck};
use crate::error::{Error, Result};
use crate::overseer::tell;
use crate::protocol::HOST;
use crate::scheduler::Scheduler;

/// The executable of this process, even if its file was replaced or deleted.
const OWN: &str = "/proc/self/exe";
/// Time after which the user is told what the program waits for.
const SLOW: Duration = Duration::from_secs(2);
/// Time limit for the list of agents, during which the masters may elect a leader.
const LISTING: Duration = Duration::from_secs(60);
/// Pause before a master that has not answered is asked again.
const AGAIN: Duration = Duration::from_millis(200);
/// Interval at which a program that uses HTTP requests the list of agents.
const SURVEY: Duration = Duration::from_secs(5);

/// The command of hosts, and the origin of their executable.
#[derive(Debug, Clone)]
pub(crate) struct Source {
    /// The program and its arguments.
    words: Vec<String>,
    origin: Origin,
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
        Source { words, origin }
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
            self.origin = upload(master, &role, &file_name(self.path())).await?;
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

    /// Returns the constraints for agents that can run the executable.
    pub(crate) fn constraints(&self) -> &[Constraint] {
        match &self.origin {
            Origin::Sent { constraints, .. } => constraints,
            Origin::Chosen { .. } | Origin::SamePath(_) => &[],
        }
    }

    /// Returns the upload that hosts need.
    pub(crate) fn upload(&self) -> Option<UploadDigest> {
        match self.origin {
            Origin::Sent { digest, .. } => Some(digest),
            Origin::Chosen { .. } | Origin::SamePath(_) => None,
        }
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

    /// Sets the command of a host's task, and the file that its agent fetches.
    pub(crate) fn apply(&self, task: Task) -> Task {
        let (value, name) = match &self.origin {
            Origin::Chosen { fetch: Some(uri) } => (uri.clone(), HOST),
            Origin::Sent { digest, name, .. } => (digest.uri(name), name.as_str()),
            Origin::Chosen { fetch: None } | Origin::SamePath(_) => return task.argv(&self.words),
        };
        let arguments = self.words.iter().skip(1).cloned();
        let words = [format!("./{name}")].into_iter().chain(arguments);
        task.argv(words).uri(Uri {
            value,
            executable: true,
            extract: false,
            cache: true,
            output_file: Some(name.to_owned()),
        })
    }
}

/// Returns the name of the executable in the sandbox, which `ps` shows.
fn file_name(path: &str) -> String {
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(is_plain)
        && ![sdk::STDOUT, sdk::STDERR].contains(&name);
    if is_valid { name } else { HOST }.to_owned()
}

/// Uploads this executable, or finds the reason why hosts have to start from its path.
async fn upload(master: &MasterClient, role: &Role, name: &str) -> Result<Origin> {
    let not_sent = |reason: String| Ok(Origin::SamePath(Some(reason)));
    let executable = match Executable::open(Path::new(OWN)) {
        Ok(executable) => executable,
        Err(error) => return not_sent(format!("{OWN}: {error}")),
    };
    if executable.uses_origin {
        return not_sent("it loads libraries from its own directory ($ORIGIN)".to_owned());
    }
    let Some(agents) = agents(master).await? else {
        return not_sent("the master does not list its agents".to_owned());
    };
    let is_earlier = |agent: &AgentSummary| Platform::in_attributes(&agent.attributes).is_none();
    let warning = match executable.check(name, &agents) {
        Ok(warning) => warning,
        // Earlier agents may be able to run it.
        Err(_) if agents.iter().any(is_earlier) => {
            return not_sent(
                "the masters or the agents have an earlier version: upgrade them".into(),
            );
        }
        Err(unfit) => return Err(unfit.into()),
    };
    let content = match libproc::blocking(|| Content::of_file(Path::new(OWN))).await {
        Ok(content) => content.named(name),
        Err(error) => return not_sent(format!("{OWN}: {error}")),
    };
    let uploads = Uploads::new(master);
    let mut sending = Box::pin(uploads.send(role, &content));
    let sent = match timeout(SLOW, &mut sending).await {
        Ok(sent) => sent,
        Err(_) => {
            let megabytes = content.size() >> 20;
            tell(&format!("sending {name} ({megabytes} MB) to the cluster"));
            sending.await
        }
    };
    match sent {
        Ok(()) => warning.iter().for_each(|unfit| tell(&unfit.to_string())),
        Err(error @ UploadError::NoAnswer(_)) => return Err(error.into()),
        Err(error) => return not_sent(error.to_string()),
    }
    let mut constraints = executable.constraints();
    constraints.push(Constraint::supports_uploads());
    Ok(Origin::Sent { digest: content.digest(), name: name.to_owned(), constraints })
}

/// Returns the agents. `None`: the master does not support the request, like that of Apache Mesos.
async fn agents(master: &MasterClient) -> Result<Option<Vec<AgentSummary>>> {
    let listed = timeout(LISTING, async {
        loop {
            match master.agents().await {
                Ok(agents) => return Some(agents),
                Err(AskError::NotAccepted | AskError::Undecodable) => return None,
                // If the master is missing or refuses the program, the scheduler ends with the reason.
                Err(_) => sleep(AGAIN).await,
            }
        }
    });
    let silent = "the master does not answer: check the cluster with `tepui status`";
    listed.await.map_err(|_| Error::new(silent))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unusual_names_are_replaced_in_the_sandbox() {
        assert_eq!(file_name("/src/target/debug/my_app-2"), "my_app-2");
        for path in ["/bin/app (deleted)", "/bin/stdout", "/bin/..", "/bin/größe", ""] {
            assert_eq!(file_name(path), HOST, "{path}");
        }
    }
}
