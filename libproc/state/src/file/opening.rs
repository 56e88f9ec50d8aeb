//! Opening a file of variables: verifies the whole file, and creates new files atomically.

use std::cell::Cell;
use std::ffi::OsString;
use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, PermissionsExt as _};
use std::panic::{self, AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Once};

use redb::backends::FileBackend;
use redb::{ReadableDatabase as _, TableError, TableHandle as _};
use rustix::fs::{Advice, fadvise};

use super::database::{Database, Entries, FORMAT_1, FORMAT_2};
use super::layout::{DatabasePart, has_log};

/// Access for the owner only: variables contain the definitions of tasks, including secrets.
const MODE: u32 = 0o600;
/// Maximum memory for parts of the file, in bytes. The users of the variables have copies of their own.
const CACHE: usize = 32 << 20;
/// Progress value at which redb reports that it rolled back the last transaction: see
/// [`redb::RepairSession`].
const TAKEN_BACK: f64 = 0.3;

/// Opens an existing file or creates it.
pub(super) fn open(path: &Path) -> Result<Database, redb::Error> {
    let found = match fs::metadata(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            make(path)?;
            fs::metadata(path)?
        }
        found => found?,
    };
    if !found.is_file() {
        return Err(io::Error::from(ErrorKind::IsADirectory).into());
    }
    if found.len() == 0 {
        let why = "the file is empty".to_owned();
        return Err(redb::Error::Corrupted(why));
    }
    if found.permissions().mode() & 0o077 != 0 {
        // Changing the mode fails for a file of another user, which is usable all the same.
        let _ = fs::set_permissions(path, Permissions::from_mode(MODE));
    }
    open_file(path, private().open(path)?)
}

/// Returns the options for reading and writing a file.
pub(super) fn private() -> OpenOptions {
    OpenOptions::new().read(true).write(true).mode(MODE).clone()
}

/// Locks and verifies the file at `path`.
pub(super) fn open_file(path: &Path, file: File) -> Result<Database, redb::Error> {
    let mut builder = redb::Database::builder();
    builder.set_cache_size(CACHE).set_repair_callback(|repair| {
        if (repair.progress() - TAKEN_BACK).abs() < f64::EPSILON {
            tracing::warn!("the last change was written incompletely and is discarded");
        }
    });
    let (has_log, locked) = (has_log(&file), file.metadata()?);
    guarded(|| {
        let mut database = match has_log {
            true => builder.create_with_backend(DatabasePart::lock(file)?)?,
            false => builder.create_with_backend(FileBackend::new(file))?,
        };
        // A descriptor of its own gets each error of a flush, also if another descriptor has reported it.
        let (handle, log) = (File::open(path)?, private().open(path)?);
        if log.metadata()?.ino() != locked.ino() {
            return Err(redb::Error::DatabaseAlreadyOpen); // another process has just converted it
        }
        // Opening does not verify checksums. Repairs restore the last committed state.
        database.check_integrity()?;
        let entries = find_entries(&database)?;
        let database = Database::new(database, entries, handle);
        if !has_log {
            return Ok(database);
        }
        sync_directory(&path.canonicalize()?)?; // completes the conversion
        let _ = fadvise(&log, 0, None, Advice::Random); // reading ahead would cache it in large units
        database.with_log(Arc::new(log))
    })
}

/// Creates a file without entries. It gets its final name only when it is complete, so an existing
/// empty file means that data was lost.
fn make(path: &Path) -> Result<(), redb::Error> {
    let beside = beside(path, &std::process::id().to_string());
    let file = private().create(true).truncate(true).open(&beside)?;
    let made = guarded(|| {
        let backend = FileBackend::new(file);
        find_entries(&redb::Database::builder().create_with_backend(backend)?).map(drop)
    });
    let placed = made.and_then(|()| Ok(place(&beside, path)?));
    let _ = fs::remove_file(&beside); // linked to its final name, or not needed
    placed
}

/// Returns the path of a hidden file in the same directory.
pub(super) fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut name = OsString::from(".");
    name.push(path.file_name().unwrap_or_default());
    name.push(format!(".{suffix}"));
    path.with_file_name(name)
}

/// Moves a file to its final name, unless another process created that file first.
fn place(beside: &Path, path: &Path) -> io::Result<()> {
    match fs::hard_link(beside, path) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::AlreadyExists => return Ok(()),
        Err(_) => fs::rename(beside, path)?, // the file system does not support hard links
    }
    sync_directory(path)
}

/// Makes the name of a file durable.
fn sync_directory(path: &Path) -> io::Result<()> {
    let directory = path.parent().filter(|path| !path.as_os_str().is_empty());
    File::open(directory.unwrap_or(Path::new(".")))?.sync_all()
}

/// Returns the table of entries. Creates it in a new database.
fn find_entries(database: &redb::Database) -> Result<Entries, redb::Error> {
    let read = database.begin_read()?;
    for entries in [FORMAT_1, FORMAT_2] {
        match read.open_table(entries) {
            Ok(_) => return Ok(entries),
            Err(TableError::TableDoesNotExist(_)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    if let Some(other) = read.list_tables()?.next() {
        let why = format!("it contains the table {} instead of variables", other.name());
        return Err(redb::Error::Corrupted(why));
    }
    let write = database.begin_write()?;
    write.open_table(FORMAT_1)?;
    write.commit()?;
    Ok(FORMAT_1)
}

/// Returns true for disk errors, which may be temporary.
pub(super) fn is_of_the_disk(error: &redb::Error) -> bool {
    match error {
        redb::Error::Io(_) => !is_damage(error),
        redb::Error::PreviousIo => true,
        _ => false,
    }
}

/// Returns true if an error means that the content of the file is damaged.
pub(super) fn is_damage(error: &redb::Error) -> bool {
    use ErrorKind::{InvalidData, InvalidInput, UnexpectedEof};
    match error {
        redb::Error::Io(error) => {
            matches!(error.kind(), InvalidData | InvalidInput | UnexpectedEof)
        }
        redb::Error::Corrupted(_) | redb::Error::TableTypeMismatch { .. } => true,
        _ => false,
    }
}

/// Returns true if the file has the format of another release. A later format is reported as corruption.
pub(super) fn is_other_format(error: &redb::Error) -> bool {
    matches!(error, redb::Error::UpgradeRequired(_))
        || matches!(error, redb::Error::Corrupted(why) if why.contains("file format version"))
}

thread_local! {
    /// True while this thread reads a file that may be damaged.
    static READING: Cell<bool> = const { Cell::new(false) };
}

/// Reads a file that may be damaged. redb panics on some kinds of damage: the panic is returned as
/// an error, and the panic hook does not report it.
fn guarded<T>(read: impl FnOnce() -> Result<T, redb::Error>) -> Result<T, redb::Error> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let tell = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            if !READING.get() {
                tell(panic);
            }
        }));
    });
    READING.set(true);
    let read = catch_unwind(AssertUnwindSafe(read));
    READING.set(false);
    read.unwrap_or_else(|_| {
        let why = "its pages are inconsistent".to_owned();
        Err(redb::Error::Corrupted(why))
    })
}
