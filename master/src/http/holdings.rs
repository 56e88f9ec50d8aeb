//! Operators reserve and release resources, and create and destroy volumes: calls of the v1 API, and the endpoints from
//! before it.

use api::access::Permission;
use api::authentication::Principal;
use api::authority::Requester;
use libproc::http::{Answer, Request, StatusCode};
use libproc::prelude::Context;
use mesos_api as v1;
use mesos_api::convert::{FieldError, grow_volume, resources_from, shrink_volume};
use mesos_api::master::{Call, call, response};
use serde::Deserialize;
use types::{AgentId, Operation};

use super::api_error::ApiError;
use super::operator::later_with;
use crate::audit::Action;
use crate::operators::change_error::ChangeError;
use crate::process::MasterProcess;
use crate::reservations::need::{Need, of_operation};

/// A change that an operator requests, with the resources in the format of the API.
pub(super) enum HoldingsChange {
    Reserve(Vec<v1::Resource>),
    Unreserve(Vec<v1::Resource>),
    Create(Vec<v1::Resource>),
    Destroy(Vec<v1::Resource>),
    /// The volume, and disk space that is added to it.
    Grow(Box<(v1::Resource, v1::Resource)>),
    /// The volume, and the amount in MiB that is removed from it.
    Shrink(Box<v1::Resource>, v1::Scalar),
}

impl HoldingsChange {
    fn operation(self) -> Result<Operation, ApiError> {
        let bad = |name: &str, error| ApiError::bad(format!("Invalid {name} operation: {error}"));
        let read = |resources, name: &str| {
            resources_from(resources).map_err(|error: FieldError| bad(name, error))
        };
        Ok(match self {
            Self::Reserve(resources) => {
                Operation::Reserve { resources: read(resources, "RESERVE")? }
            }
            Self::Unreserve(resources) => {
                Operation::Unreserve { resources: read(resources, "UNRESERVE")? }
            }
            Self::Create(volumes) => Operation::Create { volumes: read(volumes, "CREATE")? },
            Self::Destroy(volumes) => Operation::Destroy { volumes: read(volumes, "DESTROY")? },
            Self::Grow(both) => {
                let (volume, addition) = *both;
                grow_volume(volume, addition).map_err(|error| bad("GROW_VOLUME", error))?
            }
            Self::Shrink(volume, amount) => {
                shrink_volume(*volume, &amount).map_err(|error| bad("SHRINK_VOLUME", error))?
            }
        })
    }
}

impl MasterProcess {
    /// RESERVE_RESOURCES. With `source`, the resources get other reservations than they have.
    pub(super) fn reserve(
        &mut self,
        call: call::ReserveResources,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        let call::ReserveResources { agent_id, source, resources } = call;
        let operation = HoldingsChange::Reserve(resources).operation()?;
        let operations = match (&operation, source.is_empty()) {
            (Operation::Reserve { resources }, false) => {
                let wrong = |error: String| {
                    ApiError::bad(format!("Invalid RESERVE operation: 'source': {error}"))
                };
                let source = resources_from(source).map_err(|error| wrong(error.to_string()))?;
                Operation::replace_reservations(&source, resources)
                    .map_err(|error| wrong(error.to_string()))?
            }
            _ => vec![operation],
        };
        self.apply_for_operator(agent_id, operations, request, ctx)
    }

    /// Applies a change of reservations or volumes. The response is sent when the agent has confirmed it.
    pub(super) fn change_holdings(
        &mut self,
        agent_id: impl Into<Option<v1::AgentId>>,
        change: HoldingsChange,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        let agent_id = agent_id.into().ok_or(ChangeError::NoAgent)?;
        let operation = change.operation()?;
        let reserve = self.space_to_reserve(&agent_id, &operation);
        let operations = reserve.into_iter().chain([operation]).collect();
        self.apply_for_operator(agent_id, operations, request, ctx)
    }

    /// Returns the operation that reserves what a volume lacks to grow. `None`: the space is reserved already. Apache
    /// Mesos leaves this to the operator, who cannot reserve anything for the principal of the volume.
    fn space_to_reserve(&self, agent_id: &v1::AgentId, operation: &Operation) -> Option<Operation> {
        let Operation::Resize { .. } = operation else {
            return None;
        };
        let agent = self.cluster.agent(&AgentId::new(&*agent_id.value).ok()?)?;
        let space = operation.conversion().ok()??.consumed;
        let space = space.filter(|it| !it.is_persistent_volume());
        let resources = &space - &(&agent.info.resources - agent.used());
        let is_needed = !resources.is_empty();
        let is_possible = resources.iter().all(types::Resource::is_dynamically_reserved);
        (is_needed && is_possible).then_some(Operation::Reserve { resources })
    }

    fn apply_for_operator(
        &mut self,
        agent_id: v1::AgentId,
        operations: Vec<Operation>,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        let agent_id = AgentId::new(agent_id.value);
        let agent_id = agent_id.map_err(|_| ApiError::from(ChangeError::NoAgent))?;
        let action = Action::ChangeHoldings(agent_id.clone(), operations.clone());
        let change = self.change(request, action)?;
        let principal = request.extensions().get::<Principal>();
        let principal = principal.map(|principal| principal.0.as_str());
        Ok(later_with(StatusCode::ACCEPTED, change, |done| {
            self.convert_for_operator(&agent_id, operations, principal, done, ctx);
        }))
    }

    /// GET_OPERATIONS: those that agents have not confirmed yet.
    pub(super) fn get_operations(&self, viewer: &Requester) -> response::GetOperations {
        let sees = |need: &Need| viewer.sees(Permission::ViewRoles, &need.object());
        let operations = self.operations.pending().filter(|(_, pending)| {
            viewer.sees_all() || of_operation(&pending.operation).iter().all(sees)
        });
        let operations = operations.map(|(number, pending)| {
            let operation_id = pending.id.as_ref().map(Into::into);
            let agent_id = Some((&pending.agent_id).into());
            let status = v1::OperationStatus {
                operation_id: operation_id.clone(),
                state: v1::OperationState::Pending,
                agent_id: agent_id.clone(),
                ..v1::OperationStatus::default()
            };
            let info = v1::OfferOperation { id: operation_id, ..(&pending.operation).into() };
            let uuid = uuid::Uuid::from_u64_pair(0, number);
            v1::Operation {
                framework_id: pending.framework_id.as_ref().map(Into::into),
                agent_id,
                info,
                latest_status: status.clone(),
                statuses: vec![status],
                uuid: v1::Uuid { value: uuid.as_bytes().to_vec().into() },
            }
        });
        response::GetOperations { operations: operations.collect() }
    }
}

/// Adds the resources that PaaSTA sends beside the body of a call, and not in it. Apache Mesos accepts such calls
/// without any effect.
pub(super) fn take_resources_beside(call: &mut Call, json: &[u8]) {
    #[derive(Deserialize)]
    struct Beside {
        resources: Vec<v1::Resource>,
    }
    let reserve = call.reserve_resources.iter_mut();
    let unreserve = call.unreserve_resources.iter_mut();
    let named = reserve.map(|it| &mut it.resources);
    let named = named.chain(unreserve.map(|it| &mut it.resources));
    for resources in named.filter(|it| it.is_empty()) {
        if let Ok(beside) =
            serde_json::from_slice::<Beside>(mesos_api::without_byte_order_mark(json))
        {
            *resources = beside.resources;
        }
    }
}
