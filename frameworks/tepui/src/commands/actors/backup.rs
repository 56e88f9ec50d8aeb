//! `tepui actors backup` and `restore`: copy the store of a program to a file, and back.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use actors::deployment::STORE;
use anyhow::{Context as _, Result, anyhow, bail};
use archives::{Access, OutputFile, Shown};
use entities::{AdminError, Condition};
use state::SnapshotReader;

use super::database::StoreFlag;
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
    store: StoreFlag,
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
    store: StoreFlag,
    #[command(flatten)]
    services: ServicesFlag,
}

pub(super) async fn backup(args: &BackupArgs) -> Result<()> {
    let existing = existing(&args.file, args.force)?;
    let member = args.store.member(&args.program, &args.services).await?;
    let saved = save(&member, &args.file, existing).await;
    member.leave(saved).await
}

/// Counts the bytes that are written.
struct Counted(OutputFile, usize);

impl Write for Counted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).inspect(|length| self.1 += length)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

async fn save(member: &Member, path: &Path, existing: Existing) -> Result<()> {
    member.check().await?;
    let mut file = Counted(output::create(path, Access::Private, existing)?, 0);
    match member.store.save(&member.name, BufWriter::new(&mut file)).await {
        Err(AdminError::File(why)) => bail!("could not write {}: {why}", Shown(path)),
        saved => saved?,
    }
    let Counted(file, bytes) = file;
    let is_stdout = file.is_stdout();
    file.finish().map_err(|error| output::not_written(path, &error))?;
    let source =
        member.database.as_ref().map(|it| format!(" from {}", it.database())).unwrap_or_default();
    let saved = format!("saved {} ({bytes} bytes){source}", member.name);
    match is_stdout {
        true => output::note(&format!("tepui: {saved}")),
        false => output::line(&format!("{saved} to {}", Shown(path)))?,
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

/// An intact backup of a program, in a file that can be read several times.
pub(super) struct Backup {
    path: PathBuf,
    /// The copy of a backup that came through a pipe.
    _copy: Option<tempfile::NamedTempFile>,
}

/// Checks a backup of the program `name`.
pub(super) fn read(file: &Path, name: &str) -> Result<Backup> {
    let check = || {
        let mut backup = Backup { path: file.to_owned(), _copy: None };
        if !file.metadata()?.is_file() {
            let mut copy = tempfile::NamedTempFile::new()?;
            io::copy(&mut std::fs::File::open(file)?, &mut copy)?;
            backup = Backup { path: copy.path().to_owned(), _copy: Some(copy) };
        }
        let mut reader = SnapshotReader::open(&backup.path)?;
        reader.try_for_each(|entry| entry.map(drop))?;
        anyhow::Ok((backup, reader.info().cluster.clone()))
    };
    let (backup, other) = check().with_context(|| format!("could not read {}", Shown(file)))?;
    if other != name {
        bail!(
            "{} is a backup of {other:?}, not of the program {name}: name a file of `tepui actors backup {name}`",
            Shown(file)
        );
    }
    Ok(backup)
}

/// Loads a backup into a store without entities. `apps`: `None` if the store is a database.
pub(super) async fn load(member: &Member, apps: Option<&Apps>, backup: &Backup) -> Result<()> {
    let name = &member.name;
    member.store.restore_file(&backup.path).await.map_err(|error| match error {
        AdminError::NotEmpty { .. } if apps.is_none() => anyhow!(
            "{name} has entities, which a backup never replaces: stop its hosts, drop its schema with DROP SCHEMA … CASCADE, and \
             run `tepui actors init {name}` first"
        ),
        AdminError::NotEmpty { .. } if apps.is_some_and(|it| it.hosts.is_none() && it.is_for_backup()) => anyhow!(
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
    let (apps, member) = match args.store.open(name).await? {
        Some(member) => (None, member),
        None => {
            let cluster = Cluster::connect(&args.services).await?;
            if !cluster.apps(name).await?.is_deployed() {
                bail!("{name} is not deployed: run `tepui actors deploy PATH --restore=FILE`");
            }
            let (apps, member) = cluster.open(name).await?;
            (Some(apps), member)
        }
    };
    let restored = async {
        match (member.condition().await, &backup) {
            (Condition::Blank | Condition::Serving(_), Some(backup)) => {
                load(&member, apps.as_ref(), backup).await?
            }
            (Condition::Serving(_), None) => {
                bail!("the store of {name} serves, and has lost no data: nothing was changed")
            }
            (Condition::Blank, None) if args.empty => member.store.create().await?,
            (Condition::MajorityLost, None)
                if args.from_remaining
                    && let Some(apps) = &apps =>
            {
                let recovered = member.store.recover().await;
                recovered.map_err(|error| not_recovered(apps, &error))?
            }
            (other, _) => return Err(member.not_serving(&other)),
        }
        member.check().await
    };
    let restored = restored.await;
    let place =
        member.database.as_ref().map(|it| format!(" in {}", it.database())).unwrap_or_default();
    member.leave(restored).await?;
    output::line(&format!("the store of {name}{place} is restored"))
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
