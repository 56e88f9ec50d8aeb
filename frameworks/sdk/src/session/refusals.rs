//! Refusals for which the framework receives no event: of requests, of operations without an id, and of other calls
//! that the master drops. Each is logged.

use api::master::Accept;
use small_code::SortedMap;
use types::{MAX_DATA_BYTES, OperationId, OperationState, OperationStatus, Role, TaskRequest};

use super::recent::Recent;
use super::{Output, ToMaster};

/// Maximum number of warnings that are remembered, so that they are not repeated.
const WARNINGS_MAX: usize = 64;

/// Refusals of one session.
pub(super) struct Refusals {
    /// False for Apache Mesos, which restricts ids of operations and expects acknowledgements.
    adds_ids: bool,
    /// Names of the unanswered operations whose ids the session has chosen.
    operations: SortedMap<OperationId, &'static str>,
    /// Last number of an operation.
    count: u64,
    warnings: Recent<String>,
}

impl Refusals {
    pub(super) fn new() -> Refusals {
        Refusals {
            adds_ids: false,
            operations: SortedMap::new(),
            count: 0,
            warnings: Recent::new(WARNINGS_MAX),
        }
    }

    /// Forgets the calls of the previous subscription, whose answers may be lost.
    pub(super) fn subscribed(&mut self, adds_ids: bool) {
        self.adds_ids = adds_ids;
        self.operations.clear();
    }

    /// Checks a message for the master, and adds ids to its operations. `roles` are those of the framework.
    pub(super) fn sending(
        &mut self,
        now_ms: u64,
        message: &mut ToMaster,
        roles: &[Role],
    ) -> Vec<Output> {
        let (call, reason) = match message {
            ToMaster::Accept(accept) if self.adds_ids => {
                self.add_ids(now_ms, accept);
                return vec![];
            }
            ToMaster::SetRequests(list) => {
                ("REQUEST", list.requests.iter().find_map(|request| fault_of(request, roles)))
            }
            ToMaster::Revive(revive) => ("REVIVE", missing_role(&revive.roles, roles)),
            ToMaster::Suppress(suppress) => ("SUPPRESS", missing_role(&suppress.roles, roles)),
            ToMaster::ToExecutor(message) if message.data.len() > MAX_DATA_BYTES => {
                ("MESSAGE", Some(format!("it has more than {MAX_DATA_BYTES} bytes")))
            }
            _ => return vec![],
        };
        reason.map(|reason| self.warn(refused(call, &reason))).unwrap_or_default()
    }

    /// Gives an id to each change of reservations or volumes: the master reports no outcome without one.
    fn add_ids(&mut self, now_ms: u64, accept: &mut Accept) {
        for (at, operation) in accept.operations.iter().enumerate().filter(|(_, it)| !it.launches())
        {
            accept.operation_ids.resize(accept.operations.len(), None);
            if accept.operation_ids[at].is_none() {
                self.count += 1;
                let id =
                    OperationId::new(format!("sdk-{now_ms}-{}", self.count)).expect("a short text");
                self.operations.insert(id.clone(), operation.name());
                accept.operation_ids[at] = Some(id);
            }
        }
    }

    /// Handles the status of an operation, if the session has chosen its id.
    pub(super) fn operated(&mut self, status: &OperationStatus) -> Vec<Output> {
        let ended =
            status.state.is_terminal().then(|| self.operations.remove(&status.operation_id));
        let Some(call) = ended.flatten() else { return vec![] };
        let reason = status.message.as_deref().unwrap_or("reason unknown");
        match status.state {
            OperationState::Finished => vec![],
            // Without an agent, only the offer was invalid.
            OperationState::Error | OperationState::Failed if status.agent_id.is_some() => {
                self.warn(refused(call, reason))
            }
            _ => self.warn(format!("{call} was not applied: {reason}")),
        }
    }

    /// Returns a warning, unless it repeats a recent one.
    pub(super) fn warn(&mut self, text: String) -> Vec<Output> {
        if self.warnings.insert(text.clone()) { vec![Output::Warn(text)] } else { vec![] }
    }
}

pub(super) fn refused(what: &str, reason: &str) -> String {
    format!("{what} was refused: {reason}")
}

fn fault_of(request: &TaskRequest, roles: &[Role]) -> Option<String> {
    let fault = match request.validate() {
        Err(error) => error.to_string(),
        Ok(()) if request.role == Role::any() => return None,
        Ok(()) => missing_role(std::slice::from_ref(&request.role), roles)?,
    };
    Some(format!("{:?}: {fault}", request.name))
}

fn missing_role(named: &[Role], roles: &[Role]) -> Option<String> {
    let role = named.iter().find(|role| !roles.contains(role))?;
    Some(format!("the framework does not have the role {role}: add it to its `FrameworkInfo`"))
}
