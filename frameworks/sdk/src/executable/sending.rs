//! Uploads the executable of this process, for executors and for hosts of actors.

use std::path::Path;
use std::time::Duration;

use api::master::{AgentState, AgentSummary};
use libproc::AskError;
use small_code::SortedSet;
use tokio::time::{sleep, timeout};
use types::{
    AgentId, AgentProperties, CommandInfo, Constraint, Offer, Platform, Role, Siblings,
    UploadDigest, Uri,
};

use super::{Executable, Unfit};
use crate::MasterClient;
use crate::uploads::{Content, UploadError, Uploads};

/// The executable of this process, even if its file was replaced or deleted.
const OWN: &str = "/proc/self/exe";
/// Suffix that Linux adds to the path of such an executable.
const DELETED: &str = " (deleted)";
/// Name in the sandbox for an executable whose own name is unsuitable.
const NAMELESS: &str = "program";
/// Time after which the user is told what the program waits for.
const SLOW: Duration = Duration::from_secs(2);
/// Pause before a master that has not answered is asked again.
const AGAIN: Duration = Duration::from_millis(200);

/// The executable of this process, as an upload.
#[derive(Debug, Clone)]
pub struct SentProgram {
    /// Digest of the upload.
    pub digest: UploadDigest,
    /// Name of the file in sandboxes.
    pub name: String,
    /// Constraints for the agents that can run it.
    pub constraints: Vec<Constraint>,
    /// Agents that did not meet the constraints at the time of the upload.
    unfit: SortedSet<AgentId>,
    /// Path on this machine.
    path: String,
    pub(super) content: Content,
}

/// The reason why the executable of this process was not uploaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NotSent {
    /// The cluster or the executable does not allow an upload. Agents may have the file at the same path.
    #[error("{0}")]
    Unsupported(String),
    /// No agent can run the executable.
    #[error(transparent)]
    Unfit(Unfit),
    /// No master has answered in time. Contains the last error.
    #[error("the master does not answer: check the cluster with `tepui status`")]
    NoAnswer(AskError),
}

impl SentProgram {
    /// Uploads this executable, which has this path. `within` limits the wait for a master. `tell` shows progress and
    /// warnings to the user.
    ///
    /// # Errors
    /// See [`NotSent`].
    pub async fn send(
        master: &MasterClient,
        role: &Role,
        path: &str,
        within: Duration,
        tell: fn(&str),
    ) -> Result<SentProgram, NotSent> {
        let not_sent = |reason: &str| NotSent::Unsupported(reason.to_owned());
        let name = file_name(path);
        let executable = Executable::open(Path::new(OWN));
        let executable = executable.map_err(|error| not_sent(&format!("{OWN}: {error}")))?;
        if executable.uses_origin {
            return Err(not_sent("it loads libraries from its own directory ($ORIGIN)"));
        }
        let agents = agents(master, within).await?;
        let is_earlier =
            |agent: &AgentSummary| Platform::in_attributes(&agent.attributes).is_none();
        let warning = match executable.check(name, &agents) {
            Ok(warning) => warning,
            // Earlier agents may be able to run it.
            Err(_) if agents.iter().any(is_earlier) => {
                return Err(not_sent(
                    "the masters or the agents have an earlier version: upgrade them",
                ));
            }
            Err(unfit) => return Err(NotSent::Unfit(unfit)),
        };
        let content = libproc::blocking(|| Content::of_file(Path::new(OWN))).await;
        let content = content.map_err(|error| not_sent(&format!("{OWN}: {error}")))?.named(name);
        match upload(master, role, &content, tell).await {
            Ok(()) => warning.iter().for_each(|unfit| tell(&unfit.to_string())),
            Err(UploadError::NoAnswer(error)) => return Err(NotSent::NoAnswer(error)),
            Err(error) => return Err(not_sent(&error.to_string())),
        }
        let mut constraints = executable.constraints();
        constraints.push(Constraint::supports_uploads());
        let (name, path) = (name.to_owned(), path.trim_end_matches(DELETED).to_owned());
        let is_unfit = |it: &&AgentSummary| {
            let agent = AgentProperties {
                id: &it.agent_id,
                hostname: &it.hostname,
                attributes: &it.attributes,
            };
            it.state != AgentState::Unreachable && !meets(agent, &constraints)
        };
        let unfit = agents.iter().filter(is_unfit).map(|it| it.agent_id.clone()).collect();
        Ok(SentProgram { digest: content.digest(), name, constraints, unfit, path, content })
    }

    fn runs_on(&self, offer: &Offer) -> bool {
        if Platform::in_attributes(&offer.attributes).is_some() {
            return meets(offer.into(), &self.constraints);
        }
        // Over HTTP, only offers for requests name the platform.
        !self.unfit.contains(&offer.agent_id)
            && meets(offer.into(), &[Constraint::supports_uploads()])
    }

    /// Replaces the path of this executable in a command by the upload, if the agent of the offer can run that.
    pub(crate) fn substitute(&self, command: &mut CommandInfo, offer: &Offer) {
        if !self.runs_on(offer) {
            return;
        }
        let (copy, mut is_used) = (format!("./{}", self.name), false);
        for text in std::iter::once(&mut command.value).chain(&mut command.arguments) {
            if let Some(replaced) = replace_path(text, &self.path, &copy) {
                (*text, is_used) = (replaced, true);
            }
        }
        if !is_used {
            return;
        }
        let value = self.content.uri();
        command.uris.push(Uri {
            value,
            executable: true,
            extract: false,
            cache: true,
            output_file: None,
        });
    }
}

/// Replaces a path in a text, except inside longer paths. `None`: it does not occur.
fn replace_path(text: &str, path: &str, new: &str) -> Option<String> {
    let continues = |c: char| !c.is_whitespace() && !"\"'`;&|()<>=".contains(c);
    let (mut replaced, mut copied) = (String::new(), 0);
    for (at, _) in text.match_indices(path) {
        let rest = text[at + path.len()..].trim_start_matches(DELETED);
        if !text[..at].ends_with(continues) && !rest.starts_with(continues) {
            replaced.extend([&text[copied..at], new]);
            copied = text.len() - rest.len();
        }
    }
    (copied > 0).then(|| replaced + &text[copied..])
}

fn meets(agent: AgentProperties<'_>, constraints: &[Constraint]) -> bool {
    constraints.iter().all(|constraint| constraint.fits_agent(agent, &Siblings::default()))
}

/// Returns the name of the executable in the sandbox, which `ps` shows.
fn file_name(path: &str) -> &str {
    let name = path.rsplit('/').next().unwrap_or(path);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.chars().all(is_plain)
        && ![crate::STDOUT, crate::STDERR].contains(&name);
    if is_valid { name } else { NAMELESS }
}

async fn upload(
    master: &MasterClient,
    role: &Role,
    content: &Content,
    tell: fn(&str),
) -> Result<(), UploadError> {
    let uploads = Uploads::new(master);
    let mut sending = uploads.send(role, content);
    if let Ok(sent) = timeout(SLOW, &mut sending).await {
        return sent;
    }
    tell(&format!("sending {} ({} MB) to the cluster", content.name(), content.size() >> 20));
    sending.await
}

/// Returns the agents, and waits while the masters elect a leader.
async fn agents(master: &MasterClient, within: Duration) -> Result<Vec<AgentSummary>, NotSent> {
    let mut last = AskError::Timeout;
    let listing = async {
        loop {
            match master.agents().await {
                Ok(agents) => return Ok(agents),
                // Apache Mesos does not support the request.
                Err(AskError::NotAccepted | AskError::Undecodable) => {
                    return Err(NotSent::Unsupported(
                        "the master does not list its agents".to_owned(),
                    ));
                }
                Err(error) => last = error,
            }
            sleep(AGAIN).await;
        }
    };
    let listed = timeout(within, listing).await;
    listed.unwrap_or(Err(NotSent::NoAnswer(last)))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn unusual_names_are_replaced_in_the_sandbox() {
        assert_eq!(file_name("/src/target/debug/my_app-2"), "my_app-2");
        for path in ["/bin/app (deleted)", "/bin/stdout", "/bin/..", "/bin/größe", ""] {
            assert_eq!(file_name(path), NAMELESS, "{path}");
        }
    }

    #[test]
    fn only_this_program_is_replaced_by_its_upload() {
        let content = Content::of_bytes("app", "code");
        let (name, path) = ("app".to_owned(), "/src/app".to_owned());
        let mut sent = SentProgram {
            digest: content.digest(),
            name,
            constraints: Executable::open(Path::new(OWN)).unwrap().constraints(),
            unfit: SortedSet::new(),
            path,
            content,
        };
        let launched = |sent: &SentProgram, path: &str| {
            let mut command = CommandInfo::argv([path, "executor"]);
            sent.substitute(&mut command, &crate::testing::offer("a", types::Resources::new()));
            (command.arguments.join(" "), command.uris.len())
        };
        for path in ["/src/app", "/src/app (deleted)"] {
            assert_eq!(launched(&sent, path), ("./app executor".to_owned(), 1));
        }
        assert_eq!(launched(&sent, "/bin/app"), ("/bin/app executor".to_owned(), 0));
        for (line, expected, uploads) in [
            ("A=1 exec '/src/app' a;/src/app (deleted) b", "A=1 exec './app' a;./app b", 1),
            ("/src/app2 /old/src/app /src/app.toml", "/src/app2 /old/src/app /src/app.toml", 0),
        ] {
            for mut command in [CommandInfo::shell(line), CommandInfo::argv(["sh", "-c", line])] {
                sent.substitute(&mut command, &crate::testing::offer("a", types::Resources::new()));
                let text = command.arguments.last().unwrap_or(&command.value);
                assert_eq!((text.as_str(), command.uris.len()), (expected, uploads));
            }
        }
        sent.unfit.insert(AgentId::new("a").unwrap());
        assert_eq!(launched(&sent, "/src/app"), ("/src/app executor".to_owned(), 0));
    }
}
