//! Starts a framework on an existing node, for programs with their own node, tests and simulations.

use std::any::Any;
use std::fmt;
use std::future::Future;
use std::marker::PhantomData;
use std::pin::Pin;
use std::time::Duration;

use api::scheduler::Scheduling;
use libproc::{ExitReason, Node, Pid, env};
use rand::Rng;
use state::{State, StorageError};
use tokio::sync::{mpsc, oneshot};
use types::FrameworkInfo;

use crate::calls::Calls;
use crate::erased::{self, AnyResult, Erased};
use crate::error::{Error, Result};
use crate::executable::SentProgram;
use crate::framework::{Framework, Interrupt};
use crate::master_client::MasterClient;
use crate::master_connection::Master;
use crate::process::{SchedulerProcess, Visit, Wiring};
use crate::sandbox::AgentRoute;

/// Maximum number of visits that wait for a framework.
const VISITS_MAX: usize = 1_024;
/// Maximum length of a framework's name in the ids of its process and tasks, in bytes.
const NAME_MAX: usize = 40;

/// A framework of any type, so that its process is compiled only once.
pub(crate) trait AnyFramework: Framework + Any {}

impl<F: Framework> AnyFramework for F {}

/// Starts a framework on `node`, and subscribes it without a time limit.
///
/// # Errors
/// The process id is in use. It is random, so this is very unlikely.
pub fn start<F: Framework>(
    node: &Node,
    master: impl Into<Master>,
    framework: F,
    info: FrameworkInfo,
) -> std::result::Result<Handle<F>, Error> {
    start_with(node, master, framework, info, Starting::default())
}

/// Options for starting a framework.
#[derive(Debug, Clone, Default)]
pub struct Starting {
    /// Time limit for the first answer of the master. `None`: no limit.
    pub within: Option<Duration>,
    /// Where the id of the framework and its [values](Calls::store) are stored.
    pub state: Option<State>,
}

/// [`start`] with a time limit for the first answer of the master.
///
/// # Errors
/// See [`start`].
pub fn start_within<F: Framework>(
    node: &Node,
    master: impl Into<Master>,
    framework: F,
    info: FrameworkInfo,
    within: Option<Duration>,
) -> std::result::Result<Handle<F>, Error> {
    let starting = Starting { within, ..Starting::default() };
    start_with(node, master, framework, info, starting)
}

/// [`start`] with options.
///
/// # Errors
/// See [`start`].
pub fn start_with<F: Framework>(
    node: &Node,
    master: impl Into<Master>,
    framework: F,
    info: FrameworkInfo,
    starting: Starting,
) -> std::result::Result<Handle<F>, Error> {
    let started = start_any(node, master.into(), Box::new(framework), info, starting, None, false)?;
    Ok(Handle {
        pid: started.pid,
        ended: started.ended,
        exit: started.exit,
        remote: started.remote.of(),
    })
}

pub(crate) fn start_any(
    node: &Node,
    master: Master,
    framework: Box<dyn AnyFramework>,
    info: FrameworkInfo,
    starting: Starting,
    program: Option<SentProgram>,
    is_standalone: bool,
) -> std::result::Result<Handle<dyn AnyFramework>, Error> {
    let address = || Some(node.address().ip().to_string());
    let info = FrameworkInfo { hostname: info.hostname.or_else(address), ..info };
    if info.failover_timeout.is_zero() {
        let framework = &info.name;
        tracing::warn!(%framework, "tasks end with the connection: the failover timeout is zero");
    }
    let id = format!("{}-{:08x}", plain(&info.name), env::rng().random::<u32>());
    let (visitor, visits) = mpsc::channel(VISITS_MAX);
    let (end, ended) = oneshot::channel();
    let state = starting.state.clone();
    let client = MasterClient::new(node, master.clone());
    let route = AgentRoute::open(node, &master);
    let wiring = Wiring {
        master,
        client: client.clone(),
        route,
        program,
        state: starting.state,
        visits,
        end,
    };
    let mut process = SchedulerProcess::new(framework, info, starting.within, id.clone(), wiring);
    process.session.is_standalone = is_standalone;
    let pid = node.try_spawn(&id, process)?;
    Ok(Handle {
        exit: Box::pin(node.exit_of(pid.upid())),
        pid,
        ended: Some(ended),
        remote: Remote { visits: visitor, master: client, state, of: PhantomData },
    })
}

/// Converts a name so that it can be part of an id.
fn plain(name: &str) -> String {
    let keep = |c: char| {
        if c.is_ascii_alphanumeric() || c == '-' || c == '_' { c } else { '-' }
    };
    let plain: String = name.chars().map(keep).take(NAME_MAX).collect();
    match plain.trim_matches('-') {
        "" => "framework".to_owned(),
        trimmed => trimmed.to_owned(),
    }
}

/// A running framework. It continues when this is dropped.
pub struct Handle<F: ?Sized> {
    pid: Pid<Scheduling>,
    ended: Option<oneshot::Receiver<Result>>,
    exit: Pin<Box<dyn Future<Output = ExitReason> + Send>>,
    remote: Remote<F>,
}

impl<F: Framework + ?Sized> Handle<F> {
    /// Returns the address of the scheduler.
    pub fn pid(&self) -> &Pid<Scheduling> {
        &self.pid
    }

    /// Returns access to the framework from other threads.
    pub fn remote(&self) -> Remote<F> {
        self.remote.clone()
    }

    /// Waits for the end. It can be called again after it was cancelled. The result is returned once; after that, how
    /// the process ended.
    ///
    /// # Errors
    /// The reason why the framework ended without an exit code.
    pub async fn ended(&mut self) -> Result {
        if let Some(ended) = &mut self.ended {
            let result = ended.await;
            self.ended = None;
            if let Ok(result) = result {
                return result;
            }
        }
        Err(Error::Crashed((&mut self.exit).await))
    }
}

/// Reaches a framework that runs, from any thread: what its own threads come back through.
pub struct Remote<F: ?Sized> {
    visits: mpsc::Sender<Visit<dyn AnyFramework>>,
    master: MasterClient,
    state: Option<State>,
    of: PhantomData<fn(&mut F)>,
}

impl<F: ?Sized> Clone for Remote<F> {
    fn clone(&self) -> Self {
        Remote {
            visits: self.visits.clone(),
            master: self.master.clone(),
            state: self.state.clone(),
            of: PhantomData,
        }
    }
}

impl<F: ?Sized> fmt::Debug for Remote<F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Remote")
    }
}

impl Remote<dyn AnyFramework> {
    /// Converts to the type of the framework.
    pub(crate) fn of<F: Framework>(self) -> Remote<F> {
        Remote { visits: self.visits, master: self.master, state: self.state, of: PhantomData }
    }
}

/// Returns the framework with its own type.
fn known<F: Framework>(framework: &mut dyn AnyFramework) -> &mut F {
    let framework: &mut dyn Any = framework;
    framework.downcast_mut().expect("the id of the new framework is returned")
}

impl<F: Framework> Remote<F> {
    /// Runs `visit` in a turn of the framework. Returns false if the framework has ended, or if too
    /// many visits wait.
    pub fn visit(&self, visit: impl FnOnce(&mut F, &mut Calls) + Send + 'static) -> bool {
        let visit: Visit<dyn AnyFramework> = Box::new(|framework, calls| {
            visit(known(framework), calls);
            None
        });
        self.visits.try_send(visit).is_ok()
    }

    /// Runs `visit` in a turn of the framework, like one of its methods. Returns its result when everything that was
    /// [stored](Calls::store) up to then is on disk, so that it is true after any crash. While the disk takes no
    /// changes, a visit that stores nothing returns at once.
    ///
    /// `None` when the framework has ended, or ends before.
    pub async fn ask<R: Send + 'static>(
        &self,
        visit: impl FnOnce(&mut F, &mut Calls) -> R + Send + 'static,
    ) -> Option<R> {
        Some(erased::restore(self.ask_erased(erased::erase(visit)).await?))
    }

    async fn ask_erased(&self, visit: Erased<F>) -> Option<AnyResult> {
        let (tell, told) = oneshot::channel();
        let visit: Visit<dyn AnyFramework> = Box::new(|framework, calls| {
            let result = visit(known(framework), calls);
            // The receiver may be gone.
            Some(Box::new(move || drop(tell.send(result))))
        });
        self.visits.send(visit).await.ok()?;
        told.await.ok()
    }

    /// Checks that the framework can store about this many bytes. True for one without a state.
    ///
    /// # Errors
    /// [`StorageError::Disk`] when its disk takes no changes.
    pub async fn check_room(&self, bytes: usize) -> std::result::Result<(), StorageError> {
        match &self.state {
            Some(state) => state.check_room(bytes).await,
            None => Ok(()),
        }
    }
}

impl<F: Framework + ?Sized> Remote<F> {
    /// Returns a client for requests to the master of the framework.
    pub fn master(&self) -> &MasterClient {
        &self.master
    }

    /// Returns its state, for other frameworks in its process. `None`: it has none.
    #[doc(hidden)]
    pub fn state(&self) -> Option<&State> {
        self.state.as_ref()
    }

    /// Asks the framework to stop: see [`Framework::on_interrupted`].
    pub fn interrupt(&self, interrupt: Interrupt) -> bool {
        self.interrupt_with(interrupt, false)
    }

    /// [`interrupt`](Remote::interrupt), but with `end_tasks` as if the framework had no state.
    pub(crate) fn interrupt_with(&self, interrupt: Interrupt, end_tasks: bool) -> bool {
        let visit: Visit<dyn AnyFramework> = Box::new(move |framework, calls| {
            if end_tasks {
                calls.set_resumable(false);
            }
            framework.on_interrupted(interrupt, calls);
            None
        });
        self.visits.try_send(visit).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_name_becomes_a_valid_id() {
        assert_eq!(plain("sleepers"), "sleepers");
        assert_eq!(plain("my jobs/é@x"), "my-jobs---x");
        assert_eq!(plain("///"), "framework");
        assert_eq!(plain(&"x".repeat(500)).len(), NAME_MAX);
    }
}
