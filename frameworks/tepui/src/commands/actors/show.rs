//! `tepui actors list`, `show` and `scale`, for programs with and without a cluster.

use actors::deployment;
use actors::protocol::LIST_MAX;
use anyhow::{Context as _, Result, anyhow, bail};
use api::master::FrameworkState;
use durable::admin::{self, Decision, Detail, EntityName, Scope, Selection, Socket};
use durable::hosting::{Place, STORE_VARIABLE};
use hyper::Method;
use libproc::AskError;
use serde_json::json;
use services::protocol::SERVICES;

use super::database::StoreFlag;
use super::deployed::{Apps, Cluster, counted};
use super::gateway::{self, Credentials, Gateways};
use super::listed::{self, Listed};
use super::way::{self, Deployed, Need, Way, WayFlags};
use crate::client::Client;
use crate::commands::services::ServicesFlag;
use crate::output;
use crate::runs::{self, Program};
use crate::schedulers::SchedulerFlag as _;

/// Maximum number of rows that one command retries or drops, except for timers.
const RESOLVED_MAX: usize = 10_000;

/// Lists programs: the deployed ones, and the running ones with their hosts.
#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// Print JSON. Without --deployed, a deployed program has no `hosts`, and its details are in `deployed`
    #[arg(long)]
    json: bool,
    /// List only deployed programs
    #[arg(long)]
    deployed: bool,
    /// List the program of this host without a cluster, such as http://127.0.0.1:8000
    #[arg(long, value_name = "URL", value_parser = gateway::host_url, conflicts_with_all = ["deployed", "store"])]
    url: Option<String>,
    /// List the programs in this database, or in file:PATH [default: TEPUI_STORE, if there is no master]
    #[arg(long, value_name = "URL", conflicts_with = "deployed")]
    store: Option<String>,
    #[command(flatten)]
    services: ServicesFlag,
}

/// Shows the actors of a running program, the store and the waiting work of a deployed one, or the state of an entity.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors show primes
  tepui actors show bank
  tepui actors show bank account/ada
  tepui actors show bank --retry                # after a version that handles the failed posts
  tepui actors show bank account/bob --drop     # only those to this entity
  tepui actors show bank --waiting              # all work that is late or has failed
  tepui actors show bank --row=3f9c01d27ab4 --drop
  tepui actors show bank --store=file:bank.data
")]
pub(super) struct ShowArgs {
    /// Name of the program, or id of its framework
    program: String,
    /// Entity whose stored state to print as JSON
    #[arg(value_name = "KIND/KEY")]
    entity: Option<EntityName>,
    /// Number of the first actor to show
    #[arg(long, default_value_t = 0, conflicts_with_all = ["entity", "deployed", "waiting", "retry", "drop"])]
    from: u64,
    /// Maximum number of actors, or of rows of waiting work, to show
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=i64::from(LIST_MAX)))]
    most: u32,
    /// Show the deployed program, even if one of this name is running
    #[arg(long)]
    deployed: bool,
    /// List the posts, timers and starts of entities that have failed, or are ten seconds late
    #[arg(long)]
    waiting: bool,
    /// List the pending timers and steps that need this method. With --drop, delete them
    #[arg(long, value_name = "KIND/METHOD")]
    #[arg(conflicts_with_all = ["entity", "from", "waiting", "retry"])]
    timers: Option<EntityName>,
    /// Select only the row of waiting work that has this ID
    #[arg(long, value_name = "ID", conflicts_with = "from")]
    row: Option<String>,
    /// Post the failed posts again, and run failed steps and timers now
    #[arg(long, conflicts_with_all = ["drop", "json"])]
    retry: bool,
    /// Delete the failed posts. With --waiting, delete all listed work that has failed, or all of one entity
    #[arg(long, conflicts_with = "json")]
    drop: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    way: WayFlags,
}

/// Sets the number of hosts of a deployed program, or the minimum of a running one, whose other hosts end when they
/// have no actors.
#[derive(Debug, clap::Args)]
pub(super) struct ScaleArgs {
    /// Name of the program, or id of its framework
    program: String,
    /// Number of hosts
    hosts: u32,
    /// Scale the deployed program, even if one of this name is running
    #[arg(long)]
    deployed: bool,
    #[command(flatten)]
    services: ServicesFlag,
}

/// Connects to the scheduler of services. `None`: the master has none, so no program is deployed.
async fn scheduler(master: &Client, flag: &ServicesFlag) -> Result<Option<Cluster>> {
    let mut frameworks = master.frameworks().await?.into_iter();
    match frameworks.any(|it| {
        it.state != FrameworkState::Completed
            && api::problems::scheduler_kind(&it) == Some(SERVICES)
    }) {
        true => Cluster::connect(flag).await.map(Some),
        false => Ok(None),
    }
}

/// A program that a user has named.
enum Named {
    Running(Box<(Client, Program)>),
    Deployed(Box<(Cluster, Apps)>),
}

/// Finds a running program, or else a deployed one.
async fn find(flag: &ServicesFlag, name: &str, only_deployed: bool) -> Result<Named> {
    let master = Client::new(flag.master()).await?;
    if !only_deployed && let Some(program) = Program::find(&master, name).await? {
        return Ok(Named::Running(Box::new((master, program))));
    }
    let missing = format!("there is no actor program {name}: see `tepui actors list`");
    let cluster = scheduler(&master, flag).await.context(missing.clone())?;
    let cluster = cluster.filter(|_| deployment::group(name).is_ok()).context(missing.clone())?;
    let apps = cluster.apps(name).await?;
    match apps.is_deployed() {
        true => Ok(Named::Deployed(Box::new((cluster, apps)))),
        false => Err(anyhow!(missing)),
    }
}

pub(super) async fn list(args: &ListArgs) -> Result<()> {
    let flags = |store| WayFlags {
        url: args.url.clone(),
        store: StoreFlag::new(store),
        services: args.services.clone(),
    };
    let of_env = std::env::var(STORE_VARIABLE).ok().filter(|url| !url.is_empty());
    if args.url.is_some() || args.store.is_some() {
        return list_without_cluster(&flags(args.store.clone().or(of_env)), args.json).await;
    }
    if of_env.is_some() && !args.deployed && args.services.master().master.is_none() {
        let probe =
            async { anyhow::Ok(Client::new(args.services.master()).await?.frameworks().await?) };
        if Box::pin(probe).await.is_err() {
            output::note(&format!(
                "tepui: no master answers, so these are the programs in {STORE_VARIABLE}"
            ));
            return list_without_cluster(&flags(of_env), args.json).await;
        }
    }
    Box::pin(list_on_cluster(args)).await
}

/// Returns the names of the programs in a store, or else of the one at a URL.
async fn names_at(flags: &WayFlags) -> Result<Vec<String>> {
    Ok(match (flags.store.place()?, &flags.url) {
        (Some(Place::Database(url)), _) => state_postgres::Database::programs(&url).await?,
        (Some(Place::File(path)), _) => vec![match Socket::find(&path).await {
            Some(socket) => socket.name().await?,
            // A file does not record its program, but is named after it by default.
            None => path.file_stem().unwrap_or_default().to_string_lossy().into_owned(),
        }],
        (_, Some(host)) => vec![Gateways::at(host, Credentials::from_env())?.program_name().await?],
        (_, None) => {
            bail!("only its own process can read this store: name that with --url=http://HOST:PORT")
        }
    })
}

async fn list_without_cluster(flags: &WayFlags, as_json: bool) -> Result<()> {
    let (mut reports, mut errors) = (Vec::new(), Vec::new());
    for name in Box::pin(names_at(flags)).await? {
        let add = async |way: &Way| {
            reports.push(admin::report(way.program()?).await?);
            anyhow::Ok(())
        };
        let added = way::run(flags, &name, Need::Report, add).await;
        errors.extend(added.err().map(|error| format!("{name} is not listed: {error:#}")));
    }
    if as_json {
        let listed =
            reports.iter().map(|it| json!({"name": it.name, "hosts": [], "deployed": it.json()}));
        output::json(&listed.collect::<Vec<_>>())?;
    } else if reports.is_empty() && errors.is_empty() {
        output::line(
            "this user can read no program in the database: `tepui actors init NAME` creates one",
        )?;
    } else {
        reports.iter().try_for_each(|report| output::line(&report.heading()))?;
    }
    // A host serves only one of the programs of its database.
    let is_complete = errors.is_empty() || flags.url.is_some() && !reports.is_empty();
    if is_complete { Ok(()) } else { Err(anyhow!(errors.join("\n"))) }
}

async fn list_on_cluster(args: &ListArgs) -> Result<()> {
    let master = Client::new(args.services.master()).await?;
    let running = match args.deployed {
        true => Vec::new(),
        false => runs::all(&master).await?,
    };
    let (deployed, errors) = listed::all(&master, &args.services).await?;
    for error in &errors {
        output::note(&format!("tepui: deployed programs are not listed: {error:#}"));
    }
    let outcome = match args.deployed && !errors.is_empty() {
        true => Err(anyhow!("the list is incomplete")),
        false => Ok(()),
    };
    if args.json {
        let described = if args.deployed { Listed::json } else { Listed::json_beside_running };
        let running = running.iter().map(|it| serde_json::json!(it));
        output::json(&running.chain(deployed.iter().map(described)).collect::<Vec<_>>())?;
        return outcome;
    }
    deployed.iter().try_for_each(|it| output::line(&it.line()))?;
    outcome?;
    match (running.is_empty(), deployed.is_empty()) {
        (false, _) => output::line(&runs::listed(&running)),
        (true, true) if args.deployed => {
            output::line("no program is deployed: see `tepui actors deploy --help`")
        }
        (true, true) => {
            output::line("no actor program is running; deploy one with `tepui actors deploy FILE`")
        }
        (true, false) => Ok(()),
    }
}

impl ShowArgs {
    fn decision(&self) -> Option<Decision> {
        self.retry.then_some(Decision::Retry).or(self.drop.then_some(Decision::Drop))
    }

    fn names_rows(&self) -> bool {
        self.waiting || self.row.is_some() || self.timers.is_some()
    }

    /// Returns the waiting work that the options select. `None`: they are not about waiting work.
    fn selection(&self) -> Option<Selection> {
        let scope = match self.timers.clone() {
            Some(EntityName { kind, key }) => Scope::Timers { kind, method: key },
            None if self.names_rows() || self.retry => Scope::Work(self.entity.clone()),
            None if self.drop => Scope::FailedPosts(self.entity.clone()),
            None => return None,
        };
        let most = match (self.decision(), &self.row) {
            (None, None) => self.most as usize,
            _ if self.timers.is_some() => usize::MAX,
            _ => RESOLVED_MAX,
        };
        let mut selection = Selection::new(scope, most);
        selection.row = self.row.clone();
        Some(selection)
    }
}

pub(super) async fn show(args: &ShowArgs) -> Result<()> {
    let (flags, name, selection) = (&args.way, &args.program, args.selection());
    if let (Some(entity), None) = (&args.entity, &selection) {
        let path = gateway::path_of(entity);
        return gateway::print(flags, name, (Method::GET, &path), String::new(), None).await;
    }
    let is_on_cluster = flags.url.is_none() && flags.store.url().is_none();
    if is_on_cluster && Box::pin(show_running(args, args.deployed || selection.is_some())).await? {
        return Ok(());
    }
    match (selection, args.decision()) {
        (None, _) => {
            way::run(flags, name, Need::Report, async |way: &Way| show_summary(args, way).await)
                .await
        }
        (Some(selection), None) => {
            let list = async |way: &Way| way.terminal()?.waiting(&selection, args.json).await;
            way::run(flags, name, Need::Read, list).await
        }
        (Some(selection), Some(decision)) => {
            let detail = if args.names_rows() { Detail::Rows } else { Detail::Counts };
            let resolve =
                async |way: &Way| way.terminal()?.resolve(selection, decision, detail).await;
            way::run(flags, name, Need::Change, resolve).await
        }
    }
}

/// Prints the actors of a running program. Returns false if the name stands for a deployed one.
async fn show_running(args: &ShowArgs, only_deployed: bool) -> Result<bool> {
    let (services, name) = (&args.way.services, &args.program);
    let Named::Running(found) = find(services, name, only_deployed).await? else {
        return Ok(false);
    };
    let (master, program) = *found;
    match program.actors(&master, args.from, args.most).await {
        Ok(actors) if args.json => output::json(&actors).map(|()| true),
        Ok(actors) => output::line(&runs::actors_listed(&actors)).map(|()| true),
        // A program of an earlier version that was started with an access token has a key of its own.
        Err(error) if matches!(error.downcast_ref(), Some(AskError::Denied(_))) => {
            find(services, name, true).await.map(|_| false).or(Err(error))
        }
        Err(error) => Err(error),
    }
}

async fn show_summary(args: &ShowArgs, way: &Way) -> Result<()> {
    let (report, most) = (admin::report(way.program()?).await?, args.most as usize);
    let (heading, json) = match way.deployed.as_deref() {
        Some(Deployed { cluster, apps, .. }) => {
            let (name, store, hosts) = (apps.name.clone(), apps.store.clone(), apps.hosts.clone());
            let mut listed = [Listed { name, store, hosts, scheduler: None, overview: None }];
            listed::add_overviews(&mut listed, &cluster.master, Some(&cluster.role)).await?;
            (listed[0].line(), listed[0].json())
        }
        None => (report.heading(), report.json()),
    };
    if args.json {
        return way.terminal()?.summary_as_json(&report, json, most).await;
    }
    output::line(&heading)?;
    way.terminal()?.summary(&report, most).await
}

pub(super) async fn scale(args: &ScaleArgs) -> Result<()> {
    let (cluster, apps) = match find(&args.services, &args.program, args.deployed).await? {
        Named::Deployed(found) => *found,
        Named::Running(found) => {
            let (master, program) = *found;
            return program.scale(&master, args.hosts).await;
        }
    };
    let view = cluster.site().scale(&apps, args.hosts).await?;
    output::line(&format!("{} has {}", apps.name, counted(Some(&view), "host")))
}
