//! Images that a user has built, and that reach agents without a registry.
//!
//! Such an image has the name `built.invalid/NAME@ID`, where `ID` is the digest of its config. Its [parts](Part) are
//! files that the task fetches into its sandbox: the config, and then the layers from the lowest up.

use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use flate2::Compression;
use flate2::write::GzEncoder;
use nix::fcntl::OFlag;

use crate::archive::Archive;
use crate::owner::Access;
use crate::source::{MANIFEST_BYTES_MAX, read_small};
use crate::store::{Record, name_of};
use crate::{Config, Digest, ImageError, LAYERS_MAX, Meter, Reference, Store, layer};

/// Start of the names of built images. No host has this name (RFC 6761), so earlier agents cannot pull another image.
const REGISTRY: &str = "built.invalid/";
/// Start of the file name of a config.
const CONFIG: &str = ".image-config-";
/// Start of the file name of a layer.
const LAYER: &str = ".image-layer-";

/// Returns whether an image is a built one.
pub fn is_built(name: &str) -> bool {
    name.starts_with(REGISTRY)
}

/// A file of a built image.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Part {
    /// The config, with its digest.
    Config(Digest),
    /// A layer, with the digest of its uncompressed content.
    Layer(Digest),
}

impl Part {
    /// Parses the name of a file in a sandbox. `None`: it is not part of an image.
    pub fn of_file(name: &str) -> Option<Part> {
        let digest = |prefix: &str| name.strip_prefix(prefix)?.replacen('-', ":", 1).parse().ok();
        digest(CONFIG).map(Part::Config).or_else(|| digest(LAYER).map(Part::Layer))
    }

    /// Returns the name of its file in a sandbox.
    pub fn file(&self) -> String {
        let (prefix, digest) = match self {
            Part::Config(digest) => (CONFIG, digest),
            Part::Layer(digest) => (LAYER, digest),
        };
        format!("{prefix}{}-{}", digest.algorithm(), digest.digits())
    }

    /// Opens its file. The owner of the sandbox may have replaced it, so links and pipes are refused.
    fn open(&self, sandbox: &Path) -> Result<File, ImageError> {
        let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK | OFlag::O_NOCTTY;
        let mut options = File::options();
        let file = options.read(true).custom_flags(flags.bits()).open(sandbox.join(self.file()));
        let file = file.ok().filter(|file| file.metadata().is_ok_and(|about| about.is_file()));
        file.ok_or_else(|| ImageError::NotFetched(self.file()))
    }
}

/// Decides which files of a task have to be fetched.
#[derive(Debug)]
pub struct Unpacked<'a> {
    store: &'a Store,
    access: Access,
    /// Names of the layers since the last config.
    below: Vec<String>,
}

impl Unpacked<'_> {
    /// Starts with the first file of a task.
    pub fn new(store: &Store) -> Unpacked<'_> {
        Unpacked { store, access: Access::of_role(None), below: Vec::new() }
    }

    /// Sets the role of the task. Without one, only the layers of all roles count.
    #[must_use]
    pub fn in_role(self, role: &str) -> Self {
        Unpacked { access: Access::of_role(Some(role)), ..self }
    }

    /// Returns whether the next file is a layer that the store has for the role.
    pub fn has(&mut self, file: &str) -> bool {
        match Part::of_file(file) {
            Some(Part::Layer(digest)) => {
                let name = name_of(&self.below, &digest);
                let has = self.store.has_layer(&self.access, &name);
                self.below.push(name);
                return has;
            }
            Some(Part::Config(_)) => self.below.clear(),
            None => {}
        }
        false
    }
}

/// Unpacks the layers that the role lacks. The config is read even if the image is known: the master has checked that
/// the role of the task may fetch it.
pub(crate) fn unpack(
    (access, reference): (&Access, &Reference),
    sandbox: &Path,
    store: &Store,
    meter: &Meter,
) -> Result<Record, ImageError> {
    let id = reference.digest.as_ref().ok_or_else(|| ImageError::Name(reference.to_string()))?;
    let config = Part::Config(id.clone()).open(sandbox)?;
    let config = parse(&read_small(config, MANIFEST_BYTES_MAX, Some(id))?)?;
    let mut layers = Vec::new();
    for digest in &config.rootfs.diff_ids {
        let open = || -> Result<Box<dyn Read>, ImageError> {
            eprintln!("image: unpacking the layer {digest}");
            Ok(Box::new(Part::Layer(digest.clone()).open(sandbox)?))
        };
        let name = store.unpack(access, &layers, (digest, None), meter, open)?;
        layers.push(name);
    }
    Ok(Record {
        reference: reference.familiar(),
        digest: Some(id.clone()),
        run: config.config,
        layers,
        has_owner: true,
    })
}

/// Removes the parts of images from a sandbox.
pub fn remove_parts(sandbox: &Path) {
    for entry in fs::read_dir(sandbox).into_iter().flatten().flatten() {
        if entry.file_name().to_str().and_then(Part::of_file).is_some() {
            drop(fs::remove_file(entry.path())); // otherwise removed with the sandbox
        }
    }
}

fn parse(config: &[u8]) -> Result<Config, ImageError> {
    let config: Config = serde_json::from_slice(config).map_err(ImageError::Manifest)?;
    match config.rootfs.diff_ids.len() {
        count if count > LAYERS_MAX => Err(ImageError::Layers(count)),
        _ => Ok(config),
    }
}

/// The image in an archive of `docker save`.
#[non_exhaustive]
pub struct Saved {
    /// The config as it is in the archive.
    pub bytes: Vec<u8>,
    /// The parsed config.
    pub config: Config,
    archive: Archive,
    /// Paths of the layers in the archive.
    layers: Vec<String>,
}

impl Saved {
    /// Opens an uncompressed archive with one image.
    ///
    /// # Errors
    /// The file cannot be read, or has another format.
    pub fn open(path: &Path) -> Result<Saved, ImageError> {
        let file = File::open(path).map_err(ImageError::Read)?;
        let archive = Archive::read(path.to_owned(), file)?;
        let (bytes, layers) = archive.only_image()?;
        let config = parse(&bytes)?;
        match config.rootfs.diff_ids.len() {
            digests if digests == layers.len() => Ok(Saved { bytes, config, archive, layers }),
            digests => Err(ImageError::Uneven { layers: layers.len(), digests }),
        }
    }

    /// Returns the name with which tasks use the image. `repository` is only for display.
    pub fn name(&self, repository: &str) -> String {
        format!("{REGISTRY}{repository}@{}", Digest::of(&self.bytes))
    }

    /// Writes the layer with this index, compressed. Equal layers give equal bytes.
    ///
    /// # Errors
    /// The layer cannot be read or written.
    pub fn write_layer(&self, index: usize, mut to: impl Write) -> Result<(), ImageError> {
        let mut layer = self.archive.open(&self.layers[index])?;
        let mut start = Vec::new();
        layer.by_ref().take(4).read_to_end(&mut start).map_err(ImageError::Read)?;
        let mut whole = start.as_slice().chain(layer);
        let written = if layer::is_compressed(&start) {
            io::copy(&mut whole, &mut to).map(drop)
        } else {
            let mut encoder = GzEncoder::new(&mut to, Compression::fast());
            io::copy(&mut whole, &mut encoder).and_then(|_| encoder.try_finish())
        };
        written.and_then(|()| to.flush()).map_err(ImageError::Write)
    }
}

impl std::fmt::Debug for Saved {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Saved({})", Digest::of(&self.bytes))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn tar_of(files: &[(&str, &[u8])]) -> Vec<u8> {
        let mut archive = tar::Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            header.set_mode(0o644);
            header.set_uid(0);
            header.set_gid(0);
            archive.append_data(&mut header, name, *content).unwrap();
        }
        archive.into_inner().unwrap()
    }

    /// Saves an image whose upper layer has this content.
    fn saved(directory: &Path, content: &str) -> Saved {
        let layers = [tar_of(&[("base", b"1")]), tar_of(&[("app", content.as_bytes())])];
        let ids = layers.each_ref().map(|layer| Digest::of(layer));
        let config = json!({"rootfs": {"diff_ids": ids}}).to_string();
        let manifest = json!([{"Config": "c.json", "Layers": ["0.tar", "1.tar"]}]).to_string();
        let archive = tar_of(&[
            ("manifest.json", manifest.as_bytes()),
            ("c.json", config.as_bytes()),
            ("0.tar", &layers[0]),
            ("1.tar", &layers[1]),
        ]);
        fs::write(directory.join(content), archive).unwrap();
        Saved::open(&directory.join(content)).unwrap()
    }

    /// Puts the parts that the store lacks into a sandbox. Returns the number of layers among them.
    fn fetch(image: &Saved, (store, role): (&Store, &str), sandbox: &Path) -> usize {
        let (mut unpacked, mut count) = (Unpacked::new(store).in_role(role), 0);
        let config = Part::Config(Digest::of(&image.bytes)).file();
        assert!(!unpacked.has(&config));
        fs::write(sandbox.join(config), &image.bytes).unwrap();
        for (index, digest) in image.config.rootfs.diff_ids.iter().enumerate() {
            let file = Part::Layer(digest.clone()).file();
            if !unpacked.has(&file) {
                image.write_layer(index, File::create(sandbox.join(file)).unwrap()).unwrap();
                count += 1;
            }
        }
        count
    }

    #[test]
    fn only_new_layers_are_fetched_and_the_config_is_always_needed() {
        let [top, sandbox] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (store, sandbox) = (Store::new(top.path().join("store")), sandbox.path());
        for (role, content, new_layers) in
            [("a", "one", 2), ("a", "two", 1), ("a", "one", 0), ("b", "one", 2), ("b", "one", 0)]
        {
            let access = Access::of_role(Some(role));
            let image = saved(top.path(), content);
            let reference = image.name("shop-web").parse().unwrap();
            let without = unpack((&access, &reference), sandbox, &store, &Meter::default());
            assert!(matches!(without, Err(ImageError::NotFetched(_))), "{without:?}");
            assert_eq!(fetch(&image, (&store, role), sandbox), new_layers);
            let record = unpack((&access, &reference), sandbox, &store, &Meter::default()).unwrap();
            let file = store.layer(&record.layers[1]).join("app");
            assert_eq!(fs::read_to_string(file).unwrap(), content);
            remove_parts(sandbox);
            assert_eq!(fs::read_dir(sandbox).unwrap().count(), 0);
        }
    }

    #[test]
    fn layer_of_another_role_needs_its_bytes() {
        let [top, sandbox] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let (store, sandbox) = (Store::new(top.path().join("store")), sandbox.path());
        let image = saved(top.path(), "one");
        let reference = image.name("web").parse().unwrap();
        let start = |role| {
            unpack((&Access::of_role(Some(role)), &reference), sandbox, &store, &Meter::default())
        };
        fetch(&image, (&store, "shop"), sandbox);
        start("shop").unwrap();
        let layer = sandbox.join(Part::Layer(image.config.rootfs.diff_ids[1].clone()).file());
        fs::remove_file(&layer).unwrap();
        assert!(matches!(start("data"), Err(ImageError::NotFetched(_))));
        fs::write(&layer, tar_of(&[("app", b"guessed")])).unwrap();
        assert!(matches!(start("data"), Err(ImageError::Different { .. })));
        start("shop").unwrap();
    }
}
