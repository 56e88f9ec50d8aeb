//! Directories of persistent volumes: in the work directory, or on a disk of its own.
//!
//! The directory of a volume is made for the first task that uses it. It is never made again: if it is missing later,
//! the data is lost, or its disk is not mounted. Only [`Volumes::discard`] removes data. It moves the directory away
//! first, so that the agent can undo it until the removal is recorded.

mod attach;
mod problems;
mod teams;

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use containers::UserNamespace;
use libproc::text::Chain;
use serde::{Deserialize, Serialize};
use small_code::{Collect as _, SortIndirect as _, SortedMap};
use types::{Holding, Resource, Resources, VolumeFiles};

use crate::sandbox::{self, Sandbox, quota};

pub(crate) use attach::is_mounted_by;

/// Latest format of labels: 2 with a name, 1 without. Labels of a later format are not used.
const LABEL_FORMAT: u32 = 2;

/// Bytes in a thousandth of a MiB.
const BYTES_PER_THOUSANDTH: u64 = (1 << 20) / 1000;

/// Directory with all volumes, below the work directory and the root of each other disk. It has the directories `roles`
/// for volumes, `trash` for those that are being deleted, and in the work directory `labels`.
const VOLUMES: &str = "volumes";

/// The persistent volumes of an agent.
#[derive(Debug, Clone)]
pub(crate) struct Volumes {
    work_dir: PathBuf,
    undeleted: Undeleted,
}

/// Content of the file that describes a volume.
#[derive(Serialize, Deserialize)]
struct Label {
    /// 0: the label of an earlier version, which has the format 1.
    #[serde(default)]
    format: u32,
    #[serde(flatten)]
    holding: Holding,
}

/// Directories that could not be deleted, with the reasons. Shared with the threads that delete.
#[derive(Debug, Clone, Default)]
struct Undeleted(Arc<Mutex<SortedMap<PathBuf, String>>>);

impl Undeleted {
    fn all(&self) -> MutexGuard<'_, SortedMap<PathBuf, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Deletes a directory in the trash, and notes a failure.
    fn remove(&self, directory: &Path) {
        if let Err(error) = sandbox::remove(directory) {
            let error = Chain(&error).to_string();
            tracing::warn!(
                ?directory,
                error,
                "could not remove the files of a volume: they are removed when the agent starts"
            );
            self.all().insert(directory.to_owned(), error);
        }
    }
}

/// A volume that was moved away to be deleted.
#[derive(Debug)]
pub(crate) struct Discarded {
    from: PathBuf,
    to: PathBuf,
    label: PathBuf,
    undeleted: Undeleted,
}

/// Reason why a volume cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum VolumeError {
    /// The directory of a volume with data does not exist.
    #[error(
        "the files of the volume '{id}' are missing: mount or restore {}, or destroy the volume", directory.display()
    )]
    Missing { id: String, directory: PathBuf },
    /// The disk is not mounted, or its directory does not exist.
    #[error("the disk of the volume '{id}' is missing: mount it at {}", root.display())]
    Disk { id: String, root: PathBuf },
    /// The directory could not be made.
    #[error("could not make the volume '{id}'")]
    Make { id: String, source: io::Error },
    /// The owner of the directory could not be set.
    #[error(transparent)]
    Owner(#[from] sandbox::SandboxError),
}

/// Returns the root directory of a disk. `None`: the resource is in the work directory, or is not a disk.
fn root_of(resource: &Resource, work_dir: &Path) -> Option<PathBuf> {
    let source = resource.disk.as_ref()?.source.as_ref()?;
    // A relative path is one in the work directory, as in Apache Mesos.
    Some(work_dir.join(source.root.as_ref()?))
}

/// Returns the directories of an agent with persistent volumes outside of its work directory, which tasks must not see.
pub fn volume_directories(resources: &Resources, work_dir: &Path) -> BTreeSet<PathBuf> {
    let roots = resources.iter().filter_map(|it| root_of(it, work_dir));
    roots.map(|root| root.join(VOLUMES)).collect_set()
}

impl Volumes {
    /// Returns the volumes of an agent with this work directory.
    pub(crate) fn of(work_dir: &Path) -> Volumes {
        Volumes { work_dir: work_dir.to_owned(), undeleted: Undeleted::default() }
    }

    /// Returns the directory with all volumes on the disk of a resource.
    fn on_disk(&self, resource: &Resource) -> PathBuf {
        let root = root_of(resource, &self.work_dir);
        root.as_ref().unwrap_or(&self.work_dir).join(VOLUMES)
    }

    /// Returns the root directory of the disk of a volume if it is missing: it does not exist, or nothing is mounted
    /// there although the disk has the type MOUNT.
    fn missing_disk(&self, volume: &Resource) -> Option<PathBuf> {
        let root = root_of(volume, &self.work_dir)?;
        let is_mount = volume.disk.as_ref().is_some_and(|disk| disk.is_mount());
        let is_there = match is_mount {
            true => containers::is_mount_point(&root),
            false => root.is_dir(),
        };
        (!is_there).then_some(root)
    }

    /// Returns the directory of a volume. `None`: the resource is not a volume.
    pub(crate) fn directory(&self, volume: &Resource) -> Option<PathBuf> {
        place(&self.on_disk(volume).join("roles"), volume)
    }

    /// Returns the directory of a volume for a task of `user`. Makes it for the first task.
    ///
    /// # Errors
    /// The files of the volume are missing, or the directory could not be made.
    fn prepare(
        &self,
        holding: &Holding,
        user: Option<&str>,
    ) -> Result<Option<PathBuf>, VolumeError> {
        let Some((volume, directory)) =
            holding.volume().and_then(|volume| Some((volume, self.directory(volume)?)))
        else {
            return Ok(None);
        };
        let id = volume.persistence_id().unwrap_or_default().to_owned();
        if let Some(root) = self.missing_disk(volume) {
            return Err(VolumeError::Disk { id, root });
        }
        let record_team = || {
            self.record_team(volume, &directory, user)
                .map_err(|source| VolumeError::Make { id: id.clone(), source })
        };
        if directory.is_dir() {
            record_team()?;
            return Ok(Some(directory));
        }
        if holding.files != VolumeFiles::Unused {
            return Err(VolumeError::Missing { id, directory });
        }
        if let Err(source) = self.write_label(holding, volume) {
            return Err(VolumeError::Make { id, source });
        }
        Sandbox::at(&directory).make(user)?;
        record_team()?;
        // Paths to volumes lead through these directories, also for tasks of other users. `guard` sets the mode of
        // the one between them.
        let volumes = self.on_disk(volume);
        let roles = volumes.join("roles");
        for above in [&*volumes, directory.parent().unwrap_or(&roles)] {
            let open = fs::Permissions::from_mode(0o755);
            fs::set_permissions(above, open)
                .map_err(|source| VolumeError::Make { id: id.clone(), source })?;
        }
        limit(holding, &directory);
        Ok(Some(directory))
    }

    /// Applies a new size or name to a volume that has files.
    pub(crate) fn update(&self, holding: &Holding) {
        if let Some(directory) = self.relabel(holding) {
            limit(holding, &directory);
        }
    }

    /// Writes the label of a volume again, and returns its directory. `None`: it has no files.
    pub(crate) fn relabel(&self, holding: &Holding) -> Option<PathBuf> {
        let volume = holding.volume()?;
        let directory = self.directory(volume).filter(|it| it.is_dir())?;
        if let Err(error) = self.write_label(holding, volume) {
            // An agent that has lost its records would find the former label.
            tracing::warn!(?directory, %error, "could not write the label of a volume");
        }
        Some(directory)
    }

    /// Describes a volume, for an agent that has lost its records.
    fn write_label(&self, holding: &Holding, volume: &Resource) -> io::Result<()> {
        let Some(label) = self.label(volume) else {
            return Ok(());
        };
        if let Some(directory) = label.parent() {
            fs::create_dir_all(directory)?;
        }
        let made = Holding { files: VolumeFiles::Present(None), ..holding.clone() };
        let format = if made.label.is_some() { LABEL_FORMAT } else { 1 };
        // A crash must not leave half a label.
        let draft = label.with_extension("new");
        fs::write(&draft, serde_json::to_vec_pretty(&Label { format, holding: made })?)?;
        fs::rename(draft, label)
    }

    fn label(&self, volume: &Resource) -> Option<PathBuf> {
        let label = place(&self.labels(), volume)?;
        let name = label.file_name()?.to_str()?;
        Some(label.with_file_name(format!("{name}.json")))
    }

    fn labels(&self) -> PathBuf {
        self.work_dir.join(VOLUMES).join("labels")
    }

    /// Returns all volumes with a directory and a label.
    pub(crate) fn labelled(&self) -> Vec<Holding> {
        let entries = |directory: PathBuf| fs::read_dir(directory).into_iter().flatten().flatten();
        let labels = entries(self.labels()).flat_map(|role| entries(role.path()));
        let read = |label: fs::DirEntry| {
            let path =
                Some(label.path()).filter(|it| it.extension().is_some_and(|it| it == "json"))?;
            let Label { format, holding } = serde_json::from_slice(&fs::read(&path).ok()?).ok()?;
            if format > LABEL_FORMAT {
                tracing::error!(
                    ?path,
                    format,
                    "ignoring the volume of a later version: upgrade the agent"
                );
                return None;
            }
            let directory = self.directory(holding.volume()?)?;
            directory.is_dir().then_some(holding)
        };
        let mut found: Vec<_> = labels.filter_map(read).collect();
        found.sort_indirect_by_key(|it| it.resources.to_string());
        found
    }

    /// Looks for the files of a volume, and measures them.
    pub(crate) fn examine(&self, holding: &Holding) -> VolumeFiles {
        let volume = holding.volume();
        let volume = volume.filter(|volume| self.missing_disk(volume).is_none());
        let directory = volume.and_then(|volume| self.directory(volume));
        match directory.filter(|directory| directory.is_dir()) {
            Some(directory) => {
                VolumeFiles::Present(Some(crate::agent::limiting::size_of(&directory)))
            }
            None if holding.files == VolumeFiles::Unused => VolumeFiles::Unused,
            None => VolumeFiles::Missing,
        }
    }

    /// Moves a volume away, which is then deleted with [`Discarded::delete`]. `None`: it has no files.
    pub(crate) fn discard(&self, volume: &Resource, number: u64) -> io::Result<Option<Discarded>> {
        let (Some(from), Some(label)) = (self.directory(volume), self.label(volume)) else {
            return Ok(None);
        };
        let attempt = self.on_disk(volume).join(format!("trash/{number}"));
        let Some(to) = place(&attempt, volume).filter(|_| from.exists()) else {
            return Ok(None);
        };
        if let Some(above) = to.parent() {
            fs::create_dir_all(above)?;
        }
        let undeleted = self.undeleted.clone();
        if let Err(error) = rename(&from, &to) {
            undeleted.all().insert(from, error.to_string());
            return Err(error);
        }
        Ok(Some(Discarded { from, to, label, undeleted }))
    }

    /// Returns the directories of volumes that still exist because their deletion failed, with the reasons.
    fn undeleted(&self) -> SortedMap<PathBuf, String> {
        let mut all = self.undeleted.all();
        all.retain(|directory, _| directory.exists());
        all.clone()
    }

    /// Moves volumes back whose removal was not recorded, and deletes all others that were moved away. Does not wait
    /// for the latter. `total`: all resources of the agent.
    pub(crate) fn empty_trash(&self, holdings: &[Holding], total: &Resources) {
        let mut disks = volume_directories(total, &self.work_dir);
        disks.insert(self.work_dir.join(VOLUMES));
        let left = disks.into_iter().map(|disk| disk.join("trash"));
        let left = left.filter_map(|trash| self.restore(&trash, holdings));
        // New directories in the trash are not deleted before the removal of their volumes is recorded.
        let left: Vec<PathBuf> = left.flatten().collect();
        if !left.is_empty() {
            let undeleted = self.undeleted.clone();
            std::thread::spawn(move || left.iter().for_each(|it| undeleted.remove(it)));
        }
    }

    /// Moves volumes back whose removal was not recorded. Returns the directories to delete. `None`: a volume could not
    /// be moved back, so nothing in this trash may be deleted.
    fn restore(&self, trash: &Path, holdings: &[Holding]) -> Option<Vec<PathBuf>> {
        let attempts = fs::read_dir(trash).into_iter().flatten().flatten();
        let attempts: Vec<PathBuf> = attempts.map(|attempt| attempt.path()).collect();
        for attempt in &attempts {
            // A new volume with the same id has no files yet.
            let used = holdings.iter().filter(|it| it.files != VolumeFiles::Unused);
            for volume in used.filter_map(Holding::volume) {
                let (to, from) = (self.directory(volume), place(attempt, volume));
                if let (Some(to), Some(from)) = (to, from)
                    && from.is_dir()
                    && !to.exists()
                    && let Err(error) = rename(&from, &to)
                {
                    tracing::error!(?from, ?to, %error, "could not move a volume back, which stays in the trash");
                    return None;
                }
            }
        }
        Some(attempts)
    }
}

/// Returns the path of a volume below a directory for each role, as in Apache Mesos: each `/` of the role is a space.
fn place(directory: &Path, volume: &Resource) -> Option<PathBuf> {
    let id = volume.persistence_id()?;
    let role = volume.reservation_role()?.as_str().replace('/', " ");
    Some(directory.join(role).join(id))
}

/// Limits the size of the files in a volume, if the file system supports that.
fn limit(holding: &Holding, directory: &Path) {
    let Some(volume) = holding.volume() else {
        return;
    };
    let is_limited = holding.label.as_ref().is_none_or(|label| label.is_limited);
    let mib = volume.value.as_scalar().unwrap_or_default();
    let bytes = mib.thousandths().saturating_mul(BYTES_PER_THOUSANDTH);
    if let Err(error) = quota::limit(directory, is_limited.then_some(bytes))
        && is_limited
    {
        let volume = volume.persistence_id().unwrap_or_default();
        tracing::info!(volume, %error, "the file system does not limit the size of the volume");
    }
}

impl Discarded {
    /// Moves the volume back.
    pub(crate) fn restore(&self) {
        if let Err(error) = rename(&self.to, &self.from) {
            tracing::error!(from = ?self.to, to = ?self.from, %error, "could not move a volume back");
        }
        self.leave_trash();
    }

    /// Removes the label. Call this before a new volume can get the same id, because it would have the same label.
    pub(crate) fn remove_label(&self) {
        for label in [&self.label, &teams::record_beside(&self.label)] {
            match fs::remove_file(label) {
                Err(error) if error.kind() != ErrorKind::NotFound => {
                    tracing::warn!(?label, %error, "could not remove the label of a volume");
                }
                Ok(()) | Err(_) => {}
            }
        }
    }

    /// Deletes the files.
    pub(crate) fn delete(&self) {
        self.undeleted.remove(&self.to);
        self.leave_trash();
    }

    /// Removes the directories in the trash that contained only this volume.
    fn leave_trash(&self) {
        for above in self.to.ancestors().skip(1).take(2) {
            let _ = fs::remove_dir(above); // fails if it has other volumes
        }
    }
}

/// Moves the directory of a volume. This needs the permission to write to it, which an agent without root only has in a
/// user namespace if the directory belongs to another user of a container.
fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        Err(denied) if denied.kind() == ErrorKind::PermissionDenied => {
            let rename = || fs::rename(from, to).map_err(|error| error.to_string());
            let renamed = UserNamespace::detect().and_then(|it| it.run(rename));
            renamed.map_err(|_| denied)
        }
        renamed => renamed,
    }
}

#[cfg(test)]
mod tests {
    use types::{DiskSource, DiskSourceKind, Reservation, Role};

    use super::*;

    fn holding(id: &str) -> Holding {
        let reservation = Reservation::dynamic(Role::new("shop/db").unwrap(), None);
        let volume = Resource::persistent_volume(id, 10, "data", reservation).unwrap();
        Holding::all(&Resources::try_from(vec![volume]).unwrap()).remove(0)
    }

    #[test]
    fn missing_data_is_never_replaced() {
        let work_dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::of(work_dir.path());
        let mut data = holding("data");
        assert_eq!(volumes.examine(&data), VolumeFiles::Unused);
        let directory = volumes.prepare(&data, None).unwrap().unwrap();
        assert_eq!(directory, work_dir.path().join("volumes/roles/shop db/data"));
        fs::write(directory.join("file"), "content").unwrap();
        data.files = VolumeFiles::Present(None);
        assert_eq!(volumes.prepare(&data, None).unwrap(), Some(directory.clone()));
        assert!(matches!(volumes.examine(&data), VolumeFiles::Present(Some(_))));
        let elsewhere = work_dir.path().join("elsewhere");
        fs::rename(&directory, &elsewhere).unwrap();
        assert_eq!(volumes.examine(&data), VolumeFiles::Missing);
        let missing = volumes.prepare(&data, None).unwrap_err().to_string();
        assert!(missing.contains("shop db/data, or destroy"), "{missing}");
        assert!(volumes.labelled().is_empty());
        fs::rename(&elsewhere, &directory).unwrap();
        assert_eq!(volumes.labelled(), [data]);
    }

    #[test]
    fn only_recorded_removals_delete_data() {
        let work_dir = tempfile::tempdir().unwrap();
        let volumes = Volumes::of(work_dir.path());
        let all = [holding("kept"), holding("gone"), holding("deleted")];
        let directories = all.each_ref().map(|holding| {
            let directory = volumes.prepare(holding, None).unwrap().unwrap();
            fs::write(directory.join("file"), "content").unwrap();
            directory
        });
        let discard = |holding: &Holding, number| {
            let discarded = volumes.discard(holding.volume().unwrap(), number);
            discarded.unwrap().unwrap()
        };
        let (deleted, _, _) = (discard(&all[2], 1), discard(&all[0], 2), discard(&all[1], 3));
        assert!(directories.iter().all(|directory| !directory.exists()));
        deleted.remove_label();
        deleted.delete();
        let trash = work_dir.path().join("volumes/trash");
        let left = |trash: &Path| fs::read_dir(trash).unwrap().count();
        assert_eq!(left(&trash), 2, "only those of the others");
        // The agent exits before it has recorded the removal of the first one.
        let kept = Holding { files: VolumeFiles::Present(None), ..all[0].clone() };
        volumes.empty_trash(&[kept], &Resources::new());
        assert!(directories[0].join("file").exists() && !directories[1].exists());
        assert_eq!(volumes.labelled().len(), 1);
        for _ in 0..1_000 {
            if left(&trash) == 0 {
                return;
            }
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        panic!("the trash is not emptied");
    }

    #[test]
    fn failed_deletion_is_reported_until_the_files_are_removed() {
        let work_dir = tempfile::tempdir().unwrap();
        let (volumes, data) = (Volumes::of(work_dir.path()), holding("data"));
        let directory = volumes.prepare(&data, None).unwrap().unwrap();
        let occupied = work_dir.path().join("volumes/trash/1/shop db/data/other");
        fs::create_dir_all(occupied).unwrap();
        assert!(volumes.discard(data.volume().unwrap(), 1).is_err());
        assert_eq!(Vec::from_iter(volumes.undeleted().into_keys()), [directory]);
        let discarded = volumes.discard(data.volume().unwrap(), 2).unwrap();
        discarded.unwrap().delete();
        assert!(volumes.undeleted().is_empty());
    }

    #[test]
    fn volumes_are_on_the_disk_that_they_name() {
        let (work_dir, disk) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let volumes = Volumes::of(work_dir.path());
        let on = |kind, root: &Path| {
            let mut volume = holding("data").volume().unwrap().clone();
            let source = DiskSource::directory(kind, root.to_str().unwrap());
            volume.disk.as_mut().unwrap().source = Some(source);
            Holding::all(&Resources::try_from(vec![volume]).unwrap()).remove(0)
        };
        let path = on(DiskSourceKind::Path, disk.path());
        let directory = volumes.prepare(&path, None).unwrap().unwrap();
        assert_eq!(directory, disk.path().join("volumes/roles/shop db/data"));
        assert_eq!(volumes.labelled().len(), 1);
        let discarded = volumes.discard(path.volume().unwrap(), 1).unwrap();
        assert!(disk.path().join("volumes/trash").exists());
        drop(discarded);
        let used = Holding { files: VolumeFiles::Present(None), ..path.clone() };
        volumes.empty_trash(std::slice::from_ref(&used), &used.resources);
        assert!(directory.exists(), "its removal was not recorded");
        // A disk that is not mounted never gets files.
        let mount = on(DiskSourceKind::Mount, disk.path());
        let missing = volumes.prepare(&mount, None).unwrap_err().to_string();
        assert!(missing.contains("is missing: mount it at"), "{missing}");
        let used = Holding { files: VolumeFiles::Present(None), ..mount };
        assert_eq!(volumes.examine(&used), VolumeFiles::Missing);
        let proc = on(DiskSourceKind::Mount, Path::new("/proc"));
        assert_eq!(volumes.missing_disk(proc.volume().unwrap()), None);
    }
}
