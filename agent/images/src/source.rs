//! Sources of images: archives and registries.

use std::io::Read;

use crate::archive::Archive;
use crate::registry::Registry;
use crate::resuming::Resuming;
use crate::{Config, Digest, ImageError, LAYERS_MAX, Meter, Reference, Request, Store, Verified};

/// Maximum size of a manifest or config in bytes. Registries have the same limit.
pub(crate) const MANIFEST_BYTES_MAX: u64 = 4 << 20;

/// An image in a source.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Found {
    /// Digest of the index or manifest in a registry. In an archive that of the config, which `docker save` keeps.
    pub(crate) digest: Digest,
    pub(crate) config: Config,
    /// Layers, from the lowest up. The config has a digest for each.
    pub(crate) layers: Vec<Blob>,
}

/// A layer in a source.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Blob {
    pub(crate) name: String,
    /// Digest of the compressed bytes, if known.
    pub(crate) digest: Option<Digest>,
}

impl Found {
    pub(crate) fn new(config: &[u8], layers: Vec<Blob>) -> Result<Found, ImageError> {
        let digest = Digest::of(config);
        let config: Config = serde_json::from_slice(config).map_err(ImageError::Manifest)?;
        let digests = config.rootfs.diff_ids.len();
        if layers.len() > LAYERS_MAX {
            return Err(ImageError::Layers(layers.len()));
        }
        match digests == layers.len() {
            true => Ok(Found { digest, config, layers }),
            false => Err(ImageError::Uneven { layers: layers.len(), digests }),
        }
    }
}

/// A source of images.
pub(crate) enum Source {
    Registry(Box<Registry>),
    Archive(Archive),
}

impl Source {
    /// Opens the source of an image.
    pub(crate) fn of(
        request: &Request,
        reference: &Reference,
        store: &Store,
        meter: &Meter,
    ) -> Result<Source, ImageError> {
        if let Some(directory) = request.directory_of(reference) {
            return Ok(Source::Archive(Archive::of(reference, directory, store, meter)?));
        }
        let (usual, credentials) = (&request.registry, &request.credentials);
        let registry = Registry::of(reference, usual, credentials, request.ca_file.as_deref())?;
        Ok(Source::Registry(Box::new(registry)))
    }

    /// Returns the digest that a registry reports for a name, without a download that counts for its limits. `None`:
    /// the source does not report it.
    pub(crate) fn current(
        &mut self,
        reference: &Reference,
        meter: &Meter,
    ) -> Result<Option<Digest>, ImageError> {
        match self {
            Source::Registry(registry) => registry.current(reference, meter),
            Source::Archive(_) => Ok(None),
        }
    }

    pub(crate) fn find(
        &mut self,
        reference: &Reference,
        meter: &Meter,
    ) -> Result<Found, ImageError> {
        match self {
            Source::Registry(registry) => registry.find(reference, meter),
            Source::Archive(archive) => archive.find(reference),
        }
    }

    pub(crate) fn open(&mut self, blob: &Blob, meter: &Meter) -> Result<Box<dyn Read>, ImageError> {
        Ok(match self {
            Source::Registry(registry) => Box::new(Resuming::open(registry, &blob.name, meter)?),
            Source::Archive(archive) => archive.open(&blob.name)?,
        })
    }
}

/// Reads a small blob, and verifies its digest if known.
pub(crate) fn read_small(
    from: impl Read,
    limit: u64,
    digest: Option<&Digest>,
) -> Result<Vec<u8>, ImageError> {
    let mut bytes = Vec::new();
    let mut reader = Verified::new(from.take(limit + 1), digest);
    reader.read_to_end(&mut bytes).map_err(ImageError::Read)?;
    if bytes.len() as u64 > limit {
        return Err(ImageError::Huge(limit));
    }
    reader.finish()?;
    Ok(bytes)
}
