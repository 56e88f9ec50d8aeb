//! Transfers a backup in parts. The store is read only as fast as the parts are requested.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::future::poll_fn;
use std::io::{self, Write};
use std::rc::Rc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use entities::Store;
use futures_util::future::LocalBoxFuture;
use small_code::SortedMap;
use tokio::time::sleep;

use super::{AdminError, Answer, Answers, Reply, Request};
use crate::methods::local_task::spawn_local;
use crate::operations::backup::attachments;

/// Maximum size of a part in bytes.
const PART: usize = 1 << 20;
/// Interval at which abandoned backups are ended. Each holds a transaction open.
const ABANDONED: Duration = Duration::from_secs(60);

/// Writes a backup of a program to `output`. Blocks the thread while it writes. `copy` writes the content of the kept
/// file with an address, or returns false if it does not exist.
pub async fn save(
    program: &dyn Answers,
    mut output: impl Write,
    copy: impl AsyncFnMut(&str, &mut dyn Write) -> io::Result<bool>,
) -> Answer<Saved> {
    let not_written = |error: io::Error| AdminError::Output(error.to_string());
    let mut begun = None;
    let files = loop {
        let request = Request::Backup { id: begun, attaches: true };
        let Reply::Backup { id, bytes, files } = program.ask(request).await? else {
            return Err(AdminError::Unsupported);
        };
        if bytes.is_empty() {
            break files;
        }
        output.write_all(&bytes).map_err(not_written)?;
        begun = Some(id);
    };
    let lost = match files {
        Some(files) => attachments::write(files, &mut output, copy).await.map_err(not_written)?,
        None => Vec::new(),
    };
    output.flush().map_err(not_written)?;
    Ok(Saved { lost })
}

/// A backup that can be restored.
#[must_use = "it may lack files"]
pub struct Saved {
    /// Addresses of the kept files that were missing or damaged.
    lost: Vec<String>,
}

impl Saved {
    /// Fails with a text for the user if the backup lacks kept files.
    pub fn check_complete(&self) -> Result<(), String> {
        let Some(first) = self.lost.first() else { return Ok(()) };
        Err(format!(
            "the backup has all entities, but lacks kept files that are missing or damaged ({} in all), \
             such as {first}: \
             release them with `cx.release_file`, or delete their entities",
            self.lost.len()
        ))
    }
}

/// The addresses of the kept files that must follow a snapshot. `None`: nothing may follow it.
type Files = Option<BTreeSet<String>>;

/// The bytes that were saved, but not requested yet.
#[derive(Clone, Default)]
struct Buffer(Rc<RefCell<BytesMut>>);

impl Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.borrow_mut().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Backup {
    /// Fills `buffer` while it is polled. `None`: it has completed.
    saving: Option<LocalBoxFuture<'static, Result<Files, entities::AdminError>>>,
    /// The result of `saving`.
    files: Files,
    buffer: Buffer,
    /// True if no part was requested since the last check.
    is_idle: bool,
}

/// The backups in progress, by their ids.
#[derive(Default)]
pub(super) struct Backups(Rc<RefCell<SortedMap<u64, Backup>>>);

impl Backups {
    /// Returns the id of a new backup. It is random, so that a restarted host does not continue another one.
    pub(super) fn begin(&self, name: &str, store: &Store, attaches: bool) -> u64 {
        let id = getrandom::u64().expect("the system provides random numbers");
        let (name, store, buffer) = (name.to_owned(), store.clone(), Buffer::default());
        let output = buffer.clone();
        let saving = Box::pin(async move { store.save_with(&name, output, attaches).await });
        let backup = Backup { saving: Some(saving), files: None, buffer, is_idle: false };
        self.0.borrow_mut().insert(id, backup);
        let all = Rc::downgrade(&self.0);
        spawn_local(async move {
            loop {
                sleep(ABANDONED).await;
                let Some(all) = all.upgrade() else { return };
                let mut all = all.borrow_mut();
                if all.get_mut(&id).is_none_or(|it| std::mem::replace(&mut it.is_idle, true)) {
                    all.remove(&id);
                    return;
                }
            }
        });
        id
    }

    /// After the last part, returns no bytes, and the files.
    pub(super) async fn next_part(&self, id: u64) -> Answer<(Bytes, Files)> {
        let part = poll_fn(|cx| -> Poll<Answer<(Bytes, Files)>> {
            let mut all = self.0.borrow_mut();
            let backup = all.get_mut(&id).ok_or(AdminError::BackupExpired)?;
            let is_full = |buffer: &Buffer| buffer.0.borrow().len() >= PART;
            if !is_full(&backup.buffer)
                && let Some(saving) = &mut backup.saving
            {
                match saving.as_mut().poll(cx)? {
                    Poll::Ready(files) => (backup.saving, backup.files) = (None, files),
                    Poll::Pending if is_full(&backup.buffer) => {}
                    Poll::Pending => return Poll::Pending,
                }
            }
            let mut bytes = backup.buffer.0.borrow_mut();
            let length = bytes.len().min(PART);
            let files = backup.files.take_if(|_| length == 0);
            Poll::Ready(Ok((bytes.split_to(length).freeze(), files)))
        });
        let part = tokio::select! {
            biased;
            () = self.keep(id) => Err(AdminError::BackupExpired),
            part = part => part,
        };
        if !matches!(&part, Ok((bytes, _)) if !bytes.is_empty()) {
            self.0.borrow_mut().remove(&id);
        }
        part
    }

    /// Keeps a backup from counting as abandoned while the store is slow. Completes if it does not exist.
    async fn keep(&self, id: u64) {
        loop {
            match self.0.borrow_mut().get_mut(&id) {
                Some(backup) => backup.is_idle = false,
                None => return,
            }
            sleep(ABANDONED / 2).await;
        }
    }
}
