//! `POST /messages/NAME`: a message to the master from a client that is not a node, such as a command with an access
//! token. Body and answer are encoded as between nodes.

use api::authentication::Realm;
use api::authority::{MASTER, Right};
use libproc::http::{Answer, Request, Response, StatusCode, handle_message_from};
use libproc::prelude::Context;

use super::api_error::ApiError;
use crate::process::MasterProcess;

pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    let name = request.uri().path().rsplit('/').next().unwrap_or_default();
    let right = MASTER.iter().find(|(message, _)| *message == name);
    let realm = match right {
        Some((_, Right::Read)) => Realm::MasterReadOnly,
        Some((_, Right::Write)) => Realm::MasterReadWrite,
        Some(_) | None => {
            let text = format!("Clients cannot send the message '{name}'.\n");
            return Response::from(ApiError::new(StatusCode::NOT_FOUND, text)).into();
        }
    };
    if let Err(refused) = master.admit_client(&request, realm) {
        return Response::from(refused).into();
    }
    let later = handle_message_from(master.client(&request), master, (name, request.body()), ctx);
    master.debug_check_invariants();
    later.into()
}
