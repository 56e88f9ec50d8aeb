//! Endpoints from before the v1 API that change something.

use api::authentication::Realm;
use bytes::Bytes;
use libproc::http::{self, Body, Method, Request, Respond as _, Response, Routes, StatusCode};
use libproc::prelude::Context;
use mesos_api::master::call::{SetLoggingLevel, UpdateWeights};
use mesos_api::target::{parameter, parts};
use mesos_api::verbosity::toggled;
use mesos_api::{self as v1, WeightInfo};
use serde::Serialize;
use types::FrameworkId;

use super::{MAX_SHOWN, body, json};
use crate::audit::Action;
use crate::http::api_error::{ApiError, ApiResult, only, only_post};
use crate::http::holdings::HoldingsChange;
use crate::http::operator::{later, logging_level, weights_of};
use crate::process::MasterProcess;

type Ctx = Context<MasterProcess>;

/// Adds the routes.
pub(super) fn routes(routes: &mut Routes<MasterProcess>) {
    routes.any("teardown", |master, request, ctx| {
        answered(master, &request, |master| teardown(master, &request, ctx))
    });
    routes.any("weights", |master, request, ctx| match *request.method() {
        Method::PUT => put_weights(master, &request, ctx),
        _ => answered(master, &request, |master| weights(master, &request)).into(),
    });
    routes.any("quota", |master, request, ctx| {
        let admitted = master.admit_client(&request, Realm::MasterReadWrite);
        let answer = admitted.and_then(|_| quota(master, &request, ctx));
        answer.unwrap_or_else(|error| Response::from(error).into())
    });
    routes.any("logging/toggle", |master, request, ctx| {
        answered(master, &request, |master| toggle(master, &request, ctx))
    });
    routes.any("reserve", |master, request, ctx| {
        change_holdings(master, &request, "resources", HoldingsChange::Reserve, ctx)
    });
    routes.any("unreserve", |master, request, ctx| {
        change_holdings(master, &request, "resources", HoldingsChange::Unreserve, ctx)
    });
    routes.any("create-volumes", |master, request, ctx| {
        change_holdings(master, &request, "volumes", HoldingsChange::Create, ctx)
    });
    routes.any("destroy-volumes", |master, request, ctx| {
        change_holdings(master, &request, "volumes", HoldingsChange::Destroy, ctx)
    });
}

/// Changes what the agent of the form holds; `field` is the parameter with the resources.
fn change_holdings(
    master: &mut MasterProcess,
    request: &Request,
    field: &'static str,
    change: fn(Vec<v1::Resource>) -> HoldingsChange,
    ctx: &mut Ctx,
) -> http::Answer {
    let admitted = master.admit_client(request, Realm::MasterReadWrite);
    let answer = admitted.and_then(|_| {
        let (agent_id, resources) = form(request, field)?;
        master.change_holdings(agent_id, change(resources), request, ctx)
    });
    answer.unwrap_or_else(|error| Response::from(error).into())
}

fn answered(
    master: &mut MasterProcess,
    request: &Request,
    act: impl FnOnce(&mut MasterProcess) -> ApiResult,
) -> Response {
    let admitted = master.admit_client(request, Realm::MasterReadWrite);
    let answer = admitted.and_then(|_| act(master));
    master.debug_check_invariants();
    answer.unwrap_or_else(Response::from)
}

/// Reads the agent and its resources from the form of a request.
fn form(
    request: &Request,
    field: &'static str,
) -> Result<(v1::AgentId, Vec<v1::Resource>), ApiError> {
    only_post(request)?;
    let form = std::str::from_utf8(request.body()).unwrap_or_default();
    let named = |name: &str| {
        let missing = || {
            let text = format!("Missing '{name}' query parameter in the request body");
            ApiError::bad(text)
        };
        parameter(form, name).ok_or_else(missing)
    };
    let value = named("slaveId")?.into_owned();
    let resources = serde_json::from_str(&named(field)?).map_err(|error| {
        let text =
            format!("Error in parsing '{field}' query parameter in the request body: {error}");
        ApiError::bad(text.chars().take(MAX_SHOWN).collect::<String>())
    })?;
    Ok((v1::AgentId { value }, resources))
}

fn done() -> Response {
    Response::new(Body::Full(Bytes::new()))
}

/// `POST /teardown` with a form that names the framework
fn teardown(master: &mut MasterProcess, request: &Request, ctx: &mut Ctx) -> ApiResult {
    only_post(request)?;
    let form = std::str::from_utf8(request.body()).unwrap_or_default();
    let named = parameter(form, "frameworkId").ok_or_else(|| {
        ApiError::bad("Missing 'frameworkId' query parameter in the request body")
    })?;
    master.teardown_named(FrameworkId::new(named.into_owned()).ok(), request, ctx)?;
    Ok(done())
}

#[derive(Serialize)]
struct Weight<'a> {
    role: &'a str,
    weight: f64,
}

/// `PUT /weights`: changes some weights
fn put_weights(master: &mut MasterProcess, request: &Request, ctx: &mut Ctx) -> http::Answer {
    let admitted = master.admit_client(request, Realm::MasterReadWrite);
    let weights = admitted.and_then(|_| {
        let weight_infos: Vec<WeightInfo> = body(request, "weights")?;
        let weights = weights_of(UpdateWeights { weight_infos })?;
        let change = master.change(request, Action::SetWeights(weights.clone()))?;
        Ok((change, weights))
    });
    match weights {
        Ok((change, weights)) => later(change, |done| master.update_weights(weights, done, ctx)),
        Err(error) => Response::from(error).into(),
    }
}

/// `GET /weights`
fn weights(master: &mut MasterProcess, request: &Request) -> ApiResult {
    let snapshot = master.snapshot_for(master.client(request)).outline();
    let weights = snapshot.weights.iter().map(|(role, weight)| Weight {
        role: role.as_str(),
        weight: weight.thousandths() as f64 / 1_000.0,
    });
    json(request, &weights.collect::<Vec<_>>())
}

/// `/logging/toggle`: shows the log level, or changes it for some time
fn toggle(master: &mut MasterProcess, request: &Request, ctx: &mut Ctx) -> ApiResult {
    let asked = toggled(request.uri().query().unwrap_or_default()).map_err(ApiError::bad)?;
    let Some((level, duration)) = asked else {
        return Ok(Response::text(format!("{}\n", logging_level())));
    };
    if http::is_asked_elsewhere(request.headers(), &[]) {
        let text = "Pages of other sites cannot change anything";
        return Err(ApiError::new(StatusCode::FORBIDDEN, text));
    }
    master.set_logging_level(SetLoggingLevel { level, duration }, request, ctx)?;
    Ok(done())
}

/// `/quota`: lists quotas. POST adds one, `DELETE /quota/ROLE` removes one.
fn quota(
    master: &mut MasterProcess,
    request: &Request,
    ctx: &mut Ctx,
) -> Result<http::Answer, ApiError> {
    only(request, &[Method::GET, Method::POST, Method::DELETE])?;
    if request.method() == Method::POST {
        return master.set_quota(body(request, "quota")?, request, ctx);
    }
    if request.method() == Method::DELETE {
        let path = parts(request.uri().path()).unwrap_or_default();
        let role = path.into_iter().skip_while(|part| part != "quota").skip(1);
        return master.drop_quota(&role.collect::<Vec<_>>().join("/"), request, ctx);
    }
    Ok(json(request, &master.snapshot_for(master.client(request)).outline().quota_status())?.into())
}
