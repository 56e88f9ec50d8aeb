//! The files of backups, for `tepui actors` and for the options of the executable.

pub(crate) mod attachments;

use std::fs::File;
use std::io::{self, BufReader, Read as _, Seek as _};
use std::path::{Path, PathBuf};

use entities::{AdminError, Store};
use state::{SnapshotError, SnapshotReader};
use tempfile::NamedTempFile;

use crate::methods::error::{Error, Result};

/// The first bytes of compressed files, each with the command that unpacks them.
const COMPRESSED: [(&[u8], &str); 5] = [
    (b"\x1f\x8b", "gunzip"),
    (b"\x28\xb5\x2f\xfd", "unzstd"),
    (b"\xfd7zX", "unxz"),
    (b"BZh", "bunzip2"),
    (b"PK\x03\x04", "unzip"),
];

/// An intact backup of a program, in a file that can be read several times.
pub struct Backup {
    program: String,
    path: PathBuf,
    /// Offset of the kept files. `None`: it has none.
    files_at: Option<u64>,
    /// The copy of a backup that came through a pipe.
    _copy: Option<NamedTempFile>,
}

/// Returns true for `-`, pipes and devices, and for descriptors even if they lead to a file.
pub(crate) fn is_stream(file: &Path) -> bool {
    file == Path::new("-")
        || file.is_symlink() && file.starts_with("/dev")
        || file.metadata().is_ok_and(|found| !found.is_file())
}

/// Explains why a file cannot be read as a backup.
pub(crate) fn unreadable(file: &Path, error: SnapshotError) -> Error {
    let SnapshotError::Foreign = error else { return error.into() };
    let mut head = [0; 4];
    // A pipe cannot be read again.
    if file.is_file()
        && File::open(file).and_then(|mut file| file.read_exact(&mut head)).is_ok()
        && let Some((_, command)) = COMPRESSED.iter().find(|(magic, _)| head.starts_with(magic))
    {
        return Error::new(format!("the file is compressed: unpack it with `{command}` first"));
    }
    Error::new(format!("{error}: name a file that --backup or `tepui actors backup` has written"))
}

impl Backup {
    /// Returns true if a new backup may replace `file`. An empty one, as from `mktemp`, has nothing to lose.
    ///
    /// # Errors
    /// If the file has content, unless `force` is set.
    pub fn replaces(file: &Path, force: bool) -> Result<bool> {
        match file.metadata().ok().filter(|_| !is_stream(file)).map(|found| found.len()) {
            _ if force => Ok(true),
            None => Ok(false),
            Some(0) => Ok(true),
            Some(_) => Err(Error::new(format!(
                "{} exists already: name another file, or replace it with --force",
                file.display()
            ))),
        }
    }

    /// Checks a backup of the program `name`. The file `-` is standard input.
    ///
    /// # Errors
    /// If the file is unreadable or damaged, or belongs to another program.
    pub fn read(file: &Path, name: &str) -> Result<Backup> {
        let shown = file.display();
        let backup = Backup::verify(file)
            .map_err(|error| Error::new(format!("could not read {shown}: {error}")))?;
        match backup.program == name {
            true => Ok(backup),
            false => Err(Error::new(format!(
                "{shown} is a backup of {:?}, not of the program {name}: name a file of `tepui actors backup {name}`",
                backup.program
            ))),
        }
    }

    fn verify(file: &Path) -> Result<Backup> {
        let mut copy = None;
        if !file.is_file() {
            let mut source: Box<dyn io::Read> = match file == Path::new("-") {
                true => Box::new(io::stdin()),
                false => Box::new(File::open(file)?),
            };
            io::copy(&mut source, copy.insert(NamedTempFile::new()?))?;
        }
        let path = copy.as_ref().map_or(file, NamedTempFile::path).to_owned();
        let mut reader = SnapshotReader::open(&path).map_err(|error| unreadable(&path, error))?;
        reader.try_for_each(|entry| entry.map(drop))?;
        let (program, mut files_at) = (reader.info().cluster.clone(), None);
        if let Some(mut input) = reader.into_attachments() {
            let start = input.stream_position()?;
            let mut files = attachments::Reader::new(input)?;
            while files.next(|| Ok(io::sink()))?.is_some() {
                files_at = Some(start);
            }
        }
        Ok(Backup { program, path, files_at, _copy: copy })
    }

    /// Calls `store` with the name and a temporary copy of each kept file.
    ///
    /// # Errors
    /// If a file cannot be read or stored.
    pub async fn restore_files(
        &self,
        mut store: impl AsyncFnMut(&str, &Path) -> io::Result<()>,
    ) -> Result {
        let Some(start) = self.files_at else { return Ok(()) };
        let restored = async {
            let mut input = BufReader::new(File::open(&self.path)?);
            input.seek(io::SeekFrom::Start(start))?;
            let mut files = attachments::Reader::new(input)?;
            while let Some((address, copy)) = files.next(NamedTempFile::new)? {
                store(address.rsplit('/').next().unwrap_or_default(), copy.path()).await?;
            }
            io::Result::Ok(())
        };
        let failed =
            |error| format!("could not restore the kept files of {}: {error}", self.program);
        restored.await.map_err(|error| Error::new(failed(error)))
    }

    /// Returns the file for [`Store::restore_file`].
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Loads the backup into a file or a database.
    ///
    /// # Errors
    /// If the store has entities or a running host, or cannot be written.
    pub async fn restore(&self, store: &Store, is_database: bool) -> Result {
        let name = &self.program;
        let advice = match is_database {
            true => {
                "name another database, or stop its hosts and drop its schema with DROP SCHEMA … CASCADE"
            }
            false => "name a new file with --store=file:PATH, or move this one away",
        };
        store.restore_file(&self.path).await.map_err(|error| {
            Error::new(match error {
                AdminError::NotEmpty { .. } => {
                    format!("{name} has entities, which a backup never replaces: {advice}")
                }
                error => format!("could not restore {name}: {error}"),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_names_the_command_that_unpacks_a_backup() {
        let file = NamedTempFile::new().unwrap();
        for (content, advice) in
            [(&b"\x1f\x8b\x08\0"[..], "`gunzip`"), (b"BZh91", "`bunzip2`"), (b"", "--backup")]
        {
            std::fs::write(file.path(), content).unwrap();
            let error = Backup::read(file.path(), "bank").err().unwrap().to_string();
            assert!(error.contains(advice), "{error}");
        }
    }

    #[test]
    fn only_an_empty_file_is_replaced_without_force() {
        let file = NamedTempFile::new().unwrap();
        let replaces = |force| matches!(Backup::replaces(file.path(), force), Ok(true));
        assert!(replaces(false));
        std::fs::write(file.path(), "earlier").unwrap();
        assert!(replaces(true) && !replaces(false));
    }
}
