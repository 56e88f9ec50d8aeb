//! `tepui actors deploy`: starts the store and the hosts of a program, or upgrades its hosts.

use std::net::SocketAddrV4;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::time::Duration;

use actors::deployment::{
    self, Build, Deployment, HOSTS, HostOptions, Invalid, RESTORE_LABEL, STORE, StoreShape,
};
use actors::durable::hosting::STORE_VARIABLE;
use actors::member::{Access, Protection};
use anyhow::{Context as _, Result, anyhow, bail, ensure};
use api::master::AgentSummary;
use api::secrets::SecretName;
use archives::Shown;
use deploy::uploading;
use entities::{Condition, ReplicaOptions};
use libproc::env::Instant;
use local::temporary;
use sdk::executable::Executable;
use sdk::placement::Constraint;
use sdk::programs::{self, Opened};
use sdk::uploads::{Content, UploadError, UploadRefusal, Uploads};
use serde_json::Value;
use services::app::{App, read_app};
use services::definition::definition;
use services::path::PathId;
use services::protocol::{Apply, Foresee, Peers, Remove, Show};
use services::scheduler::Impossibles;
use services::view::AppView;
use state_postgres::{Database, PASSWORD_FILE_VARIABLE, PASSWORD_VARIABLE};
use types::Scalar;

use super::backup::Backup;
use super::database::StoreFlag;
use super::deployed::{Apps, Cluster, Member, counted};
use super::left::EarlierVolumes;
use super::room::{self, Part};
use super::{backup, gateway, remove};
use crate::commands::daemon;
use crate::commands::services::{ServicesFlag, closed, url};
use crate::variables::EnvFlags;
use crate::{exit, flags, output};

/// Maximum time to wait until a machine listens on the published port.
const LISTEN: Duration = Duration::from_secs(20);
/// Interval at which the port is checked.
const LOOK: Duration = Duration::from_millis(100);
/// Maximum time to wait for the hosts of a failed first version to end.
const ENDING: Duration = Duration::from_secs(60);

/// Runs the entities of a program on the cluster, or upgrades them one host after the other.
///
/// Waits until the new version answers. If it fails three times or finds no room, the previous version continues.
/// Options that you leave out keep their deployed values.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors deploy target/release/bank -p 8000         # with JSON at port 8000 of every machine
  tepui actors deploy target/release/bank                 # an upgrade, which keeps the port
  tepui actors deploy target/release/bank --replicas=1    # on a cluster with one machine
  tepui actors deploy target/release/bank --restore=bank.backup
  tepui actors deploy target/release/bank --store=postgres://bank@db/shop --store-password=db
")]
pub(super) struct Args {
    /// Executable of the program
    #[arg(value_name = "PATH")]
    path: PathBuf,
    /// Name in Program::new [default: the name of the file]
    #[arg(long)]
    name: Option<String>,
    /// Port on which all machines serve the entities over HTTP. 127.0.0.1:PORT is only for programs on these machines
    #[arg(long, short, value_name = "[IP:]PORT", value_parser = published)]
    publish: Option<String>,
    /// Number of hosts [default: 3]
    #[arg(long, short = 'n', value_name = "COUNT", alias = "instances")]
    hosts: Option<NonZero<u32>>,
    /// CPUs for each host [default: 0.25]
    #[arg(long, value_parser = flags::cpus)]
    cpus: Option<Scalar>,
    /// Memory for each host, in MB or with a unit, such as 2GB [default: 256]
    #[arg(long, alias = "memory", value_parser = flags::megabytes)]
    mem: Option<Scalar>,
    #[command(flatten)]
    env: EnvFlags,
    /// Secret for the hosts, made by `tepui secrets set`: VARIABLE=NAME, or PATH=NAME for a file. Repeatable
    #[arg(long = "secret", value_name = "VARIABLE|PATH=NAME", value_parser = flags::secret)]
    secrets: Vec<(String, SecretName)>,
    /// Rule for the agents of hosts, such as rack:IS:r1. Replaces the deployed rules. Repeatable
    #[arg(long = "constraint", value_name = "FIELD:OPERATOR[:VALUE]", value_parser = flags::value::<Constraint>)]
    constraints: Vec<Constraint>,
    /// Drop the deployed options of the hosts, such as their variables. Keeps their port
    #[arg(long)]
    reset: bool,
    /// Start this version even if it cannot read the stored entities, or finds fewer volumes than --replicas
    #[arg(long)]
    force: bool,
    /// Operating system user to run as. Cannot change later [default: you, or with an access token the user of your
    /// grant]
    #[arg(long, value_name = "USER")]
    run_as: Option<String>,
    /// Number of copies of the store, each on another machine: 1, 3 or 5. Cannot change later [default: 3]
    #[arg(long, value_name = "COUNT", help_heading = "Store")]
    replicas: Option<u32>,
    /// Limit on the stored data, up to 4GB. Each replica gets 3 times as much memory, and 5 times as much disk space
    /// [default: 256MB]
    #[arg(long, value_name = "SIZE", value_parser = store_size, help_heading = "Store")]
    store_size: Option<u64>,
    /// Rule for the agents of replicas. Repeatable
    #[arg(long = "store-constraint", value_name = "FIELD:OPERATOR[:VALUE]", value_parser = flags::value::<Constraint>,
          help_heading = "Store")]
    store_constraints: Vec<Constraint>,
    /// Backup to load into the new store before hosts start
    #[arg(long, value_name = "FILE", help_heading = "Store")]
    restore: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Store")]
    store: StoreFlag,
    /// Secret with the password of --store for the hosts, made by `tepui secrets set`
    #[arg(long, value_name = "NAME", value_parser = flags::value::<SecretName>, help_heading = "Store")]
    store_password: Option<SecretName>,
    #[command(flatten, next_help_heading = None)]
    services: ServicesFlag,
}

fn published(text: &str) -> Result<String, String> {
    let is_local = |it: &SocketAddrV4| it.ip().is_loopback() || it.ip().is_unspecified();
    let address = text.parse().ok().filter(is_local);
    match address.map(|it| it.port()).or(text.parse().ok()) {
        Some(1..) => Ok(text.to_owned()),
        Some(0) | None => {
            Err("expected a port, such as 8000 or 127.0.0.1:8000. Hosts get ports of their own"
                .to_owned())
        }
    }
}

/// Parses a size in bytes. A number without a unit means MB.
fn store_size(text: &str) -> Result<u64, String> {
    flags::bytes(text)
        .or_else(|_| Ok((flags::megabytes(text)?.as_f64() * f64::from(1 << 20)) as u64))
}

/// A deployment whose options have been checked against the existing apps.
struct Deploying<'a> {
    args: &'a Args,
    cluster: &'a Cluster,
    /// The apps before the change.
    before: &'a Apps,
    agents: &'a [AgentSummary],
    shape: StoreShape,
    /// URL of the database. `None`: the store has replicas.
    database: Option<String>,
    backup: Option<Backup>,
    /// The connection to the store. `None`: there has been none yet.
    member: Option<Member>,
    stage: Stage,
    /// True if a later command has replaced a change of this one.
    is_superseded: bool,
}

/// The last step that a deployment has begun.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// No app has been changed.
    Upload,
    /// The replicas start, or the backup is loaded.
    Store,
    Hosts,
}

impl Stage {
    /// Tells the user what an interrupted command leaves behind. `restores`: it has a backup.
    fn interrupted(self, name: &str, group: &PathId, restores: bool) -> String {
        let left = match (self, restores) {
            (Stage::Upload, _) => return format!("interrupted: {name} was not changed"),
            (Stage::Store, true) => "the backup may not be loaded yet. Repeat this command",
            (Stage::Store, false) => "this version is not deployed yet. Repeat this command",
            (Stage::Hosts, true) => "the backup is loaded. Repeat this command without --restore",
            (Stage::Hosts, false) => {
                return format!(
                    "interrupted: the scheduler continues to start this version of {name}, and does not undo that if it fails. \
                     See `tepui actors list`, or run `tepui services rollback {group}/{HOSTS}`"
                );
            }
        };
        format!("interrupted: {left}, or end {name} with `tepui actors remove {name}`")
    }
}

pub(super) async fn run(args: &Args) -> Result<()> {
    let name = name_of(args)?;
    let executable = read_executable(&args.path)?;
    let backup = args.restore.as_deref().map(|file| backup::read(file, &name)).transpose()?;
    let cluster = Cluster::connect(&args.services).await?;
    if let Some(role) =
        crate::schedulers::SchedulerFlag::role(&args.services).filter(|role| **role != cluster.role)
    {
        bail!(
            "the scheduler of services has the role {}, not {role}: name another one with --services, or start one with `tepui \
             services start --role={role}`",
            cluster.role
        );
    }
    cluster.master.settled().await?;
    let before = cluster.apps(&name).await?;
    let database = database_of(args, &before)?;
    // Schedulers that do not know this request do not set `TEPUI_PEERS` either.
    let group = before.group.clone();
    cluster.services.ask(Peers { group }).await?;
    let agents = cluster.master.agents().await?;
    if let Some(unfit) = executable.check(&name, &agents).map_err(|unfit| anyhow!("{unfit}"))? {
        output::note(&format!("warning: {unfit}"));
    }
    let earlier = EarlierVolumes::new(&agents, &cluster.master.holdings().await?);
    let continued = before.shape_to_continue(args.replicas, args.force)?;
    let shape = StoreShape::new(continued, args.replicas, args.store_size);
    let shape = shape.map_err(|invalid| with_way_out(&invalid, &before))?;
    let opened = open_key(&cluster, &before, args.run_as.as_deref()).await?;
    let mut deploying = Deploying {
        args,
        cluster: &cluster,
        before: &before,
        agents: &agents,
        shape,
        database,
        backup,
        member: None,
        stage: Stage::Upload,
        is_superseded: false,
    };
    let mut signals = daemon::signals()?;
    let work = async {
        let result = Box::pin(deploying.deploy(&executable, &opened)).await;
        if result.is_err() && before.is_empty() {
            // The next attempt can then have another name, number of replicas, size or user.
            Box::pin(deploying.discard(&earlier)).await.or_else(output::note_error)?;
        }
        result
    };
    let ended = tokio::select! {
        result = work => Ok(result),
        signal = signals.next() => Err(signal),
    };
    let result = ended.unwrap_or_else(|signal| {
        let (stage, restores) = (deploying.stage, args.restore.is_some());
        let text = stage.interrupted(&name, &before.group, restores);
        Err(exit::error(exit::SIGNAL + signal.number(), text))
    });
    match deploying.member {
        Some(member) => member.leave(result).await,
        None => result,
    }
}

/// Returns the URL of the database that the hosts get. `None`: the store has replicas.
fn database_of(args: &Args, before: &Apps) -> Result<Option<String>> {
    let (name, deployed) = (&before.name, before.database());
    if args.env.all()?.get(STORE_VARIABLE).is_some_and(|url| url.starts_with("postgres")) {
        bail!("deployed hosts do not read {STORE_VARIABLE}: name the database with --store");
    }
    let Some(url) = args.store.url().or(deployed.as_deref()) else {
        ensure!(args.store_password.is_none(), "--store-password needs --store=postgres://…");
        return Ok(None);
    };
    ensure!(
        !Database::new(url, name)?.has_password_in_url(),
        "everyone who may see the program would see the password in the URL: store it with `tepui secrets set NAME`, and pass \
         --store-password=NAME"
    );
    ensure!(
        before.store.is_none() && before.volumes.is_empty(),
        "{name} has its data in replicas. To move it to PostgreSQL, run `tepui actors` with `scale {name} 0`, `backup`, `init`, \
         `restore --store=URL` and `remove --delete-data`. Otherwise leave out --store and {STORE_VARIABLE}"
    );
    ensure!(
        args.restore.is_none(),
        "load the backup with `tepui actors restore {name} FILE --store=URL`, and then deploy"
    );
    ensure!(
        args.replicas.is_none() && args.store_size.is_none() && args.store_constraints.is_empty(),
        "a program with PostgreSQL has no replicas: leave out --replicas, --store-size and --store-constraint"
    );
    if let Some(deployed) = deployed.as_deref().filter(|deployed| *deployed != url && !args.force) {
        bail!(
            "{name} uses --store='{deployed}', and old and new hosts run side by side: add --force if the new URL leads to the \
             same data, or run `tepui actors remove {name}` first"
        );
    }
    Ok(Some(url.to_owned()))
}

fn name_of(args: &Args) -> Result<String> {
    if args.path.is_dir() {
        bail!(
            "{} is a directory: run `cargo build --release`, and deploy the executable, such as target/release/NAME",
            Shown(&args.path)
        );
    }
    if let Some(name) = &args.name {
        deployment::group(name)?;
        return Ok(name.clone());
    }
    let name = args.path.file_name().unwrap_or_default().to_string_lossy();
    deployment::group(&name).map_err(|error| {
        anyhow!("{error}. Pass the name in App::new or Program::new with --name")
    })?;
    Ok(name.into_owned())
}

fn read_executable(path: &Path) -> Result<Executable> {
    let shown = Shown(path);
    ensure!(
        path.try_exists().unwrap_or(true),
        "{shown} does not exist: name the file that `cargo build --release` creates, such as target/release/NAME"
    );
    let executable = Executable::open(path).map_err(|why| anyhow!("{shown}: {why}"))?;
    if executable.uses_origin {
        bail!(
            "{shown} loads libraries from its own directory ($ORIGIN), but only the executable is sent: link them statically"
        );
    }
    if is_foreign(path) {
        output::note(&format!(
            "warning: {shown} does not seem to be a program with entities, so its hosts will fail. \
             `tepui services run` keeps other programs running"
        ));
    }
    Ok(executable)
}

/// Returns whether an executable lacks the names of the variables that hosts read. Large files are not searched.
fn is_foreign(path: &Path) -> bool {
    const BYTES_MAX: u64 = 16 << 20;
    let lacks_names = |bytes: Vec<u8>| !String::from_utf8_lossy(&bytes).contains("TEPUI_");
    path.metadata().is_ok_and(|found| found.len() <= BYTES_MAX)
        && std::fs::read(path).is_ok_and(lacks_names)
}

fn with_way_out(invalid: &Invalid, apps: &Apps) -> anyhow::Error {
    let name = &apps.name;
    match invalid {
        Invalid::Smaller(_) if apps.is_unlabelled() => anyhow!("{invalid}: leave the option out"),
        Invalid::OtherReplicas(_) | Invalid::Smaller(_) => anyhow!(
            "{invalid}: leave the option out, or move the data to a new store with `tepui actors backup {name} FILE`, \
             `tepui actors remove {name} --delete-data`, and this command with --restore=FILE"
        ),
        other => anyhow!(other.clone()),
    }
}

/// Explains what takes the room for uploads, if that is the cause of an error.
fn not_uploaded(error: UploadError, apps: &Apps) -> anyhow::Error {
    match error {
        UploadError::Refused(UploadRefusal::Full { .. }) if apps.hosts.is_some() => anyhow!(
            "{1}.\nThe last three versions of {0} are kept for rollbacks, so an upgrade needs room for four. `strip` makes an \
             executable smaller. `tepui actors remove {0} --keep-data` stops the program and lets you remove its versions: then \
             deploy it with all options of its hosts",
            apps.name,
            uploading::explained(error)
        ),
        error => uploading::explained(error),
    }
}

/// Returns the key of a program, and creates one for a new program. Fails if it has another user than `run_as`.
async fn open_key(cluster: &Cluster, apps: &Apps, run_as: Option<&str>) -> Result<Opened> {
    let name = &apps.name;
    let user = match (cluster.key(name).await?, run_as) {
        (Some(opened), None) => return Ok(opened),
        (None, _) if apps.store.is_some() || apps.hosts.is_some() => return Err(apps.lost_key()),
        (_, Some(user)) => Some(user.to_owned()),
        (None, None) => match apps.volumes.iter().find_map(|it| it.user.clone()) {
            Some(owner) => Some(owner),
            None => cluster.master.submitter(),
        },
    };
    let master = cluster.master.sdk();
    let created = programs::create(&master, &cluster.role, name, user.as_deref()).await;
    created.map_err(|error| cluster.key_error(name, error))
}

fn typed(app: &Value) -> Result<App> {
    Ok(read_app(app.clone(), &PathId::root())?)
}

impl Deploying<'_> {
    async fn deploy(&mut self, executable: &Executable, opened: &Opened) -> Result<()> {
        let (cluster, before, path) = (self.cluster, self.before, &self.args.path);
        let protection = self.protection()?;
        let deployment = Deployment::new(&before.name, &opened.user, protection)?
            .with_database(self.database.clone());
        let content =
            Content::of_file(path).with_context(|| format!("could not read {}", Shown(path)))?;
        let content = content.named(&before.name);
        let mut build = Build::default();
        (build.uri, build.constraints) = (content.uri(), executable.constraints());
        let store = self.store_app(&deployment)?;
        let hosts = self.hosts_app(&deployment, &build, before.hosts.as_ref())?;
        if let Some(store) = &store {
            let foreseen = self.foresee(Part::Replica, store).await;
            let takeover = before.takeover(&Shown(path).to_string(), &cluster.role, &opened.user);
            foreseen.map_err(|error| match takeover {
                Some(commands) => anyhow!("{error:#}.\n{commands}"),
                None => error,
            })?;
        }
        self.foresee(Part::Host, &hosts).await?;
        uploading::send(&Uploads::new(&cluster.master.sdk()), &cluster.role, &content)
            .await
            .map_err(|error| not_uploaded(error, before))?;

        if let Some(store) = &store {
            self.stage = Stage::Store;
            self.apply(Part::Replica, store, before.store.is_some()).await?;
        }
        let access = Access::new(&opened.key, protection);
        if self.database.is_none() {
            self.member = Some(cluster.join(before, &access).await?);
            if self.backup.is_some() {
                self.stage = Stage::Store;
            }
            self.prepare_store().await?;
        } else if [PASSWORD_VARIABLE, PASSWORD_FILE_VARIABLE]
            .iter()
            .any(|it| std::env::var_os(it).is_some())
        {
            // Only to follow the check of the stored entities. The hosts report their own problems with the database.
            self.member = self.args.store.open(&before.name).await.unwrap_or_else(|error| {
                output::note(&format!(
                    "warning: the progress of the new hosts is not shown: {error}"
                ));
                None
            });
        }
        // Another command may have deployed the hosts meanwhile, with options that must be kept.
        let deployed = cluster.apps(&before.name).await?.hosts;
        let hosts = self.hosts_app(&deployment, &build, deployed.as_ref())?;
        self.stage = Stage::Hosts;
        let hosts = self.apply(Part::Host, &hosts, deployed.is_some()).await?;
        gateway::check_all(&hosts, &access).await?;
        self.report(hosts).await
    }

    /// Returns the protection of the cluster, or that of the running tasks, which can only change for all at once.
    fn protection(&self) -> Result<Protection> {
        let master = &self.cluster.master;
        let of_cluster = match Protection::of(master.security()) {
            Protection::None if master.has_credentials() => Protection::Secret,
            protection => protection,
        };
        let deployed = self.before.protection().unwrap_or(of_cluster);
        let lacks = match (deployed, of_cluster) {
            (Protection::None, Protection::Secret | Protection::Tls) => {
                "serves HTTP without a token"
            }
            (Protection::Secret, Protection::Tls) => "does not use TLS",
            _ => return Ok(deployed),
        };
        let name = &self.before.name;
        output::note(&format!(
            "warning: {name} {lacks}, because the cluster was not secured in this way at its first deployment: run `tepui actors \
             remove {name} --keep-data`, and deploy it again"
        ));
        Ok(deployed)
    }

    /// Returns the app of the store. `None`: it has all replicas, and the user has not changed it.
    fn store_app(&self, deployment: &Deployment) -> Result<Option<Value>> {
        let (before, constraints) = (self.before, &self.args.store_constraints);
        let deployed = before.store.as_ref();
        if self.database.is_some() {
            return Ok(None);
        }
        // A first deployment may have been interrupted while the replicas started.
        let is_starting =
            before.hosts.is_none() && deployed.is_some_and(|it| it.deployment.is_some());
        let is_for_backup =
            before.is_for_backup() || self.backup.is_some() && before.hosts.is_none();
        if deployed.is_some_and(|it| it.app.instances == self.shape.replicas)
            && before.is_for_backup() == is_for_backup
            && before.shape() == Some(self.shape)
            && constraints.is_empty()
            && !is_starting
        {
            return Ok(None);
        }
        let mut app =
            deployment.store(deployed.map(|it| definition(&it.app)), self.shape, constraints);
        if is_for_backup {
            app["labels"][RESTORE_LABEL] = "".into();
        }
        let (machines, replicas) =
            (room::machines(&typed(&app)?, self.agents), self.shape.replicas);
        if before.volumes.is_empty() && machines < replicas as usize {
            match machines {
                0 => bail!(
                    "no active agent can run the store: see `tepui agents`, and check --store-constraint"
                ),
                _ => bail!(
                    "the {replicas} replicas of the store need a machine each, and the cluster has {machines} for them: add \
                     agents, or use --replicas=1, with which the loss of that machine loses the data"
                ),
            }
        }
        let mut addresses = self.agents.iter().map(|it| it.pid.upid().address());
        if deployed.is_none() && addresses.any(temporary::is_marked) {
            output::note(
                "warning: the store is deleted when this temporary cluster ends: start `tepui up` with --work-dir to keep it",
            );
        }
        Ok(Some(app))
    }

    fn hosts_app(
        &self,
        deployment: &Deployment,
        build: &Build,
        deployed: Option<&AppView>,
    ) -> Result<Value> {
        let args = self.args;
        let mut options = HostOptions::default();
        options.hosts = args.hosts.map(NonZero::get);
        options.cpus = args.cpus.map(Scalar::as_f64);
        options.mem_mib = args.mem.map(Scalar::as_f64);
        options.publish.clone_from(&args.publish);
        options.env = args.env.all()?;
        let secrets = args.secrets.iter();
        options.secrets = secrets.map(|(place, name)| (place.clone(), name.to_string())).collect();
        options.secrets.extend(
            args.store_password.iter().map(|name| (PASSWORD_VARIABLE.to_owned(), name.to_string())),
        );
        options.constraints.clone_from(&args.constraints);
        options.force = args.force;
        options.reset = args.reset;
        options.store_size =
            self.database.as_ref().map_or(self.shape.size, |_| ReplicaOptions::SIZE_MAX);
        let mut app = deployment.hosts(deployed.map(|it| definition(&it.app)), build, &options)?;
        if room::machines(&typed(&app)?, self.agents) > 1 {
            deployment::spread(&mut app);
        }
        Ok(app)
    }

    /// Fails if the scheduler would refuse an app.
    async fn foresee(&self, part: Part, app: &Value) -> Result<()> {
        let foresee = |impossible| Foresee { json: app.to_string(), force: true, impossible };
        let services = &self.cluster.services;
        services.ask(foresee(Impossibles::Wait)).await?;
        let Err(impossible) = services.ask(foresee(Impossibles::Refused)).await else {
            return Ok(());
        };
        match room::advice(part, &typed(app)?, &self.cluster.role, self.agents, &[]) {
            Some(advice) => bail!("{impossible}\n{advice}. Nothing was changed."),
            None => Err(impossible.into()),
        }
    }

    /// Changes an app, and waits until it is ready. Undoes the change if that fails. `existed`: the app has an earlier
    /// definition.
    async fn apply(&mut self, part: Part, app: &Value, existed: bool) -> Result<AppView> {
        let (cluster, definition) = (self.cluster, typed(app)?);
        let apply = Apply {
            json: app.to_string(),
            force: true, // the last `deploy` counts
            impossible: Impossibles::Wait,
        };
        let change = cluster.services.ask(apply).await?;
        let store = self.member.as_ref().map(|member| &member.store);
        let failed = match cluster.follow(part, &definition, change, store).await? {
            Ok(view) => return Ok(view),
            Err(failed) => failed,
        };
        let (text, id) = (&failed.text, definition.id);
        self.is_superseded = failed.is_superseded;
        if failed.is_superseded || !existed && part == Part::Replica {
            bail!("{text}");
        }
        let not_undone = || format!("{text} The change could not be undone");
        if !existed {
            let (path, force, volumes) = (id, true, None);
            let removed = cluster.services.ask(Remove { path, force, volumes }).await;
            cluster.await_end(removed.with_context(not_undone)?, ENDING).await?;
            bail!("{text} No version is deployed.");
        }
        let view = cluster.roll_back(&failed).await.with_context(not_undone)?;
        match (part, view.ready()) {
            (Part::Host, 0) => bail!("{text} No host is ready: see `tepui services show {id}`."),
            (Part::Host, _) => bail!("{text} The previous version still serves."),
            (Part::Replica, _) => bail!("{text} The store has its previous settings."),
        }
    }

    /// Makes a new store serve, empty or with the backup. Fails if an existing one does not serve.
    async fn prepare_store(&self) -> Result<()> {
        let member = self.member.as_ref().context("the store is not connected")?;
        match (member.condition().await, &self.backup) {
            (Condition::Blank | Condition::Serving(_), Some(backup)) => {
                backup::load(member, Some(self.before), backup).await
            }
            (Condition::Serving(_), None) => Ok(()),
            // With hosts, the store has had data: a person has to decide.
            (Condition::Blank, None) if self.before.hosts.is_none() => {
                let name = &self.before.name;
                // Another command may have begun to restore it meanwhile.
                if self.cluster.apps(name).await?.is_for_backup() {
                    bail!(
                        "the store of {name} waits for a backup, because a `deploy` with --restore has not finished: add \
                         --restore=FILE, or run `tepui actors restore {name} --empty` first to begin without entities"
                    );
                }
                Ok(member.store.create().await?)
            }
            (other, _) => Err(member.not_serving(&other)),
        }
    }

    /// Waits for the published port, and prints that the program is ready.
    async fn report(&self, mut hosts: AppView) -> Result<()> {
        let (name, services) = (&self.before.name, &self.cluster.services);
        let is_published = hosts
            .app
            .service()
            .is_some_and(|it| it.ports.iter().any(|port| port.published.is_some()));
        let since = Instant::now();
        while is_published && url(&hosts).is_none() {
            if since.elapsed() > LISTEN {
                let why = closed(hosts.published.iter());
                let why = why.unwrap_or_else(|| "no machine listens on its port".to_owned());
                bail!("the hosts of {name} are running, but {why}. Choose another port with -p");
            }
            tokio::time::sleep(LOOK).await;
            let app = self.before.id(HOSTS)?;
            hosts = services.ask_patiently(Show { app }).await?;
        }
        let store = match self.database {
            Some(_) => None,
            None => Some(services.ask_patiently(Show { app: self.before.id(STORE)? }).await?),
        };
        let parts = [counted(Some(&hosts), "host"), super::listed::stored_in(store.as_ref())];
        let parts: Vec<String> = parts.into_iter().chain(url(&hosts)).collect();
        output::line(&format!("{name} is ready: {}", parts.join(", ")))?;
        let page = super::listed::page(&self.cluster.master, &self.cluster.role, name);
        output::note(&format!("its page is {page}"));
        Ok(())
    }

    /// Removes what a failed first deployment has created, unless it has hosts or stored entities. Never deletes
    /// volumes that may have existed before: the scheduler can learn of them late.
    async fn discard(&mut self, earlier: &EarlierVolumes) -> Result<()> {
        let name = &self.before.name;
        let apps = self.cluster.apps(name).await?;
        let is_of_another_command = self.is_superseded
            || apps.store.is_some() && self.stage == Stage::Upload
            || apps.is_for_backup() && self.backup.is_none();
        if apps.hosts.is_some() || is_of_another_command {
            return Ok(());
        }
        if apps.volumes.iter().any(|it| earlier.may_include(it)) {
            output::note(&format!(
                "tepui: the volumes of {name} are kept, because they may have earlier data: see `tepui volumes`"
            ));
            return remove::remove(self.cluster, &apps, remove::Data::Kept).await;
        }
        let is_empty = match self.member.take_if(|member| member.database.is_none()) {
            None => true,
            Some(member) => {
                let store = &member.store;
                let is_empty = store.condition().await == Condition::Blank
                    || store.kinds().await.is_ok_and(|kinds| kinds.is_empty());
                member.leave(is_empty).await
            }
        };
        if is_empty {
            return remove::remove(self.cluster, &apps, remove::Data::Deleted).await;
        }
        output::note(&format!(
            "tepui: the store of {name} keeps running with its data: deploy again without --restore, or run `tepui actors remove \
             {name} --delete-data`"
        ));
        Ok(())
    }
}

#[cfg(test)]
mod tests;
