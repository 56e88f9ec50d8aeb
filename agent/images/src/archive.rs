//! Images on disk, as written by `docker save` or in the OCI layout. Each is a directory or a tar
//! archive, which is read without unpacking it. A compressed archive is first decompressed into the store.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::{Component, Path, PathBuf};

use serde::Deserialize;
use tar::EntryType;

use crate::source::{Blob, Found, MANIFEST_BYTES_MAX, read_small};
use crate::{Descriptor, Digest, ImageError, Kind, Manifest, Meter, Reference, Store};
use crate::{layer, manifest};

/// Maximum number of files in an archive. An image has a few for each layer.
const FILES_MAX: usize = 10_000;
/// Maximum number of links that are followed to a file, or from one list to the next.
const LINKS_MAX: usize = 8;
/// Extensions of archives, in the order in which they are tried. The content determines the compression.
const EXTENSIONS: [&str; 4] = ["tar", "tar.gz", "tgz", "tar.zst"];
/// Annotations with the tag of an image.
const NAMES: [&str; 2] = ["org.opencontainers.image.ref.name", "io.containerd.image.name"];

/// An archive of images.
pub(crate) enum Archive {
    Directory(PathBuf),
    Tar {
        path: PathBuf,
        /// The uncompressed archive. Its readers share a position, so only one can be used at a time.
        file: File,
        files: BTreeMap<String, EntryLocation>,
    },
}

/// Location of a file in a tar archive.
#[derive(Debug, Clone)]
pub(crate) enum EntryLocation {
    At {
        offset: u64,
        bytes: u64,
    },
    /// Path of another file. Docker uses links for layers that occur twice.
    Link(String),
}

/// Entry of an image in `manifest.json`, as written by `docker save`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Saved {
    config: String,
    #[serde(default)]
    repo_tags: Option<Vec<String>>,
    layers: Vec<String>,
}

impl Archive {
    /// Opens an image in a directory of archives: the file `name:tag.tar`, or the directory
    /// `name:tag`.
    pub(crate) fn of(
        reference: &Reference,
        directory: &Path,
        store: &Store,
        meter: &Meter,
    ) -> Result<Archive, ImageError> {
        let path = Archive::path(reference, directory);
        if path.is_dir() {
            return Ok(Archive::Directory(path));
        }
        let mut file = File::open(&path).map_err(|it| ImageError::Missing(path.clone(), it))?;
        let mut start = [0; 4];
        if file.read_exact_at(&mut start, 0).is_ok() && layer::is_compressed(&start) {
            file = store.spool(layer::decompressed(file).map_err(ImageError::Read)?, meter)?;
        }
        Archive::read(path, file)
    }

    /// Returns the path of an image in a directory of archives. It may not exist.
    pub(crate) fn path(reference: &Reference, directory: &Path) -> PathBuf {
        let name = format!("{}:{}", reference.repository, reference.tag);
        let whole = directory.join(&name);
        if whole.is_dir() {
            return whole;
        }
        let paths = EXTENSIONS.map(|extension| directory.join(format!("{name}.{extension}")));
        paths.iter().find(|it| it.exists()).unwrap_or(&paths[0]).clone()
    }

    pub(crate) fn read(path: PathBuf, file: File) -> Result<Archive, ImageError> {
        let mut archive = archives::Tar::new(file);
        let mut files = BTreeMap::new();
        let entries = archive.entries_with_seek().map_err(ImageError::Read)?;
        for (number, entry) in entries.enumerate() {
            let entry = entry.map_err(|error| match (number, error.raw_os_error()) {
                (0, None) => ImageError::NoArchive(path.clone()),
                _ => ImageError::Read(error),
            })?;
            let name = plain(&entry.path().map_err(ImageError::Read)?);
            let location = match entry.header().entry_type() {
                EntryType::Regular | EntryType::Continuous => {
                    EntryLocation::At { offset: entry.raw_file_position(), bytes: entry.size() }
                }
                EntryType::Symlink | EntryType::Link => {
                    let target = entry.link_name().map_err(ImageError::Read)?;
                    let target = target.unwrap_or_default().into_owned();
                    let symbolic = entry.header().entry_type() == EntryType::Symlink;
                    let beside = Path::new(&name).parent().filter(|_| symbolic);
                    EntryLocation::Link(plain(&beside.unwrap_or(Path::new("")).join(target)))
                }
                _ => continue,
            };
            files.insert(name, location);
            if files.len() > FILES_MAX {
                return Err(ImageError::NoArchive(path));
            }
        }
        let file = archive.into_inner();
        Ok(Archive::Tar { path, file, files })
    }

    pub(crate) fn open(&self, name: &str) -> Result<Box<dyn Read>, ImageError> {
        let missing = |path: &Path| {
            let error =
                io::Error::new(io::ErrorKind::NotFound, format!("the archive has no '{name}'"));
            ImageError::Missing(path.to_owned(), error)
        };
        let (path, file, files) = match self {
            Archive::Directory(directory) => {
                let path = directory.join(plain(Path::new(name)));
                let file = File::open(&path).map_err(|error| ImageError::Missing(path, error))?;
                return Ok(Box::new(file));
            }
            Archive::Tar { path, file, files } => (path, file, files),
        };
        let mut name = plain(Path::new(name));
        for _ in 0..LINKS_MAX {
            match files.get(&name) {
                Some(EntryLocation::At { offset, bytes }) => {
                    let mut file = file.try_clone().map_err(ImageError::Read)?;
                    file.seek(SeekFrom::Start(*offset)).map_err(ImageError::Read)?;
                    return Ok(Box::new(file.take(*bytes)));
                }
                Some(EntryLocation::Link(target)) => name.clone_from(target),
                None => break,
            }
        }
        Err(missing(path))
    }

    pub(crate) fn find(&self, reference: &Reference) -> Result<Found, ImageError> {
        match self.open("index.json") {
            Ok(index) => self.find_in_layout(index, reference),
            Err(_) => self.find_saved(reference),
        }
    }

    fn find_in_layout(&self, index: impl Read, reference: &Reference) -> Result<Found, ImageError> {
        let mut bytes = read_small(index, MANIFEST_BYTES_MAX, None)?;
        let mut digests = Vec::new();
        for _ in 0..LINKS_MAX {
            match Manifest::read(&bytes)? {
                Kind::List(list) => {
                    let found = match digests.is_empty() {
                        true => by_name(&list, reference)?,
                        false => manifest::choose(&list, manifest::architecture())?,
                    };
                    digests.push(found.digest.clone());
                    bytes = self.blob(&found.digest)?;
                }
                Kind::Image(config, layers) => {
                    let blob = |layer: Descriptor| Blob {
                        name: path_of(&layer.digest),
                        digest: Some(layer.digest),
                    };
                    digests.push(config.digest.clone());
                    check_digest(reference, &digests)?;
                    let config = self.blob(&config.digest)?;
                    return Found::new(&config, layers.into_iter().map(blob).collect());
                }
            }
        }
        Err(ImageError::Lists)
    }

    /// Returns the config, and the paths of the layers, of an archive of `docker save` with one image. Unlike the OCI
    /// layout in the same archive, its `manifest.json` leaves no choice of a platform.
    pub(crate) fn only_image(&self) -> Result<(Vec<u8>, Vec<String>), ImageError> {
        let bytes = read_small(self.open("manifest.json")?, MANIFEST_BYTES_MAX, None)?;
        let saved: Vec<Saved> = serde_json::from_slice(&bytes).map_err(ImageError::Manifest)?;
        let image = saved.into_iter().next().ok_or(ImageError::Empty)?;
        Ok((read_small(self.open(&image.config)?, MANIFEST_BYTES_MAX, None)?, image.layers))
    }

    fn blob(&self, digest: &Digest) -> Result<Vec<u8>, ImageError> {
        read_small(self.open(&path_of(digest))?, MANIFEST_BYTES_MAX, Some(digest))
    }

    fn find_saved(&self, reference: &Reference) -> Result<Found, ImageError> {
        let bytes = read_small(self.open("manifest.json")?, MANIFEST_BYTES_MAX, None)?;
        let saved: Vec<Saved> = serde_json::from_slice(&bytes).map_err(ImageError::Manifest)?;
        let name = format!("{}:{}", reference.repository, reference.tag);
        let named = |saved: &&Saved| {
            let mut tags = saved.repo_tags.iter().flatten();
            tags.any(|tag| tag.ends_with(&name))
        };
        let only = saved.first().filter(|_| saved.len() == 1);
        let found = saved.iter().find(named).or(only);
        let found = found.ok_or_else(|| ImageError::NotThere(reference.to_string()))?;
        let config = read_small(self.open(&found.config)?, MANIFEST_BYTES_MAX, None)?;
        check_digest(reference, &[Digest::of(&config)])?;
        let blob = |name: &String| Blob {
            name: name.clone(),
            digest: None, // verified by the digest of the unpacked layer in the config
        };
        Found::new(&config, found.layers.iter().map(blob).collect())
    }
}

/// Checks the digest of a reference, if it has one. `found`: digests of the image's lists and manifest, and of its
/// config, which Docker shows as the id of the image.
fn check_digest(reference: &Reference, found: &[Digest]) -> Result<(), ImageError> {
    match (&reference.digest, found.first()) {
        (Some(wanted), Some(first)) if !found.contains(wanted) => {
            Err(ImageError::OtherImage { wanted: wanted.clone(), found: first.clone() })
        }
        _ => Ok(()),
    }
}

/// Finds an image in a list by digest or name. A single image needs no name.
fn by_name<'a>(
    list: &'a [Descriptor],
    reference: &Reference,
) -> Result<&'a Descriptor, ImageError> {
    if let [only] = list {
        return Ok(only);
    }
    let full = format!("{}:{}", reference.repository, reference.tag);
    let named = |found: &&Descriptor| {
        let mut names = NAMES.iter().filter_map(|name| found.annotations.get(*name));
        names.any(|name| *name == reference.tag || name.ends_with(&full))
    };
    let has_digest = |it: &&Descriptor| reference.digest.as_ref() == Some(&it.digest);
    let found = list.iter().find(has_digest);
    let found = found.or_else(|| list.iter().find(named));
    found.ok_or_else(|| ImageError::NotThere(reference.to_string()))
}

fn path_of(digest: &Digest) -> String {
    format!("blobs/{}/{}", digest.algorithm(), digest.digits())
}

/// Normalizes a path, so that it cannot lead up or start at the root.
fn plain(path: &Path) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.components() {
        match part {
            Component::Normal(part) => parts.extend(part.to_str()),
            Component::ParentDir => {
                parts.pop();
            }
            Component::CurDir | Component::RootDir | Component::Prefix(_) => {}
        }
    }
    parts.join("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_in_the_root() {
        assert_eq!(plain(Path::new("a/../layer/./x.tar")), "layer/x.tar");
        assert_eq!(plain(Path::new("../../etc/passwd")), "etc/passwd");
        assert_eq!(plain(Path::new("/a")), "a");
    }
}
