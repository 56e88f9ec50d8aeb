//! `--init`, `--backup` and `--restore` of a program that runs without a cluster.

use std::fs::File;
use std::io::{self, BufWriter, IsTerminal as _, Write};
use std::path::Path;

use tempfile::NamedTempFile;

use super::open;
use crate::hosting::app::App;
use crate::hosting::runner::Disk;
use crate::hosting::startup::Command;
use crate::methods::error::{Error, Result};
use crate::operations::admin::{AdminError, Answers, Saved, save};
use crate::operations::backup::{Backup, is_stream};
use crate::operations::database::Database;
use crate::operations::place::{Place, Purpose, STORE_VARIABLE};

pub(super) async fn init(app: &App, place: &Place) -> Result {
    let Place::Database(url) = place else {
        return Err(Error::new(format!(
            "only PostgreSQL needs --init: name the database with {STORE_VARIABLE} or --store, or just start {}",
            app.name
        )));
    };
    println!("{}", Database::init(url, &app.name).await?);
    Ok(())
}

pub(super) async fn backup(app: &App, command: &Command, file: &Path) -> Result {
    command.store.check_differs_from(file)?;
    let (name, replaces) = (&app.name, Backup::replaces(file, command.force)?);
    let program = super::admin::reach(app, &command.store, Purpose::Read).await?;
    let saved = match write(&*program, Disk::beside(&command.store), file, replaces).await {
        Err(AdminError::Output(why)) => {
            return Err(Error::new(format!("could not write {}: {why}", file.display())));
        }
        written => written?,
    };
    saved.check_complete().map_err(Error::new)?;
    match is_stream(file) {
        true => eprintln!("saved {name} from {}", command.store),
        false => println!("saved {name} from {} to {}", command.store, file.display()),
    }
    Ok(())
}

/// Writes a backup. An ordinary file appears only when it is complete, and only its owner can read it.
async fn write(
    program: &dyn Answers,
    disk: Option<Disk>,
    file: &Path,
    replaces: bool,
) -> std::result::Result<Saved, AdminError> {
    let advice = "its kept files are on a cluster: use `tepui actors backup`";
    let copy = async |address: &str, to: &mut dyn Write| {
        disk.as_ref().ok_or_else(|| io::Error::other(advice))?.copy(address, to)
    };
    let failed = |error: io::Error| AdminError::Output(error.to_string());
    if is_stream(file) {
        return save(program, BufWriter::new(stream(file).map_err(failed)?), copy).await;
    }
    let path = file.canonicalize().or_else(|_| std::path::absolute(file)).map_err(failed)?;
    let directory = path.parent().unwrap_or(&path);
    let draft = NamedTempFile::new_in(directory).map_err(failed)?;
    let saved = save(program, BufWriter::new(draft.as_file()), copy).await?;
    draft.as_file().sync_all().map_err(failed)?;
    let placed = if replaces { draft.persist(&path) } else { draft.persist_noclobber(&path) };
    placed.map_err(|refused| failed(refused.error))?;
    // A directory without read permission cannot be synced.
    File::open(directory).map_or(Ok(()), |directory| directory.sync_all()).map_err(failed)?;
    Ok(saved)
}

fn stream(file: &Path) -> io::Result<Box<dyn Write>> {
    if file != Path::new("-") {
        return Ok(Box::new(File::options().append(true).open(file)?));
    }
    match io::stdout().is_terminal() {
        true => Err(io::Error::other(
            "a terminal would damage the backup: redirect it, and omit -t of kubectl",
        )),
        false => Ok(Box::new(io::stdout())),
    }
}

pub(super) async fn restore(app: &App, place: &Place, file: &Path) -> Result {
    let backup = Backup::read(file, &app.name)?;
    let (_node, store, mut opened) = open(app, place, Purpose::Create).await?;
    let (disk, advice) =
        (Disk::beside(place), "PostgreSQL cannot hold them: use a file, or `tepui actors deploy`");
    let keep = async |name: &str, copy: &Path| {
        let disk = disk.as_ref().ok_or_else(|| io::Error::other(advice))?;
        disk.store(&mut File::open(copy)?, name).map(drop)
    };
    backup.restore_files(keep).await?;
    backup.restore(&store, opened.database().is_some()).await?;
    opened.keep();
    println!("the store of {} in {opened} is restored", app.name);
    Ok(())
}
