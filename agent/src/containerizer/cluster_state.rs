//! Finds the state that masters and schedulers keep on the machine of an agent, so that it can be hidden in containers.
//!
//! A registry contains the key that signs access tokens, and the state of a scheduler the definitions of its team.
//! These daemons start independently of the agent, so their files are recognized by content, each time a container is
//! created.

use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use small_code::SortIndirect;

/// Directory below which the package keeps the state of all daemons.
const PACKAGE: &str = "/var/lib/tepui";
/// Directories of the package's master and schedulers. They are also hidden if they are created later than a container.
const UNITS: [&str; 4] = ["master", "services", "jobs", "cron"];
/// Names of the state in the directory of a daemon.
const NAMES: [&str; 3] = ["registry", "log", "state"];
/// First bytes of a file with variables, such as the registry of a single master: those of a redb database.
const DATABASE: &[u8; 9] = b"redb\x1a\n\xa9\r\n";

/// Returns the state of masters and schedulers: in the directory of the package, and in and beside the work directory
/// of the agent.
pub(super) fn find(work_dir: &Path) -> Vec<PathBuf> {
    let package = Path::new(PACKAGE);
    let units = UNITS.iter().map(|unit| package.join(unit));
    let units: Vec<PathBuf> = units.filter(|unit| !work_dir.starts_with(unit)).collect();
    let places = [Some(package), Some(work_dir), work_dir.parent()];
    let mut found: Vec<PathBuf> = places.into_iter().flatten().flat_map(found_in).collect();
    found.retain(|path| !units.iter().any(|unit| path.starts_with(unit)));
    found.extend(units);
    found.sort_indirect();
    found.dedup();
    found
}

/// Returns the state in a directory and its subdirectories. Skips directories such as `/tmp`, which all users can fill.
fn found_in(directory: &Path) -> Vec<PathBuf> {
    let is_shared = fs::metadata(directory).is_ok_and(|it| it.permissions().mode() & 0o002 != 0);
    let entries = fs::read_dir(directory).ok().filter(|_| !is_shared);
    let entries = entries.into_iter().flatten().flatten();
    let paths = entries.flat_map(|entry| {
        let path = entry.path();
        NAMES.map(|name| path.join(name)).into_iter().chain([path])
    });
    paths.filter(|path| is_state(path)).collect()
}

/// Returns whether a path is a file with variables, or the directory of a replicated log.
fn is_state(path: &Path) -> bool {
    let Ok(found) = fs::symlink_metadata(path) else {
        return false;
    };
    if found.is_dir() {
        return path.join("superblock").exists() && path.join("LOCK").exists();
    }
    let mut start = [0; DATABASE.len()];
    let mut read = || File::open(path)?.read_exact(&mut start);
    found.is_file() && read().is_ok() && start == *DATABASE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_is_found_in_and_beside_the_work_directory() {
        let place = tempfile::tempdir().unwrap();
        let write = |name: &str, content: &[u8]| {
            let path = place.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        };
        for name in ["agent/registry", "jobs/state", "m/registry", "shop-services"] {
            write(name, DATABASE);
        }
        for name in ["n/log/superblock", "n/log/LOCK", "web/log/today", "web/state", "notes"] {
            write(name, b"something else");
        }
        let found = || -> Vec<String> {
            let all = find(&place.path().join("agent"));
            let own = all.iter().filter_map(|it| it.strip_prefix(place.path()).ok());
            own.map(|it| it.display().to_string()).collect()
        };
        let all = ["agent/registry", "jobs/state", "m/registry", "n/log", "shop-services"];
        assert_eq!(found(), all);
        fs::set_permissions(place.path(), fs::Permissions::from_mode(0o1777)).unwrap();
        assert_eq!(found(), ["agent/registry"]);
    }
}
