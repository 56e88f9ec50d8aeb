//! The process that answers messages and HTTP requests for a framework.

use std::future::Future;
use std::sync::Arc;

use api::audit::{Action, IDENTITY};
use api::authority::{CLIENT, Grants, Requester, Right};
use api::work::FORWARDED_PAGES;
use libproc::http::{Method, Request, Response, handle_message_from};
use libproc::prelude::*;
use libproc::security::Caller;

use super::{Asked, FrameworkHandle, Gone, Served};
use crate::calls::Calls;
use crate::start::Remote;

/// Environment variable that allows clients to run things as other users: see [`Grants`].
pub const GRANTS: &str = "TEPUI_ALLOW_USERS";

/// Answers messages and HTTP requests for a framework. Messages that need several turns of the
/// framework have a `Handler` of their own, which uses [`later`](ApiServer::later).
pub struct ApiServer<F: Served> {
    framework: Remote<F>,
    /// Which clients may run things as which users.
    grants: Arc<Grants>,
}

/// Answers a message in a turn of the framework.
pub trait Answers<M: Wire>: Served {
    /// Returns whether the known agents are too few or too small for a message. They are then
    /// [updated](FrameworkHandle::update_agents_for) before the answer. `None`: the answer does not depend on agents.
    const LACKS_AGENTS: Option<fn(&Self, &M) -> bool> = None;

    /// Returns the answer. It is sent when everything that was stored before is safe.
    fn answer(&mut self, message: M, calls: &mut Calls) -> M::Result;
}

impl<F: Served> ApiServer<F> {
    /// Creates the process for a framework.
    pub fn new(framework: Remote<F>) -> ApiServer<F> {
        let said = std::env::var(GRANTS).unwrap_or_default();
        let grants = said.parse::<Grants>().unwrap_or_else(|error| {
            tracing::error!(%error, "{GRANTS} is invalid: clients can only run things as their own user");
            Grants::default()
        });
        ApiServer { framework, grants: Arc::new(grants) }
    }

    /// Answers with the result of a future.
    pub fn later<T, W>(
        &self,
        ctx: &mut Context<Self>,
        work: impl FnOnce(FrameworkHandle<F>) -> W,
    ) -> Later<T>
    where
        T: Send + 'static,
        W: Future<Output = T> + 'static,
    {
        self.later_as(F::ID, ctx, work)
    }

    /// [`later`](ApiServer::later) for a message with this name.
    fn later_as<T, W>(
        &self,
        message: &str,
        ctx: &mut Context<Self>,
        work: impl FnOnce(FrameworkHandle<F>) -> W,
    ) -> Later<T>
    where
        T: Send + 'static,
        W: Future<Output = T> + 'static,
    {
        let requester = Requester::of_message(ctx, &self.grants);
        let request = Action::change(snake_case(message), F::ID);
        let reads = F::RIGHTS.iter().any(|(name, right)| *name == message && *right == Right::Read);
        self.later_for((requester, request), reads, ctx, work)
    }

    fn later_for<T, W>(
        &self,
        (requester, request): (Requester, Action),
        reads: bool,
        ctx: &mut Context<Self>,
        work: impl FnOnce(FrameworkHandle<F>) -> W,
    ) -> Later<T>
    where
        T: Send + 'static,
        W: Future<Output = T> + 'static,
    {
        let handle = FrameworkHandle {
            node: ctx.node().clone(),
            framework: self.framework.clone(),
            server: ctx.local(),
            requester,
            request,
            reads,
        };
        let (answer, later) = Later::new();
        ctx.defer(work(handle), |_, result, _| answer.send(result));
        later
    }

    /// `POST /ID/messages/NAME`: a message of a client that is not a node.
    fn message(&mut self, request: Request, ctx: &mut Context<Self>) -> Later<Response> {
        let requester = Requester::of_request(request.extensions(), &self.grants);
        let framework = self.framework.clone();
        let client = async move {
            let client = represented(requester, &framework, &request).await;
            (client, request)
        };
        let (answer, later) = Later::new();
        ctx.defer(client, |server, (client, request), ctx| {
            let name = request.uri().path().rsplit('/').next().unwrap_or_default();
            let response = handle_message_from(client, server, (name, request.body()), ctx);
            ctx.defer(response, |_, response, _| {
                if let Some(response) = response {
                    answer.send(response);
                }
            });
        });
        later
    }

    fn page(&mut self, mut request: Request, ctx: &mut Context<Self>) -> Later<Response> {
        let target = request.uri().path_and_query().map_or("", |target| target.as_str());
        let page = target.strip_prefix(FORWARDED_PAGES).filter(|page| page.starts_with('/'));
        if let Some(uri) = page.and_then(|page| page.parse().ok()) {
            *request.uri_mut() = uri;
        }
        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        let requester = Requester::of_request(request.extensions(), &self.grants);
        let method = request.method().as_str().to_lowercase();
        let action = Action::change(method, request.uri().path());
        self.later_for((requester, action), reads, ctx, |mut handle| async move {
            handle.requester = represented(handle.requester, &handle.framework, &request).await;
            let asked = Asked::from(request);
            let page = async {
                if asked.method != Method::GET {
                    check_sender(&handle, asked.body.len()).await?;
                    handle.check_room(asked.body.len()).await?;
                }
                F::page(handle, asked).await
            };
            page.await.unwrap_or_else(|refusal| refusal.response(&F::refused(&refusal)))
        })
    }
}

/// Refuses a large body of a client that may run nothing, before the body is parsed. A small one is parsed first, so
/// that the refusal and the audit log can name what it asks for.
async fn check_sender<F: Served>(
    handle: &FrameworkHandle<F>,
    bytes: usize,
) -> Result<(), super::Refusal> {
    const SMALL_MAX: usize = 64 << 10;
    if !F::CHECKS_USERS || bytes <= SMALL_MAX {
        return Ok(());
    }
    let check = |_: &mut F, calls: &mut Calls| {
        let rights = calls.client_rights();
        let may_run =
            rights.operator || rights.grants.iter().any(|it| it.level >= api::access::Level::Run);
        if may_run { calls.check_access() } else { calls.claim(&mut None) }
    };
    Ok(handle.ask(check).await??)
}

/// Returns the requester of a request that the master may have forwarded for a client.
async fn represented<F: Served>(
    requester: Requester,
    framework: &Remote<F>,
    request: &Request,
) -> Requester {
    let headers = request.headers();
    if requester.is_free() && !headers.contains_key(CLIENT) && !headers.contains_key(IDENTITY) {
        return requester;
    }
    let master = framework.ask(|_, calls: &mut Calls| calls.master_user());
    let caller = request.extensions().get::<Caller>();
    requester.trusting(caller, master.await.flatten()).behind_proxy(headers)
}

/// Converts the name of a message, such as `RunNow`, to that of an action, such as `run_now`.
fn snake_case(name: &str) -> String {
    let mut words = String::new();
    for c in name.chars() {
        if c.is_ascii_uppercase() && !words.is_empty() {
            words.push('_');
        }
        words.push(c.to_ascii_lowercase());
    }
    words
}

impl<F: Served> Actor for ApiServer<F> {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Context<Self>) {
        let local = ctx.local();
        let collected = ctx.metrics().collect_from(&local, |server, ctx, request| {
            let framework = server.framework.clone();
            let answering = async move {
                let asked = framework.ask(|framework, calls| framework.metrics(calls));
                if let Some(families) = asked.await {
                    request.answer(families);
                }
            };
            ctx.defer(answering, |_, (), _| {});
        });
        collected.expect("the process has metrics");
    }
}

impl<F: Served> Process for ApiServer<F> {
    type Protocol = F::Protocol;

    fn routes(routes: &mut Routes<Self>) {
        routes.any("", Self::page).help(F::PAGES);
        routes.post("messages", Self::message);
    }
}

impl<F: Answers<M>, M: Wire<Result: From<Gone>>> Handler<M> for ApiServer<F> {
    type Result = Later<M::Result>;

    fn handle(&mut self, mut message: M, ctx: &mut Context<Self>) -> Self::Result {
        let reads = F::RIGHTS.contains(&(M::NAME, Right::Read));
        self.later_as(M::NAME, ctx, move |handle| async move {
            if F::NEEDS_ROLE_RULES.contains(&M::NAME) {
                Box::pin(handle.update_role_rules()).await;
            }
            if let Some(lacks_agents) = F::LACKS_AGENTS {
                message = match Box::pin(handle.update_agents_for(message, lacks_agents)).await {
                    Ok(message) => message,
                    Err(gone) => return gone.into(),
                };
            }
            if !reads {
                let mut bytes = Vec::new();
                message.to_wire(&mut bytes);
                if let Err(full) = handle.check_room(bytes.len()).await {
                    return full.into();
                }
            }
            let answer =
                move |framework: &mut F, calls: &mut Calls| framework.answer(message, calls);
            handle.ask(answer).await.unwrap_or_else(M::Result::from)
        })
    }
}
