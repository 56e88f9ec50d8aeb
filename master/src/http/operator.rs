//! Calls of operators over HTTP.

use std::time::Duration;

use api::access::{Object, Permission};
use api::authentication::Realm;
use api::authority::Requester;
use bytes::Bytes;
use libproc::http::{Answer, Body, Request, Respond as _, Response, StatusCode, header};
use libproc::prelude::{Context, Later};
use mesos_api::body::Encoding;
use mesos_api::convert::FieldError;
use mesos_api::master::{Call, CallBody, ResponseBody, call, response};
use mesos_api::negotiate::response_encoding;
use mesos_api::verbosity::{LogFault, LogSwitch};
use mesos_api::{Flag, Metric, VersionInfo};
use tracing::level_filters::LevelFilter;
use types::{AgentId, DrainConfig, FrameworkId, MAX_TASK_DURATION, Role};

use super::api_error::{ApiError, header_text, only_post};
use super::files::beside;
use super::gate::check_page;
use super::holdings::{HoldingsChange, take_resources_beside};
use super::machines::{machines_of, schedule_of};
use super::page::Page;
use super::reads::Read;
use super::v0::metrics::{PATIENCE, Wanted};
use crate::audit::{Action, Change, Done};
use crate::operators::snapshot::ClientSnapshot;
use crate::process::MasterProcess;
use crate::registry::Maintenance;
use crate::roles::quota::Weights;
use crate::schedulers::failover::Farewell;

/// Name of the API in error messages.
const API: &str = "master::Call";

/// `POST /api/v1`
pub(crate) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Answer {
    let admitted = master.admit_client(&request, Realm::MasterReadWrite);
    let response = admitted.and_then(|_| master.operator_call(&request, ctx));
    master.debug_check_invariants();
    response.unwrap_or_else(|error| Response::from(error).into())
}

impl MasterProcess {
    fn operator_call(
        &mut self,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        only_post(request)?;
        let content_type = header_text(request, header::CONTENT_TYPE);
        let mut call = Call::from_bytes(content_type, request.body())?;
        take_resources_beside(&mut call, request.body());
        let encoding = response_encoding(header_text(request, header::ACCEPT))?;
        let body = call.into_body().map_err(|fault| {
            let (field, text) = (fault.field, fault.text);
            ApiError::unfit(API, &FieldError { field, text })
        })?;
        if body == CallBody::Subscribe {
            let viewer = self.client(request);
            return self.open_watch(encoding, viewer, ctx).map(Answer::from);
        }
        if let Some(read) = Read::of(&body) {
            let snapshot = self.snapshot_for(self.client(request));
            let page = read.answer(&self.page_writer, request, encoding, snapshot);
            return page.map(Answer::from);
        }
        match &body {
            CallBody::ListFiles(call::ListFiles { path }) => {
                let shown = self.shown(path, request)?;
                return Ok(beside(ctx, move || {
                    let file_infos = shown.list()?;
                    let list = response::ListFiles { file_infos };
                    Ok(encode(encoding, ResponseBody::ListFiles(list)))
                }));
            }
            CallBody::ReadFile(call::ReadFile { path, offset, length }) => {
                let (shown, offset, length) = (self.shown(path, request)?, *offset, *length);
                return Ok(beside(ctx, move || {
                    let part = shown.read(offset, length)?;
                    let read = response::ReadFile { size: part.size, data: part.data.into() };
                    Ok(encode(encoding, ResponseBody::ReadFile(read)))
                }));
            }
            _ => {}
        }
        if let CallBody::GetMetrics(call) = body {
            let page = self.get_metrics(call, request, encoding, ctx);
            return page.map(Answer::from);
        }
        let client = self.client(request);
        check_read(&body, &client)?;
        if body == CallBody::GetRoles {
            let (answer, later) = Later::new();
            let read = |snapshot: ClientSnapshot| snapshot.visible().get_roles();
            let then = move |roles| answer.send(encode(encoding, ResponseBody::GetRoles(roles)));
            self.read(client, read, then, ctx);
            return Ok(later.into());
        }
        match self.read_outline(&body, &client) {
            Some(answer) => Ok(encode(encoding, answer).into()),
            None => self.act(body, request, ctx),
        }
    }

    /// Answers a call that only reads, and reads no tasks. `None`: the call does more.
    fn read_outline(&self, body: &CallBody, viewer: &Requester) -> Option<ResponseBody> {
        let snapshot = || self.snapshot_for(viewer.clone()).outline();
        Some(match body {
            CallBody::GetHealth => ResponseBody::GetHealth(response::GetHealth { healthy: true }),
            CallBody::GetFlags => ResponseBody::GetFlags(self.get_flags()),
            CallBody::GetVersion => ResponseBody::GetVersion(response::GetVersion {
                version_info: VersionInfo {
                    version: mesos_api::VERSION.to_owned(),
                    ..VersionInfo::default()
                },
            }),
            CallBody::GetLoggingLevel => {
                let level = logging_level();
                ResponseBody::GetLoggingLevel(response::GetLoggingLevel { level })
            }
            CallBody::GetWeights => ResponseBody::GetWeights(snapshot().get_weights()),
            CallBody::GetMaster => ResponseBody::GetMaster(snapshot().get_master()),
            CallBody::GetOperations => ResponseBody::GetOperations(self.get_operations(viewer)),
            CallBody::GetQuota => {
                let status = snapshot().quota_status();
                ResponseBody::GetQuota(response::GetQuota { status })
            }
            CallBody::GetMaintenanceStatus => {
                let status = snapshot().cluster_status();
                ResponseBody::GetMaintenanceStatus(response::GetMaintenanceStatus { status })
            }
            CallBody::GetMaintenanceSchedule => {
                let schedule = snapshot().schedule();
                ResponseBody::GetMaintenanceSchedule(response::GetMaintenanceSchedule { schedule })
            }
            _ => return None,
        })
    }

    fn act(
        &mut self,
        body: CallBody,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        match body {
            CallBody::DeactivateAgent(call) => {
                let id = agent_id(call.agent_id, "deactivate_agent")?;
                let change = self.change(request, Action::DeactivateAgent(id.clone()))?;
                let by = change.by_operator();
                return Ok(later(change, |done| {
                    self.deactivate_agent(id, by, done, ctx);
                }));
            }
            CallBody::ReactivateAgent(call) => {
                let id = agent_id(call.agent_id, "reactivate_agent")?;
                let change = self.change(request, Action::ActivateAgent(id.clone()))?;
                return Ok(later(change, |done| self.reactivate_agent(id, done, ctx)));
            }
            CallBody::MarkAgentGone(call) => {
                let id = agent_id(call.agent_id, "mark_agent_gone")?;
                let change = self.change(request, Action::MarkAgentGone(id.clone()))?;
                return Ok(later(change, |done| self.mark_agent_gone(id, done, ctx)));
            }
            CallBody::DrainAgent(call) => {
                let id = agent_id(call.agent_id, "drain_agent")?;
                let grace = |time| duration(time, "drain_agent.max_grace_period");
                let deadline = |time| duration(time, "drain_agent.deadline");
                let config = DrainConfig {
                    max_grace_period: call.max_grace_period.map(grace).transpose()?,
                    mark_gone: call.mark_gone,
                    deadline: call.deadline.map(deadline).transpose()?,
                    cancel_at_deadline: call.cancel_at_deadline.unwrap_or_default(),
                };
                let change = self.change(request, Action::DrainAgent(id.clone()))?;
                let by = change.by_operator();
                return Ok(later(change, |done| {
                    self.drain_agent(id, config, by, done, ctx);
                }));
            }
            CallBody::Teardown(teardown) => {
                let id = FrameworkId::new(teardown.framework_id.value).ok();
                self.teardown_named(id, request, ctx)?;
            }
            CallBody::UpdateWeights(update) => {
                let weights = weights_of(update)?;
                let change = self.change(request, Action::SetWeights(weights.clone()))?;
                return Ok(later(change, |done| {
                    self.update_weights(weights, done, ctx);
                }));
            }
            CallBody::UpdateQuota(call) => return self.update_quota(call, request, ctx),
            CallBody::SetQuota(call) => return self.set_quota(call.quota_request, request, ctx),
            CallBody::RemoveQuota(call) => return self.drop_quota(&call.role, request, ctx),
            CallBody::UpdateMaintenanceSchedule(call) => {
                let field = "update_maintenance_schedule.schedule.";
                let schedule = schedule_of(call.schedule, API, field)?;
                let change = self.change(request, Action::Maintain(schedule.clone()))?;
                return Ok(later(change, |done| self.maintain(schedule, done, ctx)));
            }
            CallBody::StartMaintenance(call) => {
                let ids = machines_of(call.machines, API, "start_maintenance.machines")?;
                let down = Maintenance::TakeDown(ids);
                let change = self.change(request, Action::Maintain(down.clone()))?;
                return Ok(later(change, |done| self.maintain(down, done, ctx)));
            }
            CallBody::StopMaintenance(call) => {
                let ids = machines_of(call.machines, API, "stop_maintenance.machines")?;
                let up = Maintenance::BringUp(ids);
                let change = self.change(request, Action::Maintain(up.clone()))?;
                return Ok(later(change, |done| self.maintain(up, done, ctx)));
            }
            CallBody::SetLoggingLevel(call) => self.set_logging_level(call, request, ctx)?,
            CallBody::ReserveResources(call) => return self.reserve(call, request, ctx),
            CallBody::UnreserveResources(call) => {
                let change = HoldingsChange::Unreserve(call.resources);
                return self.change_holdings(call.agent_id, change, request, ctx);
            }
            CallBody::CreateVolumes(call) => {
                let change = HoldingsChange::Create(call.volumes);
                return self.change_holdings(call.agent_id, change, request, ctx);
            }
            CallBody::DestroyVolumes(call) => {
                let change = HoldingsChange::Destroy(call.volumes);
                return self.change_holdings(call.agent_id, change, request, ctx);
            }
            CallBody::GrowVolume(call) => {
                let change = HoldingsChange::Grow(Box::new((call.volume, call.addition)));
                return self.change_holdings(call.agent_id, change, request, ctx);
            }
            CallBody::ShrinkVolume(call) => {
                let change = HoldingsChange::Shrink(Box::new(call.volume), call.subtract);
                return self.change_holdings(call.agent_id, change, request, ctx);
            }
            other => {
                let text = format!("{} is not implemented by this master yet", other.kind());
                return Err(ApiError::new(StatusCode::NOT_IMPLEMENTED, text));
            }
        }
        Ok(done().into())
    }

    /// Changes the log level for some time.
    pub(super) fn set_logging_level(
        &self,
        call: call::SetLoggingLevel,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<(), ApiError> {
        let change = self.change(request, Action::SetLogLevel(call.level))?;
        let log = self.options.log.as_ref();
        let turned = LogSwitch::turn_up(log, call.level, call.duration).map_err(|fault| {
            let text = fault.to_string();
            match fault {
                LogFault::Lasting(_) => {
                    let field = "set_logging_level.duration".to_owned();
                    ApiError::unfit(API, &FieldError { field, text })
                }
                LogFault::Fixed => {
                    let text = "The log level of this master cannot be changed";
                    ApiError::new(StatusCode::NOT_IMPLEMENTED, text)
                }
                LogFault::Failed(_) => ApiError::new(StatusCode::INTERNAL_SERVER_ERROR, text),
            }
        })?;
        tracing::info!(level = call.level, lasting = ?turned.lasting(), "logging level set");
        change.done();
        ctx.after(turned.lasting(), |_, _| {
            if let Err(error) = turned.end() {
                tracing::error!(error, "logging level could not be reverted");
            }
        });
        Ok(())
    }

    /// Removes the framework with an id.
    pub(super) fn teardown_named(
        &mut self,
        id: Option<FrameworkId>,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<(), ApiError> {
        let client = self.client(request);
        let id = id.filter(|id| self.cluster.framework(id).is_some() && self.shows(&client, id));
        let id = id.ok_or_else(|| ApiError::bad("No framework found with specified ID"))?;
        let change = self.change(request, Action::EndFramework(id.clone()))?;
        self.remove_framework(&id, Farewell::Told(Box::new(change)), ctx);
        Ok(())
    }

    fn get_flags(&self) -> response::GetFlags {
        let flags = self.flags().into_iter();
        let flags = flags.map(|(name, value)| Flag { name: name.to_owned(), value: Some(value) });
        response::GetFlags { flags: flags.collect() }
    }

    fn get_metrics(
        &self,
        call: call::GetMetrics,
        request: &Request,
        encoding: Encoding,
        ctx: &Context<Self>,
    ) -> Result<Response, ApiError> {
        let patience = call.timeout.map(Duration::try_from).transpose();
        let patience = patience.map_err(|unfit| {
            let text = unfit.text;
            ApiError::bad(format!("Failed to validate {API}: 'get_metrics.timeout': {text}"))
        })?;
        check_page(&self.client(request), "/metrics/snapshot")?;
        let wanted = Wanted { prefix: String::new(), patience: patience.unwrap_or(PATIENCE) };
        let metering = self.metering(ctx.node(), wanted);
        let write = |mut page: Page| async move {
            let values = metering.values(&mut page).await.into_iter();
            let metrics = values.map(|(name, value)| Metric { name, value: Some(value) });
            let metrics = metrics.collect();
            let body = ResponseBody::GetMetrics(response::GetMetrics { metrics });
            page.raw(&encoded(encoding, body));
            page
        };
        self.page_writer.answer(request, encoding.media_type(), write)
    }
}

/// Checks that a client may send a call that reads settings of the whole cluster.
fn check_read(body: &CallBody, client: &Requester) -> Result<(), ApiError> {
    let permission = match body {
        CallBody::GetFlags => Permission::ViewFlags,
        CallBody::GetMaintenanceStatus => Permission::GetMaintenanceStatus,
        CallBody::GetMaintenanceSchedule => Permission::GetMaintenance,
        _ => return Ok(()),
    };
    Ok(client.may(permission, &Object::default())?)
}

/// Returns the empty response for a call that was applied.
fn done() -> Response {
    Response::new(Body::Full(Bytes::new()))
}

/// Converts weights from the v1 API.
pub(super) fn weights_of(update: call::UpdateWeights) -> Result<Weights, ApiError> {
    let infos = update.weight_infos.into_iter().enumerate();
    let read = infos.map(|(i, info)| {
        let wrong = |field: &str, text: String| {
            let field = format!("update_weights.weight_infos[{i}].{field}");
            ApiError::unfit(API, &FieldError { field, text })
        };
        let role = Role::new(info.role.unwrap_or_default());
        let role = role.map_err(|error| wrong("role", error.to_string()))?;
        let weight = allocator::Weight::from_f64(info.weight);
        let weight = weight.map_err(|error| wrong("weight", error.to_string()))?;
        Ok((role, weight))
    });
    read.collect()
}

/// Returns a response that is sent when the change is stored or rejected.
pub(super) fn later(change: Change, act: impl FnOnce(Done)) -> Answer {
    later_with(StatusCode::OK, change, act)
}

/// [`later`] with another status for success.
pub(super) fn later_with(status: StatusCode, change: Change, act: impl FnOnce(Done)) -> Answer {
    let (answer, later) = Later::new();
    act(change.logged(move |outcome| {
        let refused = |error| Response::from(ApiError::from(error));
        answer.send(outcome.map_or_else(refused, |()| {
            let mut response = done();
            *response.status_mut() = status;
            response
        }));
    }));
    later.into()
}

fn agent_id(id: mesos_api::AgentId, call: &str) -> Result<AgentId, ApiError> {
    AgentId::new(id.value).map_err(|error| {
        let field = format!("{call}.agent_id.value");
        let text = error.to_string();
        ApiError::unfit(API, &FieldError { field, text })
    })
}

/// Converts a duration from protobuf. It must not be negative.
fn duration(time: mesos_api::Duration, field: &str) -> Result<Duration, ApiError> {
    let seconds = u64::try_from(time.seconds);
    let nanos = u32::try_from(time.nanos).ok().filter(|n| *n < 1_000_000_000);
    let time = seconds.ok().zip(nanos);
    let time = time.map(|(seconds, nanos)| Duration::new(seconds, nanos));
    time.filter(|time| *time <= MAX_TASK_DURATION).ok_or_else(|| {
        let field = field.to_owned();
        let text = "is negative or too long".to_owned();
        ApiError::unfit(API, &FieldError { field, text })
    })
}

/// Returns the log level as the number that Apache Mesos uses: 0 is normal, higher numbers log
/// more.
pub(super) fn logging_level() -> u32 {
    match LevelFilter::current() {
        LevelFilter::TRACE => 2,
        LevelFilter::DEBUG => 1,
        _ => 0,
    }
}

fn encode(encoding: Encoding, body: ResponseBody) -> Response {
    Response::with(StatusCode::OK, encoding.media_type(), encoded(encoding, body))
}

fn encoded(encoding: Encoding, body: ResponseBody) -> Bytes {
    encoding.encode(&mesos_api::master::Response::from(body))
}
