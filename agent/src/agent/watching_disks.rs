//! Watches the disks of the agent. While one of them is full, the agent takes no new tasks, removes
//! unused sandboxes and images, and reports the problem to its master.

use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use api::agent::TaskOf;
use libproc::metrics::Gauge;
use libproc::{Context, Timer};
use nix::sys::statvfs::{FsFlags, statvfs};
use small_code::SortedSet;
use types::{Reason, TaskState, TaskStatus};

use crate::agent::Agent;
use crate::disks::{Disk, EXHAUSTED_BYTES, FullDisk};

/// Interval at which the disks are checked.
const CHECK: Duration = Duration::from_secs(10);
/// Interval while a disk is full, so that the agent takes tasks soon after there is room again.
const CHECK_FULL: Duration = Duration::from_secs(2);
/// Name of the file that is written to check a directory.
const PROBE: &str = ".write-test";
/// Size of that file in bytes. Large enough that a file system has to allocate space for it.
const PROBE_BYTES: usize = 16 << 10;

/// Result of the last check of the disks.
#[derive(Debug, Default)]
pub(crate) struct DiskWatch {
    /// A disk without room for new tasks.
    full: Option<FullDisk>,
    /// 1 while a disk is full.
    gauge: Option<Gauge>,
    /// Timer of the next check.
    next: Option<Timer>,
}

impl DiskWatch {
    /// Returns a disk without room for new tasks, if there is one.
    pub(crate) fn full(&self) -> Option<&FullDisk> {
        self.full.as_ref()
    }
}

impl Agent {
    /// Checks the disks now and at regular intervals, unless that is disabled.
    pub(crate) fn watch_free_space(&mut self, ctx: &mut Context<Self>) {
        if self.options.min_free_disk.is_none() {
            return;
        }
        let help = "1 while a disk is full and the agent takes no new tasks";
        self.disk_watch.gauge = ctx.metrics().gauge("slave/disk_full", help).ok();
        let disks = examine(&self.disk_directories());
        self.disks_examined(&disks, ctx);
    }

    fn check_disks_later(&mut self, ctx: &mut Context<Self>) {
        let pause = match self.disk_watch.full {
            None => CHECK,
            Some(_) => CHECK_FULL,
        };
        let next = ctx.after(pause, Self::check_disks);
        if let Some(former) = self.disk_watch.next.replace(next) {
            ctx.cancel(former);
        }
    }

    fn check_disks(&mut self, ctx: &mut Context<Self>) {
        self.disk_watch.next = None;
        let directories = self.disk_directories();
        let examined = tokio::task::spawn_blocking(move || examine(&directories));
        ctx.defer(examined, |agent, disks, ctx| {
            // Fails only if the examination panics.
            agent.disks_examined(&disks.unwrap_or_default(), ctx);
        });
    }

    /// Returns directories that may be on different disks.
    fn disk_directories(&self) -> Vec<PathBuf> {
        let work_dir = &self.options.work_dir;
        vec![
            work_dir.clone(),
            self.options.images.store_directory(work_dir),
            self.options.fetcher.cache_directory(work_dir),
        ]
    }

    fn disks_examined(&mut self, disks: &[Disk], ctx: &mut Context<Self>) {
        let Some(rule) = self.options.min_free_disk else {
            return;
        };
        let full = rule.full_disk(disks, self.disk_watch.full.as_ref());
        let before = std::mem::replace(&mut self.disk_watch.full, full);
        let full = self.disk_watch.full.as_ref();
        if let Some(gauge) = &self.disk_watch.gauge {
            gauge.set(f64::from(u8::from(full.is_some())));
        }
        match (&before, full) {
            (None, Some(full)) => {
                let problem = full.code();
                tracing::error!(problem, reason = %full, "taking no new tasks");
            }
            (Some(_), None) => tracing::info!("the disks have room again: taking new tasks"),
            (None, None) | (Some(_), Some(_)) => {}
        }
        if full.is_some() {
            self.free_disk_space(ctx);
        }
        if before.is_some() != self.disk_watch.full.is_some() {
            self.report_health(ctx);
        }
        self.check_disks_later(ctx);
    }

    /// Returns why the agent takes no new tasks, if a disk is full. Also notices changes since the
    /// last check.
    pub(crate) fn full_disk(&mut self, ctx: &mut Context<Self>) -> Option<String> {
        let rule = self.options.min_free_disk?;
        let work_dir = measure(&self.options.work_dir);
        let has_filled_up = rule.full_disk(work_dir.as_slice(), None).is_some();
        if has_filled_up || self.disk_watch.full.is_some() {
            let disks = examine(&self.disk_directories());
            self.disks_examined(&disks, ctx);
        }
        self.disk_watch.full.as_ref().map(FullDisk::to_string)
    }

    /// Names the disk as the reason if it has no space left when a task ends. The task itself often
    /// only reports an exit status, or ignores that its output could not be written.
    pub(crate) fn explain_full_disk(&self, of: &TaskOf, status: &mut TaskStatus) {
        if self.options.min_free_disk.is_none()
            || !matches!(status.state, TaskState::Failed | TaskState::Finished)
        {
            return;
        }
        let executor = self.state.executor_of(of);
        let sandbox = executor.map(|(_, executor)| executor.sandbox.as_path());
        let work_dir = self.options.work_dir.as_path();
        // The quota of a sandbox limits its free space. The sandbox does not exist if it could not
        // be created.
        let own = sandbox.filter(|sandbox| sandbox.is_dir());
        let why = match (own.and_then(write_error), write_error(work_dir)) {
            (_, Some(ErrorKind::ReadOnlyFilesystem)) => "The disk of the agent is read-only",
            (_, Some(_)) => "There is no space left on the disk of the agent",
            (Some(_), None) => "The task has used up the disk space of its sandbox",
            (None, None) => return,
        };
        let why = match status.state {
            TaskState::Finished => format!("{why}, output may be missing"),
            _ => why.to_owned(),
        };
        status.reason = Some(Reason::ContainerLimitationDisk);
        status.message = Some(match &status.message {
            Some(how) => format!("{why}: {how}"),
            None => why,
        });
    }
}

/// Measures the disks with these directories, and tries to write to them. Each disk is returned
/// once. Directories that do not exist are left out.
fn examine(directories: &[PathBuf]) -> Vec<Disk> {
    let mut seen = SortedSet::new();
    let mut disks = Vec::new();
    for directory in directories {
        let Ok(metadata) = fs::metadata(directory) else {
            continue; // created on the first use
        };
        if seen.insert(metadata.dev())
            && let Some(disk) = measure(directory)
        {
            let error = try_write(directory).err();
            let error = error.map(|error| (error.kind(), error.to_string()));
            disks.push(Disk { error, ..disk });
        }
    }
    disks
}

/// Measures the disk with a directory. Does not write to it.
fn measure(directory: &Path) -> Option<Disk> {
    let status = statvfs(directory).ok()?;
    let bytes = |blocks: u64| blocks.saturating_mul(status.fragment_size());
    Some(Disk {
        directory: directory.to_owned(),
        total_bytes: bytes(status.blocks()),
        free_bytes: bytes(status.blocks_available()),
        total_inodes: status.files(),
        free_inodes: status.files_available(),
        error: None,
    })
}

fn try_write(directory: &Path) -> io::Result<()> {
    let path = directory.join(PROBE);
    let written = fs::File::create(&path).and_then(|mut file| file.write_all(&[1; PROBE_BYTES]));
    // Fails if the file could not be created.
    let _ = fs::remove_file(&path);
    written
}

/// Returns why writes to this directory probably fail. `None`: they probably succeed.
fn write_error(directory: &Path) -> Option<ErrorKind> {
    let status = statvfs(directory).ok()?;
    if status.flags().contains(FsFlags::ST_RDONLY) {
        return Some(ErrorKind::ReadOnlyFilesystem);
    }
    let free = status.blocks_available().saturating_mul(status.fragment_size());
    let is_full = free < EXHAUSTED_BYTES || (status.files() > 0 && status.files_available() == 0);
    is_full.then_some(ErrorKind::StorageFull)
}
