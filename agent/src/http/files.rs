//! The endpoints `/files/{browse,read,find,download,debug}`, LIST_FILES and READ_FILE: files in
//! sandboxes.
//!
//! Sandboxes are addressed by their path on the machine. The latest one of an executor is also
//! available as `latest` beside it and as `/frameworks/<id>/executors/<id>/runs/latest`. Other
//! files are not accessible: see [`Sandbox`].

mod search;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use api::access::Permission;
use libproc::http::{Answer, Body, Request, Respond as _, Response, StatusCode, header};
use libproc::prelude::*;
use mesos_api::{FileInfo, TimeInfo};
use nix::errno::Errno;
use nix::unistd::{Gid, Group, Uid, User};
use serde_json::{Value, json};
use small_code::SortedMap;
use tokio::sync::mpsc;

use super::{ApiError, Query, page};
use crate::agent::Agent;
use crate::audit::{permit, sandbox_access};
use crate::sandbox::{Entry, EntryKind, READ_BYTES_MAX, Sandbox, SandboxError};

pub(super) use search::find;

/// Maximum number of bytes to read at once: 16 memory pages, as in Apache Mesos.
const READ_MAX: usize = 16 * 4096;
/// Maximum number of buffered chunks of a download, of 1 MiB each.
const PIECES_MAX: usize = 2;

/// A path in a sandbox.
#[derive(Debug, Clone)]
pub(super) struct Found {
    sandbox: Sandbox,
    /// Path relative to the sandbox.
    below: PathBuf,
    /// Requested path, without a slash at the end.
    asked: String,
}

/// Part of a file.
#[derive(Debug)]
pub(super) struct Part {
    /// Offset of the data.
    pub(super) offset: u64,
    /// Size of the whole file in bytes.
    pub(super) size: u64,
    pub(super) data: Vec<u8>,
}

pub(super) fn browse(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let query = Query::of(&request);
    let path = query.needed("path");
    let found = match path.and_then(|path| agent.found(&path, &request)) {
        Ok(found) => found,
        Err(refusal) => return refusal.into(),
    };
    later(agent, ctx, move || {
        let entries = found.list()?;
        query.json(&entries.iter().map(entry).collect::<Value>())
    })
}

pub(super) fn read(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let query = Query::of(&request);
    let asked = || {
        let found = agent.found(&query.needed("path")?, &request)?;
        let offset = query.number("offset")?;
        // The web interface uses a length of -1 to get the size of a file.
        let length = query.number("length")?.filter(|length| *length != -1);
        let length = length.map(usize::try_from).transpose();
        let length = length.map_err(|_| ApiError::bad("Negative length provided.\n"))?;
        Ok((found, offset.unwrap_or(-1), length))
    };
    let (found, offset, length) = match asked() {
        Ok(asked) => asked,
        Err(refusal) => return ApiError::into(refusal),
    };
    later(agent, ctx, move || {
        let part = match u64::try_from(offset) {
            Ok(offset) => found.read(offset, length)?,
            Err(_) if offset == -1 => {
                let Part { size, data, .. } = found.read(0, Some(0))?;
                let offset = size;
                Part { offset, size, data }
            }
            Err(_) => return Err(ApiError::bad("Negative offset provided.\n")),
        };
        let data = String::from_utf8_lossy(&part.data);
        query.json(&json!({"data": data, "offset": part.offset}))
    })
}

pub(super) fn download(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let query = Query::of(&request);
    let path = query.needed("path");
    let found = match path.and_then(|path| agent.found(&path, &request)) {
        Ok(found) => found,
        Err(refusal) => return refusal.into(),
    };
    let sending = tokio::runtime::Handle::current();
    later(agent, ctx, move || {
        let size = found.read(0, Some(0))?.size;
        let name = found.below.file_name().unwrap_or_default();
        let name: String = name.to_string_lossy().chars().filter(plain).collect();
        let mut response = Response::with(StatusCode::OK, "application/octet-stream", "");
        let disposition = format!("attachment; filename=\"{name}\"");
        if let Ok(disposition) = disposition.parse() {
            response.headers_mut().insert(header::CONTENT_DISPOSITION, disposition);
        }
        // Otherwise a download that is cut off would look complete.
        response.headers_mut().insert(header::CONTENT_LENGTH, size.into());
        let (pieces, body) = mpsc::channel(PIECES_MAX);
        sending.spawn(found.send(size, pieces));
        *response.body_mut() = Body::Stream(body);
        Ok(response)
    })
}

pub(super) fn debug(agent: &mut Agent, request: Request, _: &mut Context<Agent>) -> Answer {
    let attached = agent.attached().collect();
    let attached = agent.without_hidden(&agent.client(&request), attached);
    let attached = attached.into_iter().collect::<SortedMap<_, _>>();
    page(&request, &json!(attached))
}

/// Returns whether a character is allowed in the file name of a download.
fn plain(character: &char) -> bool {
    character.is_ascii_graphic() && !matches!(character, '"' | '\\')
}

/// Runs blocking work, and sends its result as the response.
pub(super) fn later(
    agent: &Agent,
    ctx: &mut Context<Agent>,
    work: impl FnOnce() -> Result<Response, ApiError> + Send + 'static,
) -> Answer {
    let (answer, later) = Later::new();
    let turns = Arc::clone(&agent.page_turns);
    // Boxed, so that the runtime's code for tasks is not compiled for each page.
    let work: Box<dyn FnOnce() -> _ + Send> = Box::new(work);
    let done = async move {
        let _turn = turns.acquire().await;
        tokio::task::spawn_blocking(work).await
    };
    ctx.defer(done, |_, done, _| {
        answer.send(match done {
            Ok(done) => done.unwrap_or_else(Response::from),
            Err(error) => Response::error(StatusCode::INTERNAL_SERVER_ERROR, error),
        });
    });
    later.into()
}

impl Agent {
    /// Returns the virtual paths of all sandboxes, with their real paths.
    fn attached(&self) -> impl Iterator<Item = (String, &Path)> {
        let living = self.state.frameworks().flat_map(|(id, framework)| {
            let executors = self.state.executors_of(framework);
            executors.map(move |executor| (id, &executor.info, executor.sandbox.as_path()))
        });
        let ended = self.state.history.frameworks().flat_map(|past| {
            let executors = past.executors.iter();
            executors.map(|executor| {
                let sandbox = executor.sandbox.as_path();
                (&past.framework_id, &executor.info, sandbox)
            })
        });
        // Later runs of an executor follow earlier ones.
        let all = ended.chain(living);
        let nested = self.all_nested().into_iter();
        let nested = nested.filter(|(_, record)| record.own_sandbox);
        let nested = nested.map(|(_, record)| {
            let sandbox = record.sandbox.as_path();
            (sandbox.display().to_string(), sandbox)
        });
        let made = all.filter(|(_, _, sandbox)| !sandbox.as_os_str().is_empty());
        made.flat_map(|(framework_id, executor, sandbox)| {
            let executor_id = &executor.executor_id;
            let latest = format!("/frameworks/{framework_id}/executors/{executor_id}/runs/latest");
            let runs = sandbox.parent().unwrap_or(sandbox);
            let linked = runs.join("latest").display().to_string();
            let own = sandbox.display().to_string();
            [(own, sandbox), (latest, sandbox), (linked, sandbox)]
        })
        .chain(nested)
    }

    /// Finds the latest sandbox of an executor on disk. The agent remembers only the last executors that have ended.
    fn on_disk(&self, asked: &str) -> Option<Found> {
        let (framework, executor, below) = latest_run(asked)?;
        Some(Found {
            sandbox: Sandbox::latest(&self.options.work_dir, framework, executor)?,
            below: below.into(),
            asked: asked.to_owned(),
        })
    }

    /// Finds the sandbox for a path, if the sender of the request may act as its owner. The file
    /// itself may not exist.
    pub(super) fn found(&self, path: &str, request: &Request) -> Result<Found, ApiError> {
        let asked = path.trim_end_matches('/');
        let below = |(name, sandbox): (String, &Path)| {
            let rest = asked.strip_prefix(name.as_str())?;
            let below = rest.strip_prefix('/').or(rest.is_empty().then_some(""))?;
            Some(Found {
                sandbox: Sandbox::at(sandbox),
                below: below.trim_start_matches('/').into(),
                asked: asked.to_owned(),
            })
        };
        let found = self.attached().filter_map(below).last();
        let found = found.or_else(|| self.on_disk(asked));
        // A deleted sandbox has no owner, so the check would report a missing permission.
        let found = found.filter(|it| it.sandbox.directory().exists());
        let client = self.client(request);
        let found = found.filter(|it| !self.hides_sandbox(&client, it.sandbox.directory()));
        let found = found.ok_or_else(|| missing(path))?;
        let client = self.in_sandbox(client, found.sandbox.directory());
        let owner = found.sandbox.owner();
        let checked = self.check_user(&client, Permission::AccessSandboxes, owner.as_deref());
        let action = sandbox_access("read_file", found.sandbox.directory(), &found.below);
        permit::<ApiError>(&client, action, checked)?.accessed();
        Ok(found)
    }
}

impl Found {
    /// Lists a directory by name. Files have no entries.
    pub(super) fn list(&self) -> Result<Vec<FileInfo>, ApiError> {
        let entries = match self.sandbox.list(&self.below) {
            Err(SandboxError::Kind { .. }) => {
                self.read(0, Some(0))?; // fails unless it is a file
                return Ok(Vec::new());
            }
            listed => listed.map_err(|error| self.refuse(&error))?,
        };
        let mut names = Names::default();
        let entries = entries.iter();
        let info = |entry: &Entry| names.describe(format!("{}/{}", self.asked, entry.name), entry);
        Ok(entries.map(info).collect())
    }

    /// Reads part of a file, up to the maximum size.
    pub(super) fn read(&self, offset: u64, length: Option<usize>) -> Result<Part, ApiError> {
        let length = length.unwrap_or(READ_MAX).min(READ_MAX);
        let chunk = self.sandbox.read(&self.below, offset, length);
        let chunk = chunk.map_err(|error| self.refuse(&error))?;
        Ok(Part { offset, size: chunk.size, data: chunk.data })
    }

    /// Sends the first `size` bytes of a file, or fewer if it is truncated meanwhile. Slow clients
    /// do not block a thread.
    async fn send(self, size: u64, pieces: mpsc::Sender<bytes::Bytes>) {
        let mut offset = 0;
        while offset < size {
            let rest = usize::try_from(size - offset).unwrap_or(usize::MAX);
            let (found, limit) = (self.clone(), rest.min(READ_BYTES_MAX));
            let read = move || found.sandbox.read(&found.below, offset, limit);
            match tokio::task::spawn_blocking(read).await {
                Ok(Ok(chunk)) if !chunk.data.is_empty() => {
                    offset += chunk.data.len() as u64;
                    // The client has disconnected.
                    if pieces.send(chunk.data.into()).await.is_err() {
                        return;
                    }
                }
                Ok(_) | Err(_) => return,
            }
        }
    }

    fn refuse(&self, error: &SandboxError) -> ApiError {
        match error {
            SandboxError::Outside(_) => missing(&self.asked),
            SandboxError::Io { source, .. } => match source.kind() {
                // The last three errors are caused by invalid names and circular links.
                ErrorKind::NotFound
                | ErrorKind::NotADirectory
                | ErrorKind::InvalidInput
                | ErrorKind::InvalidFilename => missing(&self.asked),
                _ if source.raw_os_error() == Some(Errno::ELOOP as i32) => missing(&self.asked),
                _ => {
                    let text = format!("'path': cannot read {:?}: {source}.\n", self.asked);
                    ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text)
                }
            },
            SandboxError::Kind { .. } => ApiError::bad("Cannot read a directory.\n"),
            SandboxError::Name(_) | SandboxError::User(_) => missing(&self.asked),
        }
    }
}

/// Splits `/frameworks/<id>/executors/<id>/runs/latest/<path>` into the ids and the path.
fn latest_run(path: &str) -> Option<(&str, &str, &str)> {
    let (framework, rest) = path.strip_prefix("/frameworks/")?.split_once("/executors/")?;
    let (executor, below) = rest.split_once("/runs/latest")?;
    let below = match below {
        "" => below,
        below => below.strip_prefix('/')?,
    };
    Some((framework, executor, below.trim_start_matches('/')))
}

fn missing(path: &str) -> ApiError {
    let text = format!("'path': {path:?} was not found in a sandbox of this agent.\n");
    ApiError::new(StatusCode::NOT_FOUND, text)
}

/// Caches the names of users and groups.
#[derive(Default)]
struct Names {
    users: SortedMap<u32, String>,
    groups: SortedMap<u32, String>,
}

impl Names {
    fn describe(&mut self, path: String, entry: &Entry) -> FileInfo {
        let user = self.users.entry(entry.uid).or_insert_with(|| {
            let user = User::from_uid(Uid::from_raw(entry.uid)).ok().flatten();
            user.map_or_else(|| entry.uid.to_string(), |user| user.name)
        });
        let group = self.groups.entry(entry.gid).or_insert_with(|| {
            let group = Group::from_gid(Gid::from_raw(entry.gid)).ok().flatten();
            group.map_or_else(|| entry.gid.to_string(), |group| group.name)
        });
        FileInfo {
            path,
            nlink: Some(i32::try_from(entry.links).unwrap_or(i32::MAX)),
            size: Some(entry.size),
            mtime: Some(TimeInfo { nanoseconds: entry.modified_s.saturating_mul(1_000_000_000) }),
            // As in Apache Mesos, a link is listed as its target.
            mode: Some(kind_bits(entry.target.unwrap_or(entry.kind)) | entry.mode),
            uid: Some(user.clone()),
            gid: Some(group.clone()),
        }
    }
}

/// Returns the file type bits of `st_mode`.
fn kind_bits(kind: EntryKind) -> u32 {
    match kind {
        EntryKind::File => 0o100_000,
        EntryKind::Directory => 0o040_000,
        EntryKind::Link => 0o120_000,
        EntryKind::Other => 0o010_000,
    }
}

/// Converts an entry to the format of `/files/browse`.
fn entry(info: &FileInfo) -> Value {
    json!({
        "gid": info.gid,
        "mode": mode_text(info.mode.unwrap_or_default()),
        "mtime": info.mtime.as_ref().map(|time| time.nanoseconds / 1_000_000_000),
        "nlink": info.nlink,
        "path": info.path,
        "size": info.size,
        "uid": info.uid,
    })
}

/// Formats a mode like `ls`.
fn mode_text(mode: u32) -> String {
    let mut text = String::from(match mode & 0o170_000 {
        0o040_000 => "d",
        0o120_000 => "l",
        0o010_000 => "p",
        _ => "-",
    });
    for (bits, special, letters) in [
        (mode >> 6, mode & 0o4000, ['s', 'S']),
        (mode >> 3, mode & 0o2000, ['s', 'S']),
        (mode, mode & 0o1000, ['t', 'T']),
    ] {
        text.push(if bits & 4 == 0 { '-' } else { 'r' });
        text.push(if bits & 2 == 0 { '-' } else { 'w' });
        text.push(match (bits & 1, special) {
            (0, 0) => '-',
            (_, 0) => 'x',
            (0, _) => letters[1],
            (_, _) => letters[0],
        });
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_of_the_latest_run_contains_its_executor() {
        let run = "/frameworks/F/executors/job-7/runs/latest";
        assert_eq!(latest_run(run), Some(("F", "job-7", "")));
        let file = format!("{run}/logs/a");
        assert_eq!(latest_run(&file), Some(("F", "job-7", "logs/a")));
        assert_eq!(latest_run(&format!("{run}er/a")), None);
        assert_eq!(latest_run("/work/runs/latest"), None);
    }

    #[test]
    fn file_mode_is_formatted_like_ls() {
        for (mode, text) in [
            (0o100_644, "-rw-r--r--"),
            (0o040_755, "drwxr-xr-x"),
            (0o120_777, "lrwxrwxrwx"),
            (0o104_755, "-rwsr-xr-x"),
            (0o041_776, "drwxrwxrwT"),
        ] {
            assert_eq!(mode_text(mode), text);
        }
    }
}
