//! Responses in JSON, and errors with the status codes of Marathon.

use libproc::http::{Respond as _, Response, StatusCode, header};
use sdk::server::Refusal;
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
        let message = refused.to_string();
        let status = match refused {
            Refused::Flaws(flaws) => return flaws.into(),
            Refused::NoSuchApp(_)
            | Refused::NoSuchGroup(_)
            | Refused::NoSuchVersion(..)
            | Refused::InvalidVersion(_)
            | Refused::NoEarlierVersion(_)
            | Refused::NoSuchDeployment(_)
            | Refused::NoSuchSlot { .. }
            | Refused::NotAbandoned(_) => StatusCode::NOT_FOUND,
            Refused::Exists(_)
            | Refused::GroupExists(_)
            | Refused::SlotInUse(..)
            | Refused::Undecided(_)
            | Refused::WhichCopy(..)
            | Refused::VolumeInUse(..)
            | Refused::NoRoom(..)
            | Refused::Excluded { .. }
            | Refused::HomeAway(..) => StatusCode::CONFLICT,
            Refused::NotAllowed(_) | Refused::LeftByOther(..) => StatusCode::FORBIDDEN,
            Refused::Locked { deployments, .. } => {
                let id = |id: &DeploymentId| json!({"id": id.to_string()});
                let ids = deployments.iter().map(id).collect();
                return Refusal::new(StatusCode::CONFLICT, message).with("deployments", ids);
            }
            Refused::Ambiguous(_)
            | Refused::Cycle(_)
            | Refused::NoDependency { .. }
            | Refused::Impossible { .. }
            | Refused::PortTaken { .. }
            | Refused::NotPublished(..)
            | Refused::OtherVolumes(_)
            | Refused::RenamedVolume { .. }
            | Refused::NoVolumes(_)
            | Refused::OnlyNamedVolumes(_)
            | Refused::Volume(_)
            | Refused::NoVolumeList
            | Refused::SeveralVolumes { .. }
            | Refused::LeftVolume { .. }
            | Refused::SeparateVolumes(..)
            | Refused::NowNamed(..)
            | Refused::EmptyVolume { .. }
            | Refused::ReusedName(..)
            | Refused::Unmountable(..)
            | Refused::Awaited(..)
            | Refused::AbandonsRenamed { .. }
            | Refused::HeldName { .. }
            | Refused::SharedName { .. }
            | Refused::LeavesImageUser(_)
            | Refused::MountsNoVolume(_)
            | Refused::LacksVolume { .. }
            | Refused::LargerVolume { .. }
            | Refused::HasVolumes(_)
            | Refused::Full => StatusCode::UNPROCESSABLE_ENTITY,
        };
        Refusal::new(status, message)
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
