//! `/programs/ROLE/NAME/`: the page of a deployed program, and its data. The master checks the rights of the client,
//! and asks the tasks of the program on the ports of their nodes, with credentials that it derives from the program's
//! key.
//!
//! | path below the page | answered by | needs |
//! | --- | --- | --- |
//! | the files of the page | the master | nothing |
//! | `program` | the master | to see the role |
//! | `store/census`, `entities/kinds`, `hosts/ADDRESS/activity`, `hosts/ADDRESS/metrics/snapshot` | a task | to see the role |
//! | the other paths below `store/`, `entities/` and `hosts/`, which have keys and data | a task | to run tasks as its user |

use std::net::SocketAddr;

use api::access::{Object, Permission};
use api::authentication::Realm;
use api::authority::Requester;
use libproc::http::{Answer, Method, Request, Respond as _, Response, StatusCode, header};
use libproc::prelude::{Context, Later};
use mesos_api::target::parts;
use serde_json::{Value, json};
use types::Role;

use super::program_request::ProgramRequest;
use crate::access::Purpose;
use crate::audit::Action;
use crate::http::api_error::{ApiError, only};
use crate::http::openapi::Endpoints;
use crate::http::v0;
use crate::process::MasterProcess;
use crate::programs::keys::Program;
use crate::registry::ProgramRecord;

/// Endpoints of tasks that reveal neither keys nor data of entities.
const WITHOUT_DATA: [&str; 4] = ["store/census", "entities/kinds", "activity", "metrics/snapshot"];
/// Maximum length of the query of a request in the audit log, in characters.
const AUDITED_MAX: usize = 500;

pub(in crate::http) fn endpoints(api: &mut Endpoints<'_>) {
    api.any("/programs", serve, "The page of a deployed program: /programs/ROLE/NAME/");
    for method in ["get", "post"] {
        let summary =
            "The page of a deployed program, and its data. These can change with each release";
        let operation = api.describe(method, "/programs/{role}/{name}/{path}", summary);
        operation
            .needs("role", "Role of the program")
            .needs("name", "Name of the program")
            .needs("path", "Empty for the page")
            .returns("*/*")
            .error(404, "The role has no such program")
            .error(502, "No task of the program answers");
        if method == "post" {
            operation.takes_json();
        }
    }
}

/// Splits a path into the encoded role, the name, and the rest. The rest is `None` without a slash after the name.
fn split(path: &str) -> Option<(&str, &str, Option<&str>)> {
    let mut parts = path.strip_prefix("/programs/")?.splitn(3, '/');
    Some((parts.next()?, parts.next().filter(|name| !name.is_empty())?, parts.next()))
}

/// Returns whether a path is that of a file of the page. The files are the same for all names, so they reveal nothing.
pub(in crate::http) fn is_file(path: &str) -> bool {
    split(path).is_some_and(|(_, _, rest)| program_page::find(rest.unwrap_or_default()).is_some())
}

fn serve(master: &mut MasterProcess, request: Request, ctx: &mut Context<MasterProcess>) -> Answer {
    master.serve_program(&request, ctx).unwrap_or_else(|error| Response::from(error).into())
}

/// Returns a file, or the redirection that lets the browser find the files relative to the page.
fn file(name: &str, path: Option<&str>) -> Option<Response> {
    let Some(path) = path else {
        let mut moved = Response::error(StatusCode::TEMPORARY_REDIRECT, "");
        moved.headers_mut().insert(header::LOCATION, format!("./{name}/").try_into().ok()?);
        return Some(moved);
    };
    let file = program_page::find(path)?;
    let mut response = Response::with(StatusCode::OK, file.media_type, file.text);
    for (name, value) in program_page::HEADERS {
        response.headers_mut().insert(name, header::HeaderValue::from_static(value));
    }
    Some(response)
}

impl MasterProcess {
    fn serve_program(
        &mut self,
        request: &Request,
        ctx: &mut Context<Self>,
    ) -> Result<Answer, ApiError> {
        let reads = matches!(*request.method(), Method::GET | Method::HEAD);
        let named = split(request.uri().path());
        if let Some(file) = named.filter(|_| reads).and_then(|(_, name, path)| file(name, path)) {
            return Ok(file.into());
        }
        self.admit_client(
            request,
            if reads { Realm::MasterReadOnly } else { Realm::MasterReadWrite },
        )?;
        only(request, &[Method::GET, Method::POST])?;
        let (role, name, path) = named.ok_or_else(|| v0::not_found(request))?;
        let (client, path) = (self.client(request), super::with_slashes(path.unwrap_or_default()));
        let record = self.visible_program(&client, role, name)?;
        let (answer, later) = Later::new();
        if reads && path == "program" {
            let renewed = self.renew_survey(ctx);
            ctx.defer(renewed, move |master, (), _| {
                answer.send(Response::json(&master.described_program(&client, &record)));
            });
            return Ok(later.into());
        }
        let (tasks, endpoint) =
            self.tasks_for(&record, &path).ok_or_else(|| v0::not_found(request))?;
        let query = request.uri().query().unwrap_or_default();
        if !reads {
            let what = format!("{endpoint}?{query}").chars().take(AUDITED_MAX).collect();
            self.change(request, Action::UseProgram(program_of(&record), what))?.done();
        } else if !WITHOUT_DATA.contains(&endpoint) {
            self.check_program_user(&client, &record)?;
        }
        let is_tls = ctx.node().security().is_tls();
        let forwarded = ProgramRequest::new(&record, is_tls, tasks, endpoint, request)?;
        let permit = self.connections.open(client, Purpose::Response);
        ctx.defer(forwarded.run(permit), |_, done, _| {
            answer.send(done.unwrap_or_else(Response::from))
        });
        Ok(later.into())
    }

    /// Returns a program if the client may see its role. Other teams get the same answer whether it exists or not.
    fn visible_program(
        &self,
        client: &Requester,
        role: &str,
        name: &str,
    ) -> Result<ProgramRecord, ApiError> {
        let role = parts(role).and_then(|parts| parts.first()?.parse::<Role>().ok());
        let role = role
            .filter(|it| client.sees_all() || client.sees(Permission::ViewRoles, &Object::of(it)));
        let record = role.and_then(|role| self.registrar.registry().programs().get(&role, name));
        record.cloned().ok_or_else(|| {
            let text =
                "You can see no program with this name in this role: see `tepui actors list`.\n";
            ApiError::new(StatusCode::NOT_FOUND, text)
        })
    }

    /// Checks that a client may read the data of a program. Not recorded, because an open page reads every second.
    fn check_program_user(
        &self,
        client: &Requester,
        record: &ProgramRecord,
    ) -> Result<(), api::authority::NotAllowed> {
        let action = Action::OpenProgram(program_of(record));
        self.needs(&action).check(client)
    }

    /// Returns the nodes that can answer a path, the preferred one first, and the endpoint in it. `None`: the path is
    /// unknown.
    fn tasks_for<'p>(
        &self,
        record: &ProgramRecord,
        path: &'p str,
    ) -> Option<(Vec<SocketAddr>, &'p str)> {
        let tasks = self.tasks_of_program(record);
        let nodes = |has_replicas: bool| {
            let tasks = tasks.iter().filter(move |task| has_replicas || !task.has_volume);
            tasks.map(|task| SocketAddr::new(task.ip, task.ports[0]))
        };
        match path.split_once('/')? {
            ("store", _) => Some((nodes(true).collect(), path)),
            ("entities", _) => Some((nodes(false).collect(), path)),
            ("hosts", rest) => {
                let (address, endpoint) = rest.split_once('/')?;
                let address: SocketAddr = parts(address)?.first()?.parse().ok()?;
                let is_known = ["activity", "entities/history", "processes", "metrics/snapshot"]
                    .contains(&endpoint);
                is_known.then(|| (nodes(false).filter(|it| *it == address).collect(), endpoint))
            }
            _ => None,
        }
    }

    fn described_program(&self, client: &Requester, record: &ProgramRecord) -> Value {
        let mut all = self.surveyed_programs(client).into_iter();
        let summary = all.find(|it| it.name == record.name && it.role == record.role);
        let hosts = self.tasks_of_program(record).into_iter().filter(|task| !task.has_volume);
        let hosts = hosts.map(|task| {
            let address = SocketAddr::new(task.ip, task.ports[0]);
            json!({"address": address, "hostname": task.hostname, "task_id": task.task_id})
        });
        let refusal = self.check_program_user(client, record).err().map(|why| why.to_string());
        json!({
            "name": record.name, "role": record.role, "summary": summary, "hosts": hosts.collect::<Vec<_>>(),
            "may_read": refusal.is_none(), "may_change": refusal.is_none() && !self.options.console_read_only,
            "refusal": refusal,
        })
    }
}

fn program_of(record: &ProgramRecord) -> Program {
    Program { role: record.role.clone(), name: record.name.clone(), user: record.user.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_files_of_the_page_are_public() {
        for path in ["/programs/*/bank", "/programs/a%2Fb/bank/", "/programs/*/bank/main.js"] {
            assert!(is_file(path), "{path}");
        }
        for path in
            ["", "*/", "*/bank/program", "*/bank/store/main.js", "*/bank//", "*/bank/files.rs"]
        {
            assert!(!is_file(&format!("/programs/{path}")), "{path}");
        }
    }
}
