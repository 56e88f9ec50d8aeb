//! The audit log of the agent: accesses to the files and containers of tasks, and changes of the agent.

use std::path::Path;
use std::time::Duration;

use api::agent::TaskOf;
use api::audit::{self, Action, Entry, Identity, Purpose, Rejected};
use api::authority::{NotAllowed, Requester};
use api::master::ReportChanges;
use libproc::prelude::*;

use crate::agent::Agent;

/// Name of the agent in the audit log.
const PROGRAM: &str = "agent";
/// Time limit for the answer of the master, and pause before the next attempt.
const PATIENCE: Duration = Duration::from_secs(10);

/// An action that its client is allowed to carry out. Only [`permit`] creates one.
#[must_use]
pub(crate) struct Permit {
    by: Identity,
    action: Action,
}

/// Checks the result of a permission check.
///
/// # Errors
/// The client may not. The audit log contains the refusal.
pub(crate) fn permit<E: From<NotAllowed>>(
    client: &Requester,
    action: Action,
    checked: Result<(), NotAllowed>,
) -> Result<Permit, E> {
    match checked {
        Ok(()) => Ok(Permit { by: client.identity(), action }),
        Err(why) => {
            refused(client, action, &why);
            Err(why.into())
        }
    }
}

/// Records that a client may not carry out an action.
pub(crate) fn refused(client: &Requester, action: Action, why: &NotAllowed) {
    let (purpose, why) = (action.purpose, Rejected::Refused(why.to_string()));
    audit::record(&Entry::new(client.identity(), PROGRAM, action, Err(why)), purpose);
}

/// Records that a client has accessed something, or started a process.
pub(crate) fn accessed(client: &Requester, action: Action) {
    let by = client.identity();
    Permit { by, action }.accessed();
}

impl Permit {
    /// Records an access.
    pub(crate) fn accessed(self) {
        let purpose = self.action.purpose;
        audit::record(&Entry::new(self.by, PROGRAM, self.action, Ok(())), purpose);
    }
}

impl Agent {
    /// Records a change, and reports it to the master.
    pub(crate) fn changed(&mut self, permit: Permit, ctx: &mut Context<Self>) {
        let entry = Entry::new(permit.by, PROGRAM, permit.action, Ok(()));
        audit::record(&entry, Purpose::Change);
        self.unreported.add(entry);
        self.report_changes(ctx);
    }

    /// Reports changes until the master has stored all.
    fn report_changes(&mut self, ctx: &mut Context<Self>) {
        let Some(changes) = self.unreported.report() else {
            return;
        };
        let master = self.options.master.clone();
        let asked = ctx.ask_within(&master, ReportChanges { changes }, PATIENCE);
        ctx.defer(asked, |agent, answer, ctx| match answer {
            // Repeating entries that the master cannot read would not help.
            Ok(()) | Err(AskError::Undecodable) => {
                agent.unreported.stored();
                agent.report_changes(ctx);
            }
            Err(_) => {
                ctx.after(PATIENCE, |agent, ctx| {
                    agent.unreported.failed();
                    agent.report_changes(ctx);
                });
            }
        });
    }
}

/// Names an access to the files of a task.
pub(crate) fn file_access(name: &'static str, of: &TaskOf, path: &str) -> Action {
    let action = Action::access(name, &of.task_id);
    match path {
        "" => action,
        path => action.with(path),
    }
}

/// Names an access to a file in a sandbox. The directory of a sandbox contains the id of its executor, which is that of
/// the task for commands.
pub(crate) fn sandbox_access(name: &'static str, sandbox: &Path, below: &Path) -> Action {
    let mut parts = sandbox.iter().skip_while(|part| *part != "executors");
    let on = parts.nth(1).unwrap_or(sandbox.as_os_str());
    let action = Action::access(name, on.to_string_lossy());
    match below.as_os_str().is_empty() {
        true => action,
        false => action.with(below.to_string_lossy()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sandboxes_are_named_by_their_task() {
        let named = |sandbox, below| {
            let action = sandbox_access("read_file", Path::new(sandbox), Path::new(below));
            (action.on, action.detail)
        };
        let sandbox = "/w/slaves/S0/frameworks/F/executors/web.1/runs/r";
        assert_eq!(named(sandbox, "logs/a"), ("web.1".to_owned(), Some("logs/a".to_owned())));
        assert_eq!(named("/w/containers/x", ""), ("/w/containers/x".to_owned(), None));
    }
}
