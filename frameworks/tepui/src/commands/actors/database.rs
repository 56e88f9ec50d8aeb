//! Programs whose data is in PostgreSQL: `tepui actors init`, and the way of other commands to such a store.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use actors::durable::hosting::{STORE_VARIABLE, access_of_database};
use actors::member::{Access, Protection};
use anyhow::{Context as _, Result};
use entities::Store;
use libproc::Node;
use state_postgres::{Database, Report};

use super::deployed::{Cluster, Member};
use crate::commands::services::ServicesFlag;
use crate::output;

/// Age of an open transaction, and number of later ones, from which deleted rows slow the search for work.
const LONG_TRANSACTION: (Duration, u64) = (Duration::from_secs(60), 100_000);

/// The database of a program.
#[derive(Debug, clap::Args)]
pub(super) struct StoreFlag {
    /// PostgreSQL database of the program, such as postgres://bank@db/shop. The password is in the file that
    /// TEPUI_STORE_PASSWORD_FILE names, or in TEPUI_STORE_PASSWORD
    #[arg(long = "store", id = "store", value_name = "URL", env = STORE_VARIABLE, hide_env_values = true)]
    url: Option<String>,
}

/// Creates the schema of a program in PostgreSQL, before its first host starts. Changes nothing if it exists.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  export TEPUI_STORE=postgres://bank@db/shop TEPUI_STORE_PASSWORD_FILE=password
  tepui actors init bank
")]
pub(super) struct InitArgs {
    /// Name of the program, as in App::new
    program: String,
    #[command(flatten)]
    store: StoreFlag,
}

pub(super) async fn init(args: &InitArgs) -> Result<()> {
    let url =
        args.store.url().context("name the database with --store=postgres://USER@HOST/DATABASE")?;
    let (name, database) = (&args.program, Database::with_env(url, &args.program)?);
    output::line(&match database.init().await? {
        true => format!("created the schema of {name} in {database}"),
        false => format!("{name} has its schema in {database} already"),
    })
}

impl StoreFlag {
    pub(super) fn url(&self) -> Option<&str> {
        self.url.as_deref().filter(|url| !url.is_empty())
    }

    /// Connects to the database. `None`: the user has named none.
    pub(super) async fn open(&self, name: &str) -> Result<Option<Member>> {
        let Some(url) = self.url() else { return Ok(None) };
        let storage = Database::with_env(url, name)?.open().await?;
        // No other process knows this key, so none can use the node.
        let private = Access::new(&rand::random::<[u8; 32]>(), Protection::Secret);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let node = Node::builder()
            .workers(1)
            .security(private.security(address.ip())?)
            .bind(address)
            .await?;
        let store = Store::with(&node, storage.clone());
        Ok(Some(Member { node, store, name: name.to_owned(), database: Some(storage) }))
    }

    /// Connects to the database, or else to the replicas of the deployed program.
    pub(super) async fn member(&self, name: &str, services: &ServicesFlag) -> Result<Member> {
        match self.open(name).await? {
            Some(member) => Ok(member),
            None => Ok(Cluster::connect(services).await?.open(name).await?.1),
        }
    }
}

impl Member {
    /// Returns the credentials for hosts without masters, and the generation of their token. `None`: the last host that
    /// has started was deployed on a cluster.
    pub(super) async fn access_without_masters(&self) -> Result<Option<(Access, u64)>> {
        match &self.database {
            Some(storage) if !storage.report().await?.is_deployed => {
                Ok(Some(access_of_database(&storage.key(), &self.store).await?))
            }
            Some(_) | None => Ok(None),
        }
    }

    /// Makes a database refuse hosts below the level of the store. Replicas always do.
    pub(super) async fn guard_leases(&self) {
        if let Some(storage) = &self.database
            && let Err(error) = storage.guard_leases().await
        {
            output::note(&format!(
                "tepui: the database will not stop earlier hosts that are paused or use --force: {error}. Run `tepui \
                 actors raise-level` as the owner of the schema"
            ));
        }
    }
}

/// Returns what an operator should know about a database.
pub(super) fn warnings(report: &Report) -> Vec<String> {
    let elapsed = |time: Duration| api::clock::elapsed(time.as_millis() as u64, 0);
    let losses = report.losses.iter().map(|loss| {
        format!(
            "the database lost {} confirmed batches of a host on {}, {} ago: a standby without them was promoted. A synchronous \
             standby prevents this",
            loss.batches,
            loss.host,
            elapsed(loss.age)
        )
    });
    let age = match (report.oldest_transaction, report.transactions_since) {
        (age, _) if age >= LONG_TRANSACTION.0 => Some(elapsed(age)),
        (_, later) => (later >= LONG_TRANSACTION.1).then(|| format!("{later} transactions")),
    };
    let blocked = age.map(|age| {
        format!(
            "a transaction has been open for {age}, and blocks vacuum, so posts and timers get slower: find it in \
             pg_stat_activity. A backup is such a transaction"
        )
    });
    losses.chain(blocked).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transaction_is_reported_by_its_age_or_by_the_number_of_later_ones() {
        let warned = |seconds, later| {
            let mut report = Report::default();
            (report.oldest_transaction, report.transactions_since) =
                (Duration::from_secs(seconds), later);
            warnings(&report).concat()
        };
        assert_eq!(warned(59, 99_999), "");
        assert!(warned(300, 5).contains("open for 5m"), "{}", warned(300, 5));
        assert!(warned(0, 200_000).contains("open for 200000 transactions"));
    }
}
