//! Secrets over HTTP. Values can be set, but not read.

use api::authentication::Realm;
use api::secrets::SecretValue;
use libproc::http::{Answer, Method, Request, Response, Routes};
use libproc::prelude::Context;
use mesos_api::target::parts;

use super::api_error::{ApiError, only};
use super::operator::later;
use super::v0::json;
use crate::audit::Action;
use crate::change_error::ChangeError;
use crate::process::MasterProcess;

/// First component of the path.
const PATH: &str = "secrets";

/// Adds the route.
pub(super) fn routes(routes: &mut Routes<MasterProcess>) {
    let route = routes.any(PATH, |master, request, ctx| {
        let answer = serve(master, &request, ctx);
        master.debug_check_invariants();
        answer.unwrap_or_else(|error| Response::from(error).into())
    });
    route.help(
        "GET lists secrets without their values; PUT /secrets/NAME sets the value to the body of the \
         request; DELETE /secrets/NAME removes it",
    );
}

fn serve(
    master: &mut MasterProcess,
    request: &Request,
    ctx: &mut Context<MasterProcess>,
) -> Result<Answer, ApiError> {
    only(request, &[Method::GET, Method::PUT, Method::DELETE])?;
    let changes = matches!(*request.method(), Method::PUT | Method::DELETE);
    master.admit_client(
        request,
        if changes {
            Realm::MasterReadWrite
        } else {
            Realm::MasterReadOnly
        },
    )?;
    if !changes {
        let client = master.client(request);
        let secrets = master.secrets().summaries(&master.cluster, &client);
        return Ok(json(request, &secrets.map_err(ChangeError::Secret)?)?.into());
    }
    let path = parts(request.uri().path()).unwrap_or_default();
    let name = path.into_iter().skip_while(|part| part != PATH).skip(1);
    let name = name.collect::<Vec<_>>().join("/");
    let (change, planned) = if request.method() == Method::DELETE {
        let change = master.change(request, Action::RemoveSecret(name.clone()))?;
        (change, master.secrets().remove(&name))
    } else {
        let change = master.change(request, Action::SetSecret(name.clone()))?;
        let value = SecretValue::new(request.body().to_vec());
        let planned = master.secrets().set(&name, &value, &change.operator());
        (change, planned)
    };
    Ok(later(change, |it| master.store_secrets(planned, it, ctx)))
}
