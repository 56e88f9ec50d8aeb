//! `GET /problems`: what is out of order, as in `tepui status --json`.

use api::authentication::Realm;
use libproc::http::{Answer, Request, Response};
use libproc::prelude::{Context, Later};

use super::v0;
use crate::process::MasterProcess;

pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    if let Err(error) = master.admit_client(&request, Realm::MasterReadOnly) {
        return Response::from(error).into();
    }
    let (viewer, (answer, later)) = (master.client(&request), Later::new());
    let then = move |list| answer.send(v0::json(&request, &list).unwrap_or_else(Response::from));
    master.find_problems(viewer, then, ctx);
    later.into()
}
