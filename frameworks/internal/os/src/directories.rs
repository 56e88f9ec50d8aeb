//! Directories that only their owner can enter.

use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::Path;

/// Creates a private directory. Missing parents get the usual permissions, because other daemons and their tasks may
/// share them. An existing directory keeps its permissions.
///
/// # Errors
/// The directory or a parent cannot be created.
pub fn create_private(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Returns a directory on the way to `path` that other users cannot enter.
pub fn closed_to_others(path: &Path) -> Option<&Path> {
    path.ancestors()
        .find(|directory| fs::metadata(directory).is_ok_and(|found| found.mode() & 0o011 == 0))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_directory_is_private() {
        let place = tempfile::tempdir().unwrap();
        let (usual, master) = (place.path().join("usual"), place.path().join("tepui/master"));
        fs::create_dir(&usual).unwrap();
        create_private(&master).unwrap();
        create_private(&master).unwrap();
        let mode = |path: &Path| path.metadata().unwrap().mode() & 0o777;
        assert_eq!((mode(&master), mode(master.parent().unwrap())), (0o700, mode(&usual)));
        assert_eq!(closed_to_others(&master.join("log")), Some(&*master));
    }
}
