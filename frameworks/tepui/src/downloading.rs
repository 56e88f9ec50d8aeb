//! Reads uploads from the masters.

use std::io::Write;
use std::time::Duration;

use anyhow::Result;
use api::master::LocateUpload;
use api::uploads::{Download, Location, UploadRefusal};
use types::{Role, UploadDigest};

use crate::client::Client;

/// Number of times that a busy master is asked for an upload, and the pause between them.
const ATTEMPTS: (usize, Duration) = (100, Duration::from_millis(200));

/// Returns the masters that have an upload of a role, or the reason why there are none.
pub(crate) async fn locate(
    client: &Client,
    role: &Role,
    digest: UploadDigest,
) -> Result<Result<Location, UploadRefusal>> {
    let (mut attempts, pause) = ATTEMPTS;
    loop {
        match client.ask(LocateUpload { role: role.clone(), digest }).await? {
            Err(UploadRefusal::Busy) if attempts > 0 => attempts -= 1,
            answer => return Ok(answer),
        }
        tokio::time::sleep(pause).await;
    }
}

/// Writes the content of an upload.
pub(crate) async fn download(
    client: &Client,
    location: Location,
    to: &mut dyn Write,
) -> Result<()> {
    let mut download = Download::new(&client.node, location);
    while let Some(piece) = download.piece().await? {
        to.write_all(&piece)?;
    }
    Ok(())
}
