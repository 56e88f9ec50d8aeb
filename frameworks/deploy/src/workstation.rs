//! The machine on which an operation runs, and its user.

use std::collections::BTreeSet;
use std::io::{self, Read as _};
use std::net::SocketAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::OnceLock;

use anyhow::Result;
use services::app::Flaws;
use services::compose::{Converted, Files, Project, Target};

/// Path that stands for standard input.
const STDIN: &str = "-";
/// Maximum size of a file, in bytes.
const FILE_MAX: u64 = 12 << 20;

/// The machine on which an operation runs, and its user. An error of a method ends the operation.
pub trait Workstation {
    /// Shows a remark or a warning.
    fn note(&self, text: &str);

    /// Shows a line of the result.
    fn line(&self, text: &str) -> Result<()>;

    /// Asks whether to continue.
    fn confirm(&self, text: &str) -> Result<bool>;

    /// Returns the stream for the output of a build.
    fn build_output(&self) -> Stdio;

    /// Returns whether an agent runs on this machine, so that its containers can use local files.
    fn is_local(&self, agent: SocketAddr) -> bool;

    /// Returns whether the volumes of an agent are deleted when its cluster ends.
    fn is_temporary(&self, agent: SocketAddr) -> bool;

    /// Converts a project for a role that has these volumes. Simulations also replace the images by commands.
    fn convert(
        &self,
        project: &Project,
        target: Target,
        volumes: &BTreeSet<String>,
    ) -> Result<Converted, Flaws> {
        project.convert_for_volumes(target, &Disk, volumes)
    }
}

/// The files of this machine.
pub struct Disk;

/// Content of standard input, which can be read only once.
static READ: OnceLock<Vec<u8>> = OnceLock::new();

impl Files for Disk {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let from = |source: &mut dyn io::Read| {
            let mut bytes = Vec::new();
            source.take(FILE_MAX + 1).read_to_end(&mut bytes)?;
            match bytes.len() as u64 > FILE_MAX {
                true => Err(io::Error::other("the file is too large")),
                false => Ok(bytes),
            }
        };
        if path.file_name().is_some_and(|name| name == STDIN) {
            if let Some(read) = READ.get() {
                return Ok(read.clone());
            }
            let read = from(&mut io::stdin())?;
            return Ok(READ.get_or_init(|| read).clone());
        }
        from(&mut std::fs::File::open(path)?)
    }

    fn resolved(&self, path: &Path) -> PathBuf {
        path.canonicalize().unwrap_or_else(|_| path.to_owned())
    }

    fn is_empty_directory(&self, path: &Path) -> bool {
        std::fs::read_dir(path).is_ok_and(|mut entries| entries.next().is_none())
    }

    fn exists(&self, path: &Path) -> bool {
        path.try_exists().unwrap_or(true) // the agents may see more than this user
    }

    fn is_directory(&self, path: &Path) -> bool {
        path.is_dir()
    }

    fn mode(&self, path: &Path) -> Option<u32> {
        Some(path.metadata().ok()?.mode())
    }
}
