//! Secrets over HTTP. Values can be set, but not read.

use api::authentication::Realm;
use api::secrets::SecretValue;
use libproc::http::{Answer, Method, Request, Response};
use libproc::prelude::Context;
use mesos_api::target::parts;

use super::api_error::{ApiError, only};
use super::openapi::Endpoints;
use super::operator::later;
use super::v0::json;
use crate::audit::Action;
use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;

/// First component of the path.
const PATH: &str = "secrets";

pub(super) fn endpoints(api: &mut Endpoints<'_>) {
    const NAME: &str = "Name of the secret, such as `shop/key`";
    const NOT_STORED: &str =
        "The master has no key for secrets, or the cluster has no authentication";
    api.any(
        "/secrets",
        |master, request, ctx| {
            let answer = serve(master, &request, ctx);
            master.debug_check_invariants();
            answer.unwrap_or_else(|error| Response::from(error).into())
        },
        "GET lists secrets without their values; PUT /secrets/NAME sets the value to the body of the \
         request; DELETE /secrets/NAME removes it",
    );
    api.describe("get", "/secrets", "The secrets, without their values")
        .json("SecretList")
        .error(409, NOT_STORED);
    api.describe("put", "/secrets/{name}", "Sets a secret to the body of the request")
        .needs("name", NAME)
        .takes_bytes()
        .error(400, "The name is invalid, or the value is empty or too long")
        .error(409, NOT_STORED);
    api.describe("delete", "/secrets/{name}", "Removes a secret")
        .needs("name", NAME)
        .error(400, "The name is invalid")
        .error(404, "The secret does not exist");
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
        if changes { Realm::MasterReadWrite } else { Realm::MasterReadOnly },
    )?;
    if !changes {
        let secrets = master.secrets().summaries(&master.client(request));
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
