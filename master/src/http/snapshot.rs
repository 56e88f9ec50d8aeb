//! `GET /snapshot`: an encrypted snapshot, so that backups need no credential that may do everything.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use api::authentication::Realm;
use api::uploads::{Download, Location, UploadRefusal};
use bytes::Bytes;
use libproc::Node;
use libproc::env::unix_ms;
use libproc::http::{Answer, Body, Request, Respond as _, Response, StatusCode};
use libproc::prelude::{Context, Later};
use mesos_api::target::parameter;
use state::{Entry, Snapshot, SnapshotInfo};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use super::api_error::ApiError;
use crate::access::Purpose;
use crate::audit::Action;
use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;
use crate::secrets::Keys;
use crate::snapshot_file::{self, Encrypter};

pub(super) const MEDIA_TYPE: &str = "application/octet-stream";

/// Maximum number of downloads at once. Each holds a copy of the registry.
const DOWNLOADS_MAX: usize = 2;
/// Maximum size of an encrypted piece, in bytes.
const PIECE_BYTES: usize = 256 << 10;
/// Time in which the client has to accept each piece.
const PIECE_WITHIN: Duration = Duration::from_secs(60);

/// The free places for downloads.
pub(crate) struct SnapshotDownloads(Arc<Semaphore>);

impl Default for SnapshotDownloads {
    fn default() -> Self {
        Self(Arc::new(Semaphore::new(DOWNLOADS_MAX)))
    }
}

/// A permitted request.
struct Order {
    keys: Keys,
    with_uploads: bool,
    place: OwnedSemaphorePermit,
}

pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    begin(master, &request, ctx).unwrap_or_else(|refused| Response::from(refused).into())
}

fn begin(
    master: &mut MasterProcess,
    request: &Request,
    ctx: &mut Context<MasterProcess>,
) -> Result<Answer, ApiError> {
    master.admit_client(request, Realm::MasterReadOnly)?;
    let change = master.change(request, Action::SaveSnapshot)?;
    let with_uploads =
        match parameter(request.uri().query().unwrap_or_default(), "uploads").as_deref() {
            None | Some("true") => true,
            Some("false") => false,
            Some(_) => return Err(ApiError::bad("`uploads` must be true or false")),
        };
    let state = master.registrar.state().cloned().ok_or_else(|| {
        ApiError::new(
            StatusCode::CONFLICT,
            "a master without --work-dir does not store its registry",
        )
    })?;
    let keys = master.options.secrets.keys().map_err(ChangeError::Secret)?;
    let place = master.snapshot_downloads.0.clone().try_acquire_owned();
    let place = place.map_err(|_| busy(&"other clients are saving snapshots"))?;
    let permit = master.connections.open(master.client(request), Purpose::Response);
    let (order, (answer, later)) = (Order { keys, with_uploads, place }, Later::new());
    ctx.defer(async move { state.entries_at_once().await }, move |master, entries, ctx| {
        let entries = entries.map_err(|error| busy(&error));
        let response = entries.and_then(|entries| respond(master, order, entries, ctx.node()));
        let response = response.map(|response| response.map(|body| permit.limit(body)));
        answer.send(response.inspect(|_| change.done()).unwrap_or_else(Response::from));
    });
    Ok(later.into())
}

fn busy(why: &dyn std::fmt::Display) -> ApiError {
    ApiError::new(StatusCode::SERVICE_UNAVAILABLE, why.to_string())
}

/// Locates the uploads, and starts to send the file.
fn respond(
    master: &mut MasterProcess,
    Order { keys, with_uploads, place }: Order,
    entries: Vec<Entry>,
    node: &Node,
) -> Result<Response, ApiError> {
    let needed =
        if with_uploads { snapshot_file::needed_uploads(&entries) } else { Ok(Vec::new()) };
    let (mut uploads, mut lost) = (Vec::new(), Vec::new());
    for upload in needed.map_err(|error| busy(&error))? {
        match master.locate(upload.digest, upload.role) {
            Ok(location) => uploads.push(location),
            Err(refusal @ UploadRefusal::Busy) => return Err(busy(&refusal)),
            Err(refusal) => lost.push(format!("the upload {}: {refusal}", upload.name)),
        }
    }
    let info = SnapshotInfo {
        taken_ms: unix_ms(),
        cluster: master.options.cluster.clone().unwrap_or_default(),
        source: format!("master {}", node.address()),
        program: api::VERSION.to_owned(),
    };
    let with_state = snapshot_file::frameworks_with_state(&entries);
    let encrypter = Encrypter::new(keys, info.taken_ms, with_state, lost);
    let ((chunks, body), node) = (mpsc::channel(2), node.clone());
    tokio::spawn(async move {
        let sender = Sender { encrypter, chunks, _place: place };
        // The client notices that the end of the file is missing.
        if let Err(error) = sender.send_file(Snapshot { info, entries }, uploads, node).await {
            tracing::warn!(%error, "could not send a snapshot to its client");
        }
    });
    Ok(Response::with(StatusCode::OK, MEDIA_TYPE, Bytes::new()).map(|_| Body::Stream(body)))
}

type Sent = Result<(), Box<dyn Error + Send + Sync>>;

/// Encrypts a file as fast as its client reads it.
struct Sender {
    encrypter: Encrypter,
    chunks: mpsc::Sender<Bytes>,
    _place: OwnedSemaphorePermit,
}

impl Sender {
    async fn send_file(mut self, snapshot: Snapshot, uploads: Vec<Location>, node: Node) -> Sent {
        self.send(self.encrypter.start()).await?;
        // A large registry would delay the heartbeats of the replicated log.
        let encoded = tokio::task::spawn_blocking(move || {
            let mut bytes = Vec::new();
            snapshot_file::write_start(&mut bytes, &snapshot).map(|()| bytes)
        });
        let mut bytes = encoded.await??;
        for location in uploads {
            snapshot_file::write_upload(&mut bytes, location.digest, location.size)?;
            self.encrypt(std::mem::take(&mut bytes)).await?;
            let mut download = Download::new(&node, location);
            while let Some(piece) = download.piece().await? {
                self.encrypt(piece).await?;
            }
        }
        snapshot_file::write_end(&mut bytes)?;
        self.encrypt(bytes).await?;
        self.send(self.encrypter.end()).await
    }

    async fn encrypt(&mut self, bytes: Vec<u8>) -> Sent {
        for piece in bytes.chunks(PIECE_BYTES) {
            let piece = self.encrypter.piece(piece);
            let piece = piece.ok_or("this system provides no random numbers")?;
            self.send(piece).await?;
        }
        Ok(())
    }

    async fn send(&self, bytes: Vec<u8>) -> Sent {
        Ok(self.chunks.send_timeout(bytes.into(), PIECE_WITHIN).await?)
    }
}
