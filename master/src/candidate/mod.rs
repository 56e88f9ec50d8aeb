//! Candidates: several masters run, and one of them leads.
//!
//! A candidate takes part in the election. Until it wins, it is a [`standby`] that redirects clients to the
//! leader. When it wins, it recovers the registry and starts a master. When it may have lost the leadership,
//! that master ends at once, and the candidate takes part in the next election with a new id. [`leader_announcer`]
//! answers who leads.

mod leader_announcer;
mod standby;

use std::future::Future;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use api::master::Mastering;
use election::{Candidacy, Contest, Detector, Electing, Leader, Resign, Standing};
use libproc::{ExitReason, Node, Pid, Process, Upid};
use state::State;
use state::remote::Serving;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::ids::Ids;
use crate::process::{MasterProcess, info_of};
use crate::uploads::{self, Files, Masters};
use crate::{Options, RecoveryError, registrar};

use leader_announcer::LeaderAnnouncer;
use standby::Standby;

/// Pause before the next election after an error.
const PAUSE: Duration = Duration::from_secs(1);
/// Time limit for withdrawing from an election. Others notice a missing candidate anyway.
const RESIGN: Duration = Duration::from_secs(2);

/// Takes part in elections on `node` until the node ends. When this candidate wins, it leads with the
/// registry in `state`.
///
/// Dropping the result stops the candidate.
///
/// # Panics
///
/// Panics if the node already has a master.
pub fn stand(node: &Node, options: Options, contest: impl Contest, state: State) -> Stand {
    let (leads, own) = watch::channel(None);
    let contest: Arc<dyn Contest> = Arc::new(contest);
    let detector = contest.detector(node);
    let leader_announcer = {
        let names = options.masters.values().cloned().collect();
        LeaderAnnouncer::new(own.clone(), detector.clone(), names)
    };
    let leader_announcer = node.spawn(election::ELECTION, leader_announcer);
    let files = Files::open(options.uploads_dir.as_deref());
    let any_leader = any_leader(Detector::told(own.clone()), detector.clone());
    uploads::keeper::start(node, &files, any_leader, leader_announcer.upid());
    let standby = Standby::new(detector);
    let (stop, stopped) = watch::channel(false);
    let candidate = Candidate {
        node: node.clone(),
        options,
        contest,
        state,
        leads,
        standby,
        files,
        resign: Arc::default(),
        terms: 0,
    };
    crate::ask_who_comes(node, &candidate.options);
    let elected = own.clone();
    let elected = move || f64::from(u8::from(elected.borrow().is_some()));
    let about = "1 if this master leads, else 0";
    // The metric exists already if an earlier candidate ran on this node.
    let _ = node.metrics().pull_gauge("master/elected", about, elected);
    candidate.become_standby();
    let over = node.exit_of(leader_announcer.upid());
    let task = tokio::task::spawn_local(candidate.run(over, stopped));
    Stand { leader_announcer, own, stop, task }
}

/// Returns a detector that also reports the master on this node, which that of a [`Contest`] need not do.
fn any_leader(mut own: Detector, mut others: Detector) -> Detector {
    let (found, leader) = watch::channel(None);
    drop(tokio::spawn(async move {
        loop {
            let (here, there) = (own.leader(), others.leader());
            found.send_replace(here.clone().or_else(|| there.clone()));
            tokio::select! {
                biased;
                () = found.closed() => return,
                _ = own.other_than(here.as_ref()) => {}
                _ = others.other_than(there.as_ref()) => {}
            }
        }
    }));
    Detector::told(leader)
}

/// A candidate, and its master while it leads.
#[derive(Debug)]
pub struct Stand {
    leader_announcer: Pid<Electing>,
    own: watch::Receiver<Option<Leader>>,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Stand {
    /// Returns the process that answers who leads. It ends last.
    pub fn leader_announcer(&self) -> &Upid {
        self.leader_announcer.upid()
    }

    /// Watches the master on this node: `None` unless it leads and is ready.
    pub fn own(&self) -> watch::Receiver<Option<Leader>> {
        self.own.clone()
    }

    /// Stops the master, and withdraws from the election, so that another one can lead at once.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        drop(self.task.await); // a panic has stopped it, too
    }
}

struct Candidate {
    node: Node,
    options: Options,
    contest: Arc<dyn Contest>,
    state: State,
    leads: watch::Sender<Option<Leader>>,
    standby: Standby,
    /// Files of uploads.
    files: Files,
    /// Withdraws from the present election.
    resign: Arc<Mutex<Option<Resign>>>,
    terms: u64,
}

impl Candidate {
    async fn run(
        mut self,
        over: impl Future<Output = ExitReason>,
        mut stopped: watch::Receiver<bool>,
    ) {
        let stop = async {
            if stopped.wait_for(|stopped| *stopped).await.is_err() {
                std::future::pending::<()>().await; // no more changes will come
            }
        };
        let (node, upid, resign) = (self.node.clone(), self.master_upid(), self.resign.clone());
        tokio::select! {
            biased;
            () = stop => {}
            _ = over => {}
            () = async {
                loop {
                    self.run_once().await;
                }
            } => {}
        }
        let exit = node.exit_of(&upid);
        node.terminate(&upid);
        exit.await;
        withdraw(&resign).await;
    }

    /// Takes part in one election, from joining it to losing the leadership.
    async fn run_once(&mut self) {
        // Each master has an id of its own.
        let seed = self.options.seed.map(|seed| seed.wrapping_add(self.terms));
        self.terms += 1;
        let ids = Ids::new(seed);
        let info = info_of(&self.node, &self.options, &ids);
        let mut candidacy = match self.contest.join(&self.node, &info).await {
            Ok(candidacy) => candidacy,
            Err(error) => {
                complain(&error, "could not take part in the election");
                return tokio::time::sleep(PAUSE).await;
            }
        };
        tracing::info!(master = %info.id, "candidate in the election");
        *self.resign.lock().unwrap_or_else(PoisonError::into_inner) = Some(candidacy.take_resign());
        let failed = match candidacy.decided().await {
            Standing::Leading => {
                tracing::info!(master = %info.id, "elected");
                self.lead(ids, &mut candidacy).await.is_err()
            }
            Standing::Waiting | Standing::Lost => false,
        };
        withdraw(&self.resign).await;
        if failed {
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Leads until the leadership is lost, or the master ends.
    async fn lead(&self, ids: Ids, candidacy: &mut Candidacy) -> Result<(), RecoveryError> {
        let recovered = tokio::select! {
            biased;
            () = candidacy.lost() => return Ok(()),
            recovered = registrar::recover(&self.state, &self.options, ids.master()) => recovered,
        };
        let recovered = recovered
            .inspect_err(|error| complain(error, "elected, but could not recover the registry"))?;
        let (node, options) = (self.node.clone(), self.options.clone());
        // With 100,000 agents this takes longer than the replica on this thread may be silent.
        let following = move || MasterProcess::following(&node, options, ids, recovered);
        let mut master = tokio::select! {
            biased;
            () = candidacy.lost() => return Ok(()),
            master = libproc::blocking(following) => master,
        };
        let masters = match self.options.masters.len() {
            0 => Masters::Running,
            count => Masters::Listed(count),
        };
        master.store_uploads_in(self.files.clone(), masters);
        let leader = Leader::of(master.info.clone());
        self.end(&self.master_upid()).await;
        let master = crate::spawn(&self.node, master);
        let (node, own) = (self.node.clone(), master.upid().clone());
        let serving = Serving {
            cluster: self.options.cluster.clone().unwrap_or_default(),
            // The next master reads the restored registry.
            replaced: Some(Arc::new(move || node.terminate(&own))),
            audit: Some(crate::audit::of_registry()),
        };
        let keeping = crate::keep_for_frameworks(&self.node, &self.state, serving);
        self.leads.send_replace(leader);
        let ended = self.node.exit_of(master.upid());
        tokio::select! {
            biased;
            () = candidacy.lost() => tracing::warn!("leadership lost, shutting down"),
            reason = ended => tracing::warn!(%reason, "master ended"),
        }
        self.leads.send_replace(None);
        self.end(&keeping).await;
        self.end(master.upid()).await;
        self.become_standby();
        Ok(())
    }

    /// Waits until a process has ended, so that the master's id is free.
    async fn end(&self, upid: &Upid) {
        let exit = self.node.exit_of(upid);
        self.node.terminate(upid);
        exit.await;
    }

    fn become_standby(&self) {
        self.node.daemon().keep_pages();
        let check = crate::http_guard(&self.options);
        let guard = self.standby.guard(check, self.node.address());
        self.node.daemon().guard_http(guard);
        in_front(&self.node, self.standby.clone());
    }

    fn master_upid(&self) -> Upid {
        Upid::new(api::MASTER, self.node.address()).expect("the id of a master is valid")
    }
}

/// Withdraws from the election, so that others need not wait for a timeout.
async fn withdraw(resign: &Mutex<Option<Resign>>) {
    let resign = resign.lock().unwrap_or_else(PoisonError::into_inner).take();
    if let Some(resign) = resign {
        drop(tokio::time::timeout(RESIGN, resign).await);
    }
}

/// Logs an error. This is a function because the error type cannot be held across an await.
fn complain(error: &(dyn std::error::Error + 'static), what: &'static str) {
    tracing::warn!(error, "{what}");
}

/// Starts a process with the id of the master, and serves its pages at `/`.
fn in_front<A: Process + Send>(node: &Node, process: A) {
    node.spawn(api::MASTER, process);
    node.daemon().set_front(api::MASTER);
}

/// Returns the address of a node's master, whether it leads or not.
pub fn master_of(node: &Node) -> Pid<Mastering> {
    let upid = Upid::new(api::MASTER, node.address()).expect("the id of a master is valid");
    Pid::assume(upid)
}
