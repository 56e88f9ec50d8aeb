//! `tepui volumes`: lists, creates, renames, resizes and destroys volumes.

mod named;
pub(super) mod unnamed;

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use api::claims::{NamedVolume, VolumeState};
use api::master::{AgentHoldings, HeldResources};
use client::Operator;
use libproc::env::unix_ms;
use serde::Serialize;
use serde_json::{Value, json};
use services::protocol::Volumes;
use services::scheduler::{AppVolume, Unused};
use small_code::{Collect as _, SortedMap, SortedSet};
use types::{AgentId, Holding, Resource, Role, Scalar, VolumeFiles};

use super::drain::ask_services;
use crate::client::{Client, MasterFlag};
use crate::{flags, format, named_volumes, output, table};

/// Maximum time until schedulers of services know the volumes of all agents. They list them every 5 s.
const LISTED_WITHIN: Duration = Duration::from_secs(10);
/// Interval at which they are asked.
const LOOK: Duration = Duration::from_millis(250);
/// Bytes in a MiB.
const MIB: u64 = 1 << 20;

/// Lists and changes volumes, whose files stay on their machine when a task has ended.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui volumes
  tepui volumes --json | jq '.[] | select(.files == \"missing\") | .hostname'
  tepui volumes data --create --on=n2             # for --volume=data:/data, and `external: true` in Compose files
  tepui volumes data --size=20GB                  # more space from its disk. The files remain
  tepui volumes shop_db --rename=shop_postgres
  tepui volumes data --destroy                    # deletes the volume with all its files

VOLUME is the name, or the id of a volume without one. OWNER is the Compose project, the app of `tepui services`, or the
framework that created the volume. Below the table are the volumes that need a decision, with what you can do.

USED is the size of the files. It says `no files` before the first task has used the volume, and `missing` if the files
are gone or their disk is not mounted: no task can use the volume then. It says `unknown` if the agent has not reported them.
")]
pub(crate) struct Args {
    /// Only volumes with this name or id
    volume: Option<String>,
    /// Only volumes of this role and those below it. With --create, the role of the volume [default: that of your
    /// grant]
    #[arg(long)]
    role: Option<Role>,
    /// Only volumes on this machine
    #[arg(long)]
    host: Option<String>,
    /// Create an empty volume with this name, unless it exists
    #[arg(long, requires = "volume", group = "change")]
    create: bool,
    /// Machine of the new volume [default: the one with the most free memory]
    #[arg(long, value_name = "HOST", requires = "create", conflicts_with = "host")]
    on: Option<String>,
    /// Give a named volume another name. Running tasks keep it
    #[arg(
        long,
        value_name = "NAME",
        requires = "volume",
        group = "change",
        conflicts_with = "size"
    )]
    rename: Option<String>,
    /// Accept the files on this machine as the valid ones, if it has an older copy or others have the same name. Also
    /// takes the id of a volume
    #[arg(
        long = "use",
        value_name = "HOST",
        requires = "volume",
        group = "change",
        conflicts_with = "size"
    )]
    chosen: Option<String>,
    /// Delete the volume and its files for good. The disk space of a volume without a name stays reserved
    #[arg(long, requires = "volume", group = "change", conflicts_with = "size")]
    destroy: bool,
    /// Maximum size of the files. No task may use a volume without a name meanwhile, and its spare space stays reserved
    #[arg(long, requires = "volume", value_parser = flags::megabytes)]
    size: Option<Scalar>,
    /// Print JSON
    #[arg(long, conflicts_with_all = ["change", "size"])]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// A volume for `--json`.
#[derive(Debug, Default, Serialize)]
struct VolumeView {
    id: String,
    /// `None`: the volume has no name. Then it has no project, state and starts either.
    name: Option<String>,
    project: Option<String>,
    /// `ready`, `away`, `removed`, `missing`, `stale` or `duplicate`.
    state: Option<&'static str>,
    /// Number of tasks that have started with the volume.
    starts: Option<u64>,
    /// True if the size follows the files, and does not limit them.
    unlimited: bool,
    /// User whose tasks may mount the named volume, besides root. `None`: all users, or it has no name.
    only_user: Option<String>,
    role: String,
    agent_id: String,
    hostname: String,
    /// Since when the agent is away. `None`: it is connected.
    away_since_ms: Option<u64>,
    size_mib: f64,
    /// Root directory of the disk. `None`: the work directory of the agent.
    disk: Option<String>,
    /// `unused`, `present`, `missing` or `unknown`.
    files: &'static str,
    /// Size of the files. `None`: unknown.
    used_bytes: Option<u64>,
    /// Principal that created the volume.
    principal: Option<String>,
    /// Framework that created the volume. `None`: an operator, or unknown.
    framework: Option<String>,
    framework_id: Option<String>,
    framework_ended: bool,
    /// App that the volume belongs to. `None`: it belongs to no app, or its scheduler is away.
    app: Option<String>,
    /// User who owns the app. `None`: the user of its scheduler, or unknown.
    user: Option<String>,
    /// Why no instance of the app uses the volume: `removed`, `surplus` or `abandoned`. `None`: one does, or will.
    unused: Option<Unused>,
    /// True if the definition of the app no longer has the volume.
    dropped: bool,
    /// True if the instance does not start until a user chooses between this volume and others.
    undecided: bool,
    /// The task that uses the volume.
    task: Option<String>,
    since_ms: Option<u64>,
    used_ms: Option<u64>,
}

/// Prints or changes volumes.
///
/// # Errors
/// Fails if the master does not answer, or refuses.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        client.settled().await?;
        if let Some(name) = args.volume.as_deref().filter(|_| args.create) {
            return named::create(args, name, &client).await.map(|()| ExitCode::SUCCESS);
        }
        let all_named = named_volumes::list(&client).await?.unwrap_or_default();
        let named: Vec<_> = all_named.iter().filter(|it| args.selects_named(it)).cloned().collect();
        let needs_name = args.rename.is_some() || args.chosen.is_some();
        if let Some(change) = args.change().filter(|_| needs_name || !named.is_empty()) {
            return named::change(args, (&named, change), &client)
                .await
                .map(|()| ExitCode::SUCCESS);
        }
        let mut agents = client.holdings().await?;
        let of_named = take_named(&mut agents, &all_named);
        for agent in &mut agents {
            let host = args.host.as_ref();
            let is_elsewhere = host.is_some_and(|host| *host != agent.hostname);
            agent.holdings.retain(|held| {
                let volume = held.holding.volume();
                !is_elsewhere && volume.is_some_and(|volume| args.selects(volume))
            });
        }
        agents.retain(|agent| !agent.holdings.is_empty());
        let apps = match agents.is_empty() && (named.is_empty() || !args.json) {
            true => Apps::default(),
            false => apps(&client).await?,
        };
        if args.destroy || args.size.is_some() {
            let operator = Operator::new(&client).await?;
            let (volume, agent_id) = match args.size {
                Some(size) => resize(&agents, &apps, size, &operator).await?,
                None => destroy(&agents, &apps, &operator).await?,
            };
            await_schedulers(&client, &volume, &agent_id, args.size).await?;
            return Ok(ExitCode::SUCCESS);
        }
        if args.json {
            let all = agents.iter().flat_map(|agent| {
                let held = agent.holdings.iter();
                held.filter_map(|held| VolumeView::of(agent, held, &apps))
            });
            let named = named.iter().map(|volume| VolumeView::of_named(volume, &of_named, &apps));
            output::json(&named.chain(all).collect::<Vec<_>>())?;
        } else {
            let now_ms = unix_ms();
            let rows = named.iter().map(|volume| {
                let since_ms =
                    of_named.get(&key_of(volume)).and_then(|it| it.holdings[0].holding.since_ms);
                named::row(volume, since_ms.map(|at_ms| format::ago(now_ms, at_ms)))
            });
            output::line(&listed(rows.collect(), &agents, &apps, now_ms))?;
            named::notes(&named).iter().for_each(|it| output::note(it));
            left_behind(&agents, &apps).iter().for_each(|it| output::note(it));
        }
        Ok(ExitCode::SUCCESS)
    })
}

/// Agent, role and id of a volume.
type Key = (AgentId, Role, String);

fn key_of(volume: &NamedVolume) -> Key {
    (volume.agent_id.clone(), volume.role.clone(), volume.id.clone())
}

/// Removes the holdings of named volumes, and returns each with its agent.
fn take_named(
    agents: &mut [AgentHoldings],
    named: &[NamedVolume],
) -> SortedMap<Key, AgentHoldings> {
    let keys = named.iter().map(key_of).collect::<SortedSet<_>>();
    let mut taken = SortedMap::new();
    for agent in agents {
        let mut others = Vec::new();
        for held in std::mem::take(&mut agent.holdings) {
            let key = held.holding.volume().and_then(|it| {
                let (role, id) = it.reservation_role().zip(it.persistence_id())?;
                Some((agent.agent_id.clone(), role.clone(), id.to_owned()))
            });
            match key.filter(|key| keys.contains(key)) {
                Some(key) => {
                    drop(taken.insert(key, AgentHoldings { holdings: vec![held], ..agent.clone() }))
                }
                None => others.push(held),
            }
        }
        agent.holdings = others;
    }
    taken
}

/// The volumes of apps, by ID. There are several with one ID if a disk was copied.
#[derive(Default)]
struct Apps(SortedMap<String, Vec<AppVolume>>);

impl Apps {
    fn of(volumes: impl IntoIterator<Item = AppVolume>) -> Apps {
        let mut apps = Apps::default();
        for volume in volumes {
            apps.0.entry(volume.id.clone()).or_default().push(volume);
        }
        apps
    }

    /// Returns all volumes with the ID and the role of a resource. Other roles can have the same ID.
    fn copies(&self, volume: &Resource) -> Vec<&AppVolume> {
        let same = volume.persistence_id().and_then(|id| self.0.get(id));
        let role = volume.reservation_role();
        let has_role = |it: &&AppVolume| it.role.is_none() || it.role.as_ref() == role;
        same.into_iter().flatten().filter(has_role).collect()
    }

    /// Returns the volume on an agent, or else any copy: the agent may have a new ID.
    fn get(&self, volume: &Resource, agent_id: &AgentId) -> Option<&AppVolume> {
        let copies = self.copies(volume);
        let is_there = |it: &&&AppVolume| it.agent_id.as_ref() == Some(agent_id);
        copies.iter().find(is_there).or(copies.first()).copied()
    }
}

/// Asks all schedulers of services for the volumes of their apps.
async fn apps(client: &Client) -> Result<Apps> {
    let volumes = ask_services(client, Volumes {}).await?;
    Ok(Apps::of(volumes.into_iter().flatten()))
}

/// Waits until the scheduler of an app knows the new size of a volume, or that it was destroyed. It refuses definitions
/// that do not fit the volumes that it knows.
async fn await_schedulers(
    client: &Client,
    changed: &Resource,
    agent_id: &AgentId,
    size: Option<Scalar>,
) -> Result<()> {
    let until = Instant::now() + LISTED_WITHIN;
    let is_known = |apps: &Apps| {
        let volume = apps.get(changed, agent_id);
        let volume = volume.filter(|it| it.agent_id.as_ref().is_none_or(|it| it == agent_id));
        volume.is_none_or(|volume| volume.size_mib == size.map(Scalar::units))
    };
    while !is_known(&apps(client).await?) && Instant::now() < until {
        tokio::time::sleep(LOOK).await;
    }
    Ok(())
}

/// Returns a line for each app with volumes that no instance uses, with what can be done with them.
fn left_behind(agents: &[AgentHoldings], apps: &Apps) -> BTreeSet<String> {
    let held = agents.iter().flat_map(|agent| &agent.holdings);
    let copies = held.filter_map(|held| Some(apps.copies(held.holding.volume()?)));
    let volumes = copies.flat_map(|all| {
        let has_copies = all.len() > 1;
        all.into_iter().map(move |volume| (volume, has_copies))
    });
    let unused = volumes.filter_map(|(volume, has_copies)| {
        let AppVolume { id, app, .. } = Some(volume).filter(|it| !it.is_named)?;
        let host = match has_copies {
            true => format!(" --host={}", volume.hostname),
            false => String::new(),
        };
        if volume.dropped {
            return Some(format!(
                "{app} no longer mounts the volume {id}: it gets the data again when {} returns to its definition, and \
                 `tepui volumes {id}{host} --destroy` deletes it",
                volume.name
            ));
        }
        Some(match volume.unused? {
            _ if volume.undecided => volume.choice.clone(),
            Unused::Removed => format!(
                "{app} was removed, and the next app with this ID gets its volumes. `tepui services remove {app} \
                 --delete-volumes` deletes them"
            ),
            Unused::Surplus => format!(
                "{app} has fewer instances than volumes: `tepui services scale {app} NUMBER` adds some, which use the others again"
            ),
            Unused::Abandoned => format!(
                "{app} has abandoned the volume {id}: `tepui services reattach {id}{host}` uses it again, in place of the present one, \
                 and `tepui volumes {id}{host} --destroy` deletes it"
            ),
        })
    });
    unused.collect_set()
}

/// Returns the app or framework that a volume belongs to.
fn owner(agent: &AgentHoldings, held: &HeldResources, apps: &Apps) -> String {
    let volume = held.holding.volume();
    if let Some(volume) = volume.and_then(|it| apps.get(it, &agent.agent_id)) {
        let user = volume.user.as_ref().map(|user| format!(" of {user}"));
        return format!("{}{}", volume.app, user.unwrap_or_default());
    }
    super::reservations::framework(held)
}

impl Args {
    fn selects(&self, volume: &Resource) -> bool {
        let (id, role) = (volume.persistence_id(), volume.reservation_role());
        let is_named = self.volume.as_deref().is_none_or(|named| Some(named) == id);
        let within = |role: &Role| self.role.as_ref().is_none_or(|above| role.is_within(above));
        is_named && role.is_some_and(within)
    }
}

impl VolumeView {
    fn of_named(volume: &NamedVolume, held: &SortedMap<Key, AgentHoldings>, apps: &Apps) -> Self {
        let agent = held.get(&key_of(volume));
        let view = agent.and_then(|agent| VolumeView::of(agent, &agent.holdings[0], apps));
        let files = if volume.state == VolumeState::Missing { "missing" } else { "unknown" };
        VolumeView {
            id: volume.id.clone(),
            name: Some(volume.name().to_owned()),
            project: volume.label.project.clone(),
            state: Some(named::state_name(volume.state)),
            starts: Some(volume.label.starts),
            unlimited: !volume.label.is_limited,
            role: volume.role.to_string(),
            agent_id: volume.agent_id.to_string(),
            hostname: volume.hostname.clone(),
            size_mib: volume.size.as_f64(),
            only_user: volume.label.user.clone(),
            task: volume.tasks.first().map(ToString::to_string),
            ..view.unwrap_or(VolumeView { files, ..VolumeView::default() })
        }
    }

    fn of(agent: &AgentHoldings, held: &HeldResources, apps: &Apps) -> Option<Self> {
        let holding = &held.holding;
        let volume = holding.volume()?;
        let disk = volume.disk.as_ref()?;
        let persistence = disk.persistence.as_ref()?;
        let (files, used_bytes) = match holding.files {
            _ if is_unknown(agent, holding) => ("unknown", None),
            VolumeFiles::Unused => ("unused", None),
            VolumeFiles::Present(bytes) => ("present", bytes),
            VolumeFiles::Missing => ("missing", None),
        };
        let of_app = apps.get(volume, &agent.agent_id);
        Some(VolumeView {
            id: persistence.id.clone(),
            role: volume.reservation_role()?.to_string(),
            agent_id: agent.agent_id.to_string(),
            hostname: agent.hostname.clone(),
            away_since_ms: agent.away_since_ms,
            size_mib: mib_of(volume).thousandths() as f64 / 1_000.0,
            disk: disk.source.as_ref().and_then(|source| source.root.clone()),
            files,
            used_bytes,
            principal: persistence.principal.clone(),
            framework: held.framework.clone(),
            framework_id: holding.framework_id.as_ref().map(ToString::to_string),
            framework_ended: held.framework_ended,
            app: of_app.map(|volume| volume.app.to_string()),
            user: of_app.and_then(|volume| volume.user.clone()),
            unused: of_app.and_then(|volume| volume.unused),
            dropped: of_app.is_some_and(|volume| volume.dropped),
            undecided: of_app.is_some_and(|volume| volume.undecided),
            task: held.tasks.first().map(ToString::to_string),
            since_ms: holding.since_ms,
            used_ms: holding.used_ms,
            ..VolumeView::default()
        })
    }
}

fn mib_of(volume: &Resource) -> Scalar {
    volume.value.as_scalar().unwrap_or_default()
}

/// Formats a size in MiB or GiB.
fn size(mib: Scalar) -> String {
    let thousandths = mib.thousandths();
    match thousandths > 0 && thousandths.is_multiple_of(1_024_000) {
        true => format!("{} GiB", thousandths / 1_024_000),
        false => format!("{mib} MiB"),
    }
}

/// Returns whether a volume may have files although the master knows of none. A new master has no report of agents that
/// are away.
fn is_unknown(agent: &AgentHoldings, holding: &Holding) -> bool {
    agent.away_since_ms.is_some() && holding.files == VolumeFiles::Unused
}

fn used(agent: &AgentHoldings, holding: &Holding) -> String {
    match holding.files {
        _ if is_unknown(agent, holding) => "unknown".to_owned(),
        VolumeFiles::Unused => "no files".to_owned(),
        VolumeFiles::Present(Some(bytes)) => size(Scalar::from_units(bytes.div_ceil(MIB))),
        VolumeFiles::Present(None) => "unknown".to_owned(),
        VolumeFiles::Missing => "missing".to_owned(),
    }
}

/// Formats the table. `named`: the rows of named volumes.
fn listed(named: Vec<Vec<String>>, agents: &[AgentHoldings], apps: &Apps, now_ms: u64) -> String {
    let mut table =
        table::new(&["VOLUME", "ROLE", "OWNER", "HOST", "SIZE", "USED", "TASK", "SINCE"]);
    for row in named {
        table.add_row(row);
    }
    for agent in agents {
        for held in &agent.holdings {
            let Some(volume) = held.holding.volume() else {
                continue;
            };
            let host = match agent.away_since_ms {
                Some(_) => format!("{} (away)", agent.hostname),
                None => agent.hostname.clone(),
            };
            let role = volume.reservation_role().map(Role::to_string);
            let task = held.tasks.first().map(ToString::to_string);
            let since = held.holding.since_ms.map(|at_ms| format::ago(now_ms, at_ms));
            let or_nothing = |text: Option<String>| text.unwrap_or(format::NOTHING.to_owned());
            table.add_row(vec![
                volume.persistence_id().unwrap_or_default().to_owned(),
                or_nothing(role),
                owner(agent, held, apps),
                host,
                size(mib_of(volume)),
                used(agent, &held.holding),
                or_nothing(task),
                or_nothing(since),
            ]);
        }
    }
    table::text(&table)
}

/// Returns what to do before a volume can be changed that a task uses. `size`: its new size. `None`: it is destroyed.
fn next_step(volume: Option<&AppVolume>, before: Scalar, size: Option<Scalar>) -> String {
    let Some(AppVolume { app, .. }) = volume else {
        return "end the task first".to_owned();
    };
    match size.is_some_and(|size| size >= before) {
        true => {
            format!("change its size in the definition of {app}, with `tepui services edit {app}`")
        }
        false => {
            format!("end the instances of {app} first, with `tepui services scale {app} 0`")
        }
    }
}

/// Returns the only selected volume, which no task uses. `size`: its new size. `None`: it is destroyed.
fn only<'a>(
    agents: &'a [AgentHoldings],
    apps: &Apps,
    size: Option<Scalar>,
) -> Result<(&'a AgentHoldings, &'a Resource)> {
    let all = agents.iter().flat_map(|agent| {
        let held = agent.holdings.iter();
        held.filter_map(move |held| Some((agent, held, held.holding.volume()?)))
    });
    let all: Vec<_> = all.collect();
    let [(agent, held, volume)] = all[..] else {
        if all.is_empty() {
            bail!("there is no such volume: see `tepui volumes`");
        }
        let of = |(agent, _, volume): &(&AgentHoldings, &HeldResources, &Resource)| {
            let role = volume.reservation_role().map_or("*", |role| role.as_str());
            format!("--host={} --role={role}", agent.hostname)
        };
        let all: Vec<_> = all.iter().map(of).collect();
        bail!("there are several such volumes: add one of these\n  {}", all.join("\n  "));
    };
    if let Some(task) = held.tasks.first() {
        let id = volume.persistence_id().unwrap_or_default();
        let step = next_step(apps.get(volume, &agent.agent_id), mib_of(volume), size);
        bail!("the volume {id} on {} is in use by {task}: {step}", agent.hostname);
    }
    Ok((agent, volume))
}

/// Destroys the selected volume after a confirmation, and returns it with its agent.
async fn destroy(
    agents: &[AgentHoldings],
    apps: &Apps,
    operator: &Operator,
) -> Result<(Resource, AgentId)> {
    let (agent, volume) = only(agents, apps, None)?;
    let (id, host) = (volume.persistence_id().unwrap_or_default(), &agent.hostname);
    let question = format!("This deletes the volume {id} on {host} and its files for good.");
    if !output::confirm(&question)? {
        bail!("nothing was changed");
    }
    let call = json!({
        "agent_id": {"value": agent.agent_id.as_str()},
        "volumes": [described(volume)],
    });
    operator.call("DESTROY_VOLUMES", call).await?;
    output::line(&format!("destroyed the volume {id} on {host}"))?;
    Ok((volume.clone(), agent.agent_id.clone()))
}

/// Changes the size of the selected volume, and returns it with its agent.
async fn resize(
    agents: &[AgentHoldings],
    apps: &Apps,
    new: Scalar,
    operator: &Operator,
) -> Result<(Resource, AgentId)> {
    let (agent, volume) = only(agents, apps, Some(new))?;
    let (id, before) = (volume.persistence_id().unwrap_or_default(), mib_of(volume));
    let agent_id = json!({"value": agent.agent_id.as_str()});
    if new > before {
        // The master reserves the space that is missing.
        let addition = described(&volume.space(new - before));
        let call = json!({"agent_id": agent_id, "volume": described(volume), "addition": addition});
        operator.call("GROW_VOLUME", call).await?;
    } else if new < before {
        let subtract = json!({"value": (before - new).as_f64()});
        let call = json!({"agent_id": agent_id, "volume": described(volume), "subtract": subtract});
        operator.call("SHRINK_VOLUME", call).await?;
    }
    let (new, host) = (size(new), &agent.hostname);
    output::line(&format!("the volume {id} on {host} has {new}"))?;
    Ok((volume.clone(), agent.agent_id.clone()))
}

/// Returns a resource in the format of the API.
fn described(resource: &Resource) -> Value {
    json!(mesos_api::Resource::from(resource))
}

#[cfg(test)]
mod tests {
    use types::{Reservation, Resources, TaskId};

    use super::*;

    #[test]
    fn volumes_are_listed_with_the_size_of_their_files() {
        let reservation = Reservation::dynamic(Role::new("shop/db").unwrap(), None);
        let volume = Resource::persistent_volume("data", 10_240, "data", reservation).unwrap();
        let total = Resources::try_from(vec![volume]).unwrap();
        let held = |files, tasks: &[&str]| HeldResources {
            holding: Holding { files, ..Holding::update(&[], &total, None, Some(1_000)).remove(0) },
            framework: None,
            framework_ended: false,
            tasks: tasks.iter().map(|id| TaskId::new(*id).unwrap()).collect(),
        };
        let agent = AgentHoldings {
            agent_id: "a".parse().unwrap(),
            hostname: "n2".to_owned(),
            away_since_ms: None,
            holdings: vec![
                held(VolumeFiles::Present(Some(214 * MIB)), &["db.1"]),
                held(VolumeFiles::Missing, &[]),
            ],
        };
        let apps = |unused: Option<Unused>| {
            let volume = json!({"id": "data", "app": "/shop", "user": "ann", "unused": unused});
            Apps::of([serde_json::from_value::<AppVolume>(volume).unwrap()])
        };
        let table = listed(Vec::new(), std::slice::from_ref(&agent), &apps(None), 121_000);
        let rows: Vec<String> = table
            .lines()
            .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
            .collect();
        assert_eq!(rows[1], "data shop/db /shop of ann n2 10 GiB 214 MiB db.1 2m ago");
        assert_eq!(rows[2], "data shop/db /shop of ann n2 10 GiB missing - 2m ago");
        let view = serde_json::to_value(VolumeView::of(
            &agent,
            &agent.holdings[0],
            &apps(Some(Unused::Removed)),
        ))
        .unwrap();
        assert_eq!(
            (&view["files"], &view["size_mib"], &view["unused"]),
            (&json!("present"), &json!(10240.0), &json!("removed"))
        );
        let notes = |unused| left_behind(std::slice::from_ref(&agent), &apps(unused));
        assert_eq!(notes(None).len(), 0);
        let removed = notes(Some(Unused::Removed));
        assert!(removed.len() == 1 && removed.first().unwrap().starts_with("/shop was removed"));
        let of_role = |app, role| {
            let volume =
                json!({"id": "data", "app": app, "role": role, "name": "files", "dropped": true});
            serde_json::from_value::<AppVolume>(volume).unwrap()
        };
        let two = Apps::of([of_role("/blog", "blog"), of_role("/shop", "shop/db")]);
        assert_eq!(owner(&agent, &agent.holdings[0], &two), "/shop");
        let dropped = Vec::from_iter(left_behind(std::slice::from_ref(&agent), &two));
        assert!(dropped.len() == 1 && dropped[0].starts_with("/shop no longer mounts"));
        let (apps, [small, large]) = (apps(None), [1, 2].map(Scalar::from_units));
        let step =
            |id: &str, before, size| next_step(apps.0.get(id).map(|it| &it[0]), before, size);
        assert!(step("data", small, Some(large)).contains("services edit /shop"));
        assert!(step("data", large, Some(small)).contains("services scale /shop 0"));
        assert!(step("data", large, None).contains("services scale /shop 0"));
        assert_eq!(step("other", small, Some(large)), "end the task first");
        let away = AgentHoldings { away_since_ms: Some(1), ..agent.clone() };
        let shown = |agent, files| used(agent, &held(files, &[]).holding);
        assert_eq!(shown(&agent, VolumeFiles::Unused), "no files");
        assert_eq!(shown(&away, VolumeFiles::Unused), "unknown");
        assert_eq!(shown(&agent, VolumeFiles::Present(Some(0))), "0 MiB");
    }
}
