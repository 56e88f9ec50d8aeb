//! The leader's view of running transfers, and of the files that each master has. Decides when an upload is confirmed,
//! and what each keeper copies and deletes. Pure.
//!
//! A keeper counts as a holder only by its own report. A file is deleted only while no record and no transfer names it,
//! and from that order on the keeper no longer counts for it. So a confirmed upload is on a majority of the disks.

use std::net::SocketAddr;

use api::uploads::{KeeperKey, KeeperReport, Keeping, Location, Progress};
use api::uploads::{MAX_NAME_BYTES, MAX_UPLOAD_BYTES, PIECE_BYTES, UploadInfo, UploadRefusal};
use libproc::Pid;
use small_code::{SortedMap, SortedSet};
use types::UploadDigest;

use super::retention::{self, Limit, Needed};
use crate::registry::{Catalog, UploadKey};

/// Maximum number of uploads that arrive at once.
pub(super) const TRANSFERS_MAX: usize = 4;
/// Maximum number of pieces of a transfer that wait for the disk.
const WRITES_MAX: usize = 4;
/// Time without progress after which a transfer fails.
pub(super) const STALLED_MS: u64 = 60_000;
/// Time without a piece after which a transfer gives its place to a new one: its client was probably interrupted.
const IDLE_MS: u64 = 10_000;
/// Time without a report after which a keeper no longer counts. Keepers report at least every 10 s.
pub(super) const SILENT_MS: u64 = 25_000;
/// Time for the keepers to find a new leader.
pub(super) const SETTLING_MS: u64 = 5_000;
/// Time after its election for which a leader lets clients wait for a majority of the keepers. Then it refuses uploads.
pub(super) const MAJORITY_MS: u64 = 15_000;
/// Time after its election before a leader deletes files that it has not removed itself. A master that is started with
/// the wrong registry can be stopped before it does harm.
pub(super) const UNKNOWN_FILES_MS: u64 = 600_000;
/// Maximum number of uploads to copy in one answer.
const COPIES_MAX: usize = 64;

/// The masters of a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Masters {
    /// This many, of which some may be down.
    Listed(usize),
    /// The running ones: with ZooKeeper, there is no list.
    Running,
}

/// The present time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Now {
    /// Milliseconds since this master was elected.
    pub(super) steady_ms: u64,
    /// Milliseconds since 1970.
    pub(super) unix_ms: u64,
}

/// What to do with a piece.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Ignore it, and answer that the piece at this offset is expected.
    Expect(u64),
    /// Append it to the file of a transfer, and call [`Replication::written`].
    Write {
        /// Number of the transfer. A new number begins a new file.
        number: u64,
        /// Uploads to remove to make room.
        remove: Vec<UploadKey>,
        /// False if the piece is at another offset, so that only the file is created.
        takes_piece: bool,
        /// True if the file is complete afterwards, and has to be checked and flushed.
        is_last: bool,
    },
    /// Ignore it, and wait until [`Replication::finished`] returns this transfer.
    Await(u64),
}

#[derive(Debug)]
struct Transfer {
    upload: UploadInfo,
    /// Number of bytes that were accepted.
    received: u64,
    /// Number of pieces that wait for the disk.
    writes: usize,
    progress_ms: u64,
}

impl Transfer {
    /// Returns whether the role has proved that it has the content.
    fn is_received(&self) -> bool {
        self.received == self.upload.size && self.writes == 0
    }
}

#[derive(Debug)]
struct Keeper {
    pid: Pid<Keeping>,
    key: KeeperKey,
    held: SortedSet<UploadDigest>,
    failed: SortedMap<UploadDigest, String>,
    reported_ms: u64,
}

/// See the [module](self).
#[derive(Debug)]
pub(super) struct Replication {
    masters: Masters,
    /// Maximum size of all uploads, in bytes.
    pub(super) room: u64,
    keepers: SortedMap<SocketAddr, Keeper>,
    transfers: SortedMap<u64, Transfer>,
    /// Number of transfers so far.
    count: u64,
    /// Uploads that this master has removed or given up, during its first [`UNKNOWN_FILES_MS`].
    removed: SortedSet<UploadDigest>,
    /// Number of locations so far. Spreads the readers over the keepers.
    located: usize,
}

impl Replication {
    pub(super) fn new(masters: Masters, room: u64) -> Replication {
        Replication {
            masters,
            room,
            keepers: SortedMap::new(),
            transfers: SortedMap::new(),
            count: 0,
            removed: SortedSet::new(),
            located: 0,
        }
    }

    /// Returns the number of masters that should have each upload.
    pub(super) fn masters(&self) -> usize {
        match self.masters {
            Masters::Listed(count) => count,
            Masters::Running => self.keepers.len().max(1),
        }
    }

    fn majority(&self) -> usize {
        self.masters() / 2 + 1
    }

    /// Returns the number of running masters that have a file.
    pub(super) fn copies(&self, digest: UploadDigest) -> usize {
        let keepers = self.keepers.values();
        keepers.filter(|it| it.held.contains(&digest)).count()
    }

    /// Returns whether a majority of the masters has a file.
    pub(super) fn is_safe(&self, digest: UploadDigest, now: Now) -> bool {
        let is_counted = self.masters != Masters::Running || now.steady_ms >= SETTLING_MS;
        is_counted && self.copies(digest) >= self.majority()
    }

    /// Returns whether keepers that have not reported may still do so.
    pub(super) fn is_settling(&self, now: Now) -> bool {
        let are_all = self.masters == Masters::Listed(self.keepers.len());
        now.steady_ms < SETTLING_MS && !are_all
    }

    /// Returns one reason for each master that cannot copy an upload.
    pub(super) fn problems(&self) -> impl Iterator<Item = String> {
        self.keepers.iter().filter_map(|(address, keeper)| {
            let why = keeper.failed.values().next()?;
            Some(format!("the master {address} cannot copy uploads: {why}"))
        })
    }

    /// Decides about a piece with `length` bytes. `limit`: that of the upload's role. `None`: it has none.
    pub(super) fn piece(
        &mut self,
        (upload, limit): (&UploadInfo, Option<&Limit>),
        (offset, length): (u64, usize),
        (catalog, needed): (&Catalog, impl FnOnce() -> Needed),
        now: Now,
    ) -> Result<Step, UploadRefusal> {
        check(upload, offset, length)?;
        let is_same = |it: &UploadInfo| {
            (it.digest, it.size, &it.role) == (upload.digest, upload.size, &upload.role)
        };
        let running = self.transfers.iter().find(|(_, it)| is_same(&it.upload));
        let (number, remove) = match running {
            Some((number, _)) => (*number, None),
            None => {
                let record = catalog.get(upload.digest, &upload.role);
                let is_known = record.is_some_and(|record| is_same(&record.upload));
                let remove = self.admit((upload, limit), is_known, (catalog, needed), now)?;
                // Only the role that has sent the bytes before can skip them.
                let is_received = is_known && self.copies(upload.digest) > 0;
                self.count += 1;
                let transfer = Transfer {
                    upload: upload.clone(),
                    received: if is_received { upload.size } else { 0 },
                    writes: 0,
                    progress_ms: now.steady_ms,
                };
                self.transfers.insert(self.count, transfer);
                (self.count, (!is_received).then_some(remove))
            }
        };
        let transfer = self.transfers.get_mut(&number).ok_or(UploadRefusal::Busy)?;
        let takes_piece = offset == transfer.received && length > 0;
        if remove.is_none() && transfer.received == upload.size {
            return Ok(Step::Await(number));
        }
        if remove.is_none() && !takes_piece {
            return Ok(Step::Expect(transfer.received));
        }
        if transfer.writes >= WRITES_MAX {
            return Err(UploadRefusal::Busy);
        }
        transfer.received += if takes_piece { length as u64 } else { 0 };
        transfer.writes += 1;
        transfer.progress_ms = now.steady_ms;
        Ok(Step::Write {
            number,
            remove: remove.unwrap_or_default(),
            takes_piece,
            is_last: transfer.received == upload.size,
        })
    }

    /// Checks that a new transfer can succeed. Returns the uploads to remove for it.
    fn admit(
        &mut self,
        (upload, limit): (&UploadInfo, Option<&Limit>),
        is_known: bool,
        (catalog, needed): (&Catalog, impl FnOnce() -> Needed),
        now: Now,
    ) -> Result<Vec<UploadKey>, UploadRefusal> {
        if self.keepers.len() < self.majority() {
            return Err(if now.steady_ms < MAJORITY_MS {
                UploadRefusal::Busy
            } else {
                UploadRefusal::NoMajority {
                    able: self.keepers.len(),
                    needed: self.majority(),
                    problem: None,
                }
            });
        }
        if self.transfers.len() >= TRANSFERS_MAX {
            let idle = self.transfers.iter().find(|(_, it)| {
                it.received < it.upload.size && now.steady_ms >= it.progress_ms + IDLE_MS
            });
            let number = *idle.ok_or(UploadRefusal::Busy)?.0;
            self.transfers.remove(&number);
        }
        if is_known {
            return Ok(Vec::new()); // it has its room
        }
        let arriving = self.transfers.values().map(|it| &it.upload);
        let arriving = arriving.filter(|it| catalog.get(it.digest, &it.role).is_none());
        let arriving: Vec<&UploadInfo> = arriving.collect();
        let needed =
            || Some(needed()?.into_iter().chain(self.arriving()).collect::<SortedSet<_>>());
        retention::make_room(
            catalog,
            (upload.size, &arriving),
            (self.room, limit),
            needed,
            now.unix_ms,
        )
    }

    /// Returns the uploads of the running transfers. Their records must not be removed.
    pub(super) fn arriving(&self) -> impl Iterator<Item = UploadKey> {
        self.transfers.values().map(|it| (it.upload.digest, it.upload.role.clone()))
    }

    /// Returns whether a transfer is still running.
    pub(super) fn is_running(&self, number: u64) -> bool {
        self.transfers.contains_key(&number)
    }

    /// Notes that a piece is written. Returns the progress of its transfer. `None`: that has ended.
    pub(super) fn written(&mut self, number: u64, now: Now) -> Option<Progress> {
        let transfer = self.transfers.get_mut(&number)?;
        transfer.writes -= 1;
        transfer.progress_ms = now.steady_ms;
        Some(if transfer.received == transfer.upload.size {
            Progress::Copying
        } else {
            Progress::Next(transfer.received)
        })
    }

    /// Ends a transfer whose piece could not be written.
    pub(super) fn abort(&mut self, number: u64) {
        self.transfers.remove(&number);
    }

    /// Notes that the record of an upload is removed, so that its files can be deleted at once.
    pub(super) fn removed(&mut self, digest: UploadDigest, now: Now) {
        if now.steady_ms < UNKNOWN_FILES_MS {
            self.removed.insert(digest);
        }
    }

    /// Ends the transfers that are on a majority, or have stalled, and forgets silent keepers. The caller adds the
    /// records of the successful ones to the catalog before any other call.
    pub(super) fn finished(&mut self, now: Now) -> Vec<(u64, Result<UploadInfo, UploadRefusal>)> {
        self.keepers.retain(|_, keeper| now.steady_ms < keeper.reported_ms + SILENT_MS);
        let mut finished = Vec::new();
        for (number, transfer) in &self.transfers {
            let digest = transfer.upload.digest;
            if transfer.is_received() && self.is_safe(digest, now) {
                finished.push((*number, Ok(transfer.upload.clone())));
            } else if now.steady_ms >= transfer.progress_ms + STALLED_MS {
                let refusal = if transfer.is_received() {
                    UploadRefusal::NoMajority {
                        able: self.copies(digest),
                        needed: self.majority(),
                        problem: self.problems().next(),
                    }
                } else {
                    UploadRefusal::Disk("no progress for a minute".to_owned())
                };
                finished.push((*number, Err(refusal)));
            }
        }
        for (number, outcome) in &finished {
            if let (Some(transfer), Err(_)) = (self.transfers.remove(number), outcome) {
                self.removed(transfer.upload.digest, now);
            }
        }
        finished
    }

    /// Replaces what is known about a keeper.
    pub(super) fn report(&mut self, report: KeeperReport, now: Now) {
        for transfer in self.transfers.values_mut() {
            if transfer.is_received() && report.copying.contains(&transfer.upload.digest) {
                transfer.progress_ms = now.steady_ms;
            }
        }
        let address = report.keeper.upid().address();
        let keeper = Keeper {
            pid: report.keeper,
            key: report.key,
            held: report.held.into_iter().collect::<SortedSet<_>>(),
            failed: report.failed.into_iter().collect::<SortedMap<_, _>>(),
            reported_ms: now.steady_ms,
        };
        self.keepers.insert(address, keeper);
    }

    /// Returns where a file can be read. `None`: no running master has it.
    pub(super) fn locate(&mut self, digest: UploadDigest, size: u64) -> Option<Location> {
        let holders = self.keepers.values().filter(|it| it.held.contains(&digest));
        let sources = holders.map(|it| (it.pid.clone(), it.key.ticket(digest)));
        let mut sources: Vec<_> = sources.collect();
        self.located = self.located.wrapping_add(1);
        let first = self.located.checked_rem(sources.len())?;
        sources.rotate_left(first);
        Some(Location::new(digest, size, sources))
    }

    /// Returns the files that a keeper lacks and can copy, those of waiting clients first.
    pub(super) fn missing_files(&mut self, keeper: SocketAddr, catalog: &Catalog) -> Vec<Location> {
        let Some(keeper) = self.keepers.get(&keeper) else {
            return Vec::new();
        };
        let received = self.transfers.values().filter(|it| it.is_received());
        let all = received.map(|transfer| &transfer.upload);
        let all = all.chain(catalog.uploads().map(|record| &record.upload));
        let mut seen = SortedSet::new();
        let lacking = all.filter(|it| {
            !keeper.held.contains(&it.digest)
                && !keeper.failed.contains_key(&it.digest)
                && self.copies(it.digest) > 0
                && seen.insert(it.digest)
        });
        let lacking = lacking.take(COPIES_MAX).map(|it| (it.digest, it.size));
        let lacking: Vec<(UploadDigest, u64)> = lacking.collect();
        let located = lacking.into_iter();
        located.filter_map(|(digest, size)| self.locate(digest, size)).collect()
    }

    /// Returns the files of a keeper that no upload needs.
    pub(super) fn surplus(
        &self,
        keeper: SocketAddr,
        catalog: &Catalog,
        now: Now,
    ) -> Vec<UploadDigest> {
        let recorded = catalog.uploads().map(|record| record.upload.digest);
        let wanted = recorded.chain(self.arriving().map(|it| it.0)).collect::<SortedSet<_>>();
        let keeper = self.keepers.get(&keeper);
        let surplus = keeper.iter().flat_map(|it| it.held.difference(&wanted));
        let is_due =
            |it: &&UploadDigest| now.steady_ms >= UNKNOWN_FILES_MS || self.removed.contains(*it);
        surplus.filter(is_due).copied().collect()
    }

    /// Returns the files that a keeper has to delete, and no longer counts them.
    ///
    /// The caller must have stored a [fence](crate::registry::CatalogChange::Fence) after the keeper's report.
    /// Otherwise a later leader may have confirmed one of these files. `fenced`: the surplus before that fence, whose
    /// records are certainly removed.
    pub(super) fn order_deletion(
        &mut self,
        (keeper, fenced): (SocketAddr, &[UploadDigest]),
        catalog: &Catalog,
        now: Now,
    ) -> Vec<UploadDigest> {
        let mut surplus = self.surplus(keeper, catalog, now);
        surplus.retain(|digest| fenced.binary_search(digest).is_ok());
        if let Some(keeper) = self.keepers.get_mut(&keeper) {
            keeper.held.retain(|it| surplus.binary_search(it).is_err());
        }
        surplus
    }
}

/// Checks what does not depend on the cluster.
fn check(upload: &UploadInfo, offset: u64, length: usize) -> Result<(), UploadRefusal> {
    let invalid = |why: &str| Err(UploadRefusal::Invalid(why.to_owned()));
    let end = offset.checked_add(length as u64);
    if upload.size > MAX_UPLOAD_BYTES {
        let (size, max) = (upload.size, MAX_UPLOAD_BYTES);
        Err(UploadRefusal::TooLarge { size, max })
    } else if upload.name.len() > MAX_NAME_BYTES || upload.name.contains(char::is_control) {
        invalid("the name of the file has more than 255 bytes, or control characters")
    } else if length > PIECE_BYTES || end.is_none_or(|end| end > upload.size) {
        invalid("the piece has more than 1 MiB, or ends after the file")
    } else {
        Ok(())
    }
}
