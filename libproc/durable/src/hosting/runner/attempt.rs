//! Runs an attempt of a task without a cluster: all copies of its command, with their time limits and health checks.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use entities::__private::STOP_GRACE;
use futures_util::future::BoxFuture;
use futures_util::future::{join, join_all, pending};
use tempfile::TempDir;
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::guard::Launch;
use super::health::{self, Checks};
use super::placement::copies_per_node;
use super::ports::{Published, forward};
use super::queue::Progress;
use super::site::Site;
use super::{after_stop, disk, process};
use crate::hosting::workers;
use crate::methods::client::Client;
use crate::methods::tasks::exchange::Added;
use crate::methods::tasks::{Exit, Fake, Options, Phase, Place, Task, Verdict};

pub(super) struct Attempt {
    pub(super) client: Client,
    pub(super) site: Arc<Site>,
    pub(super) added: Added,
    /// The place of each node, without ports.
    pub(super) nodes: Vec<Place>,
    /// True once all copies must stop.
    pub(super) stop: watch::Sender<bool>,
    pub(super) progress: mpsc::UnboundedSender<Progress>,
}

/// One copy of the command. Only a gang has several.
struct Member<'a> {
    attempt: &'a Attempt,
    index: usize,
    place: Place,
    /// The task with the variables of this copy.
    task: Task,
}

fn failed(error: io::Error) -> Exit {
    // A cluster also rejects a task whose published port is taken.
    let is_taken = error.kind() == io::ErrorKind::AddrInUse;
    Exit::new(if is_taken { Verdict::Invalid } else { Verdict::Failed }, error.to_string())
}

/// Cuts the output of a fake to the length that a command would leave.
fn with_tails(mut exit: Exit) -> Exit {
    for (text, length) in
        [(&mut exit.stdout, &mut exit.stdout_bytes), (&mut exit.stderr, &mut exit.stderr_bytes)]
    {
        *length = length.map(|length| length.max(text.len() as u64));
        let tail = &text.as_bytes()[text.len().saturating_sub(Exit::TAIL_BYTES)..];
        *text = String::from_utf8_lossy(tail).into_owned();
    }
    exit
}

impl Attempt {
    /// Returns the id of the task, and the end of the attempt.
    pub(super) async fn run(self) -> (String, Exit) {
        let exit = self.run_members().await.unwrap_or_else(failed);
        self.site.page.lock().add(&self.added, &exit);
        (self.added.id, exit)
    }

    /// Returns the output and the files of the first copy, with the verdict of the first one that has failed.
    async fn run_members(&self) -> io::Result<Exit> {
        let count = self.nodes.len() * copies_per_node(&self.added.task);
        let ports = count * self.added.task.options.port_count() as usize;
        let ports = self.site.ports.take(ports, self.site.fake.is_some())?;
        let (ports, failure) = (&ports.numbers, &OnceLock::new());
        let members = (0..count).map(|index| async move {
            let exit = self.member(index, ports).run().await.unwrap_or_else(failed);
            if !exit.is_success() {
                failure.get_or_init(|| exit.clone());
                self.stop.send_replace(true);
            }
            exit
        });
        let first = join_all(members).await.swap_remove(0);
        let Exit { verdict, code, reason, is_out_of_memory, .. } =
            failure.get().unwrap_or(&first).clone();
        Ok(Exit { verdict, code, reason, is_out_of_memory, ..first })
    }

    /// `all_ports` has the ports of all copies.
    fn member(&self, index: usize, all_ports: &[u16]) -> Member<'_> {
        let (mut task, options) = (self.added.task.clone(), &self.added.task.options);
        let (node, each) = (index / copies_per_node(&task), options.port_count() as usize);
        let ports = &all_ports[index * each..][..each];
        let numbered = (0..).map(|number| format!("PORT{number}")).zip(ports);
        let named = options.port_names.iter().map(|it| it.to_uppercase().replace(['.', '-'], "_"));
        let named = named.map(|name| format!("PORT_{name}")).zip(ports);
        for (name, port) in numbered.chain(named).chain(["PORT".to_owned()].into_iter().zip(ports))
        {
            task.env.entry(name).or_insert_with(|| port.to_string());
        }
        let mut variables = self.added.variables(self.added.attempts);
        if options.nodes.is_some() {
            let hostnames = Vec::from_iter(self.nodes.iter().map(|node| node.hostname.as_str()));
            variables.extend([
                ("TEPUI_JOB_INDEX", index.to_string()),
                ("TEPUI_JOB_NODE", node.to_string()),
                ("TEPUI_JOB_HOSTS", hostnames.join(",")),
                ("TEPUI_JOB_ADDRESS", self.nodes[0].address.to_string()),
            ]);
            variables.extend(all_ports.first().map(|port| ("TEPUI_JOB_PORT", port.to_string())));
        }
        task.env.extend(variables.into_iter().map(|(name, value)| (name.to_owned(), value)));
        let place = Place { ports: ports.to_vec(), ..self.nodes[node].clone() };
        Member { attempt: self, index, place, task }
    }
}

impl Member<'_> {
    async fn run(self) -> io::Result<Exit> {
        let Attempt { client, site, added, .. } = self.attempt;
        let (own, published) = self.prepare().await?;
        let (directory, mut cut_off) = (own.as_ref().map(TempDir::path), None);
        let stop = async { cut_off = Some(Box::pin(self.supervise(directory, &published)).await) };
        let in_host = async {
            match site.fake.as_ref().filter(|_| self.task.worker.is_none()) {
                Some(Fake(run)) => with_tails(run(self.task.clone()).await),
                None => workers::serve_in_host(client, added, site.fake.is_none()).await,
            }
        };
        let mut exit = match directory {
            Some(directory) => {
                process::run(Launch::new(&self.task, directory), Some(&added.entity), stop).await?
            }
            None => tokio::select! {
                biased;
                () = stop => Exit::new(Verdict::Killed, "it was stopped"),
                exit = in_host => exit,
            },
        };
        if let Some((verdict, reason)) = cut_off {
            (exit.verdict, exit.reason) = (verdict, reason.to_owned());
        }
        let contents = std::mem::take(&mut exit.contents);
        for path in if self.index == 0 { &self.task.options.kept[..] } else { &[] } {
            match self.keep(path, directory, &contents).await {
                Ok(address) => drop(exit.files.insert(path.clone(), address)),
                Err(error) if exit.is_success() => {
                    exit.verdict = Verdict::Failed;
                    exit.reason = format!("cannot keep the file {path}: {error}");
                }
                Err(_) => {}
            }
        }
        if own.is_some() {
            spawn_blocking(|| drop(own)).await?; // the directory may be large
        }
        Ok(exit)
    }

    /// Returns the directory and the published ports of a process. Fakes and workers have neither.
    async fn prepare(&self) -> io::Result<(Option<TempDir>, Vec<Arc<Published>>)> {
        let (site, task) = (&self.attempt.site, &self.task);
        if site.fake.is_some() || task.worker.is_some() {
            return Ok((None, Vec::new()));
        }
        let directory = disk::new_directory()?;
        if !task.files.is_empty() || !task.options.volumes.is_empty() {
            let (task, directory) = (task.clone(), directory.path().to_owned());
            site.on_disk(move |disk| disk.prepare(&task, &directory)).await?;
        }
        let published = task.options.published.iter().map(|port| site.ports.publish(*port));
        Ok((Some(directory), published.collect::<io::Result<_>>()?))
    }

    /// Stores a file from the directory of a process, or from the `contents` that a fake has returned.
    async fn keep(
        &self,
        path: &str,
        directory: Option<&Path>,
        contents: &BTreeMap<String, Vec<u8>>,
    ) -> io::Result<String> {
        let (site, path) = (&self.attempt.site, path.to_owned());
        site.sweep(self.attempt.client.store()).await;
        match (directory.map(Path::to_owned), contents.get(&path)) {
            (Some(directory), _) => site.on_disk(move |disk| disk.keep(&directory, &path)).await,
            (None, Some(content)) => Ok(site.keep_in_memory(&path, content)),
            (None, None) => Err(io::Error::other("the fake must return it with `Exit::file`")),
        }
    }

    /// Returns when the command must stop, with its verdict and the reason.
    async fn supervise(
        &self,
        directory: Option<&Path>,
        published: &[Arc<Published>],
    ) -> (Verdict, &'static str) {
        let (mut stop, limit) = (self.attempt.stop.subscribe(), self.task.timeout);
        tokio::select! {
            biased;
            _ = stop.wait_for(|must_stop| *must_stop) => (Verdict::Killed, "it was stopped"),
            () = sleep(limit.unwrap_or_default()), if limit.is_some() => {
                (Verdict::TimedOut, "it has exceeded its time limit")
            }
            () = after_stop(&self.attempt.client, STOP_GRACE) => (Verdict::Lost, "its host has stopped"),
            () = self.serve(directory, published) => (Verdict::Failed, "it has failed its health check"),
        }
    }

    fn report(&self, phase: Phase) {
        let Attempt { added, progress, .. } = self.attempt;
        if added.is_watched {
            let (id, attempt, place) = (added.id.clone(), added.attempts, self.place.clone());
            let _ = progress.send(Progress { id, attempt, index: self.index, phase, place });
        }
    }

    fn passes_check<'a>(&'a self, directory: Option<&'a Path>) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            match directory {
                Some(directory) => {
                    Box::pin(health::passes(&self.task, &self.place.ports, directory)).await
                }
                None => !self.attempt.site.unhealthy.lock().contains(&self.attempt.added.path()),
            }
        })
    }

    /// Never returns.
    async fn forward(&self, published: &[Arc<Published>]) {
        let ports = (0..published.len()).map(|at| forward(&published[at], self.place.ports[at]));
        join(join_all(ports), pending::<()>()).await;
    }

    /// Reports the phases of the command, and forwards connections while it is ready. Returns when it has failed too
    /// many health checks.
    async fn serve(&self, directory: Option<&Path>, published: &[Arc<Published>]) {
        if self.task.options.health.is_none() {
            self.report(Phase::Ready);
            return self.forward(published).await;
        }
        self.report(Phase::Starting);
        let grace = self.task.options.health_grace.unwrap_or(Options::HEALTH_GRACE);
        let (began, mut checks, mut phase) = (Instant::now(), Checks::default(), Phase::Starting);
        let mut has_passed = self.passes_check(directory).await;
        while let Some(next) = checks.add(has_passed, began.elapsed() < grace) {
            if std::mem::replace(&mut phase, next) != next {
                self.report(phase);
            }
            let check = async {
                sleep(health::INTERVAL).await;
                has_passed = self.passes_check(directory).await;
            };
            tokio::select! {
                biased;
                () = check => {}
                () = self.forward(published), if phase == Phase::Ready => {}
            }
        }
    }
}
