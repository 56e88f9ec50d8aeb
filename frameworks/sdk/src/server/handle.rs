//! Access to a framework on behalf of a client.

use std::collections::BTreeMap;
use std::fmt;
use std::future::Future;
use std::io::ErrorKind;
use std::time::Duration;

use api::audit::Action;
use api::authority::Requester;
use api::explain::{ExplainQuery, Explanation};
use api::master::{Explain, GetAgents, GetRoleRules, Mastering};
use bytes::Bytes;
use libproc::http::{Body, Respond as _, Response, StatusCode};
use libproc::{Local, Node, Pid};
use state::StorageError;
use tokio::sync::mpsc;
use types::{FrameworkId, Role};

use super::audited::Audited;
use super::{ApiServer, CodedError, Served};
use crate::calls::Calls;
use crate::erased::{self, AnyResult, Erased};
use crate::start::Remote;

/// Maximum time for the master to explain why tasks wait.
const EXPLAIN: Duration = Duration::from_secs(2);
/// Maximum time for the master to report the rules of roles, or its agents. A submission waits that long.
const REPORT: Duration = Duration::from_secs(2);
/// Maximum number of parts of a stream that wait for a slow client.
const WAITING: usize = 64;

/// The reason why a framework did not answer: it is shutting down, or its disk takes no changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Gone {
    /// What the framework [is](Served::WHAT).
    what: &'static str,
    /// The error of its disk. `None`: it is shutting down.
    disk: Option<ErrorKind>,
    /// True if the client may not see the framework.
    is_hidden: bool,
    /// True if the client may only read.
    pub(super) is_forbidden: bool,
}

impl Gone {
    /// The answer of a framework that is shutting down.
    pub(super) fn ending<F: Served>() -> Gone {
        Gone { what: F::WHAT, disk: None, is_hidden: false, is_forbidden: false }
    }

    /// True if the framework does not exist for the client.
    pub fn is_hidden(self) -> bool {
        self.is_hidden
    }

    /// True if `answer` is the message of an `F` that is shutting down. Its successor can be asked.
    pub fn is_said_by<F: Served>(answer: &str) -> bool {
        answer == Gone::ending::<F>().to_string()
    }

    /// True if the framework runs, and its disk takes no changes.
    pub fn is_disk(self) -> bool {
        self.disk.is_some()
    }
}

impl fmt::Display for Gone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = self.what;
        if self.is_hidden {
            return write!(
                f,
                "you may not see this {what}: ask an operator for a grant in its role, or for all roles if that is *"
            );
        }
        if self.is_forbidden {
            return write!(
                f,
                "you may not change this {what}: ask an operator for a grant to run tasks as its user"
            );
        }
        let (problem, step) = match self.disk {
            None => {
                return write!(f, "the {what} is shutting down: retry to reach its successor");
            }
            Some(ErrorKind::StorageFull) => ("is full".to_owned(), "free some space"),
            Some(ErrorKind::QuotaExceeded) => {
                ("has reached its quota".to_owned(), "free some space")
            }
            Some(ErrorKind::ReadOnlyFilesystem) => ("is read-only".to_owned(), "make it writable"),
            Some(kind) => (format!("reports an error ({kind})"), "repair it"),
        };
        write!(
            f,
            "the disk of the {what} {problem}, so nothing was changed: {step}, then try again"
        )
    }
}

impl std::error::Error for Gone {}

/// For protocols whose answers are [`Result`]s with a message as the error.
impl From<Gone> for String {
    fn from(gone: Gone) -> String {
        gone.to_string()
    }
}

impl From<Gone> for CodedError {
    fn from(gone: Gone) -> CodedError {
        let code = match gone.disk {
            _ if gone.is_hidden || gone.is_forbidden => CodedError::FORBIDDEN,
            Some(_) => CodedError::REFUSED,
            None => CodedError::ENDING,
        };
        CodedError::new(code, gone)
    }
}

/// For protocols whose results are `Result`s.
impl<T, E: From<Gone>> From<Gone> for Result<T, E> {
    fn from(gone: Gone) -> Result<T, E> {
        Err(gone.into())
    }
}

/// Access to a framework on behalf of a client. Clones are cheap.
pub struct FrameworkHandle<F: Served> {
    pub(super) node: Node,
    pub(super) framework: Remote<F>,
    pub(super) server: Local<ApiServer<F>>,
    /// The client.
    pub(super) requester: Requester,
    /// The request, for the audit log.
    pub(super) request: Action,
    /// True for GET requests, and for messages that only read.
    pub(super) reads: bool,
}

impl<F: Served> Clone for FrameworkHandle<F> {
    fn clone(&self) -> Self {
        FrameworkHandle {
            node: self.node.clone(),
            framework: self.framework.clone(),
            server: self.server.clone(),
            requester: self.requester.clone(),
            request: self.request.clone(),
            reads: self.reads,
        }
    }
}

impl<F: Served> FrameworkHandle<F> {
    /// Runs `what` in a turn of the framework. Returns the result when everything that was stored before is safe.
    ///
    /// # Errors
    /// The framework has ended.
    pub async fn ask<R: Send + 'static>(
        &self,
        what: impl FnOnce(&mut F, &mut Calls) -> R + Send + 'static,
    ) -> Result<R, Gone> {
        Ok(erased::restore(self.ask_erased(erased::erase(what)).await?))
    }

    async fn ask_erased(&self, what: Erased<F>) -> Result<AnyResult, Gone> {
        let (requester, request) = (self.requester.clone(), self.request.clone());
        let reads = self.reads;
        let asked = self.framework.ask(move |framework: &mut F, calls: &mut Calls| {
            let admitted = calls.admit(requester, F::SERVES_ALL_ROLES, F::CHECKS_USERS);
            let requester = admitted.ok_or(Gone { is_hidden: true, ..Gone::ending::<F>() })?;
            if !F::CHECKS_USERS && !reads && !calls.allows_unchecked_change(&requester) {
                return Err(Gone { is_forbidden: true, ..Gone::ending::<F>() });
            }
            let before = calls.speak_for(requester);
            let calls_before = calls.so_far().len();
            let answer = what(framework, calls);
            let has_effect = calls.so_far().len() != calls_before;
            debug_assert!(
                !F::CHECKS_USERS || calls.is_checked() || !has_effect,
                "a request was carried out without a check of its user"
            );
            let (actions, refused) = calls.audited();
            debug_assert!(
                !F::NAMES_ACTIONS || actions.is_some() || !has_effect,
                "a request was carried out without a name for the audit log"
            );
            let requester = calls.speak_for(before);
            let audited = Audited {
                identity: requester.identity(),
                objection: requester.objection(),
                role: requester.role().cloned(),
                actions: actions.unwrap_or_else(|| vec![request]),
                refused,
                has_effect,
            };
            Ok((answer, audited))
        });
        let (answer, audited) = asked.await.ok_or(Gone::ending::<F>())??;
        // Everything is stored now.
        let changes = audited.record(F::ID);
        if !changes.is_empty() {
            self.framework.visit(|_, calls| calls.report(changes));
        }
        Ok(answer)
    }

    /// Checks that the framework can store a change of about this many bytes. Ask before you change something on behalf
    /// of a client: what is changed while the disk is full waits until there is room.
    ///
    /// # Errors
    /// When its disk takes no changes.
    pub async fn check_room(&self, bytes: usize) -> Result<(), Gone> {
        match self.framework.check_room(bytes).await {
            Err(StorageError::Disk { kind, .. }) => {
                Err(Gone { disk: Some(kind), ..Gone::ending::<F>() })
            }
            // Other errors show when the change is stored.
            Ok(()) | Err(_) => Ok(()),
        }
    }

    /// Asks the master why the [requests](crate::Framework::requests) of the framework wait. Returns a line for each
    /// name. Empty if the master does not answer in time, or has an earlier version. The lines name other work only if
    /// the client may see all roles.
    pub async fn explain_requests(&self) -> BTreeMap<String, String> {
        let explained = self.explanations().await.into_iter();
        explained.map(|it| (it.name, it.summary)).collect()
    }

    /// Like [`explain_requests`](FrameworkHandle::explain_requests), with the place in line and the booked start of
    /// each request. The other texts of the explanations are empty unless the client may see all roles.
    pub async fn explanations(&self) -> Vec<Explanation> {
        let Some((master, id)) = self.master().await else {
            return Vec::new();
        };
        let query = ExplainQuery { framework_id: Some(id), ..ExplainQuery::default() };
        let asked = self.node.ask_within(&master, Explain { query }, EXPLAIN).await;
        let all = asked.ok().and_then(Result::ok).unwrap_or_default();
        match self.ask(|_, calls| calls.client_sees(Some(&Role::any()))).await {
            Ok(true) => all,
            Ok(false) | Err(_) => all.into_iter().map(without_names).collect(),
        }
    }

    /// Asks the master for the rules of roles, for [`Calls::role_rules`]. The earlier ones are kept if it does not
    /// answer.
    pub async fn update_role_rules(&self) {
        let Some((master, _)) = self.master().await else {
            return;
        };
        if let Ok(rules) = self.node.ask_within(&master, GetRoleRules {}, REPORT).await {
            self.framework.visit(|_, calls| calls.set_role_rules(rules));
        }
    }

    /// Asks the master for its agents if the framework `lacks_agents` for a request, and passes them to
    /// [`on_agents`](crate::Framework::on_agents). Call it before you refuse a request, because a suitable agent may
    /// have just registered. Returns the request.
    ///
    /// # Errors
    /// The framework has ended.
    pub async fn update_agents_for<T: Send + 'static>(
        &self,
        request: T,
        lacks_agents: fn(&F, &T) -> bool,
    ) -> Result<T, Gone> {
        let check = move |it: &mut F, _: &mut Calls| (lacks_agents(it, &request), request);
        let (lacks, request) = self.framework.ask(check).await.ok_or(Gone::ending::<F>())?;
        if lacks
            && let Some((master, _)) = self.master().await
            && let Ok(agents) = self.node.ask_within(&master, GetAgents {}, REPORT).await
        {
            self.framework.ask(|it, calls| it.on_agents(agents, calls)).await;
        }
        Ok(request)
    }

    /// Returns the master and the id of the framework. `None`: it is not subscribed, or the master has an earlier
    /// version.
    pub async fn master(&self) -> Option<(Pid<Mastering>, FrameworkId)> {
        let about =
            |_: &mut F, calls: &mut Calls| calls.explaining_master().zip(calls.framework_id());
        self.framework.ask(about).await.flatten()
    }

    /// Returns the node of the framework.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the address of the framework, `ip:port`.
    pub fn address(&self) -> String {
        self.node.address().to_string()
    }

    /// Returns a response that continues while `fill` sends. Sending fails when the client has
    /// disconnected.
    pub fn stream<W: Future<Output = ()> + Send + 'static>(
        &self,
        content_type: &'static str,
        fill: impl FnOnce(mpsc::Sender<Bytes>) -> W,
    ) -> Response {
        let (listener, stream) = mpsc::channel(WAITING);
        let work = fill(listener);
        self.server.run(move |_, ctx| ctx.defer(work, |_, (), _| {}));
        let mut response = Response::with(StatusCode::OK, content_type, Bytes::new());
        *response.body_mut() = Body::Stream(stream);
        response
    }
}

/// Removes the names of other work from an explanation. The master has written it for the framework, which sees all
/// roles.
fn without_names(explanation: Explanation) -> Explanation {
    let summary =
        explanation.reasons.iter().fold(explanation.summary.clone(), |summary, reason| {
            let are = if reason.agents == 1 { "is" } else { "are" };
            let neutral = match reason.code.as_str() {
                "HELD" => format!("{are} kept for other tasks, which are ahead in line"),
                _ if !reason.frameworks.is_empty() => format!("{are} reserved for another offer"),
                _ => return summary,
            };
            summary.replace(&reason.text, &neutral)
        });
    let (state, reasons, remedies) = Default::default();
    Explanation { summary, state, introduction: String::new(), reasons, remedies, ..explanation }
}

#[cfg(test)]
mod tests {
    use api::explain::Reason;

    use super::*;

    #[test]
    fn explanation_for_a_member_names_no_other_work() {
        let reason = |code: &str, agents, text: &str, frameworks| Reason {
            code: code.to_owned(),
            agents,
            text: text.to_owned(),
            frameworks,
            ..Reason::default()
        };
        let seen = without_names(Explanation {
            summary: "2 agents are kept for job 7 of phys, 1 is offered to spark, 1 is full".into(),
            state: "Place 2 in line, behind job 7 of phys.".to_owned(),
            reasons: vec![
                reason("HELD", 2, "are kept for job 7 of phys", vec![]),
                reason("OFFERED", 1, "is offered to spark", vec!["spark".to_owned()]),
                reason("FULL", 1, "is full", vec![]),
            ],
            ..Explanation::default()
        });
        assert_eq!(
            seen.summary,
            "2 agents are kept for other tasks, which are ahead in line, 1 is reserved for another offer, 1 is full"
        );
        let all = format!("{seen:?}");
        assert!(!all.contains("phys") && !all.contains("spark"), "{all}");
    }
}
