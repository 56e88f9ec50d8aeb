//! `tepui actors token`: prints and replaces the token of a program's HTTP port.

use std::time::Duration;

use actors::durable::hosting::rotate_token;
use actors::member::Access;
use anyhow::{Result, anyhow, bail};
use entities::Level;
use futures_util::future::join_all;
use hyper::{Method, StatusCode};
use serde_json::Value;
use tokio::time::{Instant, sleep, timeout};

use super::database::StoreFlag;
use super::deployed::{Apps, Cluster, Member, ready_addresses};
use super::gateway;
use crate::commands::services::ServicesFlag;
use crate::{flags, output};

/// Maximum time for one host to report its token.
const ANSWER: Duration = Duration::from_secs(3);
/// Maximum time until all hosts use a new token. They read it every five seconds.
const ADOPTION: Duration = Duration::from_secs(30);
/// Time after which hosts that cannot be asked have read a new token.
const READING: Duration = Duration::from_secs(6);
/// Pause before the hosts are asked again.
const AGAIN: Duration = Duration::from_millis(250);

/// Prints the header with which clients reach the entities of a deployed program over HTTP.
///
/// The token allows all messages to all entities, and reading the metrics. It stays the same until you replace it, or
/// remove the program with its data.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors token bank > bank.header
  curl -H @<(tepui actors token bank) --json '{\"amount\": 5}' n1:8000/account/ada/deposit
  tepui actors token bank --rotate --overlap=0s    # after the token has leaked
")]
pub(super) struct Args {
    /// Name of the program
    program: String,
    /// Replace the token, and print the new one. Raises the level of the store
    #[arg(long)]
    rotate: bool,
    /// Time for which the previous token is still accepted
    #[arg(long, requires = "rotate", value_name = "DURATION", default_value = "10mins", value_parser = flags::duration)]
    overlap: Duration,
    #[command(flatten)]
    store: StoreFlag,
    #[command(flatten)]
    services: ServicesFlag,
}

/// What a ready host reports about its token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reported {
    NoAnswer,
    /// The program was built with a release whose token cannot be replaced.
    Fixed,
    Generation(u64),
}

async fn reports(apps: &Apps, access: &Access) -> Result<Vec<Reported>> {
    let request = gateway::request(Method::GET, "/", access, String::new())?;
    let report =
        async |address| match timeout(ANSWER, gateway::send(address, request.clone())).await {
            Ok(Ok((StatusCode::OK, body))) => {
                let page: Value = serde_json::from_slice(&body).unwrap_or_default();
                page["token_generation"].as_u64().map_or(Reported::Fixed, Reported::Generation)
            }
            _ => Reported::NoAnswer,
        };
    Ok(join_all(ready_addresses(apps.hosts.as_ref()).into_iter().map(report)).await)
}

pub(super) async fn run(args: &Args) -> Result<()> {
    let name = &args.program;
    if let Some(member) = args.store.open(name).await? {
        let token = without_masters(args, &member).await;
        if let Some(token) = member.leave(token).await? {
            return output::line(&format!("Authorization: Bearer {token}"));
        }
    }
    let cluster = Cluster::connect(&args.services).await?;
    let apps = cluster.deployed(name).await?;
    let access = cluster.access(&apps).await?;
    let reported = reports(&apps, &access).await?;
    let generation = match reported.iter().max() {
        _ if args.rotate => rotate(&cluster, &apps, &access, &reported, args).await?,
        Some(Reported::Generation(generation)) => *generation,
        Some(Reported::Fixed) => 0,
        Some(Reported::NoAnswer) | None => {
            output::note(&format!(
                "no host of {name} answers, so this is its first token. If that was replaced, run this again when a host is ready"
            ));
            0
        }
    };
    output::line(&format!("Authorization: Bearer {}", access.token_of(generation)))
}

/// Returns the token of hosts that have only a database. `None`: the program is deployed on a cluster.
async fn without_masters(args: &Args, member: &Member) -> Result<Option<String>> {
    if args.rotate
        && let Some(storage) = &member.database
        && member.access_without_masters().await?.is_some()
    {
        replace(member, args.overlap).await?;
        match member.store.level() {
            Level::One | Level::Two => output::note(&format!(
                "tepui: copies of the database still give access to {}, because it was built with an earlier release: \
                 run cargo update, build it, replace all hosts, and run this command again",
                member.name
            )),
            _ => storage.refuse_earlier_releases().await?,
        }
        sleep(READING).await;
    }
    let access = member.access_without_masters().await?;
    Ok(access.map(|(access, generation)| access.token_of(generation)))
}

async fn replace(member: &Member, overlap: Duration) -> Result<u64> {
    let (name, before) = (&member.name, member.store.read_level().await?);
    member.guard_leases().await;
    let rotated = rotate_token(&member.store, overlap).await;
    let level = member.store.level();
    if level > before {
        output::note(&format!(
            "tepui: the store of {name} now has level {level}, and refuses earlier builds"
        ));
    }
    rotated.map_err(|error| anyhow!("could not replace the token of {name}: {error:?}"))
}

/// Replaces the token, and returns its generation once all hosts use it.
async fn rotate(
    cluster: &Cluster,
    apps: &Apps,
    access: &Access,
    reported: &[Reported],
    args: &Args,
) -> Result<u64> {
    let name = &apps.name;
    if apps.protection() == Some(actors::member::Protection::None) {
        bail!(
            "{name} accepts requests without a token, because its cluster has no secret: see docs/SECURITY.md"
        );
    }
    if reported.contains(&Reported::Fixed) {
        bail!(
            "this build of {name} cannot replace its token: run cargo update, build it, and deploy it first"
        );
    }
    let member = args.store.member(name, &args.services).await?;
    let rotated = replace(&member, args.overlap).await;
    let generation = member.leave(rotated).await?;
    let until = Instant::now() + ADOPTION;
    loop {
        let reported = reports(&cluster.deployed(name).await?, access).await?;
        if reported.iter().all(|it| *it >= Reported::Generation(generation)) {
            return Ok(generation);
        }
        if Instant::now() >= until {
            bail!(
                "the token was replaced, but a host of {name} may still accept the previous one: see `tepui status`. \
                 `tepui actors token {name}` prints the new one"
            );
        }
        sleep(AGAIN).await;
    }
}
