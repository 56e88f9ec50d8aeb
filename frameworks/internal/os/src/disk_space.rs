//! Metrics of the disk that a daemon stores its data on.

use std::path::Path;

use libproc::Node;
use nix::sys::statvfs::{Statvfs, statvfs};

/// Registers the size and the free space of the disk with this directory, for `/metrics`.
pub fn expose(node: &Node, directory: &Path) {
    let metrics = node.metrics().in_unit("bytes");
    let bytes = |blocks: u64, disk: &Statvfs| blocks as f64 * disk.fragment_size() as f64;
    let read = |blocks: fn(&Statvfs) -> u64| {
        let directory = directory.to_owned();
        // NaN if the disk cannot be read: Prometheus compares it as false.
        move || statvfs(&directory).map_or(f64::NAN, |disk| bytes(blocks(&disk), &disk))
    };
    let size = "Size of the disk with the data of this process";
    let free = "Free space on the disk with the data of this process";
    for (name, help, blocks) in [
        ("tepui/disk_size", size, Statvfs::blocks as fn(&Statvfs) -> u64),
        ("tepui/disk_free", free, Statvfs::blocks_available as fn(&Statvfs) -> u64),
    ] {
        if let Err(error) = metrics.pull_gauge(name, help, read(blocks)) {
            tracing::warn!(%error, name, "metric is not registered");
        }
    }
}
