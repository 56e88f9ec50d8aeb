//! The history of the cluster: changes of this master, and those that agents and schedulers report.

use api::access::EVERYONE;
use api::access::{Object, Permission};
use api::audit::{Entry, Identity};
use api::authority::Requester;
use api::authority::{without_arguments, without_cron_arguments};
use api::master::{GetChanges, HistoryEntry, ReportChanges};
use libproc::prelude::*;
use types::Role;

use super::MachineEvent;
use crate::process::MasterProcess;
use crate::registry::Operation;

/// Adds changes to the history, from functions that cannot access the master.
#[derive(Clone, Default)]
pub(crate) struct History(Option<Local<MasterProcess>>);

impl History {
    /// Creates the history of a master that has started.
    pub(crate) fn of(ctx: &Context<MasterProcess>) -> History {
        History(Some(ctx.local()))
    }

    /// Stores a change after the present turn of the master.
    pub(crate) fn add(&self, entry: Entry) {
        if let Some(master) = &self.0 {
            master.run(|master, _| {
                // If it cannot be stored, the master ends.
                drop(master.registrar.apply(Operation::AddChanges(vec![entry])));
            });
        }
    }
}

impl MasterProcess {
    /// Returns the program that reports changes. `None`: the sender is neither a registered agent nor a subscribed
    /// scheduler.
    fn reporter(&self, ctx: &Context<Self>) -> Option<Reporter> {
        let sender = ctx.sender()?;
        if let Some(agent) = self.cluster.agent_at(sender) {
            return Some(Reporter::Agent(agent.info.hostname.clone()));
        }
        let framework = self.cluster.framework_at(sender)?;
        Some(match framework.requester.check_operator() {
            Ok(()) => Reporter::Service,
            Err(_) => Reporter::OfUser {
                program: framework.info.name.clone(),
                user: framework.requester.identity(),
            },
        })
    }
}

/// A program that reports changes.
enum Reporter {
    /// The agent of this machine.
    Agent(String),
    /// A scheduler that may operate the cluster.
    Service,
    /// Another scheduler. It could name any client, so its changes count as those of its user.
    OfUser { program: String, user: Identity },
}

impl Reporter {
    /// Returns a reported change as it is stored.
    fn checked(&self, entry: Entry) -> Entry {
        match self {
            Reporter::Agent(host) => Entry { program: format!("agent {host}"), ..entry },
            Reporter::Service => entry,
            Reporter::OfUser { program, user } => {
                Entry { program: program.clone(), by: user.clone(), ..entry }
            }
        }
    }
}

impl Handler<ReportChanges> for MasterProcess {
    type Result = Later<()>;
    fn handle(&mut self, message: ReportChanges, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let Some(reporter) = self.reporter(ctx) else {
            self.drop_message(
                "ReportChanges",
                "the sender is neither an agent nor a scheduler",
                ctx,
            );
            return later; // the sender repeats the report when it has registered
        };
        let entries = message.changes.into_iter();
        let entries = entries.map(|entry| reporter.checked(entry)).collect();
        let stored = self.registrar.apply(Operation::AddChanges(entries));
        ctx.defer(stored, |_, stored, _| {
            if stored.is_ok() {
                answer.send(());
            }
        });
        later
    }
}

impl Handler<GetChanges> for MasterProcess {
    type Result = Reply<Vec<HistoryEntry>>;
    fn handle(
        &mut self,
        GetChanges { after }: GetChanges,
        ctx: &mut Context<Self>,
    ) -> Self::Result {
        Reply(self.changes_after(after, &self.requester(ctx)))
    }
}

/// Returns an entry without the arguments in the name of its job, or in the id of its task.
fn without_commands(entry: &Entry) -> Entry {
    let mut entry = entry.clone();
    if entry.action.ends_with("_job") || entry.action.ends_with("_task") {
        for name in entry.label.iter_mut().chain([&mut entry.on]) {
            let short = without_cron_arguments(name).map(str::to_owned);
            if let Some(short) = short.or_else(|| without_arguments(name)) {
                *name = short;
            }
        }
    }
    entry
}

impl MasterProcess {
    /// Returns the changes with higher numbers than this one, oldest first: those that a client has made, those in
    /// roles that it may see, and the loss and return of machines, which all roles share.
    pub(crate) fn changes_after(&self, number: u64, viewer: &Requester) -> Vec<HistoryEntry> {
        let sees_all = viewer.sees_all();
        let sees_role = |role: &Role| viewer.sees(Permission::ViewRoles, &Object::of(role));
        let is_own = |entry: &Entry| {
            let name = entry.by.name.as_deref();
            name.is_some() && name == viewer.name()
        };
        let changes = self.registrar.registry().changes().after(number);
        let changes = changes.filter(|(_, entry)| {
            sees_all
                || is_own(entry)
                || MachineEvent::affects_tasks(entry)
                || entry.role.as_ref().is_some_and(sees_role)
        });
        let changes = changes.map(|(number, entry)| {
            let is_whole =
                is_own(entry) || viewer.sees_commands(entry.role.as_ref(), Some(EVERYONE));
            HistoryEntry {
                number,
                entry: if is_whole { entry.clone() } else { without_commands(entry) },
            }
        });
        changes.collect()
    }

    /// Returns the number of the newest change.
    pub(crate) fn last_change(&self) -> u64 {
        self.registrar.registry().changes().last()
    }
}
