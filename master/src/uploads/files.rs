//! The files of a master's uploads: in a directory, or in memory.
//!
//! The replicated log is on the same disk. So one thread writes all files, flushes them in small steps, and leaves
//! space free. A file gets the name of its digest only after it is checked and flushed.

use std::collections::{HashMap, HashSet};
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};
use std::time::{Duration, Instant, SystemTime};

use api::uploads::{Hasher, PIECE_BYTES, UploadRefusal, format_size};
use bytes::Bytes;
use small_code::SortedMap;
use tokio::sync::oneshot;
use types::UploadDigest;

/// Number of written bytes after which a file is flushed. Bounds how long a flush of the log waits.
const FLUSH_BYTES: u64 = 4 << 20;
/// Space that uploads leave free, in bytes. On small disks it is a tenth.
const RESERVE_BYTES: u64 = 1 << 30;
/// Default for the size of all uploads in memory, in bytes.
const MEMORY_BYTES: u64 = 512 << 20;
/// Interval at which the content of an unchanged file is checked.
const CHECK_EVERY: Duration = Duration::from_secs(24 * 60 * 60);
/// Start of the names of incomplete files.
const PARTIAL: &str = "partial-";

type Job = Box<dyn FnOnce() + Send>;

/// Runs jobs in order, on a thread of its own. Without one, it runs them at once.
#[derive(Debug, Clone, Default)]
struct Worker(Option<mpsc::Sender<Job>>);

impl Worker {
    fn spawn(name: &str) -> Worker {
        let (jobs, queue) = mpsc::channel::<Job>();
        let thread = std::thread::Builder::new().name(name.to_owned());
        if let Err(error) = thread.spawn(move || queue.into_iter().for_each(|job| job())) {
            tracing::error!(%error, "could not start a thread for uploads");
        }
        Worker(Some(jobs))
    }

    /// Queues a job. It runs even if the result is dropped.
    fn run<T: Send + 'static, F: FnOnce() -> io::Result<T> + Send + 'static>(
        &self,
        job: F,
    ) -> impl Future<Output = io::Result<T>> + Send + use<T, F> {
        let (done, result) = oneshot::channel();
        let job = move || drop(done.send(job()));
        match &self.0 {
            Some(jobs) => drop(jobs.send(Box::new(job))),
            None => job(),
        }
        async move {
            let ended = |_| Err(io::Error::other("the thread for uploads has ended"));
            result.await.unwrap_or_else(ended)
        }
    }
}

/// Where the files are kept.
#[derive(Debug)]
enum Storage {
    Memory(Mutex<SortedMap<UploadDigest, Bytes>>),
    Directory(Directory),
}

#[derive(Debug)]
struct Directory {
    path: PathBuf,
    /// Number of incomplete files so far.
    partial: AtomicU64,
    /// Files whose content was correct: their size and time of change then, and when that was.
    checked: Mutex<HashMap<UploadDigest, (Stamp, Instant)>>,
    /// Files that could not be deleted. They are not listed, so that they neither count nor are deleted again and
    /// again.
    stuck: Mutex<HashSet<UploadDigest>>,
    /// True while files are checked.
    is_checking: AtomicBool,
}

/// Size of a file, and the time of its last change.
type Stamp = (u64, SystemTime);

/// The files. Clones share them.
#[derive(Debug, Clone)]
pub(crate) struct Files {
    storage: Arc<Storage>,
    writer: Worker,
    reader: Worker,
    checker: Worker,
}

impl Files {
    /// Opens the files in a directory, which is created with the first upload. `None`: in memory.
    pub(crate) fn open(directory: Option<&Path>) -> Files {
        let Some(path) = directory else {
            return Files {
                storage: Arc::new(Storage::Memory(Mutex::default())),
                writer: Worker::default(),
                reader: Worker::default(),
                checker: Worker::default(),
            };
        };
        let files = Files {
            storage: Arc::new(Storage::Directory(Directory {
                path: path.to_owned(),
                partial: AtomicU64::new(0),
                checked: Mutex::default(),
                stuck: Mutex::default(),
                is_checking: AtomicBool::new(false),
            })),
            writer: Worker::spawn("uploads-write"),
            reader: Worker::spawn("uploads-read"),
            checker: Worker::spawn("uploads-check"),
        };
        let path = path.to_owned();
        drop(files.writer.run(move || {
            let mut partial = names(&path)?;
            partial.retain(|name| name.starts_with(PARTIAL));
            partial.iter().try_for_each(|name| fs::remove_file(path.join(name)))
        }));
        files
    }

    /// Returns the default for the size of all uploads in bytes: a fifth of the disk.
    pub(super) fn default_room(&self) -> u64 {
        match &*self.storage {
            Storage::Memory(_) => MEMORY_BYTES,
            Storage::Directory(directory) => {
                space(&directory.path).map_or(MEMORY_BYTES, |(total, _)| total / 5)
            }
        }
    }

    /// Returns the complete files, after all earlier writes and removals.
    pub(super) async fn list(&self) -> io::Result<Vec<UploadDigest>> {
        let storage = self.storage.clone();
        let listed = self.writer.run(move || match &*storage {
            Storage::Memory(files) => Ok(lock(files).keys().copied().collect()),
            Storage::Directory(directory) => directory.list(),
        });
        listed.await
    }

    /// Returns the piece at an offset, with at most `length` bytes. It is empty at the end of the file.
    pub(super) async fn read(
        &self,
        digest: UploadDigest,
        offset: u64,
        length: Option<usize>,
    ) -> io::Result<Vec<u8>> {
        let length = length.unwrap_or(PIECE_BYTES).min(PIECE_BYTES);
        let storage = self.storage.clone();
        let read = self.reader.run(move || {
            let mut piece = Vec::new();
            match &*storage {
                Storage::Memory(files) => {
                    let file = lock(files).get(&digest).cloned();
                    let mut file = io::Cursor::new(file.ok_or(io::ErrorKind::NotFound)?);
                    file.set_position(offset);
                    file.take(length as u64).read_to_end(&mut piece)?
                }
                Storage::Directory(directory) => {
                    let mut file = File::open(directory.file(digest))?;
                    file.seek(SeekFrom::Start(offset))?;
                    piece.reserve(length);
                    file.take(length as u64).read_to_end(&mut piece)?
                }
            };
            Ok(piece)
        });
        read.await
    }

    /// Deletes a file, before all later writes.
    pub(super) fn remove(&self, digest: UploadDigest) {
        let storage = self.storage.clone();
        drop(self.writer.run(move || {
            match &*storage {
                Storage::Memory(files) => drop(lock(files).remove(&digest)),
                Storage::Directory(directory) => directory.remove(digest),
            }
            Ok(())
        }));
    }

    /// Checks the files that are new, have changed, or were not checked for a day, and deletes damaged ones. `suspect`:
    /// a file to check in any case.
    pub(super) fn check(&self, suspect: Option<UploadDigest>) {
        let Storage::Directory(directory) = &*self.storage else {
            return;
        };
        if let Some(suspect) = suspect {
            lock(&directory.checked).remove(&suspect);
        }
        if directory.is_checking.swap(true, Ordering::AcqRel) {
            return; // the keeper calls this regularly
        }
        let storage = self.storage.clone();
        drop(self.checker.run(move || {
            if let Storage::Directory(directory) = &*storage {
                let files = directory.list().unwrap_or_default();
                files.into_iter().for_each(|file| directory.check(file));
                directory.is_checking.store(false, Ordering::Release);
            }
            Ok(())
        }));
    }

    /// Begins a file with this digest and size.
    pub(super) fn create(&self, digest: UploadDigest, size: u64) -> Incoming {
        let partial = Partial {
            storage: self.storage.clone(),
            digest,
            size,
            written: 0,
            hasher: Hasher::default(),
            bytes: Vec::new(),
            file: None,
        };
        Incoming { writer: self.writer.clone(), partial: Arc::new(Mutex::new(partial)) }
    }
}

impl Directory {
    fn file(&self, digest: UploadDigest) -> PathBuf {
        self.path.join(digest.to_string())
    }

    fn list(&self) -> io::Result<Vec<UploadDigest>> {
        let (names, stuck) = (names(&self.path)?, lock(&self.stuck));
        let files = names.iter().filter_map(|name| name.parse().ok());
        Ok(files.filter(|file| !stuck.contains(file)).collect())
    }

    fn remove(&self, digest: UploadDigest) {
        lock(&self.checked).remove(&digest);
        match fs::remove_file(self.file(digest)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!(%error, upload = %digest, "could not delete an upload");
                lock(&self.stuck).insert(digest);
            }
            Ok(()) | Err(_) => {}
        }
    }

    fn check(&self, digest: UploadDigest) {
        let path = self.file(digest);
        let Ok(before) = stamp(&path) else {
            return; // deleted meanwhile
        };
        let checked = lock(&self.checked).get(&digest).copied();
        if checked.is_some_and(|(then, at)| then == before && at.elapsed() < CHECK_EVERY) {
            return;
        }
        match File::open(&path).and_then(|mut file| Hasher::read(&mut file)) {
            Ok((found, _)) if found == digest => {
                lock(&self.checked).insert(digest, (before, Instant::now()));
            }
            // Replaced meanwhile.
            _ if stamp(&path).ok() != Some(before) => {}
            // The error may be temporary, and this may be the only copy.
            Err(error) if error.raw_os_error() != Some(rustix::io::Errno::IO.raw_os_error()) => {
                tracing::warn!(%error, upload = %digest, "could not check an upload");
            }
            Ok(_) | Err(_) => {
                tracing::warn!(upload = %digest, "an upload is damaged: deleting it, to copy it from another master");
                self.remove(digest);
            }
        }
    }

    fn create_partial(&self) -> io::Result<(PathBuf, File)> {
        if !self.path.exists() {
            let mut builder = DirBuilder::new();
            builder.recursive(true).mode(0o700).create(&self.path)?;
            File::open(self.path.join(".."))?.sync_all()?;
        }
        let number = self.partial.fetch_add(1, Ordering::Relaxed);
        let path = self.path.join(format!("{PARTIAL}{number}"));
        let mut options = OpenOptions::new();
        let options = options.write(true).create(true).truncate(true).mode(0o600);
        let file = options.open(&path)?;
        Ok((path, file))
    }

    /// Checks that this many bytes can be written without using the reserve.
    fn check_space(&self, bytes: u64) -> io::Result<()> {
        let (total, free) = space(&self.path)?;
        let reserve = RESERVE_BYTES.min(total / 10);
        if free >= bytes.saturating_add(reserve) {
            return Ok(());
        }
        let [free, bytes, reserve] = [free, bytes, reserve].map(format_size);
        Err(io::Error::other(format!(
            "the disk of {} has {free} free, the upload needs {bytes}, and {reserve} are kept for the registry: free some space",
            self.path.display()
        )))
    }
}

/// A file that is being written. Dropping it deletes the file, unless that is complete.
#[derive(Debug)]
pub(super) struct Incoming {
    writer: Worker,
    partial: Arc<Mutex<Partial>>,
}

#[derive(Debug)]
struct Partial {
    storage: Arc<Storage>,
    digest: UploadDigest,
    size: u64,
    written: u64,
    hasher: Hasher,
    /// The content, if the files are in memory.
    bytes: Vec<u8>,
    file: Option<(PathBuf, File)>,
}

impl Incoming {
    /// Appends a piece. After the last one, the file is checked, flushed, and listed.
    pub(super) fn append(
        &self,
        piece: Vec<u8>,
        is_last: bool,
    ) -> impl Future<Output = Result<(), UploadRefusal>> + Send + use<> {
        let partial = self.partial.clone();
        let appended = self.writer.run(move || {
            let mut partial = lock(&partial);
            partial.append(&piece)?;
            Ok(!is_last || partial.finish()?)
        });
        async move {
            match appended.await {
                Ok(true) => Ok(()),
                Ok(false) => Err(UploadRefusal::Mismatch),
                Err(error) => Err(UploadRefusal::Disk(error.to_string())),
            }
        }
    }
}

impl Drop for Incoming {
    fn drop(&mut self) {
        let partial = self.partial.clone();
        drop(self.writer.run(move || match lock(&partial).file.take() {
            Some((path, _)) => fs::remove_file(path),
            None => Ok(()),
        }));
    }
}

impl Partial {
    fn append(&mut self, piece: &[u8]) -> io::Result<()> {
        let written = self.written + piece.len() as u64;
        match &*self.storage {
            Storage::Memory(_) => self.bytes.extend_from_slice(piece),
            Storage::Directory(directory) => {
                directory.check_space(self.size.saturating_sub(self.written))?;
                let (_, file) = match &mut self.file {
                    Some(file) => file,
                    none => none.insert(directory.create_partial()?),
                };
                file.write_all(piece)?;
                if written / FLUSH_BYTES > self.written / FLUSH_BYTES {
                    file.sync_data()?;
                }
            }
        }
        // After an error, the digest does not match.
        self.hasher.update(piece);
        self.written = written;
        Ok(())
    }

    /// Returns false if the content has another digest.
    fn finish(&mut self) -> io::Result<bool> {
        if self.hasher.digest() != self.digest {
            return Ok(false);
        }
        match (&*self.storage, &self.file) {
            (Storage::Memory(files), _) => {
                let bytes = std::mem::take(&mut self.bytes);
                lock(files).insert(self.digest, bytes.into());
            }
            (Storage::Directory(directory), Some((path, file))) => {
                file.sync_all()?;
                let checked = (stamp(path)?, Instant::now());
                lock(&directory.checked).insert(self.digest, checked);
                fs::rename(path, directory.file(self.digest))?;
                self.file = None;
                lock(&directory.stuck).remove(&self.digest);
                File::open(&directory.path)?.sync_all()?;
            }
            (Storage::Directory(_), None) => return Ok(false),
        }
        Ok(true)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn stamp(path: &Path) -> io::Result<Stamp> {
    let metadata = fs::metadata(path)?;
    Ok((metadata.len(), metadata.modified()?))
}

/// Returns the names in a directory. A missing one is empty.
fn names(directory: &Path) -> io::Result<Vec<String>> {
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let names = entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    names.collect()
}

/// Returns the total and the free bytes of the disk on which a directory is, or will be created.
fn space(directory: &Path) -> io::Result<(u64, u64)> {
    let existing = directory.ancestors().find(|path| path.exists());
    let disk = rustix::fs::statvfs(existing.unwrap_or(Path::new(".")))?;
    let bytes = |blocks: u64| blocks.saturating_mul(disk.f_frsize);
    Ok((bytes(disk.f_blocks), bytes(disk.f_bavail)))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn store(files: &Files, digest: UploadDigest, bytes: &[u8]) -> Result<(), UploadRefusal> {
        let incoming = files.create(digest, bytes.len() as u64);
        incoming.append(bytes.to_vec(), true).await
    }

    #[tokio::test]
    async fn only_complete_files_with_the_right_content_are_listed() {
        let work = tempfile::tempdir().unwrap();
        let path = work.path().join("uploads");
        for files in [Files::open(None), Files::open(Some(&path))] {
            let digest = Hasher::digest_of(b"abcd");
            let mismatch = store(&files, digest, b"abce").await;
            assert_eq!(mismatch, Err(UploadRefusal::Mismatch));
            let incoming = files.create(digest, 4);
            incoming.append(b"ab".to_vec(), false).await.unwrap();
            assert_eq!(files.list().await.unwrap(), []);
            incoming.append(b"cd".to_vec(), true).await.unwrap();
            assert_eq!(files.list().await.unwrap(), [digest]);
            assert_eq!(files.read(digest, 1, None).await.unwrap(), b"bcd");
            assert_eq!(files.read(digest, 1, Some(2)).await.unwrap(), b"bc");
            files.remove(digest);
            store(&files, Hasher::digest_of(b""), b"").await.unwrap();
            assert_eq!(files.list().await.unwrap(), [Hasher::digest_of(b"")]);
        }
        assert_eq!(names(&path).unwrap().len(), 1, "no partial file is left");
    }

    #[tokio::test]
    async fn damaged_and_partial_files_are_deleted_after_a_restart() {
        let work = tempfile::tempdir().unwrap();
        let [good, bad] = [b"good", b"evil"].map(|bytes| Hasher::digest_of(bytes));
        fs::write(work.path().join(good.to_string()), "good").unwrap();
        fs::write(work.path().join(bad.to_string()), "EVIL").unwrap();
        fs::write(work.path().join("partial-7"), "go").unwrap();
        let files = Files::open(Some(work.path()));
        files.check(None);
        files.checker.run(|| Ok(())).await.unwrap();
        assert_eq!(files.list().await.unwrap(), [good]);
        assert_eq!(names(work.path()).unwrap(), [good.to_string()]);
    }

    #[tokio::test]
    async fn upload_that_would_fill_the_disk_is_refused_before_its_first_byte() {
        let work = tempfile::tempdir().unwrap();
        let files = Files::open(Some(work.path()));
        let (total, _) = space(work.path()).unwrap();
        let incoming = files.create(Hasher::digest_of(b""), total);
        let refusal = incoming.append(Vec::new(), false).await.unwrap_err();
        assert!(refusal.to_string().contains("kept for the registry"));
        assert_eq!(files.default_room(), total / 5);
    }
}
