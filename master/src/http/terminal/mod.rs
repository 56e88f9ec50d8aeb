//! Terminals: a browser opens a WebSocket, and gets a shell in the container of a task.
//!
//! `GET /console/terminal?framework=ID&task=ID&columns=N&rows=N`. Binary messages contain input and output. Text
//! messages are JSON: `{"columns", "rows"}` after the window was resized, `{"error"}` after a failure. The agent
//! sees a client of its operator API: see [`session`].

mod session;

use api::authentication::Realm;
use api::session::Window;
use libproc::http::{Request, Response, StatusCode};
use libproc::prelude::Context;
use mesos_api::target::parameter;
use types::{FrameworkId, TaskId};

use super::api_error::ApiError;
use super::web_socket::Handshake;
use crate::access::Purpose;
use crate::audit::Action;
use crate::process::MasterProcess;
use session::ShellSession;

/// Subprotocol of the messages. Pages send it together with their token.
const PROTOCOL: &str = "tepui.terminal";

pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    ctx: &mut Context<MasterProcess>,
) -> Response {
    let opened = master.open_terminal(&request, ctx);
    opened.unwrap_or_else(Response::from)
}

impl MasterProcess {
    fn open_terminal(
        &mut self,
        request: &Request,
        ctx: &Context<Self>,
    ) -> Result<Response, ApiError> {
        self.admit_client(request, Realm::MasterReadWrite)?;
        let handshake = Handshake::of(request, PROTOCOL)?;
        let session = self.session(request, ctx)?;
        let permit = self.connections.open(self.client(request), Purpose::Session);
        handshake.accept(move |connection| session.serve(connection, permit))
    }

    /// Finds the task, and checks that the client may run programs as its user.
    fn session(&self, request: &Request, ctx: &Context<Self>) -> Result<ShellSession, ApiError> {
        let query = request.uri().query().unwrap_or_default();
        let said = |name: &str| parameter(query, name).unwrap_or_default().into_owned();
        let missing = || ApiError::new(StatusCode::NOT_FOUND, "No running task has this id.\n");
        let framework = FrameworkId::new(said("framework")).map_err(|_| missing())?;
        let framework = self.cluster.framework(&framework).ok_or_else(missing)?;
        let task = TaskId::new(said("task")).map_err(|_| missing())?;
        let task = framework.task(&task).ok_or_else(missing)?;
        if !self.shows_task(&self.client(request), &framework.id, &task.task_id) {
            return Err(missing());
        }
        let action = Action::OpenTerminal(framework.id.clone(), task.task_id.clone());
        let access = self.change(request, action)?;
        let container = task.statuses.iter().rev().find_map(|status| {
            let container = status.container.as_ref()?;
            container.container_id.as_ref()
        });
        let agent = self.connected_agent(task.agent_id.as_str())?;
        let length = |name: &str, usual: u16| said(name).parse().unwrap_or(usual);
        let container = container.ok_or_else(missing)?.to_string();
        let upstream = self.upstream(request, agent.pid.upid().address(), ctx)?;
        access.done();
        Ok(ShellSession {
            upstream,
            container,
            window: Window {
                rows: length("rows", Window::USUAL.rows),
                columns: length("columns", Window::USUAL.columns),
            },
        })
    }
}
