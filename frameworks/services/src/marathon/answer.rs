//! Responses in JSON, and errors with the status codes of Marathon.

use libproc::http::{Respond as _, Response, StatusCode, header};
use sdk::server::{CodedError, Refusal};
use serde_json::{Value, json};

use crate::app::{Flaw, Flaws};
use crate::deployment::{Action, DeploymentId};
use crate::scheduler::{Deployed, Refused};
use crate::view::step_json;

impl From<Flaws> for Refusal {
    fn from(flaws: Flaws) -> Refusal {
        let detail = |flaw: &Flaw| json!({"path": flaw.path, "errors": [flaw.error]});
        let details = flaws.0.iter().map(detail).collect();
        let message = format!("Object is not valid: {flaws}");
        Refusal::new(StatusCode::UNPROCESSABLE_ENTITY, message).with("details", details)
    }
}

impl From<Refused> for Refusal {
    fn from(refused: Refused) -> Refusal {
        let status = match refused.code() {
            CodedError::NOT_FOUND => StatusCode::NOT_FOUND,
            CodedError::CONFLICT => StatusCode::CONFLICT,
            CodedError::FORBIDDEN => StatusCode::FORBIDDEN,
            _ => StatusCode::UNPROCESSABLE_ENTITY,
        };
        let refusal = Refusal::new(status, refused.to_string());
        match refused {
            Refused::Flaws(flaws) => flaws.into(),
            Refused::Locked { deployments, .. } => {
                let id = |id: &DeploymentId| json!({"id": id.to_string()});
                refusal.with("deployments", deployments.iter().map(id).collect())
            }
            _ => refusal,
        }
    }
}

/// Returns the steps that a change would take.
pub(super) fn rehearsed(steps: &[Vec<Action>]) -> Response {
    let steps: Vec<Value> = steps.iter().map(|step| step_json(step)).collect();
    ok(&json!({"steps": steps}))
}

pub(super) fn not_found(what: impl std::fmt::Display) -> Refusal {
    Refusal::not_found(format!("{what} does not exist"))
}

pub(super) fn ok(body: &Value) -> Response {
    with(StatusCode::OK, body)
}

pub(super) fn with(status: StatusCode, body: &Value) -> Response {
    Response::with(status, "application/json", body.to_string())
}

/// Returns the version and the deployment of an accepted change.
pub(super) fn deployed(status: StatusCode, deployed: Deployed) -> Response {
    let (id, version) = (deployed.id.to_string(), deployed.version.to_string());
    let mut response = with(status, &json!({"version": version, "deploymentId": id}));
    if let Ok(id) = header::HeaderValue::from_str(&id) {
        response.headers_mut().insert("marathon-deployment-id", id);
    }
    response
}
