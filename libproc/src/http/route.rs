//! Routes: how a process handles HTTP requests.

use std::any::{Any, TypeId};
use std::cell::RefCell;
use std::collections::HashMap;
use std::marker::PhantomData;
use std::rc::Rc;

use serde::Serialize;
use tokio::sync::oneshot;

use super::{Method, Request, Respond, Responder, Response, StatusCode};
use crate::callback::typed;
use crate::context::Context;
use crate::pid::Upid;
use crate::process::Process;
use crate::reply::Later;
use crate::task::spawn_task;
use crate::trace::{self, TraceContext};

/// Result of a route: a [`Response`] now or [later](Later).
pub enum Answer {
    /// The response.
    Now(Response),
    /// A response provided later. If its [`Answer`](crate::Answer) is dropped, the client receives
    /// status 503.
    Later(Later<Response>),
}

impl From<Response> for Answer {
    fn from(response: Response) -> Answer {
        Answer::Now(response)
    }
}

impl From<Later<Response>> for Answer {
    fn from(later: Later<Response>) -> Answer {
        Answer::Later(later)
    }
}

/// Gets the actor and its context as `Any`, so that routing is compiled once and not for each type of process.
type Serve = Box<dyn Fn(&mut dyn Any, Request, &mut dyn Any) -> Answer>;

struct Route {
    /// `None`: any method.
    method: Option<Method>,
    path: &'static str,
    help: &'static str,
    serve: Serve,
}

/// A route as shown on the help pages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(crate) struct RouteLine {
    pub(crate) method: String,
    /// Relative to the process id, except on pages that say otherwise.
    pub(crate) path: String,
    /// Description. May be empty.
    pub(crate) help: &'static str,
}

/// Lists the routes of a process type.
pub(crate) type RouteList = fn() -> Vec<RouteLine>;

/// A newly added route, to which a description for `/help` can be added.
pub struct Described<'a>(&'a mut &'static str);

impl Described<'_> {
    /// Sets the description of the route, in one line.
    pub fn help(self, text: &'static str) {
        *self.0 = text;
    }
}

impl Route {
    fn methods(&self) -> &str {
        self.method.as_ref().map_or("ANY", Method::as_str)
    }
}

/// The routes of a process, declared in [`Process::routes`].
///
/// A route matches its path below `/<id>/` and everything below that path. The longest match
/// applies.
pub struct Routes<A: Process>(Vec<Route>, PhantomData<fn(&mut A)>);

impl<A: Process> Routes<A> {
    /// Adds a route for GET and HEAD requests to `/<id>/<path>`.
    pub fn get<R: Into<Answer> + 'static>(
        &mut self,
        path: &'static str,
        serve: fn(&mut A, Request, &mut Context<A>) -> R,
    ) -> Described<'_> {
        self.on(Some(Method::GET), path, serve)
    }

    /// Adds a route for POST requests to `/<id>/<path>`.
    pub fn post<R: Into<Answer> + 'static>(
        &mut self,
        path: &'static str,
        serve: fn(&mut A, Request, &mut Context<A>) -> R,
    ) -> Described<'_> {
        self.on(Some(Method::POST), path, serve)
    }

    /// Adds a route for all methods of `/<id>/<path>`. The function must reject methods it does not
    /// support.
    pub fn any<R: Into<Answer> + 'static>(
        &mut self,
        path: &'static str,
        serve: fn(&mut A, Request, &mut Context<A>) -> R,
    ) -> Described<'_> {
        self.on(None, path, serve)
    }

    fn on<R: Into<Answer> + 'static>(
        &mut self,
        method: Option<Method>,
        path: &'static str,
        serve: fn(&mut A, Request, &mut Context<A>) -> R,
    ) -> Described<'_> {
        let serve = Box::new(move |actor: &mut dyn Any, request, ctx: &mut dyn Any| {
            let (actor, ctx) =
                typed(actor, ctx).expect("the routes belong to this type of process");
            serve(actor, request, ctx).into()
        });
        let route = self.0.push_mut(Route { method, path, help: "", serve });
        Described(&mut route.help)
    }

    fn all() -> Vec<Route> {
        let mut routes = Routes(Vec::new(), PhantomData);
        A::routes(&mut routes);
        routes.0
    }

    pub(crate) fn list() -> Vec<RouteLine> {
        lines(&Self::all())
    }
}

/// Returns the routes of a process type. Creates them once per thread.
fn known(process: TypeId, create: fn() -> Vec<Route>) -> Rc<[Route]> {
    thread_local! {
        static KNOWN: RefCell<HashMap<TypeId, Rc<[Route]>>> = RefCell::default();
    }
    if let Some(known) = KNOWN.with_borrow(|known| known.get(&process).cloned()) {
        return known;
    }
    let routes: Rc<[Route]> = create().into();
    KNOWN.with_borrow_mut(|known| known.insert(process, routes.clone()));
    routes
}

fn lines(routes: &[Route]) -> Vec<RouteLine> {
    let line = |route: &Route| RouteLine {
        method: route.methods().to_owned(),
        path: route.path.to_owned(),
        help: route.help,
    };
    routes.iter().map(line).collect()
}

/// Returns the longest of `paths` that contains `path`.
fn longest(paths: &mut dyn Iterator<Item = &'static str>, path: &str) -> Option<&'static str> {
    let below = |route: &&str| {
        path.strip_prefix(*route)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/') || route.is_empty())
    };
    paths.filter(below).max_by_key(|route| route.len())
}

/// A request for a process.
pub(crate) struct Call {
    /// Path after the process id, without leading and trailing slashes.
    pub(crate) path: String,
    pub(crate) what: What,
    /// Trace of the client, if any.
    pub(crate) context: Option<TraceContext>,
}

pub(crate) enum What {
    Serve(Box<Request>, Responder),
    /// Returns the routes for the help page.
    List(oneshot::Sender<Vec<RouteLine>>),
}

impl Call {
    /// Handles the request in a turn of the process.
    pub(crate) fn serve<A: Process>(self, actor: &mut A, ctx: &mut Context<A>) {
        let upid = ctx.upid().clone();
        self.route(&known(TypeId::of::<A>(), Routes::<A>::all), &upid, actor, ctx);
    }

    fn route(self, routes: &[Route], upid: &Upid, actor: &mut dyn Any, ctx: &mut dyn Any) {
        let (request, responder) = match self.what {
            What::Serve(request, responder) => (request, responder),
            // The help page may have stopped waiting.
            What::List(list) => return drop(list.send(lines(routes))),
        };
        let _entered = trace::enter(self.context, upid, None, "(http)");
        let path = longest(&mut routes.iter().map(|route| route.path), &self.path);
        let mut here = routes.iter().filter(|route| Some(route.path) == path);
        let first = here.clone().next();
        let method = if request.method() == Method::HEAD { &Method::GET } else { request.method() };
        let serves = |route: &&Route| route.method.as_ref().is_none_or(|ours| ours == method);
        let Some(route) = here.find(serves) else {
            return respond(responder, unserved(first.map(Route::methods)));
        };
        respond(responder, (route.serve)(actor, *request, ctx));
    }
}

/// Returns the answer to a request that no route serves. `methods` are those that its path accepts, if it exists.
fn unserved(methods: Option<&str>) -> Answer {
    Answer::Now(match methods {
        None => Response::error(StatusCode::NOT_FOUND, "no such page; see /help\n"),
        Some(methods) => {
            Response::error(StatusCode::METHOD_NOT_ALLOWED, format!("use {methods} here\n"))
        }
    })
}

fn respond(responder: Responder, answer: Answer) {
    match answer {
        // The client may have disconnected.
        Answer::Now(response) => drop(responder.send(response)),
        Answer::Later(later) => spawn_task(async move {
            if let Some(response) = later.await {
                drop(responder.send(response));
            }
        }),
    }
}
