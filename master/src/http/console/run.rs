//! `GET /console/run`: the hosts or the actors of a run.

use api::authentication::Realm;
use api::runs::{RunQuery, RunRefusal, RunRequest};
use libproc::http::{Answer, Request, Respond as _, Response, StatusCode};
use libproc::prelude::{Context, Later};
use mesos_api::target::parameter;
use types::FrameworkId;

use crate::http::api_error::ApiError;
use crate::process::MasterProcess;

/// Maximum number of actors in an answer.
const ACTORS_MAX: u32 = 200;

pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    let admitted = master.admit_client(&request, Realm::MasterReadOnly);
    let (id, query) = match admitted.and_then(|_| query(&request)) {
        Ok(query) => query,
        Err(error) => return Response::from(error).into(),
    };
    let ((answer, later), client) = (Later::new(), master.client(&request));
    let respond = move |json: Result<String, RunRefusal>| {
        answer.send(match json {
            Ok(json) => Response::with(StatusCode::OK, "application/json", json),
            Err(why @ RunRefusal::NotFound) => {
                ApiError::new(StatusCode::NOT_FOUND, why.to_string()).into()
            }
            Err(why) => ApiError::new(StatusCode::BAD_GATEWAY, why.to_string()).into(),
        });
    };
    master.ask_run(&client, (&id, RunRequest::Read(query)), Box::new(respond), ctx);
    later.into()
}

fn query(request: &Request) -> Result<(FrameworkId, RunQuery), ApiError> {
    let named = |name: &str| parameter(request.uri().query()?, name);
    let wrong = |name: &str| ApiError::bad(format!("The parameter '{name}' is missing or invalid"));
    let id = named("framework").and_then(|id| id.parse().ok()).ok_or_else(|| wrong("framework"))?;
    let from =
        named("from").map(|from| from.parse::<u64>()).transpose().map_err(|_| wrong("from"))?;
    Ok((id, from.map_or(RunQuery::Program, |from| RunQuery::Actors { from, most: ACTORS_MAX })))
}
