//! A directory and an IP address for one test.

use std::net::{IpAddr, Ipv4Addr};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

use tempfile::TempDir;

/// Number of directories created by this process.
static MADE: AtomicU32 = AtomicU32::new(0);

/// A temporary directory, kept if the test fails, and a loopback address that no other test uses. A
/// port that is free for a moment can therefore not be taken by another test.
pub struct Scratch {
    directory: Option<TempDir>,
    /// An address of this machine that no other test uses.
    pub ip: IpAddr,
    /// Value of an environment variable that marks all processes of the test.
    pub marker: String,
}

impl Scratch {
    /// Creates a directory with the name of the test.
    pub fn new(test: &str) -> Scratch {
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let pid = std::process::id();
        let [_, high, middle, low] = (pid.wrapping_mul(8).wrapping_add(number)).to_be_bytes();
        let directory = tempfile::Builder::new().prefix(&format!("tepui-{test}-")).tempdir();
        Scratch {
            directory: Some(directory.expect("a directory for the test")),
            ip: Ipv4Addr::new(127, high | 64, middle, low).into(),
            marker: format!("{test}-{pid}-{number}"),
        }
    }

    /// Returns the path of the directory.
    pub fn path(&self) -> &Path {
        self.directory.as_ref().expect("it is there until the end").path()
    }

    /// Creates a subdirectory.
    pub fn make(&self, name: &str) -> PathBuf {
        let path = self.path().join(name);
        std::fs::create_dir_all(&path).expect("a directory of the test");
        path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        let wanted = std::env::var_os("TEPUI_TEST_KEEP").is_some();
        if (wanted || std::thread::panicking())
            && let Some(directory) = self.directory.take()
        {
            eprintln!("logs and journals are kept in {}", directory.keep().display());
        }
    }
}
