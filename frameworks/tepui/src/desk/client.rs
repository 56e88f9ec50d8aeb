//! The client of a scheduler: sends requests, and explains why it does not answer.

use std::cell::RefCell;
use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, anyhow};
use libproc::env::Instant;
use libproc::{Accepts, AskError, Node, Pid, Wire};
use sdk::KeptIn;
use sdk::desk::{GetOwner, Gone, OWNER, Owning, Served};
use types::FrameworkId;

use super::belonging::Identity;
use super::{find, standby};
use crate::client::{Client as Master, MasterFlag, denied, pid_at};
use crate::output;
use crate::relay::{self, To};
use crate::security::SecurityFlags;

/// Maximum time for an answer. Schedulers store a change before they answer.
const ANSWER: Duration = Duration::from_secs(30);

/// Maximum time to wait for a scheduler that restarts, or for its successor.
const AWAY: Duration = Duration::from_secs(75);
/// Maximum time between the election of a scheduler, or the opening of its port, and its first answer.
const START: Duration = Duration::from_secs(3);
/// Pause between two attempts to reach the scheduler.
const RETRY: Duration = Duration::from_millis(500);

/// Options that name a scheduler.
pub(crate) trait DeskFlag: Clone {
    /// The framework of the scheduler.
    type Framework: Served;
    /// The command that starts such a scheduler, and the option that names one.
    const HINTS: (&'static str, &'static str);
    /// The variable that names one.
    const VARIABLE: &'static str;

    /// Returns the address: host:port, or the state by which several schedulers elect a leader.
    fn address(&self) -> Option<&str>;
    /// Returns the master that the scheduler belongs to.
    fn master(&self) -> &MasterFlag;
    /// Returns the security options.
    fn security(&self) -> &SecurityFlags {
        &self.master().security
    }
}

/// The messages that a scheduler accepts.
type Protocol<F> = <<F as DeskFlag>::Framework as Served>::Protocol;

/// A node of our own, and the scheduler that it talks to.
pub(crate) struct Client<F: DeskFlag> {
    node: Node,
    flag: F,
    desk: RefCell<Pid<Protocol<F>>>,
    name: String,
    /// The election to look for a successor in. `None`: the master knows it.
    election: Option<KeptIn>,
    /// Framework of the scheduler, by which the master knows its successors. `None`: unknown.
    framework: RefCell<Option<FrameworkId>>,
    /// True if the scheduler is on this machine, where it can determine the user who asks.
    knows_us: bool,
}

impl<F: DeskFlag> Client<F> {
    /// Finds the scheduler that the user has named, or else the one that belongs to the named master.
    ///
    /// # Errors
    /// Fails if the address is invalid, if there is no such scheduler, or if it belongs to another cluster than the
    /// named master.
    pub(crate) async fn new(flag: &F) -> Result<Client<F>> {
        Ok(Client::at(flag, Box::pin(find::find(flag)).await?))
    }

    /// Prepares to talk to the scheduler that `master` lists with this id and address.
    ///
    /// # Errors
    /// Fails if no port is free.
    pub(crate) async fn of_framework(
        flag: &F,
        master: &Master,
        id: FrameworkId,
        address: SocketAddr,
    ) -> Result<Client<F>> {
        let found = Box::pin(find::registered(master, flag.security(), id, address)).await?;
        Ok(Client::at(flag, found))
    }

    fn at(flag: &F, found: find::Found) -> Client<F> {
        let ours = found.node.address().ip();
        let ip = found.address.ip();
        Client {
            node: found.node,
            flag: flag.clone(),
            desk: RefCell::new(pid_at(F::Framework::ID, found.address)),
            name: found.name,
            election: found.election,
            framework: RefCell::new(found.framework),
            knows_us: ip.is_loopback() || ip == ours,
        }
    }

    /// Finds the scheduler again: it may have another address, or another one may lead.
    async fn find_again(&self) -> Result<()> {
        let last = self.desk().upid().address();
        let framework = self.framework.borrow().clone();
        let found = match (&self.election, framework) {
            (Some(place), _) => Some(find::leader::<F>(&self.node, place, &self.name).await?),
            (None, Some(framework)) => match find::successor(&self.flag, &framework).await {
                Some(address) => Some(address),
                None => standby::leader(last, self.flag.security()).await,
            },
            (None, None) => standby::leader(last, self.flag.security()).await,
        };
        if let Some(address) = found {
            self.desk.replace(pid_at(F::Framework::ID, address));
        }
        Ok(())
    }

    /// Asks the scheduler for its framework, so that its successor can be found.
    async fn identify(&self) {
        if self.framework.borrow().is_some() || self.election.is_some() {
            return;
        }
        let address = self.desk().upid().address();
        let framework = match find::identify::<F>(&self.node, address).await {
            Identity::Framework(id) => id,
            Identity::Unsupported => find::framework_at(&self.flag, address).await,
            Identity::Silent => None,
        };
        self.framework.replace(framework);
    }

    /// Returns the framework of the scheduler. `None`: unknown.
    pub(crate) async fn framework(&self) -> Option<FrameworkId> {
        Box::pin(self.identify()).await;
        let known = self.framework.borrow().clone();
        match known {
            Some(framework) => Some(framework),
            None => Box::pin(find::framework_at(&self.flag, self.desk().upid().address())).await,
        }
    }

    pub(super) fn flag(&self) -> &F {
        &self.flag
    }

    fn desk(&self) -> Pid<Protocol<F>> {
        self.desk.borrow().clone()
    }

    /// Returns the user who submits, if the scheduler needs to know. It does if it is on another
    /// machine, or if root submits: by default tasks of root run as the user of the scheduler.
    pub(crate) async fn submitter(&self) -> Option<String> {
        if relay::current().is_some() {
            return None; // the scheduler determines it
        }
        let user = sdk::submitter().filter(|user| !self.knows_us || user == "root")?;
        let owner = pid_at::<Owning>(OWNER, self.desk().upid().address());
        let asked = tokio::time::timeout(ANSWER, self.node.ask(&owner, GetOwner {})).await;
        let owner = asked.ok()?.ok()??;
        (!self.knows_us || user != owner).then_some(user)
    }

    /// Sends a request to the scheduler. Waits up to [`START`] for one that has a port and is still starting.
    ///
    /// # Errors
    /// Fails if the scheduler does not answer in time, or refuses.
    pub(crate) async fn ask<T, M>(&self, message: M) -> Result<T>
    where
        M: Wire<Result = Result<T, String>> + Clone,
        Protocol<F>: Accepts<M>,
        T: Send + 'static,
    {
        let since = Instant::now();
        loop {
            match self.ask_once(message.clone()).await {
                Ok(answer) => return answer.map_err(refusal::<F>),
                // The request has not reached any scheduler, so it can be repeated.
                Err(AskError::NoProcess) if since.elapsed() < START => {
                    tokio::time::sleep(RETRY).await;
                }
                Err(error) => return Err(self.explain(&error)),
            }
        }
    }

    async fn ask_once<M>(&self, message: M) -> Result<M::Result, AskError>
    where
        M: Wire,
        Protocol<F>: Accepts<M>,
    {
        let framework = self.framework.borrow().clone();
        if let (Some(relay), Some(framework)) = (relay::current(), framework) {
            let scheduler = To::Scheduler(framework.as_str());
            return relay.ask(scheduler, &message, ANSWER).await;
        }
        let asked = tokio::time::timeout(ANSWER, self.node.ask(&self.desk(), message)).await;
        asked.unwrap_or(Err(AskError::Timeout))
    }

    /// Sends a request, and repeats it while the scheduler restarts or another one takes over. Only
    /// for requests without side effects, as they may arrive twice.
    ///
    /// # Errors
    /// Fails if the scheduler refuses, or none answers for [`AWAY`].
    pub(crate) async fn ask_patiently<T, M>(&self, message: M) -> Result<T>
    where
        M: Wire<Result = Result<T, String>> + Clone,
        Protocol<F>: Accepts<M>,
        T: Send + 'static,
    {
        Box::pin(self.identify()).await;
        let mut since: Option<Instant> = None;
        loop {
            let error = match self.ask_once(message.clone()).await {
                Ok(Err(reason)) if Gone::is_said_by::<F::Framework>(&reason) => anyhow!(reason),
                Ok(answer) => return answer.map_err(refusal::<F>),
                Err(error) if is_passing(&error) => self.explain(&error),
                Err(error) => return Err(self.explain(&error)),
            };
            match since {
                None => {
                    let (what, name) = (F::Framework::WHAT, &self.name);
                    output::note(&format!(
                        "tepui: the {what} at {name} does not answer; trying again"
                    ));
                }
                Some(since) if since.elapsed() > AWAY => return Err(error),
                Some(_) => {}
            }
            since.get_or_insert_with(Instant::now);
            tokio::time::sleep(RETRY).await;
            // Until then, try the last known address.
            let _ = Box::pin(self.find_again()).await;
        }
    }

    fn explain(&self, error: &AskError) -> anyhow::Error {
        let (name, what, (start, flag)) = (&self.name, F::Framework::WHAT, F::HINTS);
        match error {
            AskError::Denied(why) => denied(&format!("the {what} at {name}"), *why),
            AskError::Refused | AskError::Unreachable | AskError::Lost | AskError::NoProcess => {
                anyhow!(
                    "no {what} is running at {name}: start one with `{start}`, or name another with \
                 {flag}"
                )
            }
            AskError::Timeout => anyhow!(
                "the {what} at {name} did not answer within {} s: it may still carry out the request",
                ANSWER.as_secs()
            ),
            AskError::NotAccepted | AskError::Undecodable => anyhow!(
                "the {what} at {name} has another version, which does not support this request: \
                 upgrade it"
            ),
            other => anyhow!(other.clone()).context(format!("the {what} at {name} did not reply")),
        }
    }
}

/// Returns the error for a refused request. Names the command that lists the objects if one does not exist.
fn refusal<F: DeskFlag>(reason: String) -> anyhow::Error {
    let is_complete = reason.contains(": ") || !reason.starts_with("there is no ");
    match is_complete {
        true => anyhow!(reason),
        false => anyhow!("{reason}: see `tepui {} list`", F::Framework::ID),
    }
}

/// Returns whether an error may disappear when the scheduler has restarted.
fn is_passing(error: &AskError) -> bool {
    matches!(
        error,
        AskError::NoProcess
            | AskError::Lost
            | AskError::Busy
            | AskError::Unreachable
            | AskError::Refused
            | AskError::Timeout
    )
}
