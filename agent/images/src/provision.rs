//! Prepares an image for a container: pulls it if necessary, and creates the root file system.

use std::fs;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Duration;

use containers::{IMAGE_CHECK_VARIABLE, Image, Layers, Root, Rules, UserNamespace, signal_number};
use serde::{Deserialize, Serialize};

use crate::owner::{Access, Owner};
use crate::source::{Blob, Found, Source};
use crate::store::{Provisioned, Record};
use crate::{Credentials, Digest, ImageError, Meter, Reference, Run, Store, overlay};

/// Maximum number of attempts for a layer whose transfer is interrupted.
const ATTEMPTS: usize = 3;
/// Variable with the health check of the image, as a line for a shell.
const HEALTH_CHECK: &str = "TEPUI_HEALTHCHECK";

/// Request for an image.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Request {
    /// Directory of the store.
    pub store: PathBuf,
    /// Id of the container.
    pub container_id: String,
    /// Name of the image, as for `docker pull`.
    pub name: String,
    /// Whether a previously pulled image of this name may be used.
    pub cached: bool,
    /// Default registry, or a directory of archives (`/path`).
    pub registry: String,
    /// Credentials for registries.
    pub credentials: Credentials,
    /// File with additional certificate authorities.
    pub ca_file: Option<PathBuf>,
    /// Maximum time without a transferred byte.
    pub stall: Duration,
    /// User namespace of the container. `None`: it is created by root.
    #[serde(default)]
    pub user_namespace: Option<UserNamespace>,
}

impl Request {
    /// Returns the directory of archives that has an image. `None`: it is in a registry.
    pub(crate) fn directory_of(&self, reference: &Reference) -> Option<&Path> {
        let directory = Path::new(&self.registry);
        (reference.registry.is_none() && directory.is_absolute()).then_some(directory)
    }
}

/// Prepares an image for a container. [`Store::image_of`] returns the same result later.
///
/// # Errors
/// The image does not exist, is damaged, or does not fit on the disk.
pub fn provision(request: &Request, meter: &Meter) -> Result<Provisioned, ImageError> {
    let store = Store::new(&request.store);
    let reference: Reference = request.name.parse()?;
    let guard = store.use_it(meter)?;
    let access = Access::of(request, &reference);
    let known = store.recall(&access, &reference, &request.registry);
    let record = match known.filter(|_| request.cached) {
        Some(record) => record,
        None => pull(request, (&access, &reference), &store, meter)?,
    };
    let provisioned = make_container(request, &store, record, meter);
    drop(guard);
    provisioned
}

/// Like [`provision`], for a [built](crate::built) image whose parts are in `sandbox`.
///
/// # Errors
/// A part is missing or damaged, or the image does not fit on the disk.
pub fn provision_built(
    request: &Request,
    sandbox: &Path,
    meter: &Meter,
) -> Result<Provisioned, ImageError> {
    let store = Store::new(&request.store);
    let reference: Reference = request.name.parse()?;
    let guard = store.use_it(meter)?;
    let access = Access::of_role(request.credentials.role.as_deref());
    let record = crate::built::unpack((&access, &reference), sandbox, &store, meter)?;
    store.remember(&access.owner, &reference, &request.registry, &record)?;
    let provisioned = make_container(request, &store, record, meter);
    drop(guard);
    provisioned
}

/// Creates the files of a container. The store must be locked.
fn make_container(
    request: &Request,
    store: &Store,
    record: Record,
    meter: &Meter,
) -> Result<Provisioned, ImageError> {
    let directory = store.make_container(&request.container_id)?;
    let lower: Vec<PathBuf> = record.layers.iter().rev().map(|name| store.layer(name)).collect();
    let root = root(&directory, lower, meter)?;
    let provisioned = Provisioned {
        image: image(root, record.run),
        layers: record.layers,
        reference: record.reference,
    };
    store.note(&request.container_id, &provisioned)?;
    Ok(provisioned)
}

/// Returns the image that 0.1.5 or earlier has pulled under a name, and gives it to the request's owner. If it may be
/// another team's, its registry has to accept the request, but the tag may have moved. `None`: there is no such image.
pub(crate) fn claim(
    request: &Request,
    (access, reference): (&Access, &Reference),
    store: &Store,
    meter: &Meter,
    open: impl FnOnce() -> Result<Source, ImageError>,
) -> Result<Option<Record>, ImageError> {
    let Some(record) = store.recall_unowned(reference, &request.registry) else {
        return Ok(None);
    };
    let ask_registry = || {
        let mut source = open()?;
        if source.current(reference, meter)?.is_none() {
            source.find(reference, meter)?;
        }
        Ok(())
    };
    let owner = if request.directory_of(reference).is_some() {
        access.owner.clone()
    } else if request.credentials.takes_unowned {
        // The image may be private, so teams that join the cluster later must not get it.
        let Some(role) = request.credentials.role.clone() else { return Ok(Some(record)) };
        Owner::Role(role)
    } else {
        ask_registry().map_err(|error: ImageError| match error.is_denial() {
            true => error,
            false => ImageError::UnknownOwner(Box::new(error)),
        })?;
        access.owner.clone()
    };
    store.claim(&owner, (reference, &request.registry), record).map(Some)
}

fn pull(
    request: &Request,
    (access, reference): (&Access, &Reference),
    store: &Store,
    meter: &Meter,
) -> Result<Record, ImageError> {
    eprintln!("image: pulling '{reference}'");
    let _turn = store.lead_pull(reference, &request.registry, meter)?;
    let open = || Source::of(request, reference, store, meter);
    let known = match store.recall(access, reference, &request.registry) {
        None => claim(request, (access, reference), store, meter, open)?,
        known => known,
    };
    if let Some(record) = known.as_ref().filter(|_| request.cached) {
        return Ok(record.clone()); // another process or an earlier version has pulled it
    }
    let mut source = open()?;
    if let Some(record) = known.filter(|it| it.digest.is_some())
        && source.current(reference, meter)? == record.digest
    {
        eprintln!("image: '{reference}' is up to date");
        return Ok(record);
    }
    let Found { digest, config, layers } = source.find(reference, meter)?;
    let mut names = Vec::new();
    for (blob, tar) in layers.iter().zip(&config.rootfs.diff_ids) {
        let name = unpack((store, access), &mut source, &names, (blob, tar), meter)?;
        names.push(name);
    }
    let record = Record {
        reference: reference.familiar(),
        digest: Some(digest),
        run: config.config,
        layers: names,
        has_owner: true,
    };
    store.remember(&access.owner, reference, &request.registry, &record)?;
    eprintln!("image: pulled '{reference}', {} layers", layers.len());
    if let Some(line) = record.run.health_line() {
        eprintln!(
            "image: has a health check, which runs only if the task asks for it or has a check with this command: {line}"
        );
    }
    Ok(record)
}

fn unpack(
    (store, access): (&Store, &Access),
    source: &mut Source,
    below: &[String],
    (blob, tar): (&Blob, &Digest),
    meter: &Meter,
) -> Result<String, ImageError> {
    let mut attempt = 1;
    loop {
        let open = || -> Result<Box<dyn Read>, ImageError> { source.open(blob, meter) };
        match store.unpack(access, below, (tar, blob.digest.as_ref()), meter, open) {
            Err(error) if error.may_pass() && attempt < ATTEMPTS => {
                eprintln!("image: retrying layer {tar}: {error}");
                attempt += 1;
            }
            result => return result,
        }
    }
}

/// Creates the root file system of a container: mounted layers, or a copy if overlayfs is not
/// supported.
fn root(directory: &Path, lower: Vec<PathBuf>, meter: &Meter) -> Result<Root, ImageError> {
    let made = |name: &str| {
        let path = directory.join(name);
        fs::create_dir(&path).map_err(ImageError::Write)?;
        Ok::<PathBuf, ImageError>(path)
    };
    let root = made("root")?;
    let layers = Layers { lower, upper: made("upper")?, work: made("work")? };
    if overlay::works(&root, &layers) {
        let layers = Some(layers);
        return Ok(Root { directory: root, layers });
    }
    match overlay::options(&layers) {
        Some(_) => eprintln!("image: overlayfs is not available, copying the layers"),
        None => eprintln!(
            "image: {} layers are too many for overlayfs, copying them",
            layers.lower.len()
        ),
    }
    for layer in layers.lower.iter().rev() {
        overlay::copy(layer, &root, meter)?;
    }
    Ok(Root { directory: root, layers: None })
}

fn image(root: Root, run: Run) -> Image {
    let health = run.health_line();
    let health = health.map(|line| (HEALTH_CHECK.to_owned(), line));
    let check = run.healthcheck.resolved(&run.shell);
    let check = check.and_then(|check| serde_json::to_string(&check).ok());
    let check = check.map(|check| (IMAGE_CHECK_VARIABLE.to_owned(), check));
    let set = run.env.into_iter().filter_map(|variable| {
        let (name, value) = variable.split_once('=')?;
        Some((name.to_owned(), value.to_owned()))
    });
    let some = |text: String| Some(text).filter(|text| !text.is_empty());
    Image {
        root,
        environment: set.chain(health).chain(check).collect(),
        entrypoint: run.entrypoint,
        command: run.cmd,
        directory: some(run.working_dir).map(PathBuf::from),
        user: some(run.user),
        volumes: run.volumes.into_keys().map(PathBuf::from).collect(),
        stop_signal: signal_number(&run.stop_signal),
        rules: Rules::default(),
    }
}
