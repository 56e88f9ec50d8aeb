//! The parts of a runner that differ between the processes of a host and the fakes of a test.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use entities::Store;
use parking_lot::Mutex;
use ring::digest::{SHA256, digest};
use small_code::SortedMap;
use tokio::task::spawn_blocking;

use super::abilities::Abilities;
use super::disk::Disk;
use super::machine::{Fields, Machine};
use super::ports::Ports;
use crate::methods::client::Client;
use crate::methods::failure::{Failure, Result};
use crate::methods::tasks::{Fake, files};
use crate::serving::local_tasks::LocalTasks;

/// Hostname of the machine of a test that names none.
const LOCALHOST: &str = "localhost";

/// The state that the attempts of a runner share.
#[derive(Default)]
pub(crate) struct Site {
    /// `None`: tasks are processes.
    pub(super) fake: Option<Fake>,
    /// `None`: tasks are fakes, or have neither volumes nor kept files.
    pub(super) disk: Option<Disk>,
    pub(super) ports: Ports,
    pub(super) page: Arc<Mutex<LocalTasks>>,
    /// The kept files of fakes, by their digests.
    files: Mutex<SortedMap<String, Bytes>>,
    /// The fakes that fail their health checks, as `KIND/KEY/NAME`.
    pub(crate) unhealthy: Mutex<BTreeSet<String>>,
}

impl Site {
    pub(crate) fn of_processes(disk: Option<Disk>, page: Arc<Mutex<LocalTasks>>) -> Arc<Site> {
        Arc::new(Site { disk, page, ..Site::default() })
    }

    #[cfg(feature = "test")]
    pub(crate) fn of_fakes(fake: Fake) -> Arc<Site> {
        Arc::new(Site { fake: Some(fake), ..Site::default() })
    }

    /// Lets a client read the kept files.
    pub(crate) fn serve_files(self: &Arc<Site>, client: &Client) {
        let site = self.clone();
        client.set_file_source(Arc::new(move |address, offset| {
            Box::pin(site.clone().piece(address, offset))
        }));
    }

    /// Removes the volumes and files of a store in memory. Clients may keep the site until the process exits.
    pub(crate) fn close(&self) {
        self.disk.iter().for_each(Disk::close);
    }

    /// Returns the machine with which the runner begins, and what it can do.
    pub(super) fn machine(&self) -> (Machine, Abilities) {
        if self.fake.is_some() {
            return (Machine::new(LOCALHOST).with_fields(Fields::None), Abilities::Fakes);
        }
        let hostname = std::fs::read_to_string("/proc/sys/kernel/hostname");
        let cpus = std::thread::available_parallelism().map_or(1, usize::from) as f64;
        let machine = Machine::new(hostname.as_deref().map_or(LOCALHOST, str::trim)).cpus(cpus);
        let has_disk = self.disk.is_some();
        (machine.with_fields(Fields::None), Abilities::Processes { cpus, has_disk })
    }

    /// Uses the disk in a thread that may block.
    pub(super) async fn on_disk<T: Send + 'static>(
        self: &Arc<Site>,
        work: impl FnOnce(&Disk) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let site = self.clone();
        spawn_blocking(move || work(site.disk.as_ref().ok_or(io::ErrorKind::NotFound)?)).await?
    }

    /// Removes the expired files from the disk, unless that was done recently.
    pub(super) async fn sweep(self: &Arc<Site>, store: &Store) {
        if !self.disk.as_ref().is_some_and(Disk::is_sweep_due) {
            return;
        }
        let swept = match store.kept_files().await {
            Ok(held) => self.on_disk(move |disk| disk.sweep(&held)).await,
            Err(error) => Err(io::Error::other(error)),
        };
        if let Err(error) = swept {
            tracing::warn!(%error, "cannot remove the expired files of tasks");
        }
    }

    /// Stores the file of a fake, and returns its address.
    pub(super) fn keep_in_memory(&self, path: &str, content: &[u8]) -> String {
        let address = files::address(digest(&SHA256, content).as_ref(), path);
        let digest = files::digest(&address).unwrap_or_default();
        self.files.lock().insert(digest.to_owned(), Bytes::copy_from_slice(content));
        address
    }

    /// Reads a piece of a kept file.
    async fn piece(self: Arc<Site>, address: String, offset: u64) -> Result<Bytes> {
        let missing = files::missing(&address);
        if self.fake.is_some() {
            let file = files::digest(&address).and_then(|it| self.files.lock().get(it).cloned());
            let mut piece = file.ok_or(missing)?.slice(offset as usize..);
            piece.truncate(files::PIECE_BYTES);
            return Ok(piece);
        }
        match self.on_disk(move |disk| disk.piece(&address, offset)).await {
            Ok(piece) => Ok(piece.into()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(missing),
            Err(error) => Err(Failure::new(503, format!("cannot read a kept file: {error}"))),
        }
    }
}
