//! The entry points of a program, which run `main` or a host, as [`Startup`] has decided.

use std::env;
use std::future::pending;
use std::io::{self, Write as _};
use std::process::exit;

use durable::hosting::{Entry, Settings, Startup};
use sdk::no_cluster::{finds_no_cluster, names_master};
use tokio::sync::oneshot;

use super::Program;
use crate::cluster::Cluster;
use crate::error::Result;
use crate::launcher::STACK;
use crate::output::terminal;
use crate::panics;

/// Exit code of a Rust program that has panicked.
const PANICKED: i32 = 101;

/// Returns true if this process was started on an agent to host actors or entities. Code before
/// [`Program::run`] also runs on every host.
pub fn is_host() -> bool {
    env::var(Settings::VARIABLE).is_ok()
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
    /// `--backup=FILE`, and exits without `main`. Parse your own arguments within `main`. If a program from
    /// [`Program::new`] is given a master and no database, `main` runs and gets `--tepui` like any other argument.
    ///
    /// # Errors
    /// Returns errors of `main`, and fails if there is no master or the connection to it is lost
    /// permanently. A program with entities fails before `main` if it is not deployed. A program from
    /// [`App::actor`](crate::AppExt::actor) that runs in this process needs neither.
    pub fn run(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        match self.startup()? {
            task @ (Startup::Deployed(_) | Startup::Worker(_)) => {
                task.run(self.app.with_kinds(self.kinds.entities))
            }
            Startup::ActorHost(config) => self.host(&config),
            startup => libproc::run(async { Ok(self.run_as(startup, main).await) })?,
        }
    }

    /// Like [`run`](Program::run), for programs that already run in an actix `System`.
    ///
    /// # Errors
    /// See [`run`](Program::run).
    pub async fn run_async(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        let startup = self.startup()?;
        self.run_as(startup, main).await
    }

    async fn run_as(self, startup: Startup, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        let in_process = match startup {
            Startup::MainOnCluster => None,
            Startup::MainInProcess(options) => Some(options),
            Startup::MainAnywhere { on_cluster, in_process } => {
                if self.options.is_none() && finds_no_cluster().await {
                    Some(in_process?.announce())
                } else {
                    on_cluster.announce();
                    None
                }
            }
            Startup::MainHelp(text) => return Ok(writeln!(io::stdout(), "{text}")?),
            Startup::ActorHost(config) => return on_thread(move || self.host(&config)).await,
            without_main => {
                let app = self.app.with_kinds(self.kinds.entities);
                let ran = on_thread(move || without_main.run(app)).await;
                exit(ran.map_err(|error| eprintln!("{error:?}")).map_or(1, |()| 0))
            }
        };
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
                Ok(match in_process {
                    Some(options) => Box::pin(self.run_in_process(options, relay)).await,
                    None => self.run_on_cluster(relay).await,
                })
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
        if !self.kinds.entities.is_empty() {
            default_log::escape_panics(); // first, because it keeps any other hook
        }
        panics::record_places();
        match self.needs_cluster {
            // Such a program may install a subscriber in `main`, or in an actor.
            true => default_log::install_fallback(),
            false => default_log::install(),
        }
    }

    fn startup(&self) -> Result<Startup> {
        let entry = Entry::Run {
            has_entities: !self.kinds.entities.is_empty(),
            needs_cluster: self.needs_cluster,
            names_master: names_master(),
        };
        Startup::of_process(self.app.name(), entry)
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
