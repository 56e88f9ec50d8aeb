//! Errors of images.

use std::io;
use std::path::PathBuf;

use archives::ArchiveError;

use crate::{Digest, LAYERS_MAX, https::NoAuthorities};

/// Reason why an image cannot be provided.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ImageError {
    /// The image name is invalid.
    #[error("'{0}' is not a valid image name: expected [registry/]repository[:tag][@digest]")]
    Name(String),
    /// A later release has written the store in this directory, in this format.
    #[error(
        "the images in {} have format {}, which this release does not support: start the later release that has \
         stored them, or delete the directory after all containers have ended",
        .0.display(), .1
    )]
    LaterFormat(PathBuf, u32),
    /// The digest is invalid.
    #[error(
        "'{0}' is not a valid digest: expected sha256: and 64 hexadecimal digits, or sha512: and 128"
    )]
    Digest(String),
    /// The credentials cannot be parsed. Contains the line and the column, but nothing of the text, which has
    /// passwords.
    #[error(
        "the credentials for registries are not a valid docker configuration: see line {0}, column {1}"
    )]
    Credentials(usize, usize),
    /// The file with certificate authorities cannot be used.
    #[error(transparent)]
    Authorities(#[from] NoAuthorities),
    /// The registry cannot be reached.
    #[error("could not get {0}: {1}")]
    Registry(String, String),
    /// The registry returned an error.
    #[error("{url} returned status {status}{}: {said}", advice(*status))]
    Refused {
        /// Requested URL.
        url: String,
        /// HTTP status code.
        status: u16,
        /// Response text.
        said: String,
    },
    /// The registry requires credentials.
    #[error(
        "{0} requires credentials, or other ones than these: run `docker login` before `tepui compose up`, name a \
         secret with --pull-secret, or start `tepui up` or the agent with \
         MESOS_DOCKER_CONFIG=file://$HOME/.docker/config.json"
    )]
    Unauthorized(String),
    /// A program stores the credentials, but only the configuration of the agent may name programs.
    #[error(
        "the credentials for {0} are stored by docker-credential-{1}, which an agent only runs for its own \
         --docker-config: put them into `auths`, as `docker login` does without a credential store"
    )]
    CredentialsElsewhere(String, String),
    /// A program that stores credentials failed.
    #[error(
        "could not get credentials from {program}: {why}. To try it on the agent's machine, run: \
         echo REGISTRY | {program} get"
    )]
    CredentialHelper {
        /// Name of the program.
        program: String,
        /// Reason, as text.
        why: String,
    },
    /// The response of the token service contains no token.
    #[error("the response of the token service {0} contains no token")]
    NoToken(String),
    /// The file does not exist.
    #[error("could not open {}: check the name of the image, or create it with `docker save`", .0.display())]
    Missing(PathBuf, #[source] io::Error),
    /// The sandbox lacks the file with this name, which is a part of a built image.
    #[error(
        "the task has not fetched {0}: no registry has a built image, so start it with `tepui compose up` or `tepui compose run`"
    )]
    NotFetched(String),
    /// The file is not an archive of images.
    #[error("{} is not an archive of images: create it with `docker save`, and compress it only with gzip or zstd", .0.display())]
    NoArchive(PathBuf),
    /// The archive contains other images.
    #[error("the archive has several images, but none with the name {0}: save only this one")]
    NotThere(String),
    /// The image in the archive does not have the digest of the reference.
    #[error(
        "the image in the archive has the digest {found}, not {wanted}. `docker save` does not keep the digests of a \
         registry: if this is the right image, use the digest of the archive, or only the tag"
    )]
    OtherImage {
        /// Digest of the reference.
        wanted: Digest,
        /// Digest of the image in the archive.
        found: Digest,
    },
    /// The manifest or config of the image is invalid.
    #[error("the manifest or config of the image is invalid")]
    Manifest(#[source] serde_json::Error),
    /// The manifest or config of the image is too large.
    #[error("the manifest or config of the image is larger than {0} bytes")]
    Huge(u64),
    /// The manifest has the format that was used before 2016.
    #[error(
        "the image has a manifest of schema 1, which is not supported: push it again with a current version of Docker"
    )]
    Schema1,
    /// The manifest is empty.
    #[error("the manifest lists no images")]
    Empty,
    /// Manifest lists lead only to other lists.
    #[error("the manifest lists lead to other lists, but not to an image")]
    Lists,
    /// The image does not support this platform.
    #[error(
        "there is no image for {wanted}, only for {there}: build it with `docker build --platform={wanted}`"
    )]
    Platform {
        /// Platform of this machine.
        wanted: String,
        /// Platforms of the image.
        there: String,
    },
    /// The image has too many layers.
    #[error("the image has {0} layers, more than the maximum of {LAYERS_MAX}")]
    Layers(usize),
    /// The manifest and the config of the image contradict each other.
    #[error("the manifest has {layers} layers, but the config has {digests}")]
    Uneven {
        /// Number of layers in the manifest.
        layers: usize,
        /// Number of layers in the config.
        digests: usize,
    },
    /// The content does not have the expected digest.
    #[error("the content does not match its digest: expected {expected}, found {found}")]
    Different {
        /// Expected digest.
        expected: Digest,
        /// Actual digits.
        found: String,
    },
    /// A layer has invalid entries.
    #[error("could not unpack a layer: {0}")]
    Layer(String),
    /// The content cannot be read, or is damaged.
    #[error("could not read the image")]
    Read(#[source] io::Error),
    /// The content cannot be written.
    #[error("could not store the image{}", room(.0))]
    Write(#[source] io::Error),
    /// The store has the image without an owner, and its registry has not confirmed that the request may use it.
    #[error(
        "release 0.1.5 or earlier has stored this image without recording its team, so its registry must confirm your \
         access once. Try again when the registry serves the image, or push it to another one"
    )]
    UnknownOwner(#[source] Box<ImageError>),
}

/// Returns what helps if an image cannot be written.
fn room(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
            " on the agent, whose disk needs more free space"
        }
        _ => "",
    }
}

/// Returns what helps if a registry responds with this status.
fn advice(status: u16) -> &'static str {
    match status {
        404 => " (check the name and the tag of the image)",
        429 => {
            " (the registry limits downloads: try again later, or start the agent with MESOS_DOCKER_CONFIG)"
        }
        _ => "",
    }
}

/// Returns whether the transfer was interrupted, so that another attempt may succeed.
fn broke_off(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionAborted, ConnectionReset, TimedOut, UnexpectedEof};
    let kinds = [ConnectionAborted, ConnectionReset, TimedOut, UnexpectedEof];
    kinds.contains(&error.kind())
}

impl From<ArchiveError> for ImageError {
    fn from(error: ArchiveError) -> ImageError {
        match error {
            ArchiveError::Read(error) if broke_off(&error) => ImageError::Read(error),
            ArchiveError::Write { error, .. } if error.kind() == io::ErrorKind::StorageFull => {
                ImageError::Write(error)
            }
            error => ImageError::Layer(error.to_string()),
        }
    }
}

impl ImageError {
    /// Returns whether the source has answered that it lacks the image, denies it, or has an unusable one.
    pub fn is_final(&self) -> bool {
        match self {
            ImageError::Refused { status, .. } => [401, 403, 404].contains(status),
            ImageError::UnknownOwner(cause) => cause.is_final(),
            ImageError::Name(_)
            | ImageError::Digest(_)
            | ImageError::Unauthorized(_)
            | ImageError::Missing(..)
            | ImageError::NoArchive(_)
            | ImageError::NotThere(_)
            | ImageError::OtherImage { .. }
            | ImageError::Schema1
            | ImageError::Platform { .. }
            | ImageError::Layers(_) => true,
            _ => false,
        }
    }

    /// Returns whether the registry has refused the credentials, or requires some.
    pub fn is_denial(&self) -> bool {
        matches!(self, ImageError::Unauthorized(_) | ImageError::Refused { status: 401 | 403, .. })
    }

    /// Returns whether another attempt may succeed.
    pub(crate) fn may_pass(&self) -> bool {
        matches!(self, ImageError::Read(error) if error.kind() != io::ErrorKind::StorageFull)
    }
}
