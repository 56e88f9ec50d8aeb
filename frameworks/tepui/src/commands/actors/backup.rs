//! `tepui actors backup` and `restore`: copy the store of a program to a file, and back.

use std::path::{Path, PathBuf};

use actors::deployment::STORE;
use anyhow::{Context as _, Result, anyhow, bail};
use archives::{Access, Shown};
use entities::{AdminError, Condition, Snapshot};

use super::deployed::{Apps, Cluster, Member};
use crate::commands::services::ServicesFlag;
use crate::output::{self, Existing};

/// Saves all entities and posts of a deployed program, as they are at one moment. The program continues.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors backup bank bank.backup
  tepui actors backup bank bank.backup --force    # replaces an earlier one
")]
pub(super) struct BackupArgs {
    /// Name of the program
    program: String,
    /// File to write, or - for standard output
    file: PathBuf,
    /// Replace the file if it exists
    #[arg(long, alias = "overwrite")]
    force: bool,
    #[command(flatten)]
    services: ServicesFlag,
}

/// Loads a backup into a store without entities, or makes a store serve again that has lost volumes.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("source").required(true))]
#[command(after_help = "\
Examples:
  tepui actors restore bank bank.backup
  tepui actors restore bank --from-remaining    # after the loss of two replicas of three
  tepui actors restore bank --empty             # after the loss of all, without a backup
")]
pub(super) struct RestoreArgs {
    /// Name of the program
    program: String,
    /// File of `tepui actors backup`
    #[arg(group = "source")]
    file: Option<PathBuf>,
    /// Continue with the data of the remaining replicas. The last confirmed events may be missing
    #[arg(long, group = "source")]
    from_remaining: bool,
    /// Continue without data, after all replicas have lost theirs
    #[arg(long, group = "source")]
    empty: bool,
    #[command(flatten)]
    services: ServicesFlag,
}

pub(super) async fn backup(args: &BackupArgs) -> Result<()> {
    let existing = existing(&args.file, args.force)?;
    let cluster = Cluster::connect(&args.services).await?;
    let (apps, member) = cluster.open(&args.program).await?;
    let taken = async {
        member.check(&apps).await?;
        anyhow::Ok(member.store.snapshot().await?)
    };
    let taken = taken.await;
    let mut snapshot = member.leave(taken).await?;
    snapshot.info.cluster.clone_from(&apps.name);
    api::VERSION.clone_into(&mut snapshot.info.program);
    let (name, encoded) = (&apps.name, snapshot.encode());
    let saved = format!("saved {name} ({} bytes)", encoded.len());
    match output::file(&args.file, Access::Private, existing, &encoded)? {
        true => output::note(&format!("tepui: {saved}")),
        false => output::line(&format!("{saved} to {}", Shown(&args.file)))?,
    }
    Ok(())
}

/// Decides whether a backup may replace a file. An empty one, as from `mktemp`, has nothing to lose.
fn existing(file: &Path, force: bool) -> Result<Existing> {
    // `-` and descriptors are streams, also if they lead to a file.
    let is_stream = file == Path::new("-") || file.is_symlink() && file.starts_with("/dev");
    let found = file.metadata().ok().filter(|it| it.is_file() && !is_stream);
    match found.map(|it| it.len()) {
        _ if force => Ok(Existing::Replaced),
        None => Ok(Existing::Kept),
        Some(0) => Ok(Existing::Replaced),
        Some(_) => {
            bail!("{} exists already: name another file, or replace it with --force", Shown(file))
        }
    }
}

/// Reads a backup of the program `name`.
pub(super) fn read(file: &Path, name: &str) -> Result<Snapshot> {
    let snapshot =
        Snapshot::read(file).with_context(|| format!("could not read {}", Shown(file)))?;
    if snapshot.info.cluster != name {
        let (file, other) = (Shown(file), &snapshot.info.cluster);
        bail!(
            "{file} is a backup of {other:?}, not of the program {name}: name a file of `tepui actors backup {name}`"
        );
    }
    Ok(snapshot)
}

/// Loads a backup into a store without entities.
pub(super) async fn load(member: &Member, apps: &Apps, backup: &Snapshot) -> Result<()> {
    let name = &apps.name;
    member.store.restore(backup).await.map_err(|error| match error {
        AdminError::NotEmpty { .. } if apps.hosts.is_none() && apps.is_for_backup() => anyhow!(
            "{name} has entities, perhaps from an earlier --restore, and a backup never replaces them: run `tepui actors deploy` \
             without --restore to keep them, or `tepui actors remove {name} --delete-data` first"
        ),
        AdminError::NotEmpty { .. } => anyhow!(
            "{name} has entities, which a backup never replaces: run `tepui actors remove {name} --delete-data`, and then `tepui \
             actors deploy` with --restore=FILE"
        ),
        AdminError::TooLarge { bytes, limit } => anyhow!(
            "the backup needs {bytes} bytes, and the store of {name} has {limit}: deploy it with a larger --store-size"
        ),
        error => anyhow!("could not restore {name}: {error}"),
    })
}

/// Returns the error for a store that has not continued from its remaining replica.
fn not_recovered(apps: &Apps, error: &AdminError) -> anyhow::Error {
    let store = format!("{}/{STORE}", apps.group);
    match apps.shape().map_or(0, |shape| shape.replicas) {
        replicas @ 5.. => anyhow!(
            "{error}. If two replicas have data, give up one: run `tepui services scale --wait {store} 0`, `tepui services \
             abandon {store}.NUMBER` and `tepui services scale {store} {replicas}`, and try again"
        ),
        _ => anyhow!("{error}. See `tepui services show {store}`"),
    }
}

pub(super) async fn restore(args: &RestoreArgs) -> Result<()> {
    let name = &args.program;
    let backup = args.file.as_deref().map(|file| read(file, name)).transpose()?;
    let cluster = Cluster::connect(&args.services).await?;
    if cluster.apps(name).await?.store.is_none() {
        bail!("{name} is not deployed: run `tepui actors deploy PATH --restore=FILE`");
    }
    let (apps, member) = cluster.open(name).await?;
    let restored = async {
        match (member.condition().await, &backup) {
            (Condition::Blank | Condition::Serving(_), Some(backup)) => {
                load(&member, &apps, backup).await?
            }
            (Condition::Serving(_), None) => {
                bail!("the store of {name} serves, and has lost no data: nothing was changed")
            }
            (Condition::Blank, None) if args.empty => member.store.create().await?,
            (Condition::MajorityLost, None) if args.from_remaining => {
                let recovered = member.store.recover().await;
                recovered.map_err(|error| not_recovered(&apps, &error))?
            }
            (other, _) => return Err(apps.not_serving(&other)),
        }
        member.check(&apps).await
    };
    let restored = restored.await;
    member.leave(restored).await?;
    output::line(&format!("the store of {name} is restored"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_file_is_replaced_without_force() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let replaces = |force| matches!(existing(file.path(), force), Ok(Existing::Replaced));
        assert!(replaces(false));
        std::fs::write(file.path(), "earlier").unwrap();
        assert!(replaces(true) && !replaces(false));
    }
}
