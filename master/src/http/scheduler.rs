//! Calls of schedulers over HTTP: validated, converted, and handled like messages of other
//! schedulers.

use api::authentication::{Principal, Realm};
use api::authority::Requester;
use api::master::SetRequests;
use libproc::http::{Request, Response, StatusCode, header};
use libproc::prelude::*;
use mesos_api::OperationStatus;
use mesos_api::convert::{FieldError, Registration, SchedulerCall};
use mesos_api::negotiate::response_encoding;
use mesos_api::scheduler::{Call, CallBody, CallType, Event, EventBody, call, event};
use rand::Rng as _;
use types::{FrameworkId, MAX_DATA_BYTES, MAX_REQUESTS, Role};

use super::accept::{split_launches, tell_of_operation};
use super::api_error::{ApiError, header_text, only_post};
use super::gate::not_yours;
use super::sink::Sink;
use super::stream::{CurrentInfo, SchedulerStream, Stream};
use crate::cluster::OfferTerms;
use crate::process::MasterProcess;

/// Header with the id of a scheduler's stream: in the response to SUBSCRIBE, and in all other
/// calls.
const STREAM_ID: &str = "mesos-stream-id";
/// Characters of an unknown stream id to echo in the error message.
const STREAM_ID_SHOWN: usize = 64;
/// Name of the API in error messages.
const API: &str = "scheduler::Call";

/// `POST /api/v1/scheduler`
pub(crate) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Response {
    let response = master.scheduler_call(&request, ctx);
    master.debug_check_invariants();
    response.unwrap_or_else(Response::from)
}

/// The scheduler that sent a call.
pub(super) struct Caller {
    pub(super) framework_id: FrameworkId,
    pub(super) upid: Upid,
    pub(super) stream: Stream,
}

impl MasterProcess {
    fn scheduler_call(
        &mut self,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Response, ApiError> {
        let principal = self.admit_client(request, Realm::MasterScheduler)?;
        only_post(request)?;
        let content_type = header_text(request, header::CONTENT_TYPE);
        let mut call = Call::from_bytes(content_type, request.body())?;
        same_framework(&call)?;
        if call.kind == Some(CallType::Subscribe) {
            claim(&mut call, principal)?;
            return self.open_stream(call, request, ctx);
        }
        let caller = self.caller(&call, request, principal)?;
        self.renew_token(&caller.framework_id, request);
        split_launches(&mut call);
        let call = SchedulerCall::try_from(call).map_err(|unfit| ApiError::unfit(API, &unfit))?;
        self.dispatch_call(call, &caller, ctx)
    }

    /// Returns the scheduler that sent a call, after checking the stream id.
    fn caller(
        &self,
        call: &Call,
        request: &Request,
        principal: Option<Principal>,
    ) -> Result<Caller, ApiError> {
        let named = call.framework_id.as_ref().map(|id| id.value.as_str());
        let id = named.and_then(|id| FrameworkId::new(id).ok());
        let framework = id.as_ref().and_then(|id| self.cluster.framework(id));
        let framework = framework.ok_or_else(|| ApiError::bad("Framework cannot be found"))?;
        let named = framework.info.principal.as_deref().unwrap_or_default();
        if let Some(other) = principal.filter(|shown| shown.0 != named) {
            return Err(ApiError::bad(not_yours(&other, named)));
        }
        let forbidden = |text: &str| ApiError::new(StatusCode::FORBIDDEN, text);
        let Some(pid) = framework.pid.as_ref().filter(|_| framework.is_active()) else {
            return Err(forbidden("Framework is not subscribed"));
        };
        let stream = self.streams.get(pid.upid());
        let Some((stream_id, stream)) = framework.stream_id.as_ref().zip(stream) else {
            return Err(forbidden("Framework is not connected via HTTP"));
        };
        let Some(named) = header_text(request, STREAM_ID) else {
            let text = "All non-subscribe calls should include the 'Mesos-Stream-Id' header";
            return Err(ApiError::bad(text));
        };
        if named != *stream_id {
            let named: String = named.chars().take(STREAM_ID_SHOWN).collect();
            return Err(ApiError::bad(format!(
                "The stream ID '{named}' included in this request didn't match the stream ID \
                 currently associated with framework ID {}",
                framework.id
            )));
        }
        Ok(Caller {
            framework_id: framework.id.clone(),
            upid: pid.upid().clone(),
            stream: stream.clone(),
        })
    }

    /// Extends the access of a framework whose client has a later token than at the subscription.
    fn renew_token(&mut self, id: &FrameworkId, request: &Request) {
        let framework = self.cluster.framework(id);
        let framework = framework.filter(|framework| framework.requester.has_token());
        let renewed = framework.and_then(|it| it.requester.renewed(&self.client(request)));
        if let Some(renewed) = renewed
            && let Some(framework) = self.cluster.framework_mut(id)
        {
            framework.requester = renewed;
        }
    }

    /// Dispatches a call.
    fn dispatch_call(
        &mut self,
        call: SchedulerCall,
        caller: &Caller,
        ctx: &mut Context<Self>,
    ) -> Result<Response, ApiError> {
        let status = self.carry_out_call(call, caller, ctx);
        status.map(|status| {
            let mut response = Response::new(http::Body::Full(bytes::Bytes::new()));
            *response.status_mut() = status;
            response
        })
    }

    fn carry_out_call(
        &mut self,
        call: SchedulerCall,
        caller: &Caller,
        ctx: &mut Context<Self>,
    ) -> Result<StatusCode, ApiError> {
        let scheduler = Some(&caller.upid);
        match call {
            SchedulerCall::Subscribe(_) => {
                return Err(ApiError::bad("A subscription is a stream of its own"));
            }
            SchedulerCall::UpdateFramework(registration) => {
                self.update_registration(registration, caller, ctx)?;
                return Ok(StatusCode::OK);
            }
            SchedulerCall::Teardown(message) => {
                self.teardown(message, scheduler, ctx);
                ctx.node().terminate(&caller.upid);
            }
            SchedulerCall::Accept(message) => self.accept_over_http(message, caller, ctx),
            SchedulerCall::Decline(message) => self.decline(message, scheduler, ctx),
            SchedulerCall::AnswerInverseOffers(message) => {
                self.answer_inverse_offers(message, scheduler, ctx)
            }
            SchedulerCall::Revive(message) => self.revive(message, scheduler, ctx),
            SchedulerCall::Suppress(message) => self.suppress(message, scheduler, ctx),
            SchedulerCall::Kill(message) => self.kill_task(message, scheduler, ctx),
            SchedulerCall::Shutdown(message) => self.shutdown_executor(message, scheduler, ctx),
            SchedulerCall::Acknowledge(message) => self.acknowledge(message, scheduler, ctx),
            SchedulerCall::Reconcile(message) => self.reconcile(message, scheduler, ctx),
            SchedulerCall::Message(message) => {
                let length = message.data.len();
                if length > MAX_DATA_BYTES {
                    let text = format!("{length} bytes, more than {MAX_DATA_BYTES}");
                    let unfit = unfit("message.data", text);
                    return Err(ApiError::unfit(API, &unfit));
                }
                self.forward_to_executor(message, scheduler, ctx);
            }
            SchedulerCall::SetRequests(message) => self.request_over_http(message, caller, ctx)?,
            SchedulerCall::Other(_, body) => self.hear_other(body, caller, ctx),
        }
        Ok(StatusCode::ACCEPTED)
    }

    /// REQUEST with a number of tasks. An empty list only has an effect after such a call.
    fn request_over_http(
        &mut self,
        message: SetRequests,
        caller: &Caller,
        ctx: &mut Context<Self>,
    ) -> Result<(), ApiError> {
        let framework = self.cluster.framework(&caller.framework_id);
        let is_new = framework.is_some_and(|framework| framework.requests.is_none());
        if message.requests.is_empty() && is_new {
            self.metrics.frameworks.of(&caller.framework_id).called("Request");
            self.metrics.received("Request");
            return Ok(());
        }
        let too_many = message.requests.len() > MAX_REQUESTS;
        let roles = framework.map(|framework| framework.info.roles.clone()).unwrap_or_default();
        let strange = message.requests.iter();
        let mut strange = strange.filter(|it| it.role != Role::any() && !roles.contains(&it.role));
        let text = match strange.next() {
            _ if too_many => format!("a framework can have up to {MAX_REQUESTS} requests"),
            Some(request) => format!("the framework does not have the role {}", request.role),
            None => {
                self.set_requests(message, Some(&caller.upid), ctx);
                return Ok(());
            }
        };
        Err(ApiError::unfit(API, &unfit("request.requests", text)))
    }

    /// Handles calls without a counterpart among the messages of schedulers.
    fn hear_other(&mut self, body: CallBody, caller: &Caller, ctx: &Context<Self>) {
        let framework = &caller.framework_id;
        let counters = self.metrics.frameworks.of(framework);
        match body.kind() {
            CallType::Request => {
                counters.called("Request");
                self.metrics.received("Request");
            }
            CallType::ReconcileOperations => counters.called("ReconcileOperations"),
            CallType::AcknowledgeOperationStatus => counters.called("AcknowledgeOperationStatus"),
            _ => {}
        }
        if let CallBody::ReconcileOperations(reconcile) = body {
            if reconcile.operations.is_empty() {
                for status in self.operations.statuses_of(framework) {
                    tell_of_operation((&status).into(), caller, ctx);
                }
            }
            for asked in reconcile.operations {
                tell_of_operation(self.reconciled(asked, framework), caller, ctx);
            }
        } else {
            tracing::debug!(%framework, call = %body.kind(), "call without effect");
        }
    }

    /// Returns the status of an operation, also if its ids are invalid here.
    fn reconciled(
        &self,
        asked: call::ReconcileOperation,
        framework: &FrameworkId,
    ) -> OperationStatus {
        let agent_id = asked.agent_id.clone();
        let agent_id = agent_id.and_then(|id| types::AgentId::try_from(id).ok());
        let status = match types::OperationId::new(asked.operation_id.value.as_str()) {
            Ok(id) => (&self.operation_status((framework, &id), agent_id.as_ref())).into(),
            Err(_) => {
                let (state, text) = self.unknown_operation(agent_id.as_ref());
                OperationStatus {
                    state: state.into(),
                    message: Some(text.to_owned()),
                    ..OperationStatus::default()
                }
            }
        };
        OperationStatus {
            operation_id: Some(asked.operation_id),
            agent_id: status.agent_id.or(asked.agent_id),
            resource_provider_id: asked.resource_provider_id,
            ..status
        }
    }

    fn update_registration(
        &mut self,
        registration: Registration,
        caller: &Caller,
        ctx: &mut Context<Self>,
    ) -> Result<(), ApiError> {
        check_suppressed(&registration, "update_framework").map_err(ApiError::bad)?;
        let Registration { info, suppressed, offer_constraints } = registration;
        let terms = OfferTerms::from_v1(offer_constraints, &info).map_err(ApiError::bad)?;
        let id = &caller.framework_id;
        self.update_framework(id, info, suppressed, terms, ctx)
            .map_err(|refused| ApiError::bad(refused.to_string()))?;
        if let Some(framework) = self.cluster.framework(id) {
            caller.stream.shown.set(framework.info.clone());
        }
        Ok(())
    }

    /// SUBSCRIBE: opens an event stream. Its first event tells whether the framework is subscribed.
    fn open_stream(
        &mut self,
        call: Call,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Response, ApiError> {
        let encoding = response_encoding(header_text(request, header::ACCEPT))?;
        if request.headers().contains_key(STREAM_ID) {
            let text = "Subscribe calls should not include the 'Mesos-Stream-Id' header";
            return Err(ApiError::bad(text));
        }
        let random = libproc::env::rng().random();
        let stream_id = uuid::Builder::from_random_bytes(random).into_uuid();
        let stream_id = stream_id.to_string();
        let (events, body) = Sink::open(encoding);
        let mut response = Response::new(body);
        let headers = response.headers_mut();
        let media_type = header::HeaderValue::from_static(encoding.media_type());
        headers.insert(header::CONTENT_TYPE, media_type);
        let value = header::HeaderValue::try_from(&stream_id).expect("a UUID is a header");
        headers.insert(STREAM_ID, value);

        let registration = registration(call).and_then(|registration| {
            let constraints = registration.offer_constraints.clone();
            let terms = OfferTerms::from_v1(constraints, &registration.info)?;
            Ok((registration, terms))
        });
        match registration {
            Ok((registration, terms)) => {
                let registered = (registration, terms, self.client(request));
                self.connect_stream(registered, stream_id, events, ctx);
            }
            Err(message) => {
                tracing::info!(message, "subscription refused");
                // A new stream has room for one event. If the reader is gone, nobody has to be
                // told.
                let _ = events.send(&Event::from(EventBody::Error(event::Error { message })));
            }
        }
        Ok(response)
    }

    fn connect_stream(
        &mut self,
        (registration, terms, requester): (Registration, OfferTerms, Requester),
        stream_id: String,
        events: Sink,
        ctx: &mut Context<Self>,
    ) {
        let Registration { info, suppressed, .. } = registration;
        let shown = CurrentInfo::new(info.clone());
        let weak = events.downgrade();
        let process = SchedulerStream::new(ctx.upid().clone(), events, shown.clone());
        let scheduler = ctx.node().spawn_anonymous(process);
        let subscribe = api::master::Subscribe { info, suppressed, scheduler: scheduler.clone() };
        match self.subscribe(subscribe, terms, requester, ctx) {
            Ok(id) => {
                if let Some(framework) = self.cluster.framework_mut(&id) {
                    framework.stream_id = Some(stream_id);
                }
                let stream = Stream { events: weak, shown };
                self.streams.open(scheduler.upid().clone(), stream);
            }
            Err(refused) => {
                tracing::info!(%scheduler, reason = %refused, "subscription refused");
                ctx.tell(&scheduler, api::scheduler::Rejected::from(refused));
            }
        }
    }
}

/// Checks that a call contains only one framework id.
fn same_framework(call: &Call) -> Result<(), ApiError> {
    let (field, info) = match (&call.subscribe, &call.update_framework) {
        (Some(subscribe), _) if call.kind == Some(CallType::Subscribe) => {
            ("subscribe.framework_info.id", &subscribe.framework_info)
        }
        (_, Some(update)) if call.kind == Some(CallType::UpdateFramework) => {
            ("update_framework.framework_info.id", &update.framework_info)
        }
        _ => return Ok(()),
    };
    let named = |id: &Option<mesos_api::FrameworkId>| id.as_ref().map(|id| id.value.clone());
    if named(&call.framework_id).unwrap_or_default() == named(&info.id).unwrap_or_default() {
        return Ok(());
    }
    let text = format!("Failed to validate {API}: 'framework_id' differs from '{field}'");
    Err(ApiError::bad(text))
}

/// Checks that the framework belongs to the authenticated principal. A framework without a
/// principal gets this one.
fn claim(call: &mut Call, principal: Option<Principal>) -> Result<(), ApiError> {
    let (Some(shown), Some(subscribe)) = (principal, &mut call.subscribe) else {
        return Ok(());
    };
    let named = subscribe.framework_info.principal.get_or_insert_with(|| {
        tracing::warn!(principal = %shown, "framework without a principal gets that of its client");
        shown.0.clone()
    });
    if *named == shown.0 {
        return Ok(());
    }
    let text = not_yours(&shown, named);
    Err(ApiError::bad(format!("Failed to validate {API}: {text}")))
}

/// Converts the registration in SUBSCRIBE.
fn registration(call: Call) -> Result<Registration, String> {
    match SchedulerCall::try_from(call).map_err(|unfit| unfit.to_string())? {
        SchedulerCall::Subscribe(registration) => {
            check_suppressed(&registration, "subscribe")?;
            Ok(registration)
        }
        _ => Err("the call is not a subscription".to_owned()),
    }
}

/// Checks that all suppressed roles are roles of the framework.
fn check_suppressed(registration: &Registration, field: &str) -> Result<(), String> {
    let Registration { info, suppressed, .. } = registration;
    let strange = suppressed.iter().find(|role| !info.roles.contains(role));
    strange.map_or(Ok(()), |role| {
        Err(format!(
            "Suppressed role '{role}' is not contained in the list of roles \
             (in '{field}.suppressed_roles')"
        ))
    })
}

fn unfit(field: &str, text: String) -> FieldError {
    let field = field.to_owned();
    FieldError { field, text }
}
