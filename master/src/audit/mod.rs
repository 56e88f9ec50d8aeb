//! The audit log of the master, and the type of permitted changes.
//!
//! A function that changes something for a client takes a [`Change`] or a [`Done`]. Only [`MasterProcess::permit`]
//! creates a `Change`, after it has checked the permission for the [`Action`].

mod action;
mod history;
mod machines;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};

use api::audit::{self, Entry, Identity, Purpose, Rejected};
use api::authority::{NotAllowed, Requester};
use api::master::OperatorChange;
use libproc::env::unix_ms;
use libproc::prelude::Context;
use state::remote::Audited;
use types::{FrameworkId, FrameworkInfo, TaskId};

use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;

pub(crate) use action::Action;
pub(crate) use history::History;
pub(crate) use machines::{MachineEvent, MachineEvents};

/// Name of the master in the audit log.
const PROGRAM: &str = "master";

/// A change that its client is allowed to make.
pub(crate) struct Change {
    by: Identity,
    action: audit::Action,
    history: History,
    /// Why the rules of the cluster would refuse this, while they are observed.
    objection: Option<String>,
}

/// Receives the result of a change after the registry has stored it.
pub(crate) struct Done(Box<dyn FnOnce(Result<(), ChangeError>) + Send>);

impl MasterProcess {
    /// Checks that a client may carry out an action.
    ///
    /// # Errors
    /// The client lacks the permission. The refusal is recorded in the audit log.
    pub(crate) fn permit(&self, client: &Requester, action: Action) -> Result<Change, NotAllowed> {
        let needs = self.needs(&action);
        let checked = needs.check(client);
        let change = Change {
            by: client.identity(),
            action: self.describe(&action).in_role(needs.role()),
            history: self.history.clone(),
            objection: client.objection(),
        };
        if let Err(refused) = &checked {
            change.record(Err(Rejected::Refused(refused.to_string())));
        }
        checked.map(|()| change)
    }

    /// Returns the receiver of the result of a change that the master makes without a request.
    pub(crate) fn own_change(&self, action: &Action) -> Done {
        let change = Change {
            by: Identity::default(),
            action: self.describe(action),
            history: self.history.clone(),
            objection: None,
        };
        change.logged(|_| {})
    }
}

/// Records that a client has started a framework, such as that of `tepui run`, or why it may not.
pub(crate) fn framework_started(
    by: Identity,
    info: &FrameworkInfo,
    started: Result<&FrameworkId, &NotAllowed>,
) {
    let id = started.map_or("", FrameworkId::as_str);
    let action = audit::Action::work("start_framework", id).labelled(&*info.name);
    let action = match &info.user {
        Some(user) => action.with(format!("for tasks of {user}")),
        None => action,
    };
    let outcome = match started {
        Ok(_) => Ok(()),
        Err(why) => Err(Rejected::Refused(why.to_string())),
    };
    let purpose = action.purpose;
    audit::record(&Entry::new(by, PROGRAM, action, outcome), purpose);
}

/// Returns the function that records requests for the variables of the registry: restored and saved snapshots.
pub(crate) fn of_registry() -> state::remote::Audit {
    Arc::new(|request: Audited<'_>| {
        let client = Requester::new(request.caller, None, &Arc::default()).at(request.ip);
        let name = match request.request {
            "ReplaceAll" => "restore_snapshot",
            "TakeSnapshot" => "save_snapshot",
            _ => "use_registry",
        };
        let outcome = if request.is_denied {
            let rule = format!("{} needs root, or the user of the master", request.request);
            Err(Rejected::Refused(rule))
        } else {
            Ok(())
        };
        let action = audit::Action::work(name, "registry"); // `tepui snapshot` adds it to the restored history
        let purpose = action.purpose;
        audit::record(&Entry::new(client.identity(), PROGRAM, action, outcome), purpose);
    })
}

/// Records a request with a revoked token, once a minute for each client: programs repeat their requests.
pub(crate) fn revoked_token_used(who: &str, ip: Option<IpAddr>, path: &str) {
    static LAST_MINUTES: Mutex<BTreeMap<String, u64>> = Mutex::new(BTreeMap::new());
    let minute = unix_ms() / 60_000;
    let mut minutes = LAST_MINUTES.lock().unwrap_or_else(PoisonError::into_inner);
    if minutes.insert(who.to_owned(), minute) == Some(minute) {
        return;
    }
    let by =
        Identity { name: Some(who.to_owned()), proof: audit::proof::TOKEN.into(), ip, via: None };
    let action = audit::Action::access("authenticate", format!("{path:.200}"));
    let refused = Rejected::Refused("the token was revoked".to_owned());
    audit::record(&Entry::new(by, PROGRAM, action, Err(refused)), Purpose::Access);
}

impl MasterProcess {
    /// Records that a task has received secrets, or why it has not.
    pub(crate) fn secrets_used(
        &self,
        (framework, task): (&FrameworkId, &TaskId),
        names: &[String],
        refused: Option<&String>,
        ctx: &Context<Self>,
    ) {
        let name = self.cluster.framework(framework).map(|it| &*it.info.name);
        let of = format!("for the task {task} of {}", name.unwrap_or(framework.as_str()));
        let outcome = match refused {
            None => Ok(()),
            Some(why) => Err(Rejected::Refused(format!("{of}: {why}"))),
        };
        let action = audit::Action::access("use_secret", names.join(", ")).with(of);
        // An agent fetches the secrets, but the client of the framework has asked for them.
        let client = self.cluster.framework(framework).map(|it| &it.requester);
        let by = client.filter(|it| it.has_token()).map(Requester::identity);
        let by = by.unwrap_or_else(|| self.requester(ctx).identity());
        let entry = Entry::new(by, PROGRAM, action, outcome);
        audit::record(&entry, Purpose::Work); // also if another task has used them recently
    }

    /// Records that a scheduler lets agents use a secret for a registry, or why it may not.
    pub(crate) fn secret_lent(client: &Requester, name: &str, refused: Option<&String>) {
        let outcome = refused.map_or(Ok(()), |why| Err(Rejected::Refused(why.clone())));
        let action = audit::Action::access("use_secret", name).with("to look up an image");
        audit::record(&Entry::new(client.identity(), PROGRAM, action, outcome), Purpose::Work);
    }
}

impl Change {
    /// Returns the name and the address of the client.
    pub(crate) fn operator(&self) -> String {
        self.by.to_string()
    }

    /// Returns the record of this change for an agent that is deactivated or drained.
    pub(crate) fn by_operator(&self) -> OperatorChange {
        OperatorChange { by: Some(self.operator()), since_ms: Some(unix_ms()) }
    }

    /// Records that the change was made.
    pub(crate) fn done(self) {
        self.record(Ok(()));
    }

    /// Records that the change could not be made.
    pub(crate) fn failed(self, why: &str) {
        self.record(Err(Rejected::Failed(why.to_owned())));
    }

    /// Records the result of the change, and then calls `then`.
    pub(crate) fn logged(
        self,
        then: impl FnOnce(Result<(), ChangeError>) + Send + 'static,
    ) -> Done {
        Done(Box::new(move |outcome: Result<(), ChangeError>| {
            self.record(match &outcome {
                Ok(()) => Ok(()),
                Err(error) => Err(Rejected::Failed(error.to_string())),
            });
            then(outcome);
        }))
    }

    fn record(&self, outcome: Result<(), Rejected>) {
        let is_done = outcome.is_ok();
        let entry = Entry::new(self.by.clone(), PROGRAM, self.action.clone(), outcome);
        let entry = entry.despite(self.objection.clone());
        audit::record(&entry, self.action.purpose);
        // A request with an empty list changes nothing.
        let is_change = self.action.purpose == Purpose::Change && !self.action.on.is_empty();
        if is_done && is_change {
            self.history.add(entry);
        }
    }
}

impl Done {
    /// Reports the result.
    pub(crate) fn finish(self, outcome: Result<(), ChangeError>) {
        (self.0)(outcome);
    }
}
