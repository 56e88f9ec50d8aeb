//! Seeded sequences of edits, Compose commands and crashes. After each command, every task has the data that it would
//! have with Docker, or the command was refused for a reason that the model confirms, and has changed nothing. Each
//! command is interrupted after a random request, and then repeated.

pub(crate) mod client;
mod docker;
mod histories;
mod operations;
mod scenarios;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use agent::checkpoints::Store;
use api::master::GetAgents;
use cluster_sim::{Cluster, Shape, seeds, simulate};
use mesos_api::convert::TaskMount;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;
use rand::{Rng as _, SeedableRng as _};
use services::path::PathId;
use services::protocol::List;

use self::client::{Client, Planted, Up};
use self::docker::{Docker, File, Service};

const SECOND: Duration = Duration::from_secs(1);
const HOSTS: [&str; 2] = ["n1", "n2"];
const SERVICES: [&str; 3] = ["db", "pg", "backup"];
const KEYS: [&str; 3] = ["data", "files", "logs"];
const PATHS: [&str; 2] = ["a", "b"];

/// A directory with data: its host, and the id of its volume.
type Place = (String, String);
/// The directories of each running instance, by their paths.
type Found = BTreeMap<String, BTreeMap<String, Place>>;

fn shape() -> Shape {
    let mut shape =
        Shape { masters: 3, agents: 0, step: Duration::from_millis(25), ..Shape::default() };
    shape.resources = shape.resources.disk_mib(200 << 10);
    shape
}

/// Returns a file whose service `db` has the volume `data`.
fn first_file(project: &'static str, replicas: u32) -> File {
    let db = Service { mounts: [("a", Some("data"))].into(), replicas, revision: 0 };
    File { project, services: [("db", db)].into(), ..File::default() }
}

/// A role with its scheduler, its files, and the Docker daemon that it is compared with.
struct Team {
    cluster: Cluster,
    client: Client,
    docker: Docker,
    files: Vec<File>,
    /// Where tasks have found the data of the model.
    places: BTreeMap<usize, Place>,
}

impl Team {
    fn new(cluster: &Cluster, role: &'static str, projects: &[&'static str]) -> Team {
        Team {
            cluster: cluster.clone(),
            client: Client::start(cluster, role),
            docker: Docker::default(),
            files: projects.iter().map(|it| first_file(it, 1)).collect(),
            places: BTreeMap::new(),
        }
    }

    /// Returns what the running tasks mount. `None`: instances are starting or ending.
    async fn found(&self) -> Option<Found> {
        let views = self.client.ask(List { group: PathId::root() }).await.unwrap();
        let mut found = Found::new();
        for view in &views {
            if !view.waits.is_empty() || view.tasks.len() != view.app.instances as usize {
                return None;
            }
            for task in &view.tasks {
                let running = self.cluster.truth(|truth| {
                    let all = truth.running().iter().filter(|((_, id), _)| id.as_str() == task.id);
                    let mut own = all.map(|(_, it)| it.clone());
                    own.find(|it| {
                        it.resources.iter().any(|it| {
                            it.reservation_role().is_some_and(|it| it.as_str() == self.client.role)
                        })
                    })
                })?;
                let named = TaskMount::of_task(&running.opaque).unwrap().into_iter();
                let named = named.map(|it| (it.mount.path, it.mount.id.unwrap()));
                let persistent = running.resources.iter().filter_map(|it| {
                    let path = it.disk.as_ref()?.volume.as_ref()?.container_path.clone();
                    Some((path, it.persistence_id()?.to_owned()))
                });
                let mounts =
                    named.chain(persistent).map(|(path, id)| (path, (running.host.clone(), id)));
                // The label of the reservation is APP.SLOT-MARK.
                let mut labels = running
                    .resources
                    .iter()
                    .filter_map(|it| it.reservations.last()?.labels.get("tepui.slot"));
                let slot = labels.next()?.rsplit_once('-')?.0.rsplit_once('.')?.1;
                let [project, service] = ["project", "service"]
                    .map(|it| &view.app.labels[&format!("com.docker.compose.{it}")]);
                found.insert(format!("{project}/{service}.{slot}"), mounts.collect());
            }
        }
        Some(found)
    }

    /// Waits until all instances run.
    async fn settled(&self) -> Result<Found, String> {
        for _ in 0..600 {
            if let Some(found) = self.found().await {
                return Ok(found);
            }
            self.cluster.sleep(SECOND / 2).await;
        }
        let views = self.client.ask(List { group: PathId::root() }).await?;
        Err(format!(
            "apps wait: {:?}",
            Vec::from_iter(views.iter().map(|it| (&it.app.id, &it.waits)))
        ))
    }

    /// Checks that the same data is always at one place, and different data at different ones.
    fn see(&mut self, name: &str, place: &Place) -> Result<(), String> {
        let data =
            self.docker.volumes.get(name).ok_or(format!("Docker has no volume {name}"))?.data;
        let known = self.places.entry(data).or_insert_with(|| place.clone()).clone();
        match self.places.iter().find(|(other, it)| **other != data && *it == place) {
            _ if known != *place => Err(format!("{name} was {known:?}, and is now {place:?}")),
            Some(_) => Err(format!("{name} has the data of another volume: {place:?}")),
            None => Ok(()),
        }
    }

    /// Compares the tasks and the disks with the model.
    async fn check(&mut self) -> Result<(), String> {
        let (found, docker) = (self.settled().await?, self.docker.clone());
        let expected = docker.running();
        if !found.keys().eq(expected.keys()) {
            return Err(format!("{:?} run instead of {:?}", found.keys(), expected.keys()));
        }
        for (found, expected) in found.values().zip(expected.values()) {
            if !found.keys().eq(expected.keys()) {
                return Err(format!("{found:?} are mounted instead of {expected:?}"));
            }
            found
                .values()
                .zip(expected.values())
                .try_for_each(|(place, name)| self.see(name, place))?;
        }
        let Ok(agents) = self.cluster.ask(GetAgents {}).await else {
            return Ok(()); // a master is being elected
        };
        for (name, volume) in &docker.volumes {
            let exists = |(host, id): &Place| {
                let mut there =
                    agents.iter().filter(|it| it.hostname == *host).flat_map(|it| it.total.iter());
                there.any(|it| it.persistence_id() == Some(id))
            };
            if self.places.get(&volume.data).is_some_and(|place| !exists(place)) {
                return Err(format!("the volume {name} has vanished"));
            }
        }
        Ok(())
    }

    fn edit(&mut self, file: usize, rng: &mut StdRng) {
        let file = &mut self.files[file];
        let name = *file.services.keys().choose(rng).unwrap();
        let free = SERVICES.into_iter().filter(|it| !file.services.contains_key(it)).choose(rng);
        let (key, path) =
            (KEYS.into_iter().choose(rng).unwrap(), PATHS.into_iter().choose(rng).unwrap());
        let mut service = file.services.remove(name).unwrap();
        let mut name = name;
        match (rng.random_range(0..9), free) {
            (0, Some(free)) => name = free,
            (1, Some(free)) => drop(file.services.insert(free, service.clone())),
            (2, _) if !file.services.is_empty() => return,
            (3, _) => _ = service.mounts.insert(path, Some(key)),
            (4, _) => _ = service.mounts.insert(path, None),
            (5, _) if service.mounts.len() > 1 => _ = service.mounts.remove(path),
            (6, _) if file.names.remove("data").is_none() => {
                file.names.insert("data", "common");
            }
            (7, _) => service.replicas = rng.random_range(1..=3),
            _ => service.revision += 1,
        }
        file.services.insert(name, service);
    }

    /// Checks that the model knows a reason for a refusal.
    fn justify(&self, file: &File, up: Up, text: &str) -> Result<(), String> {
        let is_similar = |it: &File| {
            it.project != file.project
                && it.project.replace('_', "-") == file.project.replace('_', "-")
        };
        let is_justified = match text {
            _ if text.contains("belongs to") => self.files.iter().any(is_similar),
            _ if text.contains("--new-volumes") => {
                !up.new_volumes && self.docker.leaves_data(file, up.remove_orphans, false)
            }
            _ if text.contains("--remove-orphans") => {
                !up.remove_orphans && self.docker.has_orphans(file)
            }
            _ => text.contains("would have to run on one machine") || text.contains("excludes"),
        };
        if is_justified { Ok(()) } else { Err(format!("refused without a reason: {text}")) }
    }

    async fn up(&mut self, file: &File, up: Up) -> Result<(), String> {
        let before = self.client.volumes().await.len();
        let predicted = self.client.up(file, up, true).await;
        let done = self.client.up(file, up, false).await;
        // A machine can return between the two commands.
        let was_away = predicted.as_ref().is_err_and(|text| text.contains("which is away"));
        if predicted.is_ok() != done.is_ok() && !was_away {
            return Err(format!("--dry-run gives {predicted:?}, and up {done:?}"));
        }
        match done {
            Ok(()) if !up.new_volumes && self.docker.leaves_data(file, up.remove_orphans, true) => {
                return Err("a new volume has taken the place of one with data".to_owned());
            }
            Ok(()) => self.docker.up(file, up.remove_orphans),
            Err(text) if self.client.volumes().await.len() != before => {
                return Err(format!("volumes have changed in spite of: {text}"));
            }
            Err(text) => self.justify(file, up, &text)?,
        }
        Ok(())
    }

    /// Runs a command, and applies it to the model unless it is refused.
    async fn command(&mut self, file: &File, rng: &mut StdRng) -> Result<(), String> {
        let (kind, choice) = (rng.random_range(0..10), rng.random_bool(0.5));
        let done = match kind {
            0 => self.client.down(file, choice).await.map(|()| self.docker.down(file, choice)),
            1 => {
                let done = self.client.set_running(file, choice).await;
                done.map(|()| self.docker.set_running(file.project, choice))
            }
            2 => {
                let service = *file.services.keys().choose(rng).unwrap();
                let claimed = self.client.run(file, service).await;
                let mut mounts = file.mounts(service, 1);
                mounts.retain(|path, _| file.services[service].mounts[path].is_some());
                for volume in claimed.iter().flatten() {
                    self.docker.create(file.project, &mounts);
                    self.see(volume.name(), &(volume.hostname.clone(), volume.id.clone()))?;
                }
                claimed.map(drop)
            }
            _ => return self.up(file, Up { new_volumes: kind > 7, remove_orphans: choice }).await,
        };
        done.or_else(|text| self.justify(file, Up::default(), &text))
    }
}

/// Crashes a host after a delay, and starts it again.
pub(crate) async fn crash(cluster: &Cluster, host: &str, delay: Duration) {
    cluster.sleep(delay).await;
    cluster.crash(host).await;
    cluster.sleep(SECOND).await;
    cluster.restart(host).await;
}

async fn start_agents(cluster: &Cluster) -> Vec<Store> {
    let disks: Vec<Store> = HOSTS.iter().map(|_| Store::memory()).collect();
    HOSTS.iter().zip(&disks).for_each(|(host, disk)| cluster.start_agent(host, disk));
    while cluster.ask(GetAgents {}).await.map_or(0, |all| all.len()) < HOSTS.len() {
        cluster.sleep(SECOND).await;
    }
    disks
}

async fn sequence(cluster: &Cluster, planted: Option<Planted>) -> Result<(), String> {
    let mut rng = StdRng::seed_from_u64(cluster.seed());
    start_agents(cluster).await;
    let mut teams = [
        Team::new(cluster, "shop", &["my_shop", "blog", "my-shop"]),
        Team::new(cluster, "ads", &["blog"]),
    ];
    teams[0].client.planted = planted;
    for team in teams.iter_mut().filter(|_| planted.is_none()) {
        team.client.interruptions = Some(RefCell::new(StdRng::seed_from_u64(rng.random())));
        team.client.waits = true;
    }
    for step in 0..if planted.is_some() { 400 } else { 40 } {
        let team = &mut teams[usize::from(rng.random_bool(0.15))];
        let file = [0, 0, 0, 1, 1, 2][rng.random_range(0..6)] % team.files.len();
        if rng.random_bool(0.6) {
            team.edit(file, &mut rng);
        }
        let victim = match rng.random_range(0..if planted.is_some() { 1 } else { 16 }) {
            1 | 2 => Some(team.client.role.to_owned()),
            3 => cluster.leading_host(),
            4 => HOSTS.into_iter().choose(&mut rng).map(str::to_owned),
            _ => None,
        };
        let delay = Duration::from_millis(rng.random_range(0..1_500));
        let fault = async {
            if let Some(host) = &victim {
                crash(cluster, host, delay).await;
            }
        };
        let file = team.files[file].clone();
        let (done, ()) = tokio::join!(team.command(&file, &mut rng), fault);
        if victim.is_some() {
            cluster.sleep(15 * SECOND).await;
        }
        let checked = if done.is_ok() { team.check().await } else { done };
        checked.map_err(|text| format!("step {step}: {text}\n{}", file.json()))?;
    }
    for team in &mut teams {
        team.check().await?;
    }
    Ok(())
}

#[test]
fn commands_agree_with_the_model_of_docker() {
    for seed in seeds(1) {
        simulate(seed, shape(), async |cluster| {
            sequence(&cluster, None).await.unwrap_or_else(|it| panic!("{it}"))
        });
    }
}

#[test]
fn planted_faults_are_found() {
    for (planted, expected) in [
        (Planted::IgnoresLeftData, "has taken the place"),
        (Planted::AlwaysDeletes, "has vanished"),
        (Planted::MixesVolumes, "Docker has no volume"),
    ] {
        let result = Rc::new(RefCell::new(Ok(())));
        let slot = result.clone();
        simulate(1, Shape { masters: 1, ..shape() }, async move |cluster| {
            let found = sequence(&cluster, Some(planted)).await;
            *slot.borrow_mut() = found;
        });
        let found = result.borrow().clone().expect_err("the fault is not found");
        assert!(found.contains(expected), "{planted:?}: {found}");
    }
}
