//! Fetch jobs, and the cache that they share. Each job belongs to a container.

use std::collections::{BTreeSet, VecDeque};
use std::fs::File;
use std::path::{Path, PathBuf};

use small_code::SortedSet;
use tokio::sync::watch;
use types::{UploadDigest, Uri};

use super::cache::{Cache, Claim, Key};
use super::cache_dir::CacheDir;
use super::upload::WantedUpload;
use super::{FetchStep, FileRequest, kept_name};
use crate::helper::{JobId, Purpose};
use crate::launcher::LaunchRequest;

/// The cache, and statistics of all jobs.
#[derive(Debug)]
pub(crate) struct Fetching {
    /// Counter for the numbers of jobs and files.
    numbers: u64,
    cache: Cache,
    /// Directory of the cache. `None`: caching is not possible.
    cache_dir: Option<CacheDir>,
    pub(crate) succeeded: u64,
    pub(crate) failed: u64,
}

/// Files that an executor or a group of tasks waits for.
#[derive(Debug)]
pub(crate) struct FetchJob {
    /// User and sandbox of the fetcher process.
    pub(crate) place: LaunchRequest,
    wanted: Vec<FileRequest>,
    /// Files that the cache may provide, but has not yet.
    missing: BTreeSet<usize>,
    /// Files that this job fetches for the cache.
    claimed: Vec<usize>,
    /// Uploads that are not in the sandbox yet. They are fetched in order, before all other files.
    uploads: VecDeque<WantedUpload>,
    /// Set while the agent downloads the first of them.
    download: Option<RunningDownload>,
    /// Names of secrets that the master has not sent yet. The files are fetched afterwards.
    pub(crate) secrets: BTreeSet<String>,
    /// Current step of the fetcher process. `None`: the job waits for another one.
    pub(crate) runs: Option<FetchStep>,
    pub(crate) purpose: Purpose,
}

#[derive(Debug)]
struct RunningDownload {
    /// True if other jobs wait for the file in the cache.
    is_claimed: bool,
    /// Dropping it ends the download.
    alive: watch::Sender<()>,
}

/// State of the uploads of a job.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum UploadStep {
    /// Download [the next one](FetchJob::download), and call [`Fetching::upload_arrived`].
    Download,
    /// A download is running, of this job or of another one.
    Wait,
    /// All are in the sandbox.
    Done,
}

impl FetchJob {
    /// Returns the upload that this job downloads, and a receiver that is closed when the job ends.
    pub(crate) fn download(&self) -> Option<(WantedUpload, watch::Receiver<()>)> {
        let alive = self.download.as_ref()?.alive.subscribe();
        Some((*self.uploads.front()?, alive))
    }

    /// Returns whether there are no files to fetch.
    pub(crate) fn is_empty(&self) -> bool {
        self.wanted.is_empty()
    }

    /// Begins the next step, and returns it with its files. `None`: other jobs are fetching them.
    pub(crate) fn begin_step(&mut self) -> Option<(FetchStep, Vec<FileRequest>)> {
        let (step, wanted) = match (self.claimed.is_empty(), self.missing.is_empty()) {
            (false, _) => {
                let claimed = self.claimed.iter().map(|at| self.wanted[*at].clone());
                (FetchStep::Keep, claimed.collect())
            }
            (true, false) => return None,
            (true, true) => (FetchStep::Place, self.wanted.clone()),
        };
        self.runs = Some(step);
        Some((step, wanted))
    }
}

impl Fetching {
    /// Creates an empty cache in `directory`, with a maximum size in bytes. 0: no cache.
    pub(crate) fn new(cache_size: u64, directory: PathBuf, work_dir: &Path) -> Fetching {
        let cache_dir = match cache_size {
            0 => None,
            _ => CacheDir::open(directory.clone(), work_dir)
                .inspect_err(|error| {
                    tracing::warn!(
                        %error, directory = %directory.display(),
                        "fetching without a cache: its directory must be on the file system of the work directory"
                    );
                })
                .ok(),
        };
        Fetching { numbers: 0, cache: Cache::new(cache_size), cache_dir, succeeded: 0, failed: 0 }
    }

    /// Returns the maximum and the current size of the cache in bytes.
    pub(crate) fn cache_size(&self) -> (u64, u64) {
        self.cache.size()
    }

    fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    /// Creates a job with a new number.
    pub(crate) fn job(
        &mut self,
        uris: Vec<Uri>,
        place: LaunchRequest,
        purpose: Purpose,
    ) -> (u64, FetchJob) {
        let cached = self.cache_dir.is_some();
        let (mut wanted, mut missing, mut uploads) = (Vec::new(), BTreeSet::new(), VecDeque::new());
        for uri in uris {
            let digest = UploadDigest::in_uri(&uri.value);
            let kept = (digest.is_some() || uri.cache && cached).then(|| self.number());
            match (digest, kept) {
                (Some(digest), Some(number)) => {
                    uploads.push_back(WantedUpload { digest, number, executable: uri.executable })
                }
                (None, Some(_)) => missing.extend([wanted.len()]),
                (_, None) => {}
            }
            wanted.push(FileRequest { uri, kept });
        }
        let job = FetchJob {
            place,
            missing,
            uploads,
            download: None,
            wanted,
            claimed: Vec::new(),
            secrets: BTreeSet::new(),
            runs: None,
            purpose,
        };
        (self.number(), job)
    }

    /// Takes uploads from the cache, up to the first one that is missing there.
    pub(crate) fn claim_uploads(&mut self, id: &JobId, job: &mut FetchJob) -> UploadStep {
        if job.download.is_some() {
            return UploadStep::Wait;
        }
        while let Some(upload) = job.uploads.front() {
            let key = key_of_upload(upload);
            let claim = self.cache_dir.as_ref();
            let claim = claim.map(|cache_dir| (cache_dir, self.cache.claim(&key, id)));
            let is_claimed = match claim {
                Some((_, Claim::Wait)) => return UploadStep::Wait,
                Some((cache_dir, Claim::Here(file))) => {
                    let name = kept_name(upload.number);
                    let Err(error) = cache_dir.lend(file, (&job.place.sandbox, &name)) else {
                        job.uploads.pop_front();
                        continue;
                    };
                    tracing::warn!(%error, upload = key.uri, "could not use the cache");
                    self.cache.failed(&key);
                    cache_dir.remove(file);
                    false
                }
                Some((_, Claim::Fetch)) => true,
                Some((_, Claim::TooLarge)) | None => false,
            };
            let alive = watch::Sender::new(());
            job.download = Some(RunningDownload { is_claimed, alive });
            return UploadStep::Download;
        }
        UploadStep::Done
    }

    /// Adds the upload that a job has downloaded to the cache. Returns the other jobs that can continue.
    pub(crate) fn upload_arrived(
        &mut self,
        job: &mut FetchJob,
        (file, bytes): (&File, u64),
    ) -> Vec<JobId> {
        let is_claimed = job.download.take().is_some_and(|it| it.is_claimed);
        let upload = job.uploads.pop_front().filter(|_| is_claimed);
        let (Some(upload), Some(cache_dir)) = (upload, &self.cache_dir) else {
            return Vec::new();
        };
        let key = key_of_upload(&upload);
        if let Err(error) = cache_dir.add(file, upload.number) {
            tracing::warn!(%error, upload = key.uri, "could not add a file to the cache");
            return self.cache.failed(&key);
        }
        let arrived = self.cache.arrived(&key, upload.number, bytes);
        let gone = arrived.evicted.into_iter();
        gone.chain((!arrived.stays).then_some(upload.number))
            .for_each(|file| cache_dir.remove(file));
        arrived.waiting
    }

    /// Takes files from the cache, and decides which ones this job has to fetch for it.
    pub(crate) fn claim(&mut self, id: &JobId, job: &mut FetchJob) {
        let Some(cache_dir) = &self.cache_dir else {
            return;
        };
        for at in job.missing.clone() {
            let Some(number) = job.wanted[at].kept else {
                continue;
            };
            let key = key(&job.place, &job.wanted[at].uri);
            match self.cache.claim(&key, id) {
                Claim::Here(file) => {
                    let name = kept_name(number);
                    if let Err(error) = cache_dir.lend(file, (&job.place.sandbox, &name)) {
                        tracing::warn!(%error, uri = key.uri, "could not use the cache");
                        self.cache.failed(&key);
                        job.wanted[at].kept = None;
                    }
                }
                Claim::TooLarge => job.wanted[at].kept = None,
                Claim::Fetch => {
                    job.claimed.push(at);
                    continue;
                }
                Claim::Wait => continue,
            }
            job.missing.remove(&at);
        }
    }

    /// Adds the files that a job has fetched to the cache, or releases its claims. Returns the jobs
    /// that can continue.
    pub(crate) fn finish_download(
        &mut self,
        job: &mut FetchJob,
        succeeded: bool,
    ) -> SortedSet<JobId> {
        let mut waiting = SortedSet::new();
        if let (Some(download), Some(upload)) = (job.download.take(), job.uploads.front())
            && download.is_claimed
        {
            waiting.extend(self.cache.failed(&key_of_upload(upload)));
        }
        for at in std::mem::take(&mut job.claimed) {
            let wanted = &job.wanted[at];
            let (Some(number), Some(cache_dir)) = (wanted.kept, &self.cache_dir) else {
                continue;
            };
            let key = key(&job.place, &wanted.uri);
            if !succeeded {
                waiting.extend(self.cache.failed(&key));
                continue;
            }
            job.missing.remove(&at);
            let name = kept_name(number);
            let from = (job.place.sandbox.as_path(), name.as_str());
            match cache_dir.adopt(from, number, key.executable) {
                Ok(bytes) => {
                    let arrived = self.cache.arrived(&key, number, bytes);
                    waiting.extend(arrived.waiting);
                    let gone = arrived.evicted.into_iter();
                    gone.chain((!arrived.stays).then_some(number))
                        .for_each(|file| cache_dir.remove(file));
                }
                Err(error) => {
                    tracing::warn!(%error, uri = key.uri, "could not add a file to the cache");
                    waiting.extend(self.cache.failed(&key));
                }
            }
        }
        waiting
    }
}

/// All users share an upload: the master has checked that the role of the task may use it, and its name does not
/// matter.
fn key_of_upload(upload: &WantedUpload) -> Key {
    Key { user: None, uri: upload.digest.uri(""), executable: upload.executable }
}

fn key(place: &LaunchRequest, uri: &Uri) -> Key {
    Key { user: place.user.clone(), uri: uri.value.clone(), executable: uri.executable }
}
