//! Copies files between a task and the client of a session, as `docker cp` does.
//!
//! A forked process enters the container, becomes the user of the task, and packs or unpacks an archive there. So it
//! sees the files that the task sees, with the same rights, and the image needs no programs for it. If the task is not
//! running, the process is confined to its sandbox.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, BufReader, BufWriter, Read};
use std::os::fd::AsFd as _;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, chroot};
use std::path::{Component, Path, PathBuf};

use api::access::Permission;
use api::agent::TaskOf;
use api::audit::Action;
use api::authority::Requester;
use api::session::{CopyDirection, FileCopy, SessionError};
use archives::{
    Access, MissingDirectories, OutputFile, Packer, PieceReader, Settings, Shown, Tree, name_of,
    receive, untar,
};
use containers::{MappedIds, ProcessPlacement, Room, SANDBOX, TaskUmask};
use executor::ends::Ends;
use nix::unistd::{Gid, Uid, geteuid, setgid, setgroups, setuid};
use serde::{Deserialize, Serialize};

use super::NotStarted;
use super::session_access::SessionAccess;
use super::starting::io_of;
use crate::agent::Agent;
use crate::launcher::{ExecutorStart, LaunchRequest, What};
use crate::nested::{Name, Record};
use crate::sandbox::Sandbox;

/// Prefix of the names of these processes.
pub(super) const PREFIX: &str = "files-";

/// Size of the buffers for input and output, in bytes: that of a pipe.
const BUFFER_BYTES: usize = 64 << 10;
/// Exit status if something could not be copied.
const EXIT_INCOMPLETE: i32 = 1;

/// A copy to be started.
pub(crate) enum Copying {
    /// In the container of a running task.
    InContainer(SandboxCopy),
    /// In the sandbox of a task that is not running.
    OfSandbox(SandboxCopy),
}

/// A copy, and where the files of the task are.
pub(crate) struct SandboxCopy {
    copy: FileCopy,
    sandbox: Sandbox,
    /// Directory of the task, relative to the sandbox.
    below: PathBuf,
}

/// Parameters of the process.
#[derive(Debug, Serialize, Deserialize)]
struct Request {
    copy: FileCopy,
    /// Directory for relative paths.
    base: PathBuf,
    /// Whether the process may only see its working directory.
    confined: bool,
    /// Ids of the users of images, whose files the owner of a sandbox may copy too. `None`: only its own.
    #[serde(default)]
    mapped_ids: Option<MappedIds>,
}

/// Returns whether a process of the launcher copies files.
pub(crate) fn is_copy(container_id: &str) -> bool {
    Name::launched(container_id).own().starts_with(PREFIX)
}

impl Copying {
    /// Returns the action for the audit log. `on`: the task.
    pub(super) fn action(&self, on: String) -> Action {
        let (Copying::InContainer(SandboxCopy { copy, .. })
        | Copying::OfSandbox(SandboxCopy { copy, .. })) = self;
        let path = String::from_utf8_lossy(&copy.path);
        match copy.direction {
            CopyDirection::FromTask => {
                Action::access("copy_files", on).with(format!("from {path}"))
            }
            // Unlike repeated accesses, each change of a file is recorded.
            CopyDirection::ToTask | CopyDirection::InputToTask => {
                Action::work("copy_files", on).with(format!("to {path}"))
            }
        }
    }
}

impl SandboxCopy {
    /// Returns the program that copies in the container of a task.
    pub(super) fn program(self, place: &ProcessPlacement, sandbox: &Path) -> What {
        let sandbox = match place.has_image() {
            true => Path::new(SANDBOX),
            false => sandbox,
        };
        let base = sandbox.join(self.below);
        Request { copy: self.copy, base, confined: false, mapped_ids: None }.program()
    }
}

impl Agent {
    /// Finds the files of a task. `runs`: it has a container.
    pub(super) fn copying(
        &self,
        of: &TaskOf,
        copy: FileCopy,
        runs: bool,
    ) -> Result<Copying, SessionError> {
        let files = self.sandbox_of(of);
        let ((sandbox, below), _) = files.map_err(|_| SessionError::UnknownTask)?;
        let runs = runs && {
            let executor = self.state.executor_of(of);
            let name = executor.map(|(_, executor)| Name::launched(executor.container_id.as_str()));
            name.is_some_and(|name| self.outer(&name).is_some())
        };
        let copy = SandboxCopy { copy, sandbox, below };
        Ok(match runs {
            true => Copying::InContainer(copy),
            false => Copying::OfSandbox(copy),
        })
    }

    /// Prepares a process that copies files of a task that is not running.
    pub(super) fn prepare_copy_of_sandbox(
        &mut self,
        name: Name,
        copy: SandboxCopy,
        requester: Requester,
    ) -> Result<(LaunchRequest, Option<Ends>, SessionAccess), NotStarted> {
        let refused = |error: &dyn std::fmt::Display| NotStarted::Refused(error.to_string());
        let owner = copy.sandbox.owner();
        let client = self.in_sandbox(requester, copy.sandbox.directory());
        let needed = [(Permission::AccessSandboxes, owner.as_deref())];
        let access = self.check_session(client, needed)?;
        let ends = Ends::open(None).map_err(|error| refused(&error))?;
        let sandbox = copy.sandbox.directory().to_owned();
        let record = Record::new(sandbox.clone(), false, owner);
        self.nested_beside(&name).add(name.clone(), record);
        let found = fs::metadata(&sandbox).ok();
        let mapped_ids = found.and_then(|found| self.options.containerizer.mapped_ids(found.uid()));
        let request = Request { copy: copy.copy, base: copy.below, confined: true, mapped_ids };
        // The helper starts as root, because only root can confine itself. It then becomes the owner.
        let request = LaunchRequest {
            container_id: name.to_string(),
            io: io_of(&ends.far),
            what: request.program(),
            ..LaunchRequest::helper(&sandbox, &self.options.environment)
        };
        Ok((request, Some(ends), access))
    }
}

/// Main function of the process. Returns the exit status.
pub(crate) fn run(start: &ExecutorStart) -> i32 {
    TaskUmask::set().keep();
    let request: Result<Request, _> = libproc::decode(&start.start);
    let request = request.map_err(|error| error.to_string());
    let copied = request.and_then(|request| request.enter(&start.place)?.copy());
    match copied {
        Ok(missing) if missing.is_empty() => 0,
        Ok(missing) => {
            eprintln!("{}", missing.join("\n"));
            EXIT_INCOMPLETE
        }
        Err(error) => {
            eprintln!("{error}");
            EXIT_INCOMPLETE
        }
    }
}

impl Request {
    fn program(&self) -> What {
        let start = rmp_serde::to_vec_named(self).expect("plain data encodes into memory");
        What::Builtin { start }
    }

    /// Enters the container, or confines the process to the sandbox.
    fn enter(self, place: &ProcessPlacement) -> Result<Request, String> {
        if let Some(room) = Room::open(place)? {
            room.enter()?;
        }
        if !self.confined {
            return Ok(self);
        }
        let base = match geteuid().is_root() {
            true => {
                confine(self.mapped_ids)
                    .map_err(|error| format!("could not enter the sandbox: {error}"))?;
                Path::new("/").join(&self.base)
            }
            // Only files that this user can read anyway are outside.
            false => Path::new(".").join(&self.base),
        };
        Ok(Request { base, ..self })
    }

    /// Copies the files. Returns messages about those that could not be read.
    fn copy(&self) -> Result<Vec<String>, String> {
        let text = |error: &dyn std::fmt::Display| error.to_string();
        let path = Path::new(OsStr::from_bytes(&self.copy.path));
        if !path.is_absolute() && leads_up(path) {
            let path = Shown(path);
            return Err(format!(
                "'{path}' leads out of the sandbox of the task: use an absolute path"
            ));
        }
        // Messages contain the path that the user has typed.
        std::env::set_current_dir(&self.base)
            .map_err(|error| format!("could not enter the sandbox of the task: {error}"))?;
        let in_sandbox = relative(path);
        let is_absolute = path.is_absolute() && !self.confined;
        if self.copy.direction == CopyDirection::FromTask {
            // Earlier versions treated all paths as relative.
            let source = match is_absolute && (path.exists() || !in_sandbox.exists()) {
                true => path,
                false => in_sandbox,
            };
            let stdout = io::stdout().as_fd().try_clone_to_owned();
            let stdout = File::from(stdout.map_err(|error| text(&error))?);
            let mut packer = Packer::new(BufWriter::with_capacity(BUFFER_BYTES, stdout)).sparse();
            packer.add(source, &name_of(path)).map_err(|error| text(&error))?;
            let missing = std::mem::take(&mut packer.missing);
            for skipped in &packer.skipped {
                eprintln!("skipped '{}': it is not a file", Shown(skipped));
            }
            packer.finish().map_err(|error| text(&error))?;
            return Ok(missing);
        }
        let (to, missing) = match is_absolute {
            true => (path, MissingDirectories::Refused),
            false => (in_sandbox, MissingDirectories::Created),
        };
        let received = match self.copy.direction {
            CopyDirection::InputToTask => receive_input(to, missing),
            _ => receive(input(), to, missing).map_err(|error| text(&error)),
        };
        received.map_err(|error| match is_absolute {
            true => {
                format!("{error}. A path without / at its beginning is in the sandbox of the task")
            }
            false => error,
        })?;
        Ok(Vec::new())
    }
}

/// Returns whether a relative path leads above its beginning.
fn leads_up(path: &Path) -> bool {
    let mut depth = 0_i32;
    path.components().any(|part| {
        depth += match part {
            Component::ParentDir => -1,
            Component::Normal(_) => 1,
            _ => 0,
        };
        depth < 0
    })
}

/// Returns a path without slashes at its beginning, as one of the working directory.
fn relative(path: &Path) -> &Path {
    let bytes = path.as_os_str().as_bytes();
    let start = bytes.iter().position(|byte| *byte != b'/');
    match start {
        Some(start) => Path::new(OsStr::from_bytes(&bytes[start..])),
        None => Path::new("."),
    }
}

fn input() -> impl Read {
    BufReader::with_capacity(BUFFER_BYTES, io::stdin())
}

/// Writes the input to a file, or unpacks it into a directory.
fn receive_input(to: &Path, missing: MissingDirectories) -> Result<(), String> {
    let mut input = PieceReader::new(input());
    let text = |error: &dyn std::fmt::Display| format!("could not write '{}': {error}", Shown(to));
    let is_directory = to.as_os_str().as_bytes().ends_with(b"/") || to.is_dir();
    let parent = if is_directory { Some(to) } else { to.parent() };
    if let (MissingDirectories::Created, Some(parent)) = (missing, parent) {
        fs::create_dir_all(parent).map_err(|error| text(&error))?;
    }
    if is_directory {
        let settings = Settings { whole_files: true, ..Settings::default() };
        let mut tree = Tree::new(to, settings).map_err(|error| text(&error))?;
        untar(&mut input, &mut tree).map_err(|error| text(&error))?;
        tree.finish().map_err(|error| text(&error))?;
        io::copy(&mut input, &mut io::sink()).map_err(|error| text(&error))?;
        return Ok(());
    }
    let mut file = OutputFile::create(to, Access::Shared).map_err(|error| text(&error))?;
    let copied = io::copy(&mut input, &mut file).and_then(|_| file.finish());
    copied.map_err(|error| text(&error))
}

/// Makes the working directory the root of this process, which becomes the owner of that directory.
fn confine(mapped_ids: Option<MappedIds>) -> io::Result<()> {
    let owner = fs::metadata(".")?;
    // If the machine allows no user namespaces, no container has used these ids.
    let mapped = mapped_ids.and_then(|ids| ids.create_namespace().ok());
    chroot(".")?;
    std::env::set_current_dir("/")?;
    if let Some(mapped) = mapped {
        return mapped.enter().map_err(io::Error::other);
    }
    setgroups(&[])?;
    setgid(Gid::from_raw(owner.gid()))?;
    Ok(setuid(Uid::from_raw(owner.uid()))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn relative_paths_stay_in_the_sandbox() {
        for (path, expected) in
            [("", false), ("a/../b", false), ("./a", false), ("..", true), ("a/../../b", true)]
        {
            assert_eq!(leads_up(Path::new(path)), expected, "{path}");
        }
        for (path, expected) in [("", "."), ("/", "."), ("//out/.", "out/."), ("in/", "in/")] {
            assert_eq!(relative(Path::new(path)).as_os_str(), expected);
        }
    }

    #[test]
    fn copies_are_recognized_by_name() {
        for (id, expected) in [
            ("0b6e.files-17", true),
            ("files-17", true),
            ("files-17.session-18", false),
            ("0b6e", false),
        ] {
            assert_eq!(is_copy(id), expected, "{id}");
        }
    }
}
