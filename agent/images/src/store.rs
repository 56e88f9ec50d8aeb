//! The image store: unpacked layers, known images, and files of containers.
//!
//! ```text
//! format                    number of the format of the whole store; missing in format 1
//! lock                      shared while an image is pulled, exclusive while images are removed
//! layers/DIGITS/            an unpacked layer
//! owners/DIGITS/OWNER       an empty file for each owner of that layer
//! staging/DIGITS            a layer that is being unpacked
//! staging/PID-N.new         a file that is being written
//! unsynced/DIGITS           id of the boot in which a layer was unpacked, until the layer is on disk
//! images/DIGITS.json        a known image of all roles, or one without an owner, which 0.1.5 or earlier has pulled
//! images/DIGITS.OWNER.json  a known image of one role
//! lookups/DIGITS.json       the image that a name referred to when it was last inspected; with OWNER as for images
//! containers/ID/            image.json, root, upper and work of a container
//! ```

use std::cmp::Reverse;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read, Seek as _, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use crate::inspect::Lookup;
use crate::owner::{Access, Owner};
use crate::registry::DOCKER_HUB;
use crate::{Digest, ImageError, Meter, Reference, Run, Verified, layer};

/// Number of digits in the name of a layer. Short names keep the mount options for overlayfs below
/// their limit of one page.
const DIGITS: usize = 32;

/// Directory with a file for each layer that may not be on disk yet.
const UNSYNCED: &str = "unsynced";

/// Directory with the owners of layers.
const OWNERS: &str = "owners";

/// Directory with the results of inspections.
const LOOKUPS: &str = "lookups";

/// Latest format of the store that this release can use.
const FORMAT: u32 = 1;

/// Polling interval for locks.
const LOOK: Duration = Duration::from_millis(20);

/// The image store of a machine.
#[derive(Debug, Clone)]
pub struct Store {
    directory: PathBuf,
}

/// A known image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) reference: String,
    /// Digest that selects the image in its source. `None`: an earlier version has pulled it.
    #[serde(default)]
    pub(crate) digest: Option<Digest>,
    pub(crate) run: Run,
    /// Names of its layers, from the lowest up.
    pub(crate) layers: Vec<String>,
    /// False if 0.1.5 or earlier has pulled it, with unknown credentials.
    #[serde(default)]
    pub(crate) has_owner: bool,
}

/// The image of a container.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Provisioned {
    /// Description for the container.
    pub image: containers::Image,
    /// Names of its layers.
    pub(crate) layers: Vec<String>,
    pub(crate) reference: String,
}

/// Locks the store until it is dropped.
pub(crate) struct StoreLock(
    #[expect(dead_code, reason = "closing the file releases the lock")] File,
);

impl Store {
    /// Creates a store in a directory, which is created on first use.
    pub fn new(directory: impl Into<PathBuf>) -> Store {
        let directory = directory.into();
        Store { directory }
    }

    fn make(&self, kind: &str) -> Result<PathBuf, ImageError> {
        let directory = self.directory.join(kind);
        // Images may contain setuid programs and passwords, so only root can access them.
        let made = DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        made.map_err(ImageError::Write)?;
        Ok(directory)
    }

    /// Opens the file of the lock, unless the store has a later format.
    fn lock_file(&self) -> Result<File, ImageError> {
        let format = fs::read_to_string(self.directory.join("format")).unwrap_or_default();
        if let Ok(format) = format.trim().parse()
            && format > FORMAT
        {
            return Err(ImageError::LaterFormat(self.directory.clone(), format));
        }
        File::create(self.make("")?.join("lock")).map_err(ImageError::Write)
    }

    /// Locks the store against the removal of images. Waits while images are being removed.
    pub(crate) fn use_it(&self, meter: &Meter) -> Result<StoreLock, ImageError> {
        let file = self.lock_file()?;
        lock(&file, FlockOperation::NonBlockingLockShared, meter)?;
        Ok(StoreLock(file))
    }

    /// Locks the store for the removal of images. `None`: an image is being pulled.
    pub(crate) fn change_it(&self) -> Result<Option<StoreLock>, ImageError> {
        let file = self.lock_file()?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(Some(StoreLock(file))),
            Err(rustix::io::Errno::WOULDBLOCK) => Ok(None),
            Err(errno) => Err(ImageError::Write(errno.into())),
        }
    }

    /// Returns the path of a layer, which may not exist.
    pub(crate) fn layer(&self, name: &str) -> PathBuf {
        self.directory.join("layers").join(name)
    }

    /// Unpacks a layer, if that has not been done, and returns its name. Processes that need the
    /// same layer wait for each other. A layer that only others own is read and verified, but not stored again.
    ///
    /// `below` are the names of the layers below, the lowest first; `tar` is the digest of the unpacked bytes, and
    /// `packed` that of the bytes that `open` returns, if it is known.
    pub(crate) fn unpack(
        &self,
        access: &Access,
        below: &[String],
        (tar, packed): (&Digest, Option<&Digest>),
        meter: &Meter,
        open: impl FnOnce() -> Result<Box<dyn Read>, ImageError>,
    ) -> Result<String, ImageError> {
        let name = name_of(below, tar);
        let done = self.make("layers")?.join(&name);
        if self.has_layer(access, &name) {
            return Ok(name);
        }
        let staging = self.make("staging")?.join(&name);
        let turn = File::create(staging.with_extension("lock")).map_err(ImageError::Write)?;
        lock(&turn, FlockOperation::NonBlockingLockExclusive, meter)?;
        if self.has_layer(access, &name) {
            return Ok(name);
        }
        if self.is_whole(&name) {
            verify(open()?, (tar, packed), meter)?;
            self.add_owner(&access.owner, &name)?;
            return Ok(name);
        }
        remove_all(&done).map_err(ImageError::Write)?;
        remove_all(&staging).map_err(ImageError::Write)?; // left by an interrupted process
        fs::create_dir(&staging).map_err(ImageError::Write)?;
        let mut bytes = Verified::new(open()?, packed);
        let unpacked = layer::decompressed(&mut bytes).map_err(ImageError::Read);
        let unpacked = unpacked.and_then(|tar_bytes| {
            let mut verified = Verified::new(tar_bytes, Some(tar));
            let lower: Vec<PathBuf> = below.iter().rev().map(|name| self.layer(name)).collect();
            layer::unpack(&mut verified, &staging, &lower, meter)?;
            verified.finish()
        });
        let unpacked = unpacked.and_then(|()| bytes.finish());
        if let Err(error) = unpacked {
            let _ = remove_all(&staging); // otherwise removed before the next attempt
            return Err(error);
        }
        let noted = fs::write(self.make(UNSYNCED)?.join(&name), boot_id());
        let named = noted.and_then(|()| fs::rename(&staging, &done));
        named.map_err(ImageError::Write)?;
        self.add_owner(&access.owner, &name)?;
        Ok(name)
    }

    /// Returns whether a layer is complete, and may be used.
    pub(crate) fn has_layer(&self, access: &Access, name: &str) -> bool {
        let owners = self.directory.join(OWNERS).join(name);
        access.readable().any(|it| owners.join(it.file_name()).exists()) && self.is_whole(name)
    }

    fn add_owner(&self, owner: &Owner, layer: &str) -> Result<(), ImageError> {
        let owners = self.make(&format!("{OWNERS}/{layer}"))?;
        fs::write(owners.join(owner.file_name()), "").map_err(ImageError::Write)
    }

    /// Returns whether a layer exists with all of its content. After a power failure, files of a layer that was not yet
    /// on disk can be empty.
    fn is_whole(&self, name: &str) -> bool {
        let unpacked = fs::read(self.directory.join(UNSYNCED).join(name)).ok();
        self.layer(name).exists() && unpacked.is_none_or(|boot| boot == boot_id())
    }

    /// Removes layers, and the temporary files of interrupted processes. No image may be pulled at the same time. Each
    /// layer is moved before it is deleted, so that no image uses a partly deleted layer if this process is
    /// interrupted.
    pub(crate) fn remove_layers(&self, names: &[String]) -> Result<(), ImageError> {
        let staging = self.make("staging")?;
        let clear = || {
            children(&staging).iter().try_for_each(|path| {
                if path.is_dir() { remove_all(path) } else { fs::remove_file(path) }
            })
        };
        clear().map_err(ImageError::Write)?;
        for name in names {
            fs::rename(self.layer(name), staging.join(name)).map_err(ImageError::Write)?;
            drop(fs::remove_file(self.directory.join(UNSYNCED).join(name))); // most layers have none
            remove_all(&self.directory.join(OWNERS).join(name)).map_err(ImageError::Write)?;
        }
        clear().map_err(ImageError::Write)
    }

    /// Waits until all new layers are on disk, so that they survive a power failure.
    ///
    /// # Errors
    /// The disk fails.
    pub fn sync(&self) -> io::Result<()> {
        let mut new = children(&self.directory.join(UNSYNCED));
        // Layers of an earlier boot may be damaged, and are unpacked again before their next use.
        new.retain(|note| fs::read(note).is_ok_and(|boot| boot == boot_id()));
        if new.is_empty() {
            return Ok(());
        }
        rustix::fs::syncfs(File::open(&self.directory)?)?;
        for note in new {
            match fs::remove_file(note) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                Ok(()) | Err(_) => {} // removed by a sync at the same time
            }
        }
        Ok(())
    }

    /// Returns a known image that may be used, if all of its layers still exist.
    pub(crate) fn recall(
        &self,
        access: &Access,
        reference: &Reference,
        from: &str,
    ) -> Option<Record> {
        self.find(access, reference, from, true)
    }

    /// Like [`recall`](Store::recall), for an image without an owner. The caller has to check who may use it.
    pub(crate) fn recall_unowned(&self, reference: &Reference, from: &str) -> Option<Record> {
        self.find(&Access::of_role(None), reference, from, false)
    }

    fn find(
        &self,
        access: &Access,
        reference: &Reference,
        from: &str,
        has_owner: bool,
    ) -> Option<Record> {
        let records = |reference: &Reference| {
            let files = newest_first(access, &self.record(reference, from)).into_iter();
            files.filter_map(|file| self.read::<Record>(&file))
        };
        let tag =
            reference.digest.is_some().then(|| Reference { digest: None, ..reference.clone() });
        let by_tag = tag.iter().flat_map(records).filter(|it| it.digest == reference.digest);
        let mut all = records(reference).chain(by_tag);
        all.find(|it| it.has_owner == has_owner && it.layers.iter().all(|name| self.is_whole(name)))
    }

    pub(crate) fn remember(
        &self,
        owner: &Owner,
        reference: &Reference,
        from: &str,
        record: &Record,
    ) -> Result<(), ImageError> {
        self.make("images")?;
        self.write(&owned(&self.record(reference, from), owner), record)
    }

    /// Gives an owner the image without an owner that has this name, with its layers.
    pub(crate) fn claim(
        &self,
        owner: &Owner,
        (reference, from): (&Reference, &str),
        record: Record,
    ) -> Result<Record, ImageError> {
        self.give(owner, &self.record(reference, from), record)
    }

    fn give(&self, owner: &Owner, path: &Path, record: Record) -> Result<Record, ImageError> {
        record.layers.iter().try_for_each(|layer| self.add_owner(owner, layer))?;
        let record = Record { has_owner: true, ..record };
        self.write(&owned(path, owner), &record)?;
        Ok(record)
    }

    /// Gives the images that 0.1.5 or earlier has pulled to the roles whose containers use them. These roles can then
    /// start them again without the registry. `containers`: ids with their roles.
    ///
    /// # Errors
    /// The store cannot be written.
    pub fn adopt(&self, containers: &[(String, String)]) -> Result<(), ImageError> {
        let mut unowned = self.records();
        unowned.retain(|(_, record)| !record.has_owner);
        if unowned.is_empty() {
            return Ok(());
        }
        let _guard = self.use_it(&Meter::default())?;
        for (container_id, role) in containers {
            let Some(image) = self.image_of(container_id) else { continue };
            let owner = Owner::Role(role.clone());
            let is_used =
                |it: &Record| it.reference == image.reference && it.layers == image.layers;
            let Some((_, used)) = unowned.iter().find(|it| is_used(&it.1)) else { continue };
            for (path, record) in &unowned {
                // Services name the digest of an image, and other tasks its tag.
                let is_same = is_used(record)
                    || used.digest.is_some()
                        && record.digest == used.digest
                        && record.layers == used.layers;
                if is_same && !owned(path, &owner).exists() {
                    self.give(&owner, path, record.clone())?;
                }
            }
        }
        Ok(())
    }

    /// Locks a name for a pull. If another process has locked it, waits for that one and returns `None`: processes that
    /// wait for a registry that fails must not try it one after the other.
    pub(crate) fn lead_pull(
        &self,
        reference: &Reference,
        from: &str,
        meter: &Meter,
    ) -> Result<Option<StoreLock>, ImageError> {
        let path = self.make("staging")?.join(file_name(reference, from));
        let file = File::create(path.with_extension("pull")).map_err(ImageError::Write)?;
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return Ok(Some(StoreLock(file)));
        }
        lock(&file, FlockOperation::NonBlockingLockShared, meter)?;
        Ok(None)
    }

    pub(crate) fn last_lookup(
        &self,
        access: &Access,
        reference: &Reference,
        from: &str,
    ) -> Option<Lookup> {
        let path = self.directory.join(LOOKUPS).join(file_name(reference, from));
        newest_first(access, &path).iter().find_map(|file| self.read(file))
    }

    pub(crate) fn note_lookup(
        &self,
        owner: &Owner,
        reference: &Reference,
        from: &str,
        lookup: &Lookup,
    ) -> Result<(), ImageError> {
        self.write(&owned(&self.make(LOOKUPS)?.join(file_name(reference, from)), owner), lookup)
    }

    /// Removes the lookups of images that the store does not have.
    pub(crate) fn remove_lookups(&self) -> Result<(), ImageError> {
        let known: Vec<Digest> = self.records().into_iter().filter_map(|it| it.1.digest).collect();
        let mut files = children(&self.directory.join(LOOKUPS));
        files.retain(|file| self.read(file).is_none_or(|it: Lookup| !known.contains(&it.digest)));
        files.iter().try_for_each(fs::remove_file).map_err(ImageError::Write)
    }

    /// Creates a file with a name that no other process uses. The store must be locked with [`Store::use_it`].
    fn temporary(&self) -> Result<(PathBuf, File), ImageError> {
        let staging = self.make("staging")?;
        let mut number = 0_u64;
        loop {
            let path = staging.join(format!("{}-{number}.new", std::process::id()));
            match File::create_new(&path) {
                Ok(file) => return Ok((path, file)),
                Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
                Err(error) => return Err(ImageError::Write(error)),
            }
        }
    }

    /// Writes a file atomically, also if other processes write it at the same time.
    fn write(&self, path: &Path, record: &impl Serialize) -> Result<(), ImageError> {
        let text = serde_json::to_vec(record).expect("plain data is written");
        let (next, mut file) = self.temporary()?;
        let written = file.write_all(&text).and_then(|()| fs::rename(&next, path));
        written.map_err(ImageError::Write)
    }

    /// Copies a stream to a file without a name, whose space is freed when it is closed.
    pub(crate) fn spool(&self, from: impl Read, meter: &Meter) -> Result<File, ImageError> {
        let (path, mut file) = self.temporary()?;
        fs::remove_file(path).map_err(ImageError::Write)?;
        let copied = io::copy(&mut meter.measure(from, &self.directory), &mut file);
        match copied.and_then(|_| file.rewind()) {
            Ok(()) => Ok(file),
            Err(error) if error.kind() == io::ErrorKind::StorageFull => {
                Err(ImageError::Write(error))
            }
            Err(error) => Err(ImageError::Read(error)),
        }
    }

    fn record(&self, reference: &Reference, from: &str) -> PathBuf {
        self.directory.join("images").join(file_name(reference, from))
    }

    /// Returns all known images with the paths of their records.
    pub(crate) fn records(&self) -> Vec<(PathBuf, Record)> {
        let files = children(&self.directory.join("images"));
        let read = files.into_iter().filter_map(|file| {
            let record = self.read(&file)?;
            Some((file, record))
        });
        read.collect()
    }

    /// Returns the directory of a container.
    pub(crate) fn container(&self, container_id: &str) -> PathBuf {
        self.directory.join("containers").join(container_id)
    }

    pub(crate) fn make_container(&self, container_id: &str) -> Result<PathBuf, ImageError> {
        let directory = self.make("containers")?.join(container_id);
        remove_all(&directory).map_err(ImageError::Write)?;
        fs::create_dir(&directory).map_err(ImageError::Write)?;
        Ok(directory)
    }

    pub(crate) fn note(&self, container_id: &str, image: &Provisioned) -> Result<(), ImageError> {
        self.write(&self.container(container_id).join("image.json"), image)
    }

    /// Returns the image of a container. `None`: it has none.
    pub fn image_of(&self, container_id: &str) -> Option<Provisioned> {
        self.read(&self.container(container_id).join("image.json"))
    }

    /// Returns whether a container has files, also if its image is incomplete.
    pub fn has_container(&self, container_id: &str) -> bool {
        self.container(container_id).exists()
    }

    /// Returns the ids of all containers with an image.
    pub fn containers(&self) -> Vec<String> {
        let directories = children(&self.directory.join("containers")).into_iter();
        let names = directories.filter_map(|path| Some(path.file_name()?.to_str()?.to_owned()));
        names.collect()
    }

    /// Removes the files of a container. May take long.
    ///
    /// # Errors
    /// A file cannot be removed.
    pub fn forget(&self, container_id: &str) -> io::Result<()> {
        remove_all(&self.container(container_id))
    }

    /// Returns the paths of all layers.
    pub(crate) fn layers(&self) -> Vec<PathBuf> {
        children(&self.directory.join("layers"))
    }

    fn read<T: DeserializeOwned>(&self, file: &Path) -> Option<T> {
        serde_json::from_slice(&fs::read(file).ok()?).ok()
    }
}

/// Returns the name of the files about an image.
fn file_name(reference: &Reference, from: &str) -> String {
    let from = match reference.is_of_docker() {
        true => DOCKER_HUB,
        false => from,
    };
    let digest = Digest::of(format!("{from} {}", reference.familiar()).as_bytes());
    format!("{}.json", &digest.digits()[..DIGITS])
}

/// Returns the path of an owner's version of a file about an image.
fn owned(path: &Path, owner: &Owner) -> PathBuf {
    match owner {
        Owner::All => path.to_owned(),
        Owner::Role(_) => path.with_extension(format!("{}.json", owner.file_name())),
    }
}

/// Returns the readable versions of a file about an image. The newest has the latest meaning of a tag.
fn newest_first(access: &Access, path: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> = access.readable().map(|owner| owned(path, owner)).collect();
    files.sort_by_cached_key(|file| Reverse(file.metadata().and_then(|it| it.modified()).ok()));
    files
}

/// Reads a layer to its end, and checks its digests.
fn verify(
    layer: impl Read,
    (tar, packed): (&Digest, Option<&Digest>),
    meter: &Meter,
) -> Result<(), ImageError> {
    let mut bytes = Verified::new(layer, packed);
    let tar_bytes = layer::decompressed(&mut bytes).map_err(ImageError::Read)?;
    let mut verified = Verified::new(tar_bytes, Some(tar));
    let mut buffer = vec![0; 1 << 16];
    while verified.read(&mut buffer).map_err(ImageError::Read)? > 0 {
        meter.others_work(); // progress that takes no disk space
    }
    verified.finish()?;
    bytes.finish()
}

/// Returns the names of the layers with these digests, from the lowest up.
pub(crate) fn layer_names(layers: &[Digest]) -> Vec<String> {
    let mut names = Vec::new();
    for layer in layers {
        names.push(name_of(&names, layer));
    }
    names
}

/// Waits for a lock.
fn lock(file: &File, how: FlockOperation, meter: &Meter) -> Result<(), ImageError> {
    loop {
        match flock(file, how) {
            Ok(()) => return Ok(()),
            Err(rustix::io::Errno::WOULDBLOCK) => {
                meter.others_work();
                std::thread::sleep(LOOK);
            }
            Err(errno) => return Err(ImageError::Write(errno.into())),
        }
    }
}

/// Returns the name of a layer. It depends on the layers below, since directories may inherit
/// attributes from them.
pub(crate) fn name_of(below: &[String], layer: &Digest) -> String {
    match below.last() {
        None => layer.digits()[..DIGITS].to_owned(),
        Some(last) => {
            Digest::of(format!("{last} {layer}").as_bytes()).digits()[..DIGITS].to_owned()
        }
    }
}

/// Returns the id of the current boot of the machine.
fn boot_id() -> Vec<u8> {
    fs::read("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

fn children(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.sort();
    paths
}

/// Removes a directory with its content. No effect if it does not exist.
pub(crate) fn remove_all(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            containers::remove_files_of_containers(path)
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}
