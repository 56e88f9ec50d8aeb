//! Files that the master shows, such as its log: `/files/{browse,read,download,debug}`, LIST_FILES
//! and READ_FILE.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use libproc::http::{Answer, Body, Request, Respond as _, Response, Routes, StatusCode, header};
use libproc::prelude::*;
use mesos_api::target::parameter;
use mesos_api::{FileInfo, TimeInfo};
use serde_json::json;
use small_code::SortedMap;
use tokio::sync::mpsc;

use super::api_error::ApiError;
use super::v0;
use crate::access::Purpose;
use crate::audit::Action;
use crate::process::MasterProcess;
use api::authentication::Realm;

/// Virtual path of the log.
const LOG: &str = "/master/log";
/// Maximum size of one read, in bytes, as in Apache Mesos.
const READ_MAX: u64 = 16 * 4096;
/// Size of the parts of a download, in bytes.
const PIECE: u64 = 1 << 20;
/// Maximum number of parts that wait for a slow client.
const PIECES_MAX: usize = 2;

/// A file that clients can read.
#[derive(Debug, Clone)]
pub(super) struct ServedFile {
    file: PathBuf,
    name: String,
}

/// Part of a file.
pub(super) struct FilePart {
    pub(super) offset: u64,
    /// Size of the whole file, in bytes.
    pub(super) size: u64,
    pub(super) data: Vec<u8>,
}

type Served = Result<Response, ApiError>;

/// Adds the routes.
pub(super) fn routes(routes: &mut Routes<MasterProcess>) {
    routes.any("files/browse", |master, request, ctx| {
        later(master, request, ctx, |shown, request| v0::json(request, &shown.list()?))
    });
    routes.any("files/read", |master, request, ctx| later(master, request, ctx, read));
    routes.any("files/download", |master, request, ctx| later(master, request, ctx, download));
    routes.any("files/debug", |master, request, _| {
        master.gated(request, Realm::MasterReadOnly, |master, request| {
            let attached = master.attached().collect::<SortedMap<_, _>>();
            v0::json(&request, &json!(attached)).unwrap_or_else(Response::from)
        })
    });
}

/// Runs a function that may wait for the disk, and sends its result.
fn later(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
    work: fn(&ServedFile, &Request) -> Served,
) -> Answer {
    let found = master.admit_client(&request, Realm::MasterReadOnly).and_then(|_| {
        let path = request.uri().query().and_then(|q| parameter(q, "path"));
        let path = path.filter(|path| !path.is_empty());
        let path = path.ok_or_else(|| ApiError::bad("Expecting 'path=value' in query.\n"))?;
        master.shown(&path, &request)
    });
    match found {
        Ok(shown) => {
            let permit = master.connections.open(master.client(&request), Purpose::Response);
            beside(ctx, move || Ok(work(&shown, &request)?.map(|body| permit.limit(body))))
        }
        Err(error) => Response::from(error).into(),
    }
}

/// Runs a function on a thread for blocking work.
pub(super) fn beside(
    ctx: &mut Context<MasterProcess>,
    work: impl FnOnce() -> Served + Send + 'static,
) -> Answer {
    let (answer, later) = Later::new();
    let done = tokio::task::spawn_blocking(work);
    ctx.defer(done, |_, done, _| {
        answer.send(match done {
            Ok(done) => done.unwrap_or_else(Response::from),
            Err(error) => Response::error(StatusCode::INTERNAL_SERVER_ERROR, error),
        });
    });
    later.into()
}

fn number(request: &Request, name: &str) -> Result<Option<i64>, ApiError> {
    let Some(text) = request.uri().query().and_then(|q| parameter(q, name)) else {
        return Ok(None);
    };
    if text.is_empty() {
        return Ok(None);
    }
    let wrong = |error| ApiError::bad(format!("Failed to parse {name}: {error}.\n"));
    text.parse().map(Some).map_err(wrong)
}

fn read(shown: &ServedFile, request: &Request) -> Served {
    let offset = number(request, "offset")?.unwrap_or(-1);
    // The web interface of Apache Mesos sends -1 to get only the size.
    let length = number(request, "length")?.filter(|length| *length != -1);
    let length = length.map(u64::try_from).transpose();
    let length = length.map_err(|_| ApiError::bad("Negative length provided.\n"))?;
    let part = match u64::try_from(offset) {
        Ok(offset) => shown.read(offset, length)?,
        Err(_) if offset == -1 => {
            let FilePart { size, data, .. } = shown.read(0, Some(0))?;
            let offset = size;
            FilePart { offset, size, data }
        }
        Err(_) => return Err(ApiError::bad("Negative offset provided.\n")),
    };
    let data = String::from_utf8_lossy(&part.data);
    v0::json(request, &json!({"data": data, "offset": part.offset}))
}

fn download(shown: &ServedFile, _: &Request) -> Served {
    let size = shown.read(0, Some(0))?.size;
    let file = shown.open()?;
    let mut response = Response::with(StatusCode::OK, "application/octet-stream", "");
    let disposition = header::HeaderValue::from_static("attachment; filename=\"log\"");
    response.headers_mut().insert(header::CONTENT_DISPOSITION, disposition);
    // With the length, clients notice if the download is cut off.
    response.headers_mut().insert(header::CONTENT_LENGTH, size.into());
    let (pieces, body) = mpsc::channel(PIECES_MAX);
    std::thread::spawn(move || {
        let mut offset = 0;
        while offset < size {
            let mut data = vec![0; PIECE.min(size - offset) as usize];
            match file.read_at(&mut data, offset) {
                Ok(0) | Err(_) => return, // the file was truncated
                Ok(length) => data.truncate(length),
            }
            offset += data.len() as u64;
            if pieces.blocking_send(data.into()).is_err() {
                return; // the client has disconnected
            }
        }
    });
    *response.body_mut() = Body::Stream(body);
    Ok(response)
}

impl MasterProcess {
    /// Returns the virtual and real paths of all files.
    fn attached(&self) -> impl Iterator<Item = (&'static str, &Path)> {
        let log = self.options.external_log_file.as_deref();
        log.map(|log| (LOG, log)).into_iter()
    }

    /// Finds a file by its virtual path, if the client may operate the cluster.
    pub(super) fn shown(&self, path: &str, request: &Request) -> Result<ServedFile, ApiError> {
        self.change(request, Action::ReadLog)?.done();
        let asked = path.trim_end_matches('/');
        let found = self.attached().find(|(name, _)| *name == asked);
        found
            .map(|(name, file)| ServedFile { file: file.to_owned(), name: name.to_owned() })
            .ok_or_else(|| {
                let shown: String = asked.chars().take(256).collect();
                let text = format!("The master has no file '{shown}'");
                ApiError::new(StatusCode::NOT_FOUND, text)
            })
    }
}

impl ServedFile {
    fn open(&self) -> Result<File, ApiError> {
        File::open(&self.file).map_err(|error| self.refuse(&error))
    }

    fn refuse(&self, error: &io::Error) -> ApiError {
        let status = match error.kind() {
            io::ErrorKind::NotFound => StatusCode::NOT_FOUND,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        ApiError::new(status, format!("cannot read '{}': {error}", self.name))
    }

    /// Lists the file itself, because it is not a directory.
    pub(super) fn list(&self) -> Result<Vec<FileInfo>, ApiError> {
        let metadata = self.open()?.metadata().map_err(|error| self.refuse(&error))?;
        Ok(vec![FileInfo {
            path: self.name.clone(),
            nlink: Some(i32::try_from(metadata.nlink()).unwrap_or(i32::MAX)),
            size: Some(metadata.len()),
            mtime: Some(TimeInfo { nanoseconds: metadata.mtime().saturating_mul(1_000_000_000) }),
            mode: Some(metadata.permissions().mode()),
            uid: Some(metadata.uid().to_string()),
            gid: Some(metadata.gid().to_string()),
        }])
    }

    /// Reads part of the file: `length` bytes, but at most [`READ_MAX`].
    pub(super) fn read(&self, offset: u64, length: Option<u64>) -> Result<FilePart, ApiError> {
        let failed = |error: io::Error| self.refuse(&error);
        let file = self.open()?;
        let size = file.metadata().map_err(failed)?.len();
        let most = length.unwrap_or(READ_MAX).min(READ_MAX);
        let mut data = vec![0; most.min(size.saturating_sub(offset)) as usize];
        let mut got = 0;
        while got < data.len() {
            match file.read_at(&mut data[got..], offset + got as u64) {
                Ok(0) => break, // the file was truncated
                Ok(more) => got += more,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(failed(error)),
            }
        }
        data.truncate(got);
        Ok(FilePart { offset, size, data })
    }
}
