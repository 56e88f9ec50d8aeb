//! The commands of `tepui compose`, as the messages that they send to a scheduler and the master.

use std::io;
use std::path::Path;
use std::time::Duration;

use api::claims::{NamedVolume, Refusal, VolumeChange};
use api::master::{ChangeVolume, GetVolumes};
use cluster_sim::Cluster;
use libproc::{Accepts, Pid, Wire};
use sdk::prelude::*;
use serde_json::Value;
use services::app::{App, DataVolume, DiskChoice};
use services::compose::{Deletion, Files, PROJECT, Project, Target};
use services::path::PathId;
use services::protocol::{Apply, ClaimVolumes, Deploy, Deployments, ForgetProject, List, Rehearse};
use services::protocol::{Remove, Resume, Scale, Serving, ShowProject, Volumes};
use services::request::Request;
use services::scheduler::{Impossibles, LeftVolumes, ServiceScheduler};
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
}

/// Options of `up`.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Up {
    pub(super) new_volumes: bool,
    pub(super) remove_orphans: bool,
}

/// A Compose file at `/project/compose.yaml`.
struct Text(String);

impl Files for Text {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let text = self.exists(path).then(|| self.0.clone().into_bytes());
        text.ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn exists(&self, path: &Path) -> bool {
        path == Path::new("/project/compose.yaml")
    }

    fn is_directory(&self, _: &Path) -> bool {
        false
    }
}

/// Converts a file. Simulated agents run no images, so the apps are commands with volumes in their sandboxes.
fn convert(file: &File) -> (Project, Vec<App>) {
    let files = Text(file.json().to_string());
    let request = services::compose::Request { here: "/project".into(), ..Default::default() };
    let mut project = Project::load(&request, &files).unwrap();
    project.select(&[], false).unwrap();
    let mut apps = project.convert(Target::default(), &files).unwrap().apps;
    for app in &mut apps {
        (app.cmd, app.cpus, app.mem) = (Some("sleep 1000000".to_owned()), 0.1, 32.0);
        app.resource_limits = None;
        let container = app.container.as_mut().unwrap();
        container.docker = None;
        container.volumes.iter_mut().for_each(|it| _ = it.container_path.remove(0));
    }
    (project, apps)
}

fn json_of(apps: &[App]) -> String {
    apps.iter().map(App::to_json).collect::<Value>().to_string()
}

/// A scheduler of services, and the user of its role.
pub(super) struct Client {
    cluster: Cluster,
    pub(super) role: &'static str,
    scheduler: watch::Receiver<Option<Pid<Serving>>>,
    pub(super) planted: Option<Planted>,
}

impl Client {
    /// Starts a scheduler on a host with the name of its role.
    pub(super) fn start(cluster: &Cluster, role: &'static str) -> Client {
        let (state, (address, scheduler)) =
            (State::new(MemoryStorage::default()), watch::channel(None));
        cluster.machine(role, move |node, master| {
            let role = Role::new(role).unwrap();
            let info = FrameworkInfo::new("marathon").role(role.clone());
            let info =
                FrameworkInfo { failover_timeout: 100_000 * SECOND, checkpoint: true, ..info };
            let starting = sdk::Starting { state: Some(state.clone()), ..Default::default() };
            let started =
                sdk::start_with(&node, master, ServiceScheduler::new(role), info, starting);
            let mut handle = started.unwrap();
            sdk::server::open(&node, handle.remote());
            address.send_replace(format!("services@{}", node.address()).parse().ok());
            async move { panic!("the scheduler has ended: {:?}", handle.ended().await) }
        });
        Client { cluster: cluster.clone(), role, scheduler, planted: None }
    }

    /// Repeats a request until the scheduler answers, as users do.
    pub(super) async fn ask<T, M>(&self, message: M) -> Result<T, String>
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

    /// Returns the apps of a project, unless another one has its group.
    async fn present(&self, project: &Project) -> Result<Vec<App>, String> {
        let group: PathId = project.group().parse().unwrap();
        let record = self.ask(ShowProject { group: group.clone() }).await?;
        let apps: Vec<App> = self.ask(List { group }).await?.into_iter().map(|it| it.app).collect();
        let mut owners =
            apps.iter().map(|it| &it.labels[PROJECT]).chain(record.as_ref().map(|it| &it.name));
        match owners.find(|owner| **owner != project.name) {
            Some(owner) => Err(format!("the group belongs to {owner}")),
            None => Ok(apps),
        }
    }

    /// Deploys a file as the release `d9303896` did: each volume is a persistent one of its app.
    pub(super) async fn up_as_released(&self, file: &File) -> Result<(), String> {
        let (_, mut apps) = convert(file);
        for (app, service) in apps.iter_mut().zip(file.services.values()) {
            app.container.as_mut().unwrap().volumes.clear();
            app.labels.retain(|name, _| name.starts_with("com.docker."));
            for (path, key) in &service.mounts {
                let (name, path) = (key.unwrap().to_owned(), (*path).to_owned());
                app.add_data(&DataVolume { name, path, size_mib: 10, disk: DiskChoice::default() });
            }
        }
        let apply = Apply { json: json_of(&apps), force: true, impossible: Impossibles::Wait };
        self.ask(apply).await.map(drop)
    }

    pub(super) async fn up(&self, file: &File, up: Up, is_dry: bool) -> Result<(), String> {
        let (project, mut apps) = convert(file);
        let present = self.present(&project).await?;
        if self.planted == Some(Planted::MixesVolumes) {
            for mount in
                apps.iter_mut().flat_map(|it| &mut it.container).flat_map(|it| &mut it.volumes)
            {
                mount.external.as_mut().unwrap().name.clone_from(&mount.container_path);
            }
        }
        let mut request = Request::new(json_of(&apps), true, Impossibles::Wait);
        request.project = Some(project.name.clone());
        request.volumes.allows_new =
            up.new_volumes || self.planted == Some(Planted::IgnoresLeftData);
        let orphans = present.iter().filter(|it| !project.has_app(it.id.as_str()));
        request.volumes.orphans = orphans.map(|it| it.id.clone()).collect();
        match up.remove_orphans {
            true => request.remove.clone_from(&request.volumes.orphans),
            false => project
                .check_orphans(&apps, &Vec::from_iter(&present))
                .map_err(|it| it.to_string())?,
        }
        match is_dry {
            true => self.ask(Rehearse { request }).await.map(drop),
            false => self.ask(Deploy { request }).await.map(drop),
        }
    }

    /// Returns the volumes that `run` mounts for a service.
    pub(super) async fn run(&self, file: &File, service: &str) -> Result<Vec<NamedVolume>, String> {
        let (mut project, mut apps) = convert(file);
        self.present(&project).await?;
        apps.retain(|app| app.id.as_str() == project.app_of(service));
        apps[0].leave_volumes_of_instances(false);
        project.select(&[service.to_owned()], true).unwrap();
        let existing = self.volumes().await.iter().map(|it| it.name().to_owned()).collect();
        let files = Text(file.json().to_string());
        let mut options = project.volume_options(Target::default(), &files, &existing);
        // The apps have relative paths.
        options.missing.iter_mut().flat_map(|it| &mut it.paths).for_each(|it| _ = it.remove(0));
        Ok(self.ask(ClaimVolumes { json: json_of(&apps), options }).await?.volumes)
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
        let apps = self.present(&convert(file).0).await?;
        let apps = apps.into_iter().filter(|it| (it.instances > 0) != is_running).map(|it| it.id);
        for app in apps {
            match is_running {
                true => {
                    self.ask(Resume { apps: vec![app], restarted: Vec::new(), force: true }).await?
                }
                false => self.ask(Scale { app, instances: 0, force: true }).await?,
            };
        }
        Ok(())
    }

    pub(super) async fn down(&self, file: &File, deletes: bool) -> Result<(), String> {
        let (project, _) = convert(file);
        self.present(&project).await?;
        let group: PathId = project.group().parse().unwrap();
        let volumes = Some(if deletes { LeftVolumes::Deleted } else { LeftVolumes::Kept });
        // The group may not exist.
        drop(self.ask(Remove { path: group.clone(), force: true, volumes }).await);
        while !self.ask(Deployments {}).await?.is_empty() {
            self.cluster.sleep(SECOND).await;
        }
        if !deletes && self.planted != Some(Planted::AlwaysDeletes) {
            return Ok(());
        }
        let (deletion, mounted) = (Deletion::new(&project, false), self.ask(Volumes {}).await?);
        for volume in self.volumes().await {
            let is_used = mounted.iter().any(|it| it.id == volume.id && it.unused.is_none());
            if is_used || deletion.keeps_volume(&volume).is_some() {
                continue;
            }
            let change = VolumeChange::Delete { project: Some(project.name.clone()) };
            let delete =
                ChangeVolume { role: volume.role.clone(), name: volume.name().to_owned(), change };
            for attempt in 0.. {
                match self.cluster.ask(delete.clone()).await {
                    Ok(Ok(_) | Err(Refusal::Unknown { .. } | Refusal::OtherProject { .. })) => {
                        break;
                    }
                    answer => assert!(attempt < 200, "{answer:?}"),
                }
                self.cluster.sleep(SECOND).await;
            }
        }
        self.ask(ForgetProject { group }).await
    }
}
