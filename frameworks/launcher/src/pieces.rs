//! Brings the pieces of kept files from the masters to the hosts of a program. A host gets only the uploads that the
//! program's tasks could fetch.

use std::net::SocketAddr;
use std::time::Duration;

use anyhow::{Result, anyhow};
use api::master::LocateUpload;
use api::programs::ProgramKey;
use api::uploads::{Location, Piece, ReadPiece, UploadRefusal};
use bytes::Bytes;
use durable::tasks::files::{PATH, Wanted};
use futures_util::future::join_all;
use sdk::MasterClient;
use small_code::SortedMap;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use types::{Role, UploadDigest};

use crate::hosts;

/// Time limit for an answer of a master.
const ANSWER: Duration = Duration::from_secs(5);
/// Time for which a failed read is repeated, and the pause between its attempts.
const RETRYING: Duration = Duration::from_secs(10);
const RETRY: Duration = Duration::from_millis(250);
/// Pause after a host has failed. Hosts of 0.1.7 always do.
const PAUSE: Duration = Duration::from_secs(2);
/// Pause after each piece. Bounds the work that a program can cause.
const GAP: Duration = Duration::from_millis(2);
/// Maximum number of cached locations for each host. The master audits each lookup.
const LOCATIONS_MAX: usize = 256;

/// The hosts of a program, with the key that was checked to belong to their user.
#[derive(Clone, PartialEq)]
pub(crate) struct Readers {
    pub(crate) hosts: Vec<SocketAddr>,
    pub(crate) key: ProgramKey,
    pub(crate) is_tls: bool,
}

struct Courier<'a> {
    master: &'a MasterClient,
    role: &'a Role,
    locations: SortedMap<UploadDigest, Location>,
}

/// Serves the present readers until their sender is dropped. `None`: the program has none.
pub(crate) async fn serve(
    master: MasterClient,
    role: Role,
    mut readers: watch::Receiver<Option<Readers>>,
) {
    loop {
        let present = readers.borrow_and_update().clone();
        let mut couriers = Vec::new();
        if let Some(present) = &present {
            for host in &present.hosts {
                let courier = Courier { master: &master, role: &role, locations: SortedMap::new() };
                couriers.push(courier.serve(*host, present));
            }
        }
        let has_hosts = !couriers.is_empty();
        tokio::select! {
            biased;
            changed = readers.changed() => if changed.is_err() {
                return;
            },
            _ = join_all(couriers), if has_hosts => {}
        }
    }
}

impl Courier<'_> {
    async fn serve(mut self, host: SocketAddr, readers: &Readers) {
        let mut delivery = None;
        loop {
            let (target, body) = delivery.take().unwrap_or_else(|| (PATH.to_owned(), Bytes::new()));
            match hosts::post::<Option<Wanted>>(host, (&readers.key, readers.is_tls), &target, body)
                .await
            {
                Ok((Some(wanted), _)) => {
                    let (status, body) = self.fetch(&wanted).await;
                    delivery = Some((format!("{PATH}?{}", wanted.query(status)), body));
                }
                Ok((None, _)) => {}
                Err(_) => sleep(PAUSE).await, // the exchange of reports logs hosts that do not answer
            }
            sleep(GAP).await;
        }
    }

    /// Returns the status and the body for [`Wanted::query`].
    async fn fetch(&mut self, wanted: &Wanted) -> (u16, Bytes) {
        let Ok(digest) = wanted.digest.parse() else { return (404, Bytes::new()) };
        let until = Instant::now() + RETRYING;
        loop {
            let error = match self.read(digest, wanted.offset).await {
                Ok(piece) => return (200, piece.into()),
                Err(error) => error,
            };
            match error.downcast_ref() {
                Some(UploadRefusal::Unknown { .. }) => return (404, Bytes::new()),
                None | Some(UploadRefusal::Busy) if Instant::now() < until => sleep(RETRY).await,
                _ => return (503, error.to_string().into()),
            }
        }
    }

    /// Reads a piece. After a failure, the next call asks for the location again.
    async fn read(&mut self, digest: UploadDigest, offset: u64) -> Result<Vec<u8>> {
        let mut location = match self.locations.remove(&digest) {
            Some(location) => location,
            None => {
                self.master.ask(LocateUpload { role: self.role.clone(), digest }, ANSWER).await??
            }
        };
        let piece = self.read_at(&mut location, offset).await?;
        if self.locations.len() == LOCATIONS_MAX {
            self.locations.clear();
        }
        self.locations.insert(digest, location);
        Ok(piece)
    }

    /// Asks the masters in turn, and moves those that fail to the end.
    async fn read_at(&self, location: &mut Location, offset: u64) -> Result<Vec<u8>> {
        if offset >= location.size {
            return Ok(Vec::new());
        }
        let mut reason = "none has it".to_owned();
        for _ in 0..location.sources.len() {
            let (keeper, ticket) = location.sources[0].clone();
            let request = ReadPiece { digest: location.digest, ticket, offset, length: None };
            reason = match self.master.parts().0.ask_within(&keeper, request, ANSWER).await {
                Ok(Ok(Piece(bytes))) if bytes.is_empty() => "its copy is too short".to_owned(),
                Ok(Ok(Piece(bytes))) => return Ok(bytes),
                Ok(Err(refusal)) => refusal.to_string(),
                Err(error) => error.to_string(),
            };
            location.sources.rotate_left(1);
        }
        Err(anyhow!("no master sends it: {reason}"))
    }
}
