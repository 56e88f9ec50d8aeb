//! The entry points of a program, which decide whether this process runs `main` or is a host.

use std::env;
use std::future::pending;
use std::process::exit;

use durable::hosting::{STORE_VARIABLE, run_host, run_on_database};
use sdk::no_cluster::finds_no_cluster;
use tokio::sync::oneshot;

use super::Program;
use crate::cluster::Cluster;
use crate::error::Result;
use crate::launcher::{STACK, VARIABLE};
use crate::member::Settings;
use crate::output::terminal;
use crate::panics;

/// Exit code of a Rust program that has panicked.
const PANICKED: i32 = 101;

/// Returns true if this process was started on an agent to host actors or entities. Code before
/// [`Program::run`] also runs on every host.
pub fn is_host() -> bool {
    env::var_os(VARIABLE).is_some()
}

/// Returns true if this process is a host of a deployment.
fn is_deployed() -> bool {
    env::var(VARIABLE).is_ok_and(|value| Settings::from_variable(&value).is_some())
}

impl Program {
    /// Runs `main`, and ends all hosts when it returns. On an agent this function runs actors
    /// or entities instead, and does not return. Neither does it if the program has entities and `TEPUI_STORE` names a
    /// PostgreSQL database: the process is then one of their [hosts](durable::guide::postgres), and needs no master.
    ///
    /// # Errors
    /// Returns errors of `main`, and fails if there is no master or the connection to it is lost
    /// permanently. A program with entities fails before `main` if it is not deployed. A program from
    /// [`App::actor`](crate::AppExt::actor) that runs in this process needs neither.
    pub fn run(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        match env::var(VARIABLE) {
            Ok(_) if is_deployed() => run_host(self.app.with_kinds(self.kinds.entities)),
            Ok(config) => self.host(&config),
            Err(_) => libproc::run(async { Ok(self.run_async(main).await) })?,
        }
    }

    /// Like [`run`](Program::run), for programs that already run in an actix `System`.
    ///
    /// # Errors
    /// See [`run`](Program::run).
    pub async fn run_async(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        let is_of_database = env::var(STORE_VARIABLE).is_ok_and(|url| url.starts_with("postgres"));
        if is_deployed() || is_of_database && !self.kinds.entities.is_empty() {
            let app = self.app.with_kinds(self.kinds.entities);
            // The thread ends the process, unless it panics.
            let host = std::thread::Builder::new().stack_size(STACK);
            let host = host.spawn(move || match is_deployed() {
                true => run_host(app),
                false => exit(
                    run_on_database(app).map_err(|error| eprintln!("{error:?}")).map_or(1, |()| 0),
                ),
            })?;
            let _ = libproc::blocking(|| host.join().is_ok()).await;
            exit(PANICKED)
        }
        if let Ok(config) = env::var(VARIABLE) {
            let host = std::thread::Builder::new().stack_size(STACK);
            let host = host.spawn(move || self.host(&config))?;
            return libproc::blocking(|| host.join()).await.unwrap_or_else(|_| exit(PANICKED));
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
            let result = libproc::run(async { Ok(self.supervise(relay).await) });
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

    async fn supervise(self, main: impl AsyncFnOnce(Cluster) -> Result) -> Result {
        if !self.needs_cluster && self.options.is_none() && finds_no_cluster().await {
            return Box::pin(self.run_in_process(env::args_os().skip(1).collect(), main)).await;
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
