//! Transfers a backup in parts. The store is read only as fast as the parts are requested.

use std::cell::RefCell;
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

/// Maximum size of a part in bytes.
const PART: usize = 1 << 20;
/// Interval at which abandoned backups are ended. Each holds a transaction open.
const ABANDONED: Duration = Duration::from_secs(60);

/// Writes a backup of a program to `output`. Blocks the thread while it writes.
pub async fn save(program: &dyn Answers, mut output: impl Write) -> Answer<()> {
    let not_written = |error: io::Error| AdminError::Output(error.to_string());
    let mut begun = None;
    loop {
        let Reply::Backup { id, bytes } = program.ask(Request::Backup { id: begun }).await? else {
            return Err(AdminError::Unsupported);
        };
        if bytes.is_empty() {
            return output.flush().map_err(not_written);
        }
        output.write_all(&bytes).map_err(not_written)?;
        begun = Some(id);
    }
}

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
    saving: Option<LocalBoxFuture<'static, Result<(), entities::AdminError>>>,
    buffer: Buffer,
    /// True if no part was requested since the last check.
    is_idle: bool,
}

/// The backups in progress, by their ids.
#[derive(Default)]
pub(super) struct Backups(Rc<RefCell<SortedMap<u64, Backup>>>);

impl Backups {
    /// Returns the id of a new backup. It is random, so that a restarted host does not continue another one.
    pub(super) fn begin(&self, name: &str, store: &Store) -> u64 {
        let id = getrandom::u64().expect("the system provides random numbers");
        let (name, store, buffer) = (name.to_owned(), store.clone(), Buffer::default());
        let output = buffer.clone();
        let saving = Box::pin(async move { store.save(&name, output).await });
        self.0.borrow_mut().insert(id, Backup { saving: Some(saving), buffer, is_idle: false });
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

    /// Returns no bytes after the last part.
    pub(super) async fn next_part(&self, id: u64) -> Answer<Bytes> {
        let part = poll_fn(|cx| -> Poll<Answer<Bytes>> {
            let mut all = self.0.borrow_mut();
            let backup = all.get_mut(&id).ok_or(AdminError::BackupExpired)?;
            let is_full = |buffer: &Buffer| buffer.0.borrow().len() >= PART;
            if !is_full(&backup.buffer)
                && let Some(saving) = &mut backup.saving
            {
                match saving.as_mut().poll(cx)? {
                    Poll::Ready(()) => backup.saving = None,
                    Poll::Pending if is_full(&backup.buffer) => {}
                    Poll::Pending => return Poll::Pending,
                }
            }
            let mut bytes = backup.buffer.0.borrow_mut();
            let length = bytes.len().min(PART);
            Poll::Ready(Ok(bytes.split_to(length).freeze()))
        });
        let part = tokio::select! {
            biased;
            () = self.keep(id) => Err(AdminError::BackupExpired),
            part = part => part,
        };
        if !matches!(&part, Ok(bytes) if !bytes.is_empty()) {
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
