//! Finds out which image a name refers to, without its layers.

use std::os::unix::fs::MetadataExt as _;

use serde::{Deserialize, Serialize};

use crate::archive::Archive;
use crate::owner::Access;
use crate::provision::claim;
use crate::source::{Found, Source};
use crate::store::{Record, layer_names};
use crate::{Digest, ImageError, Meter, Reference, Request, Run, Store};

/// Maximum number of attempts for a request. A user waits for the result.
const ATTEMPTS: u32 = 2;

/// An image without its layers.
#[derive(Debug, Clone, PartialEq)]
#[non_exhaustive]
pub struct Inspected {
    /// Digest that selects this image in its source. `None`: an earlier version has pulled it, and the source has
    /// another.
    pub digest: Option<Digest>,
    /// Default settings for containers.
    pub run: Run,
}

/// The last result for a name. It saves downloads, and the decompression of archives.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Lookup {
    /// Changes when the name refers to another image: the digest in a registry, or the size and time of an archive.
    stamp: Option<String>,
    pub(crate) digest: Digest,
    run: Run,
    /// Names of the layers, from the lowest up.
    layers: Vec<String>,
}

impl From<Record> for Inspected {
    fn from(record: Record) -> Inspected {
        Inspected { digest: record.digest, run: record.run }
    }
}

/// Returns the image that a name refers to in its source. If the request allows a `cached` image, one that was pulled
/// under this name takes precedence. Blocks.
///
/// # Errors
/// The source does not answer, or does not have the image.
pub fn inspect(request: &Request) -> Result<Inspected, ImageError> {
    let (store, meter) = (Store::new(&request.store), Meter::default());
    let reference: Reference = request.name.parse()?;
    let access = Access::of(request, &reference);
    // A digest always means the same image.
    let takes_pulled = request.cached || reference.digest.is_some();
    let mut pulled = store.recall(&access, &reference, &request.registry).filter(|_| takes_pulled);
    if takes_pulled && pulled.is_none() {
        let _guard = store.use_it(&meter)?;
        let open = || open(request, &reference, &store, &meter);
        pulled = claim(request, (&access, &reference), &store, &meter, open)?;
    }
    if let Some(record) = pulled.as_ref().filter(|it| it.digest.is_some()) {
        return Ok(record.clone().into());
    }
    let _guard = store.use_it(&meter)?;
    let Lookup { digest, run, layers, .. } = look_up(request, &reference, &store, &meter)?;
    // Earlier versions stored no ports.
    let without_ports = |run: &Run| Run { exposed_ports: Default::default(), ..run.clone() };
    Ok(match pulled {
        Some(it) if it.layers != layers || it.run != without_ports(&run) => it.into(),
        Some(_) | None => Inspected { digest: Some(digest), run },
    })
}

/// Returns the image that was last pulled under a name, without asking its source. `None`: the store has none.
pub fn inspect_pulled(request: &Request) -> Option<Inspected> {
    last_pulled(request, |store, access, name| store.recall(access, name, &request.registry))
}

/// Like [`inspect_pulled`], for an image that 0.1.5 or earlier has pulled. Its owner is unknown, so do not show it to a
/// client that the registry has refused.
pub fn inspect_unowned(request: &Request) -> Option<Inspected> {
    last_pulled(request, |store, _, name| store.recall_unowned(name, &request.registry))
}

fn last_pulled(
    request: &Request,
    recall: impl Fn(&Store, &Access, &Reference) -> Option<Record>,
) -> Option<Inspected> {
    let store = Store::new(&request.store);
    let reference: Reference = request.name.parse().ok()?;
    let access = Access::of(request, &reference);
    let last = store.last_lookup(&access, &reference, &request.registry).map(|it| Some(it.digest));
    let pinned = last.map(|digest| Reference { digest, ..reference.clone() });
    let pinned = pinned.and_then(|it| recall(&store, &access, &it));
    pinned.or_else(|| recall(&store, &access, &reference)).map(Inspected::from)
}

/// Returns the result of the last inspection of a name, without asking its source. `None`: none has succeeded.
pub fn inspect_last(request: &Request) -> Option<Inspected> {
    let reference: Reference = request.name.parse().ok()?;
    let access = Access::of(request, &reference);
    let last = Store::new(&request.store).last_lookup(&access, &reference, &request.registry)?;
    Some(Inspected { digest: Some(last.digest), run: last.run })
}

fn open(
    request: &Request,
    reference: &Reference,
    store: &Store,
    meter: &Meter,
) -> Result<Source, ImageError> {
    let mut source = Source::of(request, reference, store, meter)?;
    if let Source::Registry(registry) = &mut source {
        registry.attempts = ATTEMPTS;
    }
    Ok(source)
}

fn look_up(
    request: &Request,
    reference: &Reference,
    store: &Store,
    meter: &Meter,
) -> Result<Lookup, ImageError> {
    let access = Access::of(request, reference);
    let open = || open(request, reference, store, meter);
    let (stamp, source) = match request.directory_of(reference) {
        Some(directory) => {
            let file = Archive::path(reference, directory).metadata().ok();
            let stamp = file
                .filter(|it| it.is_file())
                .map(|it| format!("{} {} {}.{}", it.ino(), it.size(), it.ctime(), it.ctime_nsec()));
            (stamp, None)
        }
        None => {
            let mut source = open()?;
            (source.current(reference, meter)?.map(String::from), Some(source))
        }
    };
    let last = store.last_lookup(&access, reference, &request.registry);
    if let Some(last) = last.filter(|it| stamp.is_some() && it.stamp == stamp) {
        return Ok(last);
    }
    let Found { digest, config, .. } = source.map_or_else(open, Ok)?.find(reference, meter)?;
    let layers = layer_names(&config.rootfs.diff_ids);
    let lookup = Lookup { stamp, digest, run: config.config, layers };
    // On a full disk, the next inspection asks the source again.
    drop(store.note_lookup(&access.owner, reference, &request.registry, &lookup));
    Ok(lookup)
}
