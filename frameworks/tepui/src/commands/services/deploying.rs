//! Sends a change to the scheduler, which checks it with agents and the master first.

use anyhow::Result;
use services::protocol::{Apply, Deploy, Foresee, Rehearse};
use services::request::{Note, Request};
use services::scheduler::{Deployed, Preview};

use super::client::Client;
use crate::output;

/// Deploys a change. A scheduler of an earlier version only checks it itself, and resolves no images.
///
/// # Errors
/// Fails if the scheduler does not answer, or refuses.
pub(super) async fn deploy(client: &Client, request: Request) -> Result<Deployed> {
    let applied = match client.ask(Deploy { request: request.clone() }).await {
        Err(error) if error.is_unsupported() => {
            let Request { json, force, impossible, .. } = request;
            return Ok(client.ask(Apply { json, force, impossible }).await?);
        }
        applied => applied?,
    };
    print_notes(&applied.notes);
    applied.deployed.ok_or_else(|| anyhow::anyhow!("the scheduler has started no deployment"))
}

/// Returns what [`deploy`] would change.
///
/// # Errors
/// Fails if the scheduler does not answer, or would refuse.
pub(super) async fn rehearse(client: &Client, request: Request) -> Result<Preview> {
    let applied = match client.ask(Rehearse { request: request.clone() }).await {
        Err(error) if error.is_unsupported() => {
            let Request { json, force, impossible, .. } = request;
            return Ok(client.ask(Foresee { json, force, impossible }).await?);
        }
        applied => applied?,
    };
    print_notes(&applied.notes);
    Ok(applied.preview)
}

/// Prints the remarks of the scheduler.
fn print_notes(notes: &[Note]) {
    notes.iter().for_each(|note| output::note(&deploy::compose::worded(note)));
}
