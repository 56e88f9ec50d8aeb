//! A user of `tepui compose`. It calls the same operations as the program, and repeats those that fail for a while.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::pin;
use std::process::Stdio;
use std::task::Poll;
use std::time::Duration;

use api::claims::{NamedVolume, VolumeChange};
use api::master::{ChangeVolume, GetVolumes};
use client::{ClusterClient, ErrorKind};
use cluster_sim::Cluster;
use deploy::compose::{self, Deploying, DownOptions, RunOptions, UpOptions, WaitOptions};
use deploy::{Code, Disk, Refusal, Scheduler, Workstation};
use election::{Detector, HostPort};
use libproc::sim::turmoil;
use libproc::{Accepts, Pid, Wire};
use rand::Rng as _;
use rand::rngs::StdRng;
use sdk::prelude::*;
use sdk::server::CodedError;
use serde_json::Value;
use services::app::{App, DataVolume, DiskChoice, Flaws};
use services::compose::{Converted, Files, Project, Target};
use services::protocol::{Apply, SERVICES, Serving};
use services::scheduler::{Impossibles, ServiceScheduler};
use state::{MemoryStorage, State};
use tokio::sync::watch;

use super::docker::File;

const SECOND: Duration = Duration::from_secs(1);

/// A fault of a client, which the checks have to find.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Planted {
    /// `up` always allows new volumes.
    IgnoresLeftData,
    /// `down` deletes the volumes also without `-v`.
    AlwaysDeletes,
    /// All services get the same volume for a path.
    MixesVolumes,
    /// Files are converted as if the role had no volumes.
    ForgetsVolumes,
}

/// Options of `up`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Up {
    pub(super) new_volumes: bool,
    pub(super) remove_orphans: bool,
}

/// A Compose file at `/nonexistent/compose.yaml`.
struct Text(String);

impl Files for Text {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let text = self.exists(path).then(|| self.0.clone().into_bytes());
        text.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn exists(&self, path: &Path) -> bool {
        path == Path::new("/nonexistent/compose.yaml")
    }

    fn is_directory(&self, _: &Path) -> bool {
        false
    }
}

pub(super) fn load(file: &Value) -> Project {
    let request = services::compose::Request { here: "/nonexistent".into(), ..Default::default() };
    Project::load(&request, &Text(file.to_string())).unwrap()
}

/// A scheduler of services, and the user of its role.
pub(crate) struct Client {
    cluster: Cluster,
    pub(super) role: &'static str,
    scheduler: watch::Receiver<Option<Pid<Serving>>>,
    detector: Detector,
    pub(super) planted: Option<Planted>,
    /// Chooses the request after which a command is interrupted, before it is repeated. `None`: none is.
    pub(super) interruptions: Option<RefCell<StdRng>>,
    /// True if `up` and `start` wait until the services are ready.
    pub(super) waits: bool,
}

impl Workstation for Client {
    fn note(&self, _: &str) {}

    fn line(&self, _: &str) -> anyhow::Result<()> {
        Ok(())
    }

    fn confirm(&self, _: &str) -> anyhow::Result<bool> {
        Ok(true)
    }

    fn build_output(&self) -> Stdio {
        Stdio::null()
    }

    fn is_local(&self, _: SocketAddr) -> bool {
        false
    }

    fn is_temporary(&self, _: SocketAddr) -> bool {
        false
    }

    /// Simulated agents run no images and mount no files, so the apps are commands with volumes in their sandboxes.
    fn convert(
        &self,
        project: &Project,
        target: Target,
        volumes: &BTreeSet<String>,
    ) -> Result<Converted, Flaws> {
        let mut volumes = volumes.clone();
        volumes.retain(|_| self.planted != Some(Planted::ForgetsVolumes));
        let mut converted = project.convert_for_volumes(target, &Disk, &volumes)?;
        for app in &mut converted.apps {
            let words = app.args.take().filter(|words| !words.is_empty());
            app.cmd = Some(words.map_or("sleep 1000000".to_owned(), |words| words.join(" ")));
            (app.cpus, app.mem, app.resource_limits) = (0.1, 32.0, None);
            app.secrets.clear();
            let container = app.container.as_mut().unwrap();
            container.docker = None;
            container.volumes.retain(|mount| mount.external.is_some());
            for mount in &mut container.volumes {
                mount.container_path.remove(0);
                if self.planted == Some(Planted::MixesVolumes) {
                    mount.external.as_mut().unwrap().name.clone_from(&mount.container_path);
                }
            }
        }
        Ok(converted)
    }
}

/// A failure that repeating the command would hide.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct BrokenPromise(String);

/// Returns whether a user would repeat a command after this error.
fn may_pass(error: &anyhow::Error) -> bool {
    match (error.downcast_ref::<Refusal>(), error.downcast_ref::<client::Error>()) {
        (Some(refusal), _) => refusal.code == Code::MachineAway,
        (_, Some(error)) => match error.code() {
            Some(code) => [CodedError::TRY_AGAIN, CodedError::ENDING].contains(&code),
            None => error.kind() != &ErrorKind::Failed,
        },
        (None, None) => !error.is::<BrokenPromise>(),
    }
}

/// Runs a future until it has waited this number of times, mostly for the answer to a request.
pub(crate) async fn interrupt(future: impl Future, mut waits: u32) {
    let mut future = pin!(future);
    poll_fn(|context| {
        waits -= 1;
        if future.as_mut().poll(context).is_ready() || waits == 0 {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

impl Client {
    /// Starts a scheduler on a host with the name of its role.
    pub(crate) fn start(cluster: &Cluster, role: &'static str) -> Client {
        let (state, (address, scheduler)) =
            (State::new(MemoryStorage::default()), watch::channel(None));
        cluster.machine(role, move |node, master| {
            let role = Role::new(role).unwrap();
            let info = FrameworkInfo::new("marathon").role(role.clone());
            let labels = info.labels.clone().with(sdk::server::LABEL, SERVICES);
            let info = FrameworkInfo {
                failover_timeout: 100_000 * SECOND,
                checkpoint: true,
                labels,
                ..info
            };
            let starting = sdk::Starting { state: Some(state.clone()), ..Default::default() };
            let started =
                sdk::start_with(&node, master, ServiceScheduler::new(role), info, starting);
            let mut handle = started.unwrap();
            sdk::server::open(&node, handle.remote());
            address.send_replace(format!("services@{}", node.address()).parse().ok());
            async move { panic!("the scheduler has ended: {:?}", handle.ended().await) }
        });
        let hosts = cluster.shape().master_hosts();
        let addresses = hosts
            .iter()
            .map(|host| SocketAddr::new(turmoil::lookup(host.as_str()), api::MASTER_PORT));
        let detector = match Vec::from_iter(addresses)[..] {
            [master] => Detector::fixed(client::addresses::pid_at(api::MASTER, master)),
            ref masters => Detector::of_list(
                masters.iter().copied().map(HostPort::from).collect(),
                cluster.node(),
            ),
        };
        let cluster = cluster.clone();
        Client {
            cluster,
            role,
            scheduler,
            detector,
            planted: None,
            interruptions: None,
            waits: false,
        }
    }

    /// Finds the leading master and the scheduler, as each start of the program does.
    pub(crate) async fn connect(&self) -> client::Result<Scheduler> {
        let mut options = client::Options::default();
        (options.role, options.requires_role) = (Some(self.role.to_owned()), true);
        let cluster =
            ClusterClient::following(self.cluster.node().clone(), self.detector.clone(), options)
                .await?;
        cluster.scheduler().await
    }

    /// Runs a command until it succeeds or is refused.
    pub(super) async fn command<T>(
        &self,
        run: impl AsyncFn(Scheduler) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let waits =
            self.interruptions.as_ref().map_or(0, |rng| rng.borrow_mut().random_range(0..24));
        if waits > 0
            && let Ok(scheduler) = Box::pin(self.connect()).await
        {
            interrupt(Box::pin(run(scheduler)), waits).await;
        }
        for attempt in 0.. {
            let done = match Box::pin(self.connect()).await {
                Ok(scheduler) => Box::pin(run(scheduler)).await,
                Err(error) => Err(error.into()),
            };
            match done {
                Err(error) if may_pass(&error) && attempt < 100 => self.cluster.sleep(SECOND).await,
                done => return done,
            }
        }
        unreachable!("the last attempt returns")
    }

    async fn wait(&self, scheduler: &Scheduler, started: Option<Deploying>) -> anyhow::Result<()> {
        let Some(started) = started.filter(|_| self.waits) else { return Ok(()) };
        let mut options = WaitOptions::default();
        options.timeout = Some(300 * SECOND);
        match compose::wait(scheduler, self, &started, options).await {
            Err(error) if !error.is::<client::Error>() => {
                Err(BrokenPromise(error.to_string()).into())
            }
            waited => waited,
        }
    }

    /// Repeats a request until the scheduler answers, as users do.
    pub(crate) async fn ask<T, M>(&self, message: M) -> Result<T, String>
    where
        M: Wire<Result = Result<T, String>> + Clone,
        Serving: Accepts<M>,
    {
        for _ in 0..200 {
            let scheduler = self.scheduler.borrow().clone();
            if let Some(scheduler) = scheduler {
                match self.cluster.node().ask_within(&scheduler, message.clone(), 40 * SECOND).await
                {
                    Ok(Err(text)) if text.contains("try again") => {}
                    Ok(answer) => return answer,
                    Err(_) => {}
                }
            }
            self.cluster.sleep(SECOND).await;
        }
        panic!("the scheduler of {} does not answer", self.role);
    }

    pub(super) async fn volumes(&self) -> Vec<NamedVolume> {
        loop {
            if let Ok(mut list) = self.cluster.ask(GetVolumes { version: None }).await {
                list.volumes.retain(|it| it.role.as_str() == self.role);
                return list.volumes;
            }
            self.cluster.sleep(SECOND).await;
        }
    }

    /// Deploys a file as the release `d9303896` did: each volume is a persistent one of its app.
    pub(super) async fn up_as_released(&self, file: &File) -> Result<(), String> {
        let mut apps =
            self.convert(&load(&file.json()), Target::default(), &BTreeSet::new()).unwrap().apps;
        for (app, service) in apps.iter_mut().zip(file.services.values()) {
            app.container.as_mut().unwrap().volumes.clear();
            app.user = sdk::submitter();
            app.labels.retain(|name, _| name.starts_with("com.docker."));
            for (path, key) in &service.mounts {
                let (name, path) = (key.unwrap().to_owned(), (*path).to_owned());
                app.add_data(&DataVolume { name, path, size_mib: 10, disk: DiskChoice::default() });
            }
        }
        let json = Value::from_iter(apps.iter().map(App::to_json)).to_string();
        let apply = Apply { json, force: true, impossible: Impossibles::Wait };
        self.ask(apply).await.map(drop)
    }

    pub(super) async fn up(&self, file: &File, up: Up, is_dry: bool) -> Result<(), String> {
        let mut options = UpOptions::default();
        options.new_volumes = up.new_volumes || self.planted == Some(Planted::IgnoresLeftData);
        (options.remove_orphans, options.dry_run) = (up.remove_orphans, is_dry);
        self.up_with(&load(&file.json()), &options).await.map_err(in_words)
    }

    pub(super) async fn up_with(
        &self,
        project: &Project,
        options: &UpOptions,
    ) -> anyhow::Result<()> {
        let up = async |scheduler| {
            let started = compose::up(&scheduler, self, project, options).await?;
            self.wait(&scheduler, started.deploying).await
        };
        self.command(up).await
    }

    /// Returns the volumes that `run` mounts for a service.
    pub(super) async fn run(&self, file: &File, service: &str) -> Result<Vec<NamedVolume>, String> {
        self.run_in(&load(&file.json()), service).await.map_err(in_words)
    }

    pub(super) async fn run_in(
        &self,
        project: &Project,
        service: &str,
    ) -> anyhow::Result<Vec<NamedVolume>> {
        let mut options = RunOptions::default();
        options.service = service.to_owned();
        let run = async |scheduler: Scheduler| {
            let (cluster, scheduler) = (scheduler.cluster().await?, Ok(scheduler));
            let plan = compose::run(&cluster, &scheduler, self, project, &options).await?;
            let mut spec = plan.app.task_spec();
            plan.carry_out(&mut spec).await?;
            Ok(spec.options.volumes)
        };
        let (mounts, mut volumes) = (self.command(run).await?, self.volumes().await);
        volumes.retain(|volume| mounts.iter().any(|mount| mount.id.as_ref() == Some(&volume.id)));
        Ok(volumes)
    }

    pub(super) async fn rename(&self, name: &str, new: &str) {
        let (role, change) = (self.role.parse().unwrap(), VolumeChange::Rename(new.to_owned()));
        self.cluster
            .ask(ChangeVolume { role, name: name.to_owned(), change })
            .await
            .unwrap()
            .unwrap();
        self.cluster.sleep(SECOND).await;
    }

    pub(super) async fn set_running(&self, file: &File, is_running: bool) -> Result<(), String> {
        let project = load(&file.json());
        if is_running { self.resume(&project).await } else { self.stop(&project).await }
            .map_err(in_words)
    }

    pub(super) async fn resume(&self, project: &Project) -> anyhow::Result<()> {
        let start = async |scheduler| {
            self.wait(&scheduler, compose::start(&scheduler, self, project, &[]).await?).await
        };
        self.command(start).await
    }

    pub(super) async fn stop(&self, project: &Project) -> anyhow::Result<()> {
        let stop = async |scheduler| {
            compose::stop(&scheduler, self, project, &[], None).await?;
            has_ended(&scheduler, project).await
        };
        self.command(stop).await
    }

    pub(super) async fn down(&self, file: &File, deletes: bool) -> Result<(), String> {
        let (project, mut options) = (load(&file.json()), DownOptions::default());
        options.volumes = deletes || self.planted == Some(Planted::AlwaysDeletes);
        let down = async |scheduler| {
            compose::down(&scheduler, self, &project, options).await?;
            has_ended(&scheduler, &project).await
        };
        self.command(down).await.map_err(in_words)
    }
}

/// Checks that a project has no instances left.
async fn has_ended(scheduler: &Scheduler, project: &Project) -> anyhow::Result<()> {
    let views = compose::views(scheduler, project, &[]).await?;
    match views.iter().flat_map(|view| &view.tasks).next() {
        Some(task) => {
            Err(BrokenPromise(format!("the command has returned before the end of {}", task.id))
                .into())
        }
        None => Ok(()),
    }
}

fn in_words(error: anyhow::Error) -> String {
    format!("{error:#}")
}
