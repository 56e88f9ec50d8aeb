//! Starts processes in containers.

use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::PathBuf;

use api::access::Permission;
use api::audit::Action;
use containers::ProcessPlacement;
use executor::ends::{ChildEnds, Ends, Readers, pump};
use executor::{KILL_GRACE, surround};
use libproc::prelude::*;
use nix::unistd::{Uid, User};
use types::CommandInfo;

use super::copying::Copying;
use super::keys::Keys;
use super::session_access::SessionAccess;
use super::task_context::TaskContext;
use super::{Kind, NotStarted, SessionCommand, Started};
use crate::agent::Agent;
use crate::audit;
use crate::launcher::{Io, LaunchRequest, Program, What};
use crate::nested::{Name, RUNNING_MAX, Record};
use crate::sandbox::Sandbox;
use crate::team_ids::user_name;

/// Maximum length of a command in the audit log, in characters.
const COMMAND_MAX: usize = 200;
/// Value of `TERM`, unless the command sets it.
const TERM: (&str, &str) = ("TERM", "xterm-256color");

/// Returns the beginning of a command line, for the audit log.
fn command_text(command: &CommandInfo) -> String {
    let line = match command.shell || command.arguments.is_empty() {
        true => command.value.clone(),
        false => command.arguments.join(" "),
    };
    line.chars().take(COMMAND_MAX).collect()
}

impl Agent {
    /// Names the start of a process, for the audit log.
    fn session_action(&self, beside: &SessionCommand) -> Action {
        let on = match &beside.task_id {
            Some(task_id) => task_id.to_string(),
            None => self.task_in(&beside.name),
        };
        let name = match (&beside.copy, beside.kind) {
            (Some(copying), _) => return copying.action(on),
            (None, Kind::Session(_)) => "run_command",
            (None, Kind::Container(_)) => "launch_container",
        };
        Action::work(name, on).with(command_text(&beside.command))
    }

    /// Starts a process in a container, and calls `then` with the result.
    pub(crate) fn start_beside(
        &mut self,
        beside: SessionCommand,
        ctx: &mut Context<Self>,
        then: impl FnOnce(&mut Agent, Result<Started, NotStarted>, &mut Context<Self>) + Send + 'static,
    ) {
        let name = beside.name.clone();
        let (client, action) = (beside.requester.clone(), self.session_action(&beside));
        let (request, ends, access) = match self.prepare_beside(beside) {
            Ok(prepared) => prepared,
            Err(error) => {
                if let NotStarted::NotAllowed(why) = &error {
                    audit::refused(&client, action, why);
                }
                return then(self, Err(error), ctx);
            }
        };
        audit::accessed(&client, action);
        tracing::info!(container = %name, "starting a process in a container");
        let launching = self.launch.launch(request);
        ctx.defer(launching, move |agent, launched, ctx| {
            let started = match launched {
                Ok(pid) => agent.started_beside(&name, pid, (ends, access)),
                Err(error) => {
                    if let Some(record) = agent.nested_beside(&name).remove(&name) {
                        agent.discard_nested(record, ctx);
                    }
                    Err(NotStarted::Refused(error.to_string()))
                }
            };
            then(agent, started, ctx);
        });
    }

    fn started_beside(
        &mut self,
        name: &Name,
        pid: u32,
        (ends, access): (Option<Ends>, SessionAccess),
    ) -> Result<Started, NotStarted> {
        // Its record still exists, even if it has exited.
        let record = self.nested_beside(name).get_mut(name);
        let record = record.ok_or_else(|| NotStarted::NoParent(name.clone()))?;
        record.pid = Some(pid);
        let mut started = Started { input: None, pieces: None, end: record.end(), access };
        if let Some(Ends { input, output, far, .. }) = ends {
            drop(far); // the process has its own copies
            let readers = Readers::new();
            match record.has_ended() {
                true => input.close(),
                false => record.input = Some(input.clone()),
            }
            record.readers = Some(readers.clone());
            started.input = Some(Keys::Process(input));
            started.pieces = Some(pump(output, readers));
        }
        Ok(started)
    }

    fn prepare_beside(
        &mut self,
        beside: SessionCommand,
    ) -> Result<(LaunchRequest, Option<Ends>, SessionAccess), NotStarted> {
        let SessionCommand { name, mut command, task_id, kind, copy, requester } = beside;
        if let Some(Copying::OfSandbox(copy)) = copy {
            return self.prepare_copy_of_sandbox(name, copy, requester);
        }
        let refused = |error: &dyn std::fmt::Display| NotStarted::Refused(error.to_string());
        command.validate().map_err(|error| refused(&error))?;
        let known = self.nested(&name);
        let taken = known.is_some_and(|record| !record.has_ended());
        if taken || self.outer(&name).is_some() {
            return Err(NotStarted::Exists(name));
        }
        let inside = self.state.activities().map(|it| it.nested.running());
        if inside.sum::<usize>() + self.standalone.running() >= RUNNING_MAX {
            return Err(NotStarted::TooMany);
        }
        let outer = match name.parent() {
            Some(parent) if !self.shows_nested(&parent, &requester) => {
                return Err(NotStarted::NoParent(parent));
            }
            Some(parent) => Some(self.outer(&parent).ok_or(NotStarted::NoParent(parent))?),
            None => None,
        };
        let task_context = match &outer {
            Some(outer) => TaskContext::of(outer.leader, task_id.as_ref()),
            None => TaskContext::default(),
        };
        let place = outer.as_ref().map(|outer| outer.place.clone());
        let mut place = place.unwrap_or_default();
        if let (ProcessPlacement::Inside(inside), Some(pid), Some(task_id)) =
            (&mut place, task_context.task, &task_id)
        {
            inside.pid = pid;
            let own = self.image_of_member(name.outermost(), task_id);
            inside.container.image = own.or(inside.container.image.take());
        }
        let around = match &place {
            // The first process of the container belongs to the agent, so its user does not count.
            ProcessPlacement::Inside(inside) => inside.container.user.clone(),
            ProcessPlacement::Here | ProcessPlacement::New(_) => task_context.user.clone(),
        };
        // All users of such a container are those of its image, and have no more rights than the user of the task.
        if let ProcessPlacement::Inside(inside) = &mut place
            && inside.container.mapped_ids.is_some()
            && let Some(user) = command.user.take()
        {
            inside.container.changes.user = Some(user);
        }
        let of_image = command.user.take_if(|user| is_of_image(user, &place));
        command.user = command.user.map(name_of_user);
        let user = match &command.user {
            _ if of_image.is_some() => None,
            Some(user) => {
                let id = types::ContainerId::new(name.outermost()).ok();
                let user = self.user_for(Some(user));
                match id.and_then(|id| self.state.executor_in(&id)) {
                    Some(executor) => user.and_then(|user| self.account_in(executor, user)),
                    None => user,
                }
                .map_err(NotStarted::Refused)?
            }
            None => around.clone(),
        };
        let requester = self.in_container(requester, name.outermost());
        let (inside, own) = match (&outer, kind) {
            (None, _) => (None, Permission::LaunchStandaloneContainers),
            (Some(_), Kind::Session(_)) => {
                let inside = Permission::LaunchSessionsUnder;
                (Some(inside), Permission::LaunchSessions)
            }
            (Some(_), Kind::Container(_)) => {
                let inside = Permission::LaunchNestedContainersUnder;
                (Some(inside), Permission::LaunchNestedContainers)
            }
        };
        let inside = inside.map(|inside| (inside, around.as_deref()));
        let needed = inside.into_iter().chain([(own, user.as_deref())]);
        let access = self.check_session(requester, needed)?;
        if let (ProcessPlacement::Inside(inside), Some(named)) = (&mut place, &command.user) {
            inside.container.user = Some(user.as_ref().unwrap_or(named).clone());
        }
        if let (ProcessPlacement::Inside(inside), Some(_)) = (&mut place, &of_image) {
            inside.container.user = None;
            inside.container.changes.user = of_image;
        }
        let limits = match (&outer, kind, &copy) {
            (Some(outer), Kind::Session(_), None) => outer.limits.clone(),
            _ => Vec::new(),
        };
        let (sandbox, own) = self.sandbox_beside(&name, outer, kind);
        if own {
            let made = Sandbox::at(&sandbox).make(user.as_deref());
            made.map_err(|error| refused(&error))?;
        }
        let terminal = match kind {
            Kind::Session(terminal) | Kind::Container(terminal) => terminal,
        };
        let container = match &place {
            ProcessPlacement::Inside(inside) => Some(inside.pid),
            ProcessPlacement::Here | ProcessPlacement::New(_) => None,
        };
        let what = match copy {
            Some(Copying::InContainer(copy)) => copy.program(&place, &sandbox),
            Some(Copying::OfSandbox(_)) | None => What::Command(Program {
                shell: command.shell,
                value: command.value,
                arguments: command.arguments,
            }),
        };
        let ends = match kind {
            Kind::Container(None) => None,
            Kind::Session(_) | Kind::Container(_) => {
                Some(Ends::open_in(terminal, container).map_err(|error| refused(&error))?)
            }
        };
        let machine = &self.options.environment;
        let mut environment = machine.clone();
        // Many servers overwrite the variables that the system reports for them.
        if let Some(image) = place.image() {
            surround(&mut environment, machine, &image.environment);
        }
        if terminal.is_some() {
            environment.insert(TERM.0.to_owned(), TERM.1.to_owned());
        }
        environment.extend(task_context.environment);
        if own {
            let directory = sandbox.display().to_string();
            environment.insert("MESOS_SANDBOX".to_owned(), directory.clone());
            environment.insert(executor::environment::SANDBOX.to_owned(), directory);
        }
        environment.extend(command.environment.0);
        let nested = self.nested_beside(&name);
        nested.remove(&name);
        let owner = user.as_deref().map(|it| user_name(it).to_owned());
        nested.add(name.clone(), Record::new(sandbox.clone(), own, owner));
        let request = LaunchRequest {
            container_id: name.to_string(),
            sandbox,
            user,
            environment,
            limits,
            outlives_agent: ends.is_none() && self.outlasts(&name),
            grace: Some(KILL_GRACE),
            io: ends.as_ref().map_or(Io::Files, |ends| io_of(&ends.far)),
            place,
            what,
        };
        Ok((request, ends, access))
    }
}

/// Returns whether a user is one of the image of a container: an id, or a name that the machine does not have. Such a
/// program starts as the agent's own user, so the client has to be allowed to act as that one.
fn is_of_image(user: &str, place: &ProcessPlacement) -> bool {
    let is_known = || User::from_name(user).is_ok_and(|found| found.is_some());
    place.image().is_some() && !is_known()
}

/// Returns the name of a user of the machine who is given by an id, with or without that of a group.
fn name_of_user(user: String) -> String {
    let id = user.split(':').next().and_then(|id| id.parse().ok());
    let found = id.and_then(|id| User::from_uid(Uid::from_raw(id)).ok()?);
    found.map_or(user, |found| found.name)
}

/// Returns the paths of input and output for a new process. It opens them itself, so that no file
/// descriptors have to be passed to the launcher.
pub(super) fn io_of(far: &ChildEnds) -> Io {
    let here = std::process::id();
    let path = |end: &OwnedFd| PathBuf::from(format!("/proc/{here}/fd/{}", end.as_raw_fd()));
    match far {
        ChildEnds::Terminal(_, path) => Io::Terminal(path.clone()),
        ChildEnds::Pipes { stdin, stdout, stderr } => {
            Io::Pipes { stdin: path(stdin), stdout: path(stdout), stderr: path(stderr) }
        }
    }
}
