//! `/v2/tasks` and `/v2/apps/ID/tasks`: the instances of apps.

use libproc::http::{Method, StatusCode};
use sdk::Calls;
use sdk::server::{Action, Asked, Form, FrameworkHandle, Page, Refusal};
use serde_json::{Value, json};

use super::answer::{deployed, not_found, ok};
use super::query::Ending;
use crate::app::checked;
use crate::instance::InstanceId;
use crate::path::PathId;
use crate::scheduler::{Deployed, Refused, ServiceScheduler};
use crate::view::TaskView;

/// Body of `POST /v2/tasks/delete`.
const IDS: Form = Form::Object(&[("ids", Form::Needed(&Form::List(&Form::Text)))]);

/// Outcome of ending instances.
enum Ended {
    Tasks(Vec<Value>),
    Scaled(Deployed),
}

pub(super) async fn route(
    handle: &FrameworkHandle<ServiceScheduler>,
    asked: &Asked,
    path: &[&str],
) -> Page {
    match (&asked.method, path) {
        (&Method::GET, []) => list(handle, asked).await,
        (&Method::POST, ["delete"]) => delete(handle, asked).await,
        (_, []) => Err(Refusal::not_allowed(&[Method::GET])),
        (_, ["delete"]) => Err(Refusal::not_allowed(&[Method::POST])),
        (_, _) => Err(not_found(path.join("/"))),
    }
}

async fn list(handle: &FrameworkHandle<ServiceScheduler>, asked: &Asked) -> Page {
    let said = ["status", "status[]"].into_iter();
    let said = said.flat_map(|name| asked.query.all(name));
    let state = |state: &str| match state.to_lowercase().as_str() {
        "running" => Ok("TASK_RUNNING"),
        "staging" => Ok("TASK_STAGING"),
        _ => Err(Refusal::bad(format!("status must be running or staging, not {state}"))),
    };
    let states = said.map(state).collect::<Result<Vec<&str>, Refusal>>()?;
    let list = move |scheduler: &mut ServiceScheduler, _: &mut Calls| {
        let all = scheduler.instances().iter().filter(|(_, it)| !it.complete);
        let views = all.map(|(id, instance)| scheduler.task_view(*id, instance));
        let chosen =
            views.filter(|view| states.is_empty() || states.contains(&view.state.as_str()));
        chosen.map(|view| view.json()).collect::<Vec<Value>>()
    };
    let tasks = handle.ask(list).await?;
    Ok(ok(&json!({"tasks": tasks})))
}

async fn delete(handle: &FrameworkHandle<ServiceScheduler>, asked: &Asked) -> Page {
    let body = checked(&IDS, asked.json()?)?;
    let ids = body.get("ids").and_then(Value::as_array).into_iter().flatten();
    let ids: Vec<String> = ids.filter_map(Value::as_str).map(str::to_owned).collect();
    let ending = Ending::of(&asked.query)?;
    let end = move |scheduler: &mut ServiceScheduler, calls: &mut Calls| {
        let ids = ids.iter().filter_map(|id| Some(scheduler.of_task(id)?.0)).collect();
        end(scheduler, ids, ending, calls)
    };
    match handle.ask(end).await?? {
        Ended::Tasks(tasks) => Ok(ok(&json!({"tasks": tasks}))),
        Ended::Scaled(done) => Ok(deployed(StatusCode::OK, done)),
    }
}

fn end(
    scheduler: &mut ServiceScheduler,
    ids: Vec<InstanceId>,
    ending: Ending,
    calls: &mut Calls,
) -> Result<Ended, Refused> {
    let tasks = ids.iter().filter_map(|id| {
        let instance = scheduler.instance(*id)?;
        Some(Action::change("kill_instance", id.task_id(&instance.app)))
    });
    calls.audit(tasks.collect::<Vec<_>>());
    let apps = ids.iter().filter_map(|id| scheduler.instance(*id));
    scheduler.check_owners(apps.map(|instance| &instance.app), calls)?;
    if ending.scale {
        let done = scheduler.end_and_scale(&ids, ending.force, calls);
        return done.map(Ended::Scaled);
    }
    let views =
        ids.iter().filter_map(|id| Some(scheduler.task_view(*id, scheduler.instance(*id)?)));
    let views = views.map(|view| view.json()).collect();
    if ending.wipe {
        scheduler.wipe(&ids, calls);
    }
    scheduler.end_instances(&ids, calls);
    Ok(Ended::Tasks(views))
}

/// Handles requests for all instances of an app, or for one of them.
pub(super) async fn of_app(
    handle: &FrameworkHandle<ServiceScheduler>,
    app: PathId,
    task: Option<String>,
    asked: &Asked,
) -> Page {
    let host = asked.query.get("host").map(str::to_owned);
    let is_one = task.is_some();
    let is_wanted = move |view: &TaskView| {
        task.as_ref().is_none_or(|task| *task == view.id)
            && host.as_ref().is_none_or(|host| *host == view.host || host == "*")
    };
    let chosen = move |scheduler: &ServiceScheduler| {
        let service = scheduler.service(&app).ok_or_else(|| Refused::NoSuchApp(app.clone()))?;
        let members = service.members.iter();
        let views = members
            .filter_map(|id| Some((*id, scheduler.task_view(*id, scheduler.instance(*id)?))));
        let views: Vec<_> = views.filter(|(_, view)| is_wanted(view)).collect();
        Ok::<_, Refused>(views)
    };
    let ending = Ending::of(&asked.query)?;
    let missing = || not_found("the task");
    let ended = match asked.method {
        Method::GET => {
            let show = move |scheduler: &mut ServiceScheduler, _: &mut Calls| {
                let views = chosen(scheduler)?;
                let views = views.iter().map(|(_, view)| view.json());
                Ok::<_, Refused>(Ended::Tasks(views.collect()))
            };
            handle.ask(show).await??
        }
        Method::DELETE => {
            let remove = move |scheduler: &mut ServiceScheduler, calls: &mut Calls| {
                let ids: Vec<_> = chosen(scheduler)?.into_iter().map(|(id, _)| id).collect();
                match is_one && ids.is_empty() {
                    true => Ok(Ended::Tasks(Vec::new())),
                    false => end(scheduler, ids, ending, calls),
                }
            };
            handle.ask(remove).await??
        }
        _ => return Err(Refusal::not_allowed(&[Method::GET, Method::DELETE])),
    };
    match (ended, is_one) {
        (Ended::Scaled(done), _) => Ok(deployed(StatusCode::OK, done)),
        (Ended::Tasks(tasks), false) => Ok(ok(&json!({"tasks": tasks}))),
        (Ended::Tasks(mut tasks), true) => {
            let task = tasks.pop().ok_or_else(missing)?;
            Ok(ok(&json!({"task": task})))
        }
    }
}
