//! Volumes that frameworks request.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt as _, chown};
use std::path::Path;

use containers::Volume;

/// Returns the requested volumes with absolute sources. Creates missing directories in the sandbox.
///
/// # Errors
/// A directory could not be created.
pub(super) fn volumes(requested: &[Volume], sandbox: &Path) -> Result<Vec<Volume>, String> {
    let one = |volume: &Volume| {
        let source = sandbox.join(&volume.source); // an absolute path remains
        // Once the task has started, the path can be a fetched file, or a link whose target must keep its owner.
        if volume.source.is_relative() && source.symlink_metadata().is_err() {
            make_for_owner(&source, sandbox).map_err(|error| {
                format!("the volume {:?} could not be created: {error}", volume.target)
            })?;
        }
        Ok(Volume { source, ..volume.clone() })
    };
    requested.iter().map(one).collect()
}

/// Creates a directory for the owner of the sandbox.
fn make_for_owner(inside: &Path, sandbox: &Path) -> io::Result<()> {
    fs::create_dir_all(inside)?;
    let owner = fs::metadata(sandbox)?;
    chown(inside, Some(owner.uid()), Some(owner.gid()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volume_source_in_the_sandbox_is_created() {
        let sandbox = tempfile::tempdir().unwrap();
        let volume = |source: &str| Volume {
            source: source.into(),
            target: "data".into(),
            read_only: true,
            persistent: false,
            named: None,
        };
        let found = volumes(&[volume("/etc"), volume("data")], sandbox.path()).unwrap();
        assert_eq!(found[0], volume("/etc"));
        assert_eq!(found[1].source, sandbox.path().join("data"));
        assert!(found[1].read_only && found[1].source.is_dir());
        fs::write(sandbox.path().join("fetched"), "").unwrap();
        assert!(volumes(&[volume("fetched")], sandbox.path()).unwrap()[0].source.is_file());
    }
}
