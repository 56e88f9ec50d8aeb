//! Named volumes of a service, and those without a name.

use std::path::Path;

use sha2::{Digest as _, Sha256};

use super::project::Project;
use super::volumes::plain;

/// Maximum number of characters for a path in the name of a volume.
const PATH_MAX: usize = 40;

/// Returns a path as part of a name. Different paths give different parts.
fn name_part(path: &Path) -> String {
    let names = path.iter().filter(|it| *it != "/").map(|it| it.to_string_lossy());
    let names: Vec<_> = names.collect();
    let joined = names.join("_");
    let is_plain = |it: &str| it.chars().all(|c| c.is_ascii_alphanumeric());
    if joined.len() <= PATH_MAX && names.iter().all(|it| is_plain(it)) {
        return joined;
    }
    let start: String = plain(&joined).chars().take(PATH_MAX).collect();
    let hash = Sha256::digest(names.join("/"));
    format!("{start}-{:02x}{:02x}{:02x}{:02x}", hash[0], hash[1], hash[2], hash[3])
}

impl Project {
    /// Returns the name of the volume that stands for a directory of the project. `path`: relative to the project.
    pub fn volume_of_path(&self, path: &Path) -> String {
        format!("{}_.{}", self.name, name_part(path))
    }
}
