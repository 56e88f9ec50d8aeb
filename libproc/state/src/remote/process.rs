//! The process that holds variables for clients on other machines.

use std::net::IpAddr;
use std::sync::Arc;

use libproc::prelude::*;
use libproc::security::{Caller, LocalUser};

use super::parts::Transfers;
use super::snapshots::Snapshots;
use super::{Commit, Names, Read, RejectReason, StateAccess};
use crate::{Change, Entry, State, StorageError};

/// Spawns the process `id` on `node`, which gives other machines access to the variables in `state`
/// whose names start with `prefix`, and to no others. Clients see the names without the prefix.
///
/// # Panics
/// When the node already has a process with this id.
pub fn serve(node: &Node, id: &str, state: &State, prefix: &'static str) -> Pid<StateAccess> {
    serve_as(node, id, state, prefix, Serving::default())
}

/// Additional options of [`serve_as`].
#[derive(Clone, Default)]
pub struct Serving {
    /// Name of the cluster, for snapshots.
    pub cluster: String,
    /// Called after a client has replaced all variables. `None`: they cannot be replaced while this
    /// process runs.
    pub replaced: Option<Arc<dyn Fn() + Send + Sync>>,
    /// Called when a client has replaced or copied all variables, and when a request is denied.
    pub audit: Option<Audit>,
}

/// Receives the requests of clients for an audit log.
pub type Audit = Arc<dyn Fn(Audited<'_>) + Send + Sync>;

/// A request of a client.
pub struct Audited<'a> {
    /// Name of the message.
    pub request: &'static str,
    /// True if the client has no access to the variables.
    pub is_denied: bool,
    /// The client.
    pub caller: Option<&'a Caller>,
    /// IP address of the client.
    pub ip: Option<IpAddr>,
}

/// Like [`serve`], with options.
///
/// # Panics
/// When the node already has a process with this id.
pub fn serve_as(
    node: &Node,
    id: &str,
    state: &State,
    prefix: &'static str,
    serving: Serving,
) -> Pid<StateAccess> {
    let state = state.clone();
    let snapshots = Snapshots::new(serving);
    let process = KeepingProcess {
        state,
        prefix,
        snapshots,
        transfers: Transfers::default(),
        watches_transfers: false,
    };
    node.spawn(id, process)
}

pub(super) struct KeepingProcess {
    pub(super) state: State,
    pub(super) prefix: &'static str,
    pub(super) snapshots: Snapshots,
    pub(super) transfers: Transfers,
    /// True while a timer looks for abandoned transfers.
    pub(super) watches_transfers: bool,
}

impl KeepingProcess {
    /// Rejects local users other than root and the user running this program: the variables decide
    /// what the cluster's schedulers run.
    pub(super) fn admit(
        &self,
        request: &'static str,
        ctx: &Context<Self>,
    ) -> Result<(), RejectReason> {
        match ctx.caller().map(|caller| caller.local_user()) {
            None | Some(LocalUser::Unknown) => Ok(()),
            Some(user) if user.is_own() => Ok(()),
            Some(_) => {
                self.audit(request, true, ctx);
                Err(RejectReason::Denied)
            }
        }
    }

    /// Reports a request for the audit log.
    pub(super) fn audit(&self, request: &'static str, is_denied: bool, ctx: &Context<Self>) {
        if let Some(audit) = &self.snapshots.serving.audit {
            audit(Audited {
                request,
                is_denied,
                caller: ctx.caller(),
                ip: ctx.sender().map(|sender| sender.address().ip()),
            });
        }
    }

    /// Responds with the result of `asked`, converted by `then`.
    pub(super) fn answer<T: Send + 'static, R: Send + 'static>(
        ctx: &mut Context<Self>,
        asked: impl Future<Output = Result<T, StorageError>> + Send + 'static,
        then: impl FnOnce(T) -> R + Send + 'static,
    ) -> Later<Result<R, RejectReason>> {
        let (answer, later) = Later::new();
        ctx.defer(asked, |_, result, _| {
            answer.send(result.map(then).map_err(RejectReason::from));
        });
        later
    }

    pub(super) fn refuse<T>(refusal: RejectReason) -> Later<Result<T, RejectReason>> {
        let (answer, later) = Later::new();
        answer.send(Err(refusal));
        later
    }

    pub(super) fn own_name(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// Applies the changes of a client, or none of them.
    pub(super) fn commit(
        &self,
        mut changes: Vec<Change>,
    ) -> impl Future<Output = Result<bool, StorageError>> + Send + 'static + use<> {
        for change in &mut changes {
            change.name_mut().insert_str(0, self.prefix);
        }
        self.state.storage().commit(changes)
    }
}

impl Actor for KeepingProcess {
    type Context = Context<Self>;
}

impl Process for KeepingProcess {
    type Protocol = StateAccess;
    const STARTS_TRACES: bool = false;
}

impl Handler<Read> for KeepingProcess {
    type Result = Later<Result<Option<Entry>, RejectReason>>;
    fn handle(&mut self, Read { name }: Read, ctx: &mut Context<Self>) -> Self::Result {
        if let Err(refusal) = self.admit(Read::NAME, ctx) {
            return KeepingProcess::refuse(refusal);
        }
        let read = self.state.storage().get(&self.own_name(&name));
        KeepingProcess::answer(ctx, read, |entry| entry.map(|entry| Entry { name, ..entry }))
    }
}

impl Handler<Names> for KeepingProcess {
    type Result = Later<Result<Vec<String>, RejectReason>>;
    fn handle(&mut self, Names { prefix }: Names, ctx: &mut Context<Self>) -> Self::Result {
        if let Err(refusal) = self.admit(Names::NAME, ctx) {
            return KeepingProcess::refuse(refusal);
        }
        let (all, own) = (self.own_name(&prefix), self.prefix.len());
        let names = self.state.storage().names();
        KeepingProcess::answer(ctx, names, move |names| {
            let names = names.into_iter().filter(|name| name.starts_with(&all));
            names.map(|mut name| name.split_off(own)).collect()
        })
    }
}

impl Handler<Commit> for KeepingProcess {
    type Result = Later<Result<bool, RejectReason>>;
    fn handle(&mut self, Commit { changes }: Commit, ctx: &mut Context<Self>) -> Self::Result {
        if let Err(refusal) = self.admit(Commit::NAME, ctx) {
            return KeepingProcess::refuse(refusal);
        }
        let committed = self.commit(changes);
        KeepingProcess::answer(ctx, committed, |committed| committed)
    }
}
