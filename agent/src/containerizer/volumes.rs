//! Volumes that frameworks request.

use std::path::Path;

use containers::{Volume, make_directory_below};

/// Returns the requested volumes with absolute sources. Creates missing directories in the sandbox.
///
/// # Errors
/// A directory could not be created.
pub(super) fn volumes(requested: &[Volume], sandbox: &Path) -> Result<Vec<Volume>, String> {
    let one = |volume: &Volume| {
        let source = sandbox.join(&volume.source); // an absolute path remains
        // Once the task has started, the path can be a fetched file, or a link whose target must keep its owner.
        if volume.source.is_relative() && source.symlink_metadata().is_err() {
            make_directory_below(sandbox, &volume.source).map_err(|error| {
                format!("the volume {:?} could not be created: {error}", volume.target)
            })?;
        }
        Ok(Volume { source, ..volume.clone() })
    };
    requested.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use std::fs;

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
        let outside = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(outside.path(), sandbox.path().join("link")).unwrap();
        assert!(volumes(&[volume("link/new")], sandbox.path()).is_err());
        assert!(!outside.path().join("new").exists());
    }
}
