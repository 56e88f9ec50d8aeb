//! Requests for sessions: [`Exec`] and [`Attach`].

use api::access::Permission;
use api::agent::{Attach, Exec, TaskOf};
use api::audit::Action;
use api::authority::Requester;
use api::session::{Attached, SessionError, Sessioning};
use libproc::prelude::*;
use mesos_api::convert::terminal;
use types::ContainerId;

use super::copying::{self, Copying};
use super::keys::Keys;
use super::process::SessionProcess;
use super::{Kind, NotStarted, SessionCommand, Started, files};
use crate::agent::Agent;
use crate::audit;
use crate::nested::Name;

impl Handler<Exec> for Agent {
    type Result = Later<Result<Pid<Sessioning>, SessionError>>;
    fn handle(&mut self, message: Exec, ctx: &mut Context<Self>) -> Self::Result {
        let Exec { framework_id, task_id, command, terminal, client, copy } = message;
        let (answer, later) = Later::new();
        let of = TaskOf::new(&framework_id, &task_id);
        let requester = self.requester(ctx);
        if self.hides_task(&of, &requester) {
            answer.send(Err(SessionError::UnknownTask));
            return later;
        }
        let outer = self.container_of_running(&of);
        let (copy, kind) = match copy.map(|copy| self.copying(&of, copy, outer.is_ok())) {
            Some(Ok(copy)) => (Some(copy), copying::PREFIX),
            Some(Err(error)) => {
                answer.send(Err(error));
                return later;
            }
            None => (None, "session-"),
        };
        let own = format!("{kind}{}", self.update_id());
        let name = match (&outer, &copy) {
            (_, Some(Copying::OfSandbox(_))) => Name::new(&[&own]),
            (Ok(outer), _) => Name::new(&[outer.as_str(), &own]),
            (Err(error), _) => {
                answer.send(Err(error.clone()));
                return later;
            }
        };
        let Ok(name) = name else {
            answer.send(Err(SessionError::NotRunning)); // generated ids are always valid names
            return later;
        };
        let beside = SessionCommand {
            name: name.clone(),
            command,
            task_id: Some(of.task_id),
            kind: Kind::Session(terminal),
            copy,
            requester,
        };
        self.start_beside(beside, ctx, move |_, started, ctx| {
            answer.send(match started {
                Ok(started) => {
                    let process = SessionProcess::new(Some(name), started, client, ctx.local());
                    Ok(ctx.node().spawn_anonymous(process))
                }
                Err(NotStarted::NoParent(_)) => Err(SessionError::NotRunning),
                Err(NotStarted::TooMany) => Err(SessionError::TooMany),
                Err(error) => Err(SessionError::Refused(error.to_string())),
            });
        });
        later
    }
}

impl Handler<Attach> for Agent {
    type Result = Reply<Result<Attached, SessionError>>;
    fn handle(&mut self, message: Attach, ctx: &mut Context<Self>) -> Self::Result {
        let Attach { framework_id, task_id, client } = message;
        let of = TaskOf::new(&framework_id, &task_id);
        let requester = self.requester(ctx);
        if self.hides_task(&of, &requester) {
            return Reply(Err(SessionError::UnknownTask));
        }
        let user = match self.state.task(&of) {
            None => return Reply(Err(SessionError::UnknownTask)),
            Some(task) if task.state.is_terminal() => return Reply(Err(SessionError::NotRunning)),
            Some(task) => task.user.clone(),
        };
        let Ok(((sandbox, below), _)) = self.sandbox_of(&of) else {
            return Reply(Err(SessionError::UnknownTask));
        };
        let input = self.keys_of(&of, ctx);
        let owner = match &input {
            Some(_) => user,
            None => sandbox.owner(),
        };
        let requester = self.in_sandbox(requester, sandbox.directory());
        let reads = (Permission::AttachOutput, owner.as_deref());
        let writes = (Permission::AttachInput, owner.as_deref());
        let needed = [reads].into_iter().chain(input.is_some().then_some(writes));
        let action = Action::access("attach", &of.task_id);
        let access = match self.check_session(requester.clone(), needed) {
            Ok(access) => access,
            Err(why) => {
                audit::refused(&requester, action, &why);
                return Reply(Err(SessionError::Refused(why.to_string())));
            }
        };
        audit::accessed(&requester, action);
        let executor = self.state.executor_of(&of);
        let id = executor.map(|(_, executor)| executor.container_id.clone());
        let activity = id.and_then(|id| self.state.activity(&id));
        let Some(activity) = activity else {
            return Reply(Err(SessionError::NotRunning));
        };
        let end = activity.nested.await_task(&of.task_id);
        let started = Started {
            input,
            pieces: Some(files::follow(sandbox, below, end.clone())),
            end,
            access,
        };
        let terminal = started.input.is_some();
        let process = SessionProcess::new(None, started, client, ctx.local());
        let session = ctx.node().spawn_anonymous(process);
        Reply(Ok(Attached { session, terminal }))
    }
}

impl Agent {
    /// Returns whether a client may not see a task.
    fn hides_task(&self, of: &TaskOf, client: &Requester) -> bool {
        let found = self.sandbox_of(of);
        found.is_ok_and(|((sandbox, _), _)| self.hides_sandbox(client, sandbox.directory()))
    }

    /// Returns the container of a running task.
    fn container_of_running(&self, of: &TaskOf) -> Result<ContainerId, SessionError> {
        let executor = self.state.executor_of(of);
        let (_, executor) = executor.ok_or(SessionError::UnknownTask)?;
        let task = executor.tasks.get(&of.task_id);
        match task.is_none_or(|task| task.state.is_terminal()) {
            true => Err(SessionError::NotRunning),
            false => Ok(executor.container_id.clone()),
        }
    }

    /// Returns the input of a task. `None`: it has no terminal.
    pub(crate) fn keys_of(&self, of: &TaskOf, ctx: &Context<Self>) -> Option<Keys> {
        let (_, executor) = self.state.executor_of(of)?;
        terminal(&executor.tasks.get(&of.task_id)?.opaque)?;
        Some(Keys::Task {
            node: ctx.node().clone(),
            executor: executor.process.clone()?,
            task_id: of.task_id.clone(),
        })
    }
}
