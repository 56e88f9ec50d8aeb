//! `GET /explain`: why tasks wait.

use api::authentication::Realm;
use api::explain::ExplainQuery;
use libproc::http::{Answer, Request, Response, StatusCode};
use libproc::prelude::{Context, Later};
use mesos_api::target::parameter;
use serde_json::json;

use super::api_error::ApiError;
use super::v0;
use crate::explain::Found;
use crate::process::MasterProcess;

/// `GET /explain?name=job+42`, or with `framework_id` or `task_id`. Without parameters, it explains everything that
/// waits.
pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    let viewer = master.client(&request);
    let admitted = master.admit_client(&request, Realm::MasterReadOnly);
    let query = match admitted.and_then(|_| query(&request)) {
        Ok(query) => query,
        Err(error) => return Response::from(error).into(),
    };
    let (answer, later) = Later::new();
    let then = move |found: Found| {
        let page = match found {
            Ok(explanations) => v0::json(&request, &json!({"explanations": explanations})),
            Err(text) => Err(ApiError::new(StatusCode::NOT_FOUND, text)),
        };
        answer.send(page.unwrap_or_else(Response::from));
    };
    master.explain(query, viewer, then, ctx);
    later.into()
}

fn query(request: &Request) -> Result<ExplainQuery, ApiError> {
    let named = |name: &str| parameter(request.uri().query()?, name);
    let wrong = |name: &str| ApiError::bad(format!("The parameter '{name}' is not a valid id"));
    let framework_id = named("framework_id").map(|id| id.parse());
    let task_id = named("task_id").map(|id| id.parse());
    Ok(ExplainQuery {
        name: named("name").map(|name| name.into_owned()),
        framework_id: framework_id.transpose().map_err(|_| wrong("framework_id"))?,
        task_id: task_id.transpose().map_err(|_| wrong("task_id"))?,
    })
}
