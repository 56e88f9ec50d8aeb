//! Restores output files that a task has deleted, for example with `rm -rf *`. The task still writes to them, and
//! readers of its output would miss the rest.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _, fchown},
};

/// Maximum size of a restored file in bytes. Tasks may delete larger ones to free disk space.
const SIZE_MAX: u64 = 64 << 20;

/// Restores the files with the standard output and the standard error of this process, whose working directory is the
/// sandbox.
pub(super) fn restore() {
    for (descriptor, name) in [(1, "stdout"), (2, "stderr")] {
        let _ = restore_file(descriptor, name); // fails if the whole sandbox was deleted
    }
}

/// Restores an output file under its original name. If the task has moved the file, its last path may lead out of the
/// sandbox, because the task can replace directories by links. This process can have more privileges than the task.
fn restore_file(descriptor: i32, name: &str) -> io::Result<()> {
    let open = format!("/proc/self/fd/{descriptor}");
    let found = fs::metadata(&open)?;
    let is_lost = found.is_file() && found.nlink() == 0 && found.len() <= SIZE_MAX;
    if !is_lost {
        return Ok(());
    }
    let mut options = File::options();
    let mut restored = options.write(true).create_new(true).mode(0o644).open(name)?;
    fchown(&restored, Some(found.uid()), Some(found.gid()))?;
    io::copy(&mut File::open(open)?, &mut restored)?;
    Ok(())
}
