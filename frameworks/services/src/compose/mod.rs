//! Compose files: converts the services of a project to a group of apps.
//!
//! ```text
//! files ──▶ variables, long forms, `extends`, `include` ──▶ Project ──▶ keys ──▶ apps, files, warnings
//! ```
//! Every key of the format has a [decision](keys): it is carried out, ignored with a warning, or refused. There is no
//! I/O: files are read through [`Files`].

mod binds;
mod budget;
mod builds;
mod canonical;
mod converting;
mod copies;
mod deletion;
mod earlier;
mod env_files;
mod findings;
mod health;
mod interpolation;
mod keys;
mod loading;
mod mentions;
mod merging;
mod mounts;
mod named;
mod names;
mod networks;
mod placement;
mod ports;
mod project;
mod resources;
mod service;
mod stored_files;
#[cfg(test)]
mod tests;
mod values;
mod volumes;
mod yaml;

pub use builds::{Build, BuildSecret, Buildable, Dockerfile};
pub use converting::{Converted, StoredFile, Target};
pub use copies::{Copied, WrittenDirectory, filling_of};
pub use deletion::Deletion;
pub use earlier::{LeftDirectory, name_file};
pub use health::{CHECK_VARIABLES, IMAGE_CHECK, OPTIONAL_IMAGE_CHECK};
pub use loading::Files;
pub use project::{Project, Request, volumes_root};
pub use stored_files::{is_stored_by, is_stored_in};

use crate::project::{AWAITED_HEALTHY, VOLUMES};
pub use crate::project::{PROJECT, SERVICE, SecondWriter, add_image_volumes};
