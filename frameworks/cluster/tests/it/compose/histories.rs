//! Seeded sequences of the commands that Docker lacks: renames of volumes, rollbacks, `abandon` and `reattach`. A
//! command may be refused. If it is not, all instances start, and each has the volume that it had before, unless the
//! command names another one.

use std::collections::BTreeSet;

use api::claims::NamedVolume;
use services::protocol::{AbandonSlot, ReattachVolume, Restart, RollBack, Scale};
use services::version::Version;

use super::*;

/// A mount of an app: its path, and the name of the volume in the definition.
type Mount = (String, String);
/// IDs of the volumes that an app has found at its mounts.
type Data = BTreeMap<Mount, String>;

#[derive(Debug, Clone)]
enum Command {
    Up(usize, Up),
    Down(usize),
    SetRunning(usize, bool),
    Scale(PathId, u32),
    Restart(PathId),
    RollBack(PathId, Version),
    Rename(String, String),
    Abandon(PathId, u32),
    Reattach(String),
}

/// The data of an app.
#[derive(Debug, Default)]
struct History {
    now: Data,
    versions: BTreeMap<Version, Data>,
}

struct Model {
    team: Team,
    apps: BTreeMap<PathId, History>,
    /// Names that a user has given to volumes, with the IDs of these. A stopped instance may start with them.
    chosen: BTreeSet<(String, String)>,
}

impl Model {
    /// Returns a name that a file contains, or that a volume has had.
    fn choose_name(&self, volumes: &[NamedVolume], rng: &mut StdRng) -> String {
        let in_files = self.team.files.iter().flat_map(|file| {
            file.services.keys().flat_map(|it| [1, 2].map(|instance| file.mounts(it, instance)))
        });
        let former = volumes.iter().flat_map(|it| it.label.former_names.clone());
        let names = in_files.flat_map(BTreeMap::into_values).chain(former);
        let is_free = |name: &String| {
            !name.contains("abandoned") && volumes.iter().all(|it| it.name() != name)
        };
        let other = format!("saved{}", rng.random::<u32>());
        names.filter(is_free).chain([other]).choose(rng).unwrap()
    }

    fn choose(&self, volumes: &[NamedVolume], rng: &mut StdRng) -> Option<Command> {
        let file = usize::from(rng.random_bool(0.25));
        let app = self.apps.keys().choose(rng).cloned();
        let volume = |is_abandoned: bool, rng: &mut StdRng| {
            let all = volumes.iter().filter(|it| it.label.is_abandoned == is_abandoned);
            all.choose(rng).map(|it| it.name().to_owned())
        };
        Some(match rng.random_range(0..24) {
            0 => Command::Down(file),
            1..=4 => Command::SetRunning(file, rng.random_bool(0.5)),
            5 | 6 => Command::Scale(app?, rng.random_range(0..=3)),
            7 => Command::Restart(app?),
            8..=10 => {
                let app = app?;
                let version = *self.apps[&app].versions.keys().rev().take(6).choose(rng)?;
                Command::RollBack(app, version)
            }
            11..=13 => Command::Rename(volume(false, rng)?, self.choose_name(volumes, rng)),
            14..=16 => Command::Abandon(app?, rng.random_range(1..=2)),
            17 | 18 => Command::Reattach(volume(true, rng)?),
            _ => {
                let (new_volumes, remove_orphans) = (rng.random_bool(0.4), rng.random_bool(0.5));
                Command::Up(file, Up { new_volumes, remove_orphans })
            }
        })
    }

    async fn run(&self, command: Command) -> Result<(), String> {
        let (client, files) = (&self.team.client, &self.team.files);
        match command {
            Command::Up(file, up) => {
                let predicted = client.up(&files[file], up, true).await;
                let done = client.up(&files[file], up, false).await;
                assert_eq!(predicted.is_ok(), done.is_ok(), "{predicted:?}, then {done:?}");
                done
            }
            Command::Down(file) => client.down(&files[file], false).await,
            Command::SetRunning(file, runs) => client.set_running(&files[file], runs).await,
            Command::Scale(app, instances) => {
                client.ask(Scale { app, instances, force: true }).await.map(drop)
            }
            Command::Restart(app) => client.ask(Restart { app, force: true }).await.map(drop),
            Command::RollBack(app, version) => {
                client.ask(RollBack { app, version: Some(version), force: true }).await.map(drop)
            }
            Command::Rename(name, new) => {
                client.rename(&name, &new).await;
                Ok(())
            }
            Command::Abandon(app, slot) => client.ask(AbandonSlot { app, slot }).await,
            Command::Reattach(volume) => {
                client.ask(ReattachVolume { volume, to: None, host: None }).await.map(drop)
            }
        }
    }

    /// Returns the version of each app, and the volumes of its running instances.
    async fn observe(&self) -> Result<BTreeMap<PathId, (Version, Data)>, String> {
        let found = self.team.settled().await?;
        let views = self.team.client.ask(List { group: PathId::root() }).await?;
        let mut all = BTreeMap::new();
        for view in views {
            let mut data = Data::new();
            for slot in 1..=view.app.instances {
                let mounts = &found[&format!("{}.{slot}", &view.app.id.as_str()[1..])];
                for mount in view.app.named_mounts(slot) {
                    let id = mounts[&mount.path].1.clone();
                    data.insert((mount.path, mount.name), id);
                }
            }
            all.insert(view.app.id, (view.version, data));
        }
        Ok(all)
    }

    /// Notes what a command that was carried out does to the data of apps.
    fn apply(&mut self, command: &Command, before: &[NamedVolume], after: &[NamedVolume]) {
        match command {
            Command::Up(file, _) => {
                let file = &self.team.files[*file];
                for service in file.services.keys() {
                    let app = format!("/{}/{service}", file.project).parse().unwrap();
                    let now = &mut self.apps.entry(app).or_default().now;
                    let instances = 1..=file.services[service].replicas;
                    for (path, name) in instances.flat_map(|it| file.mounts(service, it)) {
                        let id = after.iter().find(|it| it.name() == name).unwrap().id.clone();
                        // A name identifies one volume, also at the paths that only earlier versions mount.
                        let named = now.iter_mut().filter(|((_, other), _)| *other == name);
                        named.for_each(|(_, earlier)| earlier.clone_from(&id));
                        now.insert((path.to_owned(), name), id);
                    }
                }
            }
            Command::Rename(_, name) => {
                let id = after.iter().find(|it| it.name() == name).unwrap().id.clone();
                self.chosen.insert((name.clone(), id));
            }
            _ => {}
        }
        // A name that `abandon` frees, or that `reattach` gives back, changes in all versions of all apps.
        for old in before {
            let new = after.iter().find(|it| it.id == old.id).expect("no command deletes");
            let (was, is) = (old.label.is_abandoned, new.label.is_abandoned);
            let histories = self.apps.values_mut();
            for data in histories.flat_map(|it| it.versions.values_mut().chain([&mut it.now])) {
                data.retain(|(_, name), id| was || !is || *id != old.id && name != old.name());
                if was && !is {
                    let named = data.iter_mut().filter(|((_, name), _)| name == new.name());
                    named.for_each(|(_, id)| id.clone_from(&new.id));
                }
            }
        }
    }

    /// Compares the running instances with the model. `back`: the app and version of a rollback.
    async fn check(&mut self, back: Option<(&PathId, &Version)>) -> Result<(), String> {
        let observed = self.observe().await?;
        self.apps.retain(|app, _| observed.contains_key(app));
        for (app, (version, data)) in observed {
            let history = self.apps.entry(app.clone()).or_default();
            let earlier = back.filter(|it| *it.0 == app).map(|it| history.versions[it.1].clone());
            for (mount, id) in data {
                let had = [earlier.as_ref(), Some(&history.now)].into_iter().flatten();
                let had = Vec::from_iter(had.filter_map(|it| it.get(&mount)));
                let is_chosen = self.chosen.contains(&(mount.1.clone(), id.clone()));
                if !had.is_empty() && !had.contains(&&id) && !is_chosen {
                    return Err(format!("{app} has {id} at {mount:?}, instead of {had:?}"));
                }
                history.now.insert(mount, id);
            }
            history.versions.entry(version).or_insert_with(|| history.now.clone());
        }
        Ok(())
    }
}

async fn history(cluster: &Cluster) -> Result<(), String> {
    let mut rng = StdRng::seed_from_u64(cluster.seed());
    start_agents(cluster).await;
    let team = Team::new(cluster, "shop", &["shop", "blog"]);
    let mut model = Model { team, apps: BTreeMap::new(), chosen: BTreeSet::new() };
    let mut steps = String::new();
    for _ in 0..80 {
        let before = model.team.client.volumes().await;
        let Some(command) = model.choose(&before, &mut rng) else { continue };
        if let Command::Up(file, _) = command {
            (0..rng.random_range(0..3)).for_each(|_| model.team.edit(file, &mut rng));
            steps += &format!("{:?}\n", model.team.files[file]);
        }
        let done = model.run(command.clone()).await;
        steps += &format!("{command:?}: {done:?}\n");
        let after = model.team.client.volumes().await;
        let back = match (&command, &done) {
            (Command::RollBack(app, version), Ok(())) => Some((app, version)),
            _ => None,
        };
        let names = |all: &[NamedVolume]| Vec::from_iter(all.iter().map(|it| it.name().to_owned()));
        match done {
            Ok(()) => model.apply(&command, &before, &after),
            Err(_) if names(&before) == names(&after) => {}
            Err(_) => return Err(format!("{steps}volumes have changed in spite of the refusal")),
        }
        model.check(back).await.map_err(|text| format!("{steps}{text}"))?;
    }
    Ok(())
}

#[test]
fn services_keep_their_data_through_renames_rollbacks_and_abandonment() {
    for seed in seeds(1) {
        simulate(seed, Shape { masters: 1, ..shape() }, async |cluster| {
            history(&cluster).await.unwrap_or_else(|it| panic!("{it}"))
        });
    }
}
