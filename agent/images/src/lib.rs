//! Container images in the formats of OCI and Docker: pulled from a registry or an archive,
//! verified, unpacked once, and mounted for each container.
//!
//! [`provision`] prepares an image for a container. It blocks and should run in its own process,
//! since layers are made by strangers. [`Store::image_of`] returns the result later, and [`prune`]
//! removes unused images. The [`Credentials`] of a request decide which stored images it may use.
//!
//! ```no_run
//! use images::{Credentials, Meter, Request, provision, registry::DOCKER_HUB};
//! use std::time::Duration;
//!
//! let request = Request {
//!     store: "/var/lib/tepui/images".into(),
//!     container_id: "c1".to_owned(),
//!     name: "busybox:1.36".to_owned(),
//!     cached: true,
//!     registry: DOCKER_HUB.to_owned(),
//!     credentials: Credentials::default(),
//!     ca_file: None,
//!     stall: Duration::from_secs(60),
//!     user_namespace: None,
//! };
//! let provisioned = provision(&request, &Meter::default())?;
//! println!("{:?}", provisioned.image.root);
//! # Ok::<(), images::ImageError>(())
//! ```

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod archive;
mod asking;
mod attributes;
pub mod built;
mod credential_helper;
mod credentials;
mod digest;
mod error;
pub mod https;
mod inspect;
mod layer;
pub mod manifest;
mod meter;
mod overlay;
mod owner;
mod provision;
mod prune;
mod reference;
pub mod registry;
mod resuming;
mod source;
mod store;
mod zstd;

pub use credentials::Credentials;
pub use digest::{Digest, Verified};
pub use error::ImageError;
pub use inspect::{Inspected, inspect, inspect_last, inspect_pulled, inspect_unowned};
pub use manifest::{Config, Descriptor, Kind, LAYERS_MAX, Manifest, Run};
pub use meter::{Meter, Metered};
pub use provision::{Request, provision, provision_built};
pub use prune::{Pruned, prune};
pub use reference::Reference;
pub use store::{Provisioned, Store};
pub use zstd::Frames;
