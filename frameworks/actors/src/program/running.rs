//! The entry points of a program, which decide whether this process runs `main` or is a host.

use std::env;
use std::ffi::OsString;
use std::future::pending;
use std::process::exit;

use durable::hosting::{OwnOptions, Supervisor, options_instead_of_main, run_alone, run_host};
use sdk::no_cluster::{asks_for_help, finds_local_master, names_master};
use tokio::sync::oneshot;

use super::Program;
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::launcher::STACK;
use crate::output::terminal;
use crate::panics;

/// Exit code of a Rust program that has panicked.
const PANICKED: i32 = 101;

/// Returns true if this process was started on an agent to host actors or entities. Code before
/// [`Program::run`] also runs on every host.
pub fn is_host() -> bool {
    Supervisor::from_env() != Supervisor::User
}

/// Runs a function that needs its own runtime. Exits if it panics.
async fn on_thread(work: impl FnOnce() -> Result + Send + 'static) -> Result {
    let thread = std::thread::Builder::new().stack_size(STACK).spawn(work)?;
    libproc::blocking(|| thread.join()).await.unwrap_or_else(|_| exit(PANICKED))
}

impl Program {
    /// Runs `main`, and ends all hosts when it returns. On an agent this function runs actors
    /// or entities instead, and does not return. Neither does it if the program has entities and `TEPUI_STORE` names a
    /// PostgreSQL database: the process is then one of their [hosts](durable::guide::postgres), and needs no master.
    /// After the argument `--tepui`, such a program takes the [options](durable::guide::running) of an `App`, such as
    /// `--backup=FILE`, and exits without `main`. Parse your own arguments within `main`.
    ///
    /// # Errors
    /// Returns errors of `main`, and fails if there is no master or the connection to it is lost
    /// permanently. A program with entities fails before `main` if it is not deployed. A program from
    /// [`App::actor`](crate::AppExt::actor) that runs in this process needs neither.
    pub fn run(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        match Supervisor::from_env() {
            Supervisor::Cluster(_) => run_host(self.app.with_kinds(self.kinds.entities)),
            Supervisor::Run(config) => self.host(&config),
            Supervisor::User => libproc::run(async { Ok(self.run_async(main).await) })?,
        }
    }

    /// Like [`run`](Program::run), for programs that already run in an actix `System`.
    ///
    /// # Errors
    /// See [`run`](Program::run).
    pub async fn run_async(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        match Supervisor::from_env() {
            Supervisor::Cluster(_) => {
                let app = self.app.with_kinds(self.kinds.entities);
                return on_thread(move || run_host(app)).await;
            }
            Supervisor::Run(config) => return on_thread(move || self.host(&config)).await,
            Supervisor::User => {}
        }
        if !self.kinds.entities.is_empty()
            && let Some(options) = options_instead_of_main(!self.needs_cluster)
        {
            let app = self.app.with_kinds(self.kinds.entities);
            let ran = on_thread(move || run_alone(app, options.into_iter())).await;
            exit(ran.map_err(|error| eprintln!("{error:?}")).map_or(1, |()| 0))
        }
        self.set_up_log();
        terminal::open(&self.info.name)?;
        let (begin, begun) = oneshot::channel();
        let (finish, finished) = oneshot::channel::<Result>();
        let (end, ended) = oneshot::channel();
        // The connections to hosts and master have threads of their own, because `main` may block this one.
        let thread = std::thread::Builder::new().name("actors".to_owned());
        let thread = thread.stack_size(STACK).spawn(move || {
            // A channel is closed if the caller has dropped this future, which ends the program.
            let relay = async move |cluster: Cluster| {
                drop(begin.send(cluster));
                finished.await.unwrap_or(Ok(()))
            };
            default_log::install_fallback();
            let result = libproc::run(async {
                Ok(self.supervise(env::args_os().skip(1).collect(), relay).await)
            });
            terminal::flush(false);
            drop(end.send(result));
        })?;
        let _joined = JoinOnPanic(Some(thread));
        let work = async {
            if let Ok(cluster) = begun.await {
                drop(finish.send(main(cluster).await));
            }
            pending::<Result>().await
        };
        tokio::select! {
            biased;
            ended = ended => ended??,
            never = work => never,
        }
    }

    pub(super) fn set_up_log(&self) {
        panics::record_places();
        match self.needs_cluster {
            // Such a program may install a subscriber in `main`, or in an actor.
            true => default_log::install_fallback(),
            false => default_log::install(),
        }
    }

    /// Runs `main` in this process or on a cluster. A run that names a store never uses the data of a deployment.
    pub(super) async fn supervise(
        self,
        arguments: Vec<OsString>,
        main: impl AsyncFnOnce(Cluster) -> Result,
    ) -> Result {
        if !self.needs_cluster && (self.options.is_some() || !asks_for_help()) {
            let own = (!self.kinds.entities.is_empty()).then(|| OwnOptions::new(&arguments));
            let names_store = own.as_ref().is_some_and(OwnOptions::names_store);
            let names_master = self.options.is_some() || names_master();
            if !names_master && (names_store || !finds_local_master().await) {
                return Box::pin(self.run_in_process(arguments, main)).await;
            }
            if let Some(option) = own.as_ref().and_then(OwnOptions::first_name) {
                return Err(Error::new(format!(
                    "{option} does not apply on a cluster, where the entities of {} belong to its deployment: leave it \
                     out, or run in one process, with --store=file:PATH and without --master or TEPUI_MASTER",
                    self.info.name
                )));
            }
        }
        self.run_on_cluster(main).await
    }
}

/// Waits for the thread of a run if `main` panics, so that the last output of its actors is printed.
struct JoinOnPanic(Option<std::thread::JoinHandle<()>>);

impl Drop for JoinOnPanic {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take().filter(|_| std::thread::panicking()) {
            drop(thread.join());
        }
    }
}
