//! The base of the images of these tests.

use test_rig::images::{BUSYBOX, Layer};
pub(crate) use test_rig::images::{ImageFile, layer, save};

/// Names under which the images contain busybox.
const PROGRAMS: [&str; 20] = [
    "cat", "chmod", "chown", "cp", "echo", "env", "find", "grep", "head", "hostname", "id", "ls",
    "mkdir", "pwd", "sh", "sleep", "stat", "su", "tar", "touch",
];

/// Returns a layer with busybox. `None`: this machine has none.
pub(crate) fn base() -> Option<Vec<u8>> {
    let base = Layer::busybox(&PROGRAMS).map(Layer::finish);
    if base.is_none() {
        test_rig::not_tried(&format!("there is no {BUSYBOX} to make an image of"));
    }
    base
}
