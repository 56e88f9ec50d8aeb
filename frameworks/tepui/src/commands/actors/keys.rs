//! `tepui actors keys`: lists the entities of a deployed program, from its store.

use anyhow::Result;
use entities::Store;

use super::database::StoreFlag;
use crate::commands::services::ServicesFlag;
use crate::{escaping, output};

/// Number of keys that are read at once.
const PAGE: usize = 1000;

/// Lists the entities of a deployed program as KIND/KEY: those that have stored something, or are running. Needs no
/// host.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors keys bank
  tepui actors keys bank account | wc -l
")]
pub(super) struct Args {
    /// Name of the program
    program: String,
    /// List only entities of this kind
    kind: Option<String>,
    /// Print a JSON array
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    store: StoreFlag,
    #[command(flatten)]
    services: ServicesFlag,
}

pub(super) async fn run(args: &Args) -> Result<()> {
    let member = args.store.member(&args.program, &args.services).await?;
    let listed = async {
        member.check().await?;
        list(args, &member.store).await
    };
    let listed = listed.await;
    member.leave(listed).await
}

async fn list(args: &Args, store: &Store) -> Result<()> {
    let (mut kinds, mut all) = (store.kinds().await?, Vec::new());
    if let Some(kind) = &args.kind {
        if !kinds.contains(kind) {
            let others = if kinds.is_empty() { "none".to_owned() } else { kinds.join(", ") };
            output::note(&format!("tepui: no entity has the kind {kind}. Stored kinds: {others}"));
        }
        kinds.retain(|stored| stored == kind);
    }
    for kind in kinds {
        let mut after = String::new();
        loop {
            let mut keys = store.keys(&kind, &after, PAGE).await?;
            let mut names = keys.iter().map(|key| format!("{kind}/{key}"));
            match args.json {
                true => all.extend(names),
                false => names.try_for_each(|name| output::line(&escaping::one_line(&name)))?,
            }
            let Some(last) = keys.pop() else { break };
            after = last;
        }
    }
    if args.json { output::json(&all) } else { Ok(()) }
}
