//! The option `--store`, and `tepui actors init`.

use anyhow::{Result, anyhow, bail};
use durable::hosting::{self, Database, Opened, Place, Purpose, STORE_VARIABLE, private_node};
use libproc::Node;

use super::deployed::Member;
use crate::output;

/// The store of a program.
#[derive(Debug, clap::Args)]
pub(super) struct StoreFlag {
    /// Store of the program: a database such as postgres://bank@db/shop, or file:PATH without a cluster. The password
    /// is in the file that TEPUI_STORE_PASSWORD_FILE names, or in TEPUI_STORE_PASSWORD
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
    let Some(Place::Database(url)) = args.store.place()? else {
        bail!(
            "name the database with --store=postgres://USER@HOST/DATABASE. Other stores need no schema"
        );
    };
    output::line(&Database::init(&url, &args.program).await.map_err(plain)?)
}

fn plain(error: hosting::Error) -> anyhow::Error {
    anyhow!("{error}")
}

/// Opens a database or a file.
pub(super) async fn open(place: &Place, name: &str, purpose: Purpose) -> Result<(Member, Opened)> {
    let opened = place.open(name, purpose).await.map_err(plain)?;
    let node = private_node(Node::builder().workers(1)).await.map_err(plain)?;
    let store = opened.store(&node).await.map_err(plain)?;
    let database = opened.database().map(|database| database.0.clone());
    Ok((Member { node, store, name: name.to_owned(), database }, opened))
}

impl StoreFlag {
    pub(super) fn new(url: Option<String>) -> StoreFlag {
        StoreFlag { url }
    }

    pub(super) fn url(&self) -> Option<&str> {
        self.url.as_deref().filter(|url| !url.is_empty())
    }

    /// Opens the store for changes. `None`: the user has named none.
    pub(super) async fn open(&self, name: &str) -> Result<Option<Member>> {
        let Some(place) = self.place()? else { return Ok(None) };
        Ok(Some(open(&place, name, Purpose::Change).await?.0))
    }

    /// `None`: the user has named no store.
    pub(super) fn place(&self) -> Result<Option<Place>> {
        self.url().map(Place::parse).transpose().map_err(plain)
    }
}
