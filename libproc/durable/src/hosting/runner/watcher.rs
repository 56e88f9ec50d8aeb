//! The *watcher* of an attempt: a shell that kills its process group and removes its directory when the host exits.
//!
//! Some programs cannot start a [guard](super::guard), and `killall -9 /path/of/program` kills the guards too.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// Waits for the end of its input, which only the host keeps open. The arguments are the group and the directory.
const SCRIPT: &str = r#"read -r _; kill -KILL "-$1"; rm -rf -- "$2""#;

/// Dropping a watcher ends only the shell.
pub(super) struct Watcher(Child);

impl Watcher {
    /// Returns `None` if `/bin/sh` cannot start, or if the host is process 1, whose exit kills all other processes.
    pub(super) fn start(group: i32, directory: &Path) -> Option<Watcher> {
        if std::process::id() == 1 {
            return None;
        }
        let shell = Command::new("/bin/sh")
            .args(["-c", SCRIPT, "tepui-task-watcher", &group.to_string()])
            .arg(directory)
            .process_group(0) // Ctrl-C must not end it
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        shell.ok().map(Watcher)
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        // The script must not continue, because the id of an empty group can be reused.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
