//! `tepui actors list`, `show` and `scale`, for running and for deployed programs.

use actors::deployment;
use actors::protocol::LIST_MAX;
use anyhow::{Context as _, Result, anyhow, bail};
use api::master::FrameworkState;
use entities::{Condition, FailedPost, Level, Store, Work};
use hyper::Method;
use libproc::AskError;
use serde_json::{Value, json};
use services::protocol::{SERVICES, Scale};
use services::view::AppView;

use super::deployed::{Apps, Cluster, Member, counted};
use super::gateway::{self, EntityName, HostsFlags};
use super::listed::{self, Listed};
use super::replica::state_of;
use super::room::Part;
use super::{database, level, waiting};
use crate::client::Client;
use crate::commands::services::ServicesFlag;
use crate::runs::{self, Program};
use crate::schedulers::SchedulerFlag as _;
use crate::{format, output, table};

/// Maximum number of failed posts of one kind that are read.
const FAILED_MAX: usize = 10_000;

/// Lists programs: the deployed ones, and the running ones with their hosts.
#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// Print JSON. Without --deployed, a deployed program has no `hosts`, and its details are in `deployed`
    #[arg(long)]
    json: bool,
    /// List only deployed programs
    #[arg(long)]
    deployed: bool,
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
  tepui actors show bank account/bob --waiting --drop
")]
pub(super) struct ShowArgs {
    /// Name of the program, or id of its framework
    program: String,
    /// Entity whose stored state to print as JSON
    #[arg(value_name = "KIND/KEY", value_parser = gateway::entity)]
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
    #[arg(long, value_name = "KIND/METHOD", value_parser = gateway::entity)]
    #[arg(conflicts_with_all = ["entity", "from", "waiting", "retry"])]
    timers: Option<EntityName>,
    /// Post the failed posts again. With --waiting, also run failed timers now
    #[arg(long, conflicts_with_all = ["drop", "json"])]
    retry: bool,
    /// Delete the failed posts. With --waiting, delete all listed work that has failed, or all of one entity
    #[arg(long, conflicts_with = "json")]
    drop: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    hosts: HostsFlags,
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

pub(super) async fn show(args: &ShowArgs) -> Result<()> {
    let resolves = args.retry || args.drop;
    if let Some(entity) = args.entity.as_ref().filter(|_| !resolves && !args.waiting) {
        return gateway::print(
            &args.hosts,
            &args.program,
            (Method::GET, &entity.path()),
            String::new(),
            None,
        )
        .await;
    }
    if args.hosts.url.is_some() {
        bail!(
            "--url is only for the state of an entity: name it as KIND/KEY, or leave the option out"
        );
    }
    if let Some(member) = args.hosts.store.open(&args.program).await? {
        return show_store(args, member, None).await;
    }
    let only_deployed =
        args.deployed || args.waiting || args.timers.is_some() || resolves || args.entity.is_some();
    let (cluster, apps) = match find(&args.hosts.services, &args.program, only_deployed).await? {
        Named::Deployed(found) => *found,
        Named::Running(found) => {
            let ((master, program), from, most) = (*found, args.from, args.most);
            let denied = match program.actors(&master, from, most).await {
                Ok(actors) if args.json => return output::json(&actors),
                Ok(actors) => return output::line(&runs::actors_listed(&actors)),
                Err(error) if matches!(error.downcast_ref(), Some(AskError::Denied(_))) => error,
                Err(error) => return Err(error),
            };
            // A program of an earlier version that was started with an access token has a key of its own.
            match find(&args.hosts.services, &args.program, true).await {
                Ok(Named::Deployed(found)) => *found,
                Ok(Named::Running(_)) | Err(_) => return Err(denied),
            }
        }
    };
    let member = cluster.join(&apps, &cluster.access(&apps).await?).await?;
    show_store(args, member, Some((&cluster, &apps))).await
}

/// `deployed`: `None` if the user has named a database.
async fn show_store(
    args: &ShowArgs,
    member: Member,
    deployed: Option<(&Cluster, &Apps)>,
) -> Result<()> {
    let result = match args.retry || args.drop {
        _ if args.waiting || args.timers.is_some() => show_waiting(args, &member).await,
        true => resolve(args, &member).await,
        false => show_summary(args, &member, deployed).await,
    };
    member.leave(result).await
}

async fn show_waiting(args: &ShowArgs, member: &Member) -> Result<()> {
    member.check().await?;
    let (store, entity) = (&member.store, args.entity.as_ref());
    if let Some(EntityName { kind, key: method }) = &args.timers {
        let rows = store.timers_for(kind, method).await?;
        return match args.drop {
            true => waiting::discard_rows(store, &rows).await,
            false => waiting::show_timers(&rows, args.most as usize, args.json),
        };
    }
    match (args.retry, args.drop) {
        (true, _) => waiting::retry(store, entity).await,
        (_, true) => waiting::discard(store, entity).await,
        _ => waiting::show(store, entity, args.most as usize, args.json).await,
    }
}

/// Returns the failed posts with the kinds of their receivers, up to `most` for each kind.
async fn failed_posts(store: &Store, most: usize) -> Result<Vec<(String, FailedPost)>> {
    let mut all = Vec::new();
    for kind in store.kinds().await? {
        let failed = store.failed_posts_to(&kind, most).await?;
        all.extend(failed.into_iter().map(|post| (kind.clone(), post)));
    }
    Ok(all)
}

/// Describes the hosts of a program: as a text, and as JSON.
async fn hosts_of(member: &Member, deployed: Option<(&Cluster, &Apps)>) -> Result<(String, Value)> {
    let name = &member.name;
    let Some((cluster, apps)) = deployed else {
        let place =
            member.database.as_ref().map(|it| it.database().to_string()).unwrap_or_default();
        let hosts: Vec<String> =
            member.store.hosts().await?.iter().map(ToString::to_string).collect();
        let running = match hosts.len() {
            0 => "no host is running".to_owned(),
            1 => format!("1 host: {}", hosts[0]),
            count => format!("{count} hosts: {}", hosts.join(", ")),
        };
        let json = json!({"name": name, "database": place, "hosts": {"all": hosts.len(), "addresses": hosts}});
        return Ok((format!("{name} has its data in {place}, and {running}"), json));
    };
    let (store, hosts) = (apps.store.clone(), apps.hosts.clone());
    let mut listed = Listed { name: name.clone(), store, hosts, scheduler: None, overview: None };
    listed::add_overviews(std::slice::from_mut(&mut listed), &cluster.master, Some(&cluster.role))
        .await?;
    Ok((listed.line(), listed.json()))
}

async fn show_summary(
    args: &ShowArgs,
    member: &Member,
    deployed: Option<(&Cluster, &Apps)>,
) -> Result<()> {
    let (first_line, mut json) = hosts_of(member, deployed).await?;
    let warnings = match &member.database {
        Some(storage) => database::warnings(&storage.report().await?),
        None => Vec::new(),
    };
    let (condition, most) = (member.store.condition().await, args.most as usize);
    let (level, kinds, mut failed, (mut others, has_more_others)) = match condition {
        Condition::Serving(_) => (
            Some(member.store.read_level().await?),
            member.store.kinds().await?,
            failed_posts(&member.store, most + 1).await?,
            waiting::rows(&member.store, None, most).await?,
        ),
        _ => Default::default(),
    };
    let has_more = failed.len() > most;
    failed.truncate(most);
    let state = state_of(&condition);
    if args.json {
        let post = |(kind, post): &(String, FailedPost)| json!({"to": format!("{kind}/{}", post.key), "from": post.from, "message": post.name, "error": post.error});
        if member.database.is_some() {
            json["warnings"] = json!(warnings);
        }
        json["store"] = json!(state);
        json["level"] = json!(level.map(Level::number));
        json["kinds"] = json!(kinds);
        json["failed_posts"] = failed.iter().map(post).collect();
        json["has_more_failed_posts"] = json!(has_more);
        json["waiting"] = others.iter().map(waiting::json).collect();
        json["has_more_waiting"] = json!(has_more_others);
        return output::json(&json);
    }
    output::line(&first_line)?;
    let kinds = if kinds.is_empty() { format::NOTHING.to_owned() } else { kinds.join(", ") };
    if let Some((usage, level)) = state.usage().zip(level) {
        let level = level::described(level, &member.name);
        output::line(&table::pairs(&[("store", usage), ("level", level), ("kinds", kinds)]))?;
    }
    for trouble in member.trouble(&condition).iter().chain(&warnings) {
        output::line(&format!("! {trouble}"))?;
    }
    others.retain(|work| work.what != Work::FailedPost && waiting::is_problem(work));
    if !others.is_empty() {
        let table = waiting::table(&others);
        output::line(&format!("\n{table}\n\n--waiting lists this work, and can retry or drop it"))?;
    }
    if failed.is_empty() {
        return Ok(());
    }
    let mut table = table::new(&["FAILED POST", "TO", "FROM", "ERROR"]);
    for (kind, post) in failed {
        table.add_row(vec![post.name, format!("{kind}/{}", post.key), post.from, post.error]);
    }
    let more = if has_more { "--most shows more. " } else { "" };
    output::line(&format!(
        "\n{}\n\n{more}--retry posts them again, and --drop deletes them",
        table::text(&table)
    ))
}

/// Retries or drops the failed posts of a program, or those to one entity.
async fn resolve(args: &ShowArgs, member: &Member) -> Result<()> {
    member.check().await?;
    let mut failed = failed_posts(&member.store, FAILED_MAX).await?;
    if failed.len() >= FAILED_MAX {
        output::note(&format!(
            "tepui: only {FAILED_MAX} failed posts of each kind are read: run this command again for the others"
        ));
    }
    if let Some(EntityName { kind, key }) = &args.entity {
        failed.retain(|(to, post)| to == kind && post.key == *key);
    }
    let question = format!("This deletes {} failed posts for good.", failed.len());
    if args.drop && !failed.is_empty() && !output::confirm(&question)? {
        bail!("nothing was deleted");
    }
    let mut count = 0;
    for (_, post) in &failed {
        count += u64::from(match args.drop {
            true => member.store.discard_post(post).await?,
            false => member.store.retry_post(post).await?,
        });
    }
    let (verb, plural) =
        (if args.drop { "deleted" } else { "retried" }, if count == 1 { "" } else { "s" });
    output::line(&format!("{verb} {count} failed post{plural}"))
}

pub(super) async fn scale(args: &ScaleArgs) -> Result<()> {
    let (cluster, apps) = match find(&args.services, &args.program, args.deployed).await? {
        Named::Deployed(found) => *found,
        Named::Running(found) => {
            let (master, program) = *found;
            return program.scale(&master, args.hosts).await;
        }
    };
    let name = &apps.name;
    let Some(AppView { app, .. }) = &apps.hosts else {
        bail!("{name} has no version that could start: run `tepui actors deploy PATH`");
    };
    let scale = Scale { app: app.id.clone(), instances: args.hosts, force: false };
    let change = cluster.services.ask(scale).await?;
    match cluster.follow(Part::Host, app, change, None).await? {
        Ok(view) => output::line(&format!("{name} has {}", counted(Some(&view), "host"))),
        Err(failed) if failed.is_superseded => bail!("{}", failed.text),
        Err(failed) => {
            let view = cluster.roll_back(&failed).await?;
            bail!("{} {name} has {}.", failed.text, counted(Some(&view), "host"))
        }
    }
}
