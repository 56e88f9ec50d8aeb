//! `tepui actors backup` and `restore`: copy the store of a program to a file, and back.

use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use actors::deployment::STORE;
use actors::durable::admin;
pub(super) use actors::durable::hosting::Backup;
use actors::durable::hosting::Place;
use anyhow::{Result, anyhow, bail};
use archives::{Access, OutputFile, Shown};
use entities::{AdminError, Condition};

use super::deployed::{Apps, Member};
use super::kept_files::KeptFiles;
use super::way::{self, Need, Way, WayFlags};
use crate::output::{self, Existing};

/// Saves all entities, posts and kept files of a program, as they are at one moment. The program continues.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors backup bank bank.backup
  tepui actors backup bank bank.backup --force    # replaces an earlier one
  tepui actors backup bank bank.backup --store=file:bank.data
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
    way: WayFlags,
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
    /// File of `tepui actors backup` from any store, or - for standard input
    #[arg(group = "source")]
    file: Option<PathBuf>,
    /// Continue with the data of the remaining replicas. The last confirmed events may be missing
    #[arg(long, group = "source")]
    from_remaining: bool,
    /// Continue without data, after all replicas have lost theirs
    #[arg(long, group = "source")]
    empty: bool,
    #[command(flatten)]
    way: WayFlags,
}

pub(super) async fn backup(args: &BackupArgs) -> Result<()> {
    if let Some(url) = args.way.store.url() {
        Place::parse(url)
            .and_then(|place| place.check_differs_from(&args.file))
            .map_err(anyhow::Error::msg)?;
    }
    let existing = match Backup::replaces(&args.file, args.force).map_err(anyhow::Error::msg)? {
        true => Existing::Replaced,
        false => Existing::Kept,
    };
    let files = KeptFiles::of(&args.way)?;
    let way = way::find(&args.way, &args.program, Need::Read).await?;
    let saved = save(&way, &files, args, existing).await;
    way.leave(saved).await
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

async fn save(
    way: &Way,
    files: &KeptFiles<'_>,
    args: &BackupArgs,
    existing: Existing,
) -> Result<()> {
    let (name, path) = (&args.program, &*args.file);
    let copy = async |address: &str, to: &mut dyn Write| files.copy(address, to).await;
    let mut file = Counted(output::create(path, Access::Private, existing)?, 0);
    let backup = match admin::save(way.program()?, BufWriter::new(&mut file), copy).await {
        Err(admin::AdminError::Output(why)) => bail!("could not write {}: {why}", Shown(path)),
        saved => saved?,
    };
    let Counted(file, bytes) = file;
    let is_stdout = file.is_stdout();
    file.finish().map_err(|error| output::not_written(path, &error))?;
    backup.check_complete().map_err(anyhow::Error::msg)?;
    let source = way.place.as_ref().map(|place| format!(" from {place}")).unwrap_or_default();
    let saved = format!("saved {name} ({bytes} bytes){source}");
    match is_stdout {
        true => output::note(&format!("tepui: {saved}")),
        false => output::line(&format!("{saved} to {}", Shown(path)))?,
    }
    Ok(())
}

/// Checks a backup of the program `name`.
pub(super) fn read(file: &Path, name: &str) -> Result<Backup> {
    Backup::read(file, name).map_err(anyhow::Error::msg)
}

/// Loads a backup into a store without entities. `apps`: `None` if the store is a file or a database.
pub(super) async fn load(member: &Member, apps: Option<&Apps>, backup: &Backup) -> Result<()> {
    let (name, is_database) = (&member.name, member.database.is_some());
    let Some(apps) = apps.filter(|_| !is_database) else {
        return backup.restore(&member.store, is_database).await.map_err(anyhow::Error::msg);
    };
    member.store.restore_file(backup.path()).await.map_err(|error| match error {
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
    let mut way = way::find(&args.way, name, Need::Store).await?;
    let restored = async {
        let (member, apps) = (way.member()?, way.deployed.as_ref().map(|deployed| &deployed.apps));
        match (member.condition().await, &backup) {
            (Condition::Blank | Condition::Serving(_), Some(backup)) => {
                KeptFiles::of(&args.way)?.restore(backup).await?;
                load(member, apps, backup).await?
            }
            (Condition::Serving(_), None) => {
                bail!("the store of {name} serves, and has lost no data: nothing was restored")
            }
            (Condition::Blank, None) if args.empty => member.store.create().await?,
            (Condition::MajorityLost, None)
                if args.from_remaining
                    && let Some(apps) = apps =>
            {
                let recovered = member.store.recover().await;
                recovered.map_err(|error| not_recovered(apps, &error))?
            }
            (other, _) => return Err(member.not_serving(&other)),
        }
        member.check().await
    };
    let restored = restored.await;
    if let (Ok(()), Some(opened)) = (&restored, &mut way.to_fill) {
        opened.keep();
    }
    let place = way.place.as_ref().map(|place| format!(" in {place}")).unwrap_or_default();
    way.leave(restored).await?;
    output::line(&format!("the store of {name}{place} is restored"))
}
