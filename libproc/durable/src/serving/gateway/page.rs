//! What a host contributes to the page of its program: the [endpoints](crate::operations::inspector) that need the
//! types of the entities or the metrics of this host. Without masters, it also serves the page itself.

use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use axum_core::response::{IntoResponse as _, Response};
use futures_util::future::LocalBoxFuture;
use hyper::http::request::Parts;
use hyper::{Method, Request, StatusCode, header};
use libproc::env::unix_ms;
use libproc::http::Body;
use serde_json::{Map, Value, json};

use super::calls::Way;
use super::{Ends, Gateway, Route, Served};
use crate::methods::encoded::Format;
use crate::methods::failure::Failure;
use crate::operations::admin::{self, Admin, Backing};
use crate::operations::inspector::activity::STEP_MS;
use crate::operations::inspector::{Outcome, Question, outcome};
use crate::operations::tokens::Tokens;
use crate::serving::file_relay;

/// Path of the page of a program without masters.
pub(crate) const PAGE: &str = "/_tepui/";
/// Stands for the address of the only host of a program.
const ONLY_HOST: &str = "local";

impl Served {
    pub(super) fn admin(&self) -> Admin {
        let backing = match (self.database.clone(), &self.tokens) {
            (Some(database), _) => Backing::Database(database),
            (None, Tokens::Fixed(token)) => {
                Backing::Exclusive { place: None, token: token.clone(), http: None }
            }
            (None, Tokens::Derived(_)) => Backing::Replicas,
        };
        Admin::new(&self.name, &self.store, backing).in_host(&self.node)
    }
}

impl Gateway {
    /// Returns true if a path belongs to the page, and this host serves the page.
    pub(super) fn is_for_page(&self, path: &str, reads: bool) -> bool {
        !self.served.is_deployed
            && (path.starts_with(PAGE) || reads && path == PAGE.trim_end_matches('/'))
    }

    pub(super) fn route_to_page(
        &self,
        head: &Parts,
        ends: Option<Ends>,
        reads: bool,
    ) -> Result<Route<'_>, Failure> {
        let Some(path) = head.uri.path().strip_prefix(PAGE) else {
            // Relative, because a proxy may have removed a prefix.
            let location = [(header::LOCATION, PAGE.trim_start_matches('/'))];
            return Ok(Route::Fixed(Box::new(
                (StatusCode::TEMPORARY_REDIRECT, location).into_response(),
            )));
        };
        // The files contain no data, and the page needs them to ask for the token.
        if let Some(file) = program_page::find(path).filter(|_| reads) {
            if !self.served.tokens.is_required() {
                self.check_gate(head, ends)?;
            }
            return Ok(Route::Fixed(Box::new(response_with(file))));
        }
        self.admit(head, ends, reads)?;
        let query = head.uri.query().unwrap_or_default().to_owned();
        let (method, path) = (head.method.clone(), path.to_owned());
        Ok(Route::Page(Question { method, path, query, body: bytes::Bytes::new() }))
    }

    /// Answers what the master answers for a deployed program, and passes on the rest.
    pub(super) async fn inspect_alone(&self, question: Question) -> Outcome {
        let Served { node, name, .. } = &self.served;
        let members: Vec<SocketAddr> = node.members().iter().map(|member| member.address).collect();
        if question.path == "program" {
            let mut hosts: Vec<Value> =
                members.iter().map(|it| json!({"address": it, "hostname": it.ip()})).collect();
            if hosts.is_empty() {
                hosts.push(json!({"address": ONLY_HOST, "hostname": "this process"}));
            }
            let report = self.report().await;
            let report = json!({"health": report.health, "reasons": report.reasons()});
            return outcome(
                &json!({"name": name, "hosts": hosts, "report": report, "may_read": true, "may_change": true}),
            );
        }
        if question.path == admin::ENDPOINT && question.method == Method::POST {
            return Ok(self.stored.admin.serve_client(&question.body).await);
        }
        let of_host = question.path.strip_prefix("hosts/").and_then(|rest| rest.split_once('/'));
        let Some((host, path)) = of_host else { return self.inspect(question).await };
        let (host, path) = (super::decode(host)?, path.to_owned());
        let question = Question { path, ..question };
        match members.into_iter().find(|member| member.to_string() == host) {
            Some(member) => question.ask(node, member).await,
            None if host == ONLY_HOST => self.inspect(question).await,
            None => Err(Failure::not_found(format!(
                "{name} has no host at {host}: it may have stopped"
            ))),
        }
    }

    async fn page_of_node(&self, page: &str, query: &str) -> Outcome {
        let request = Request::get(format!("/{page}?{query}")).body(());
        let (head, ()) =
            request.map_err(|error| Failure::bad_request(error.to_string()))?.into_parts();
        let response = libproc::__private::builtin_page(&self.served.node, page, &head).await;
        match response.map(|response| (response.status(), response.into_body())) {
            Some((StatusCode::OK, Body::Full(json))) => Ok(json.into()),
            _ => Err(Failure::bad_request("the query is invalid: processes need `sort`")),
        }
    }

    pub(super) fn inspect(&self, question: Question) -> LocalBoxFuture<'_, Outcome> {
        Box::pin(async move {
            let entity =
                || Ok::<_, Failure>((question.required("kind")?, question.required("key")?));
            match (question.method.as_str(), question.path.as_str()) {
                ("GET", admin::ENDPOINT) => outcome(&Value::Null),
                // Without a cluster, HTTP clients get here too, also through other hosts.
                ("POST", admin::ENDPOINT) if self.served.is_deployed => {
                    Ok(self.stored.admin.serve_operator(&question.body).await)
                }
                // The master sends this itself, and does not forward it for users.
                ("POST", "exited") if self.served.is_deployed => {
                    let process = String::from_utf8_lossy(&question.body);
                    let removed = self.served.store.remove_leases_of(&process).await;
                    removed.map_err(Failure::unavailable)?;
                    outcome(&Value::Null)
                }
                // Only the launcher and workers send the next four. The master does not forward them for users.
                ("POST", "tasks") if let Some(tasks) = &self.served.tasks => {
                    let invalid =
                        |error: serde_json::Error| Failure::bad_request(error.to_string());
                    let report = serde_json::from_slice(&question.body).map_err(invalid)?;
                    let orders = tasks.answer(&self.served.client, report).await?;
                    serde_json::to_vec(&orders).map_err(invalid)
                }
                ("POST", "task-files") if let Some(tasks) = &self.served.tasks => {
                    outcome(&json!(tasks.files.answer_launcher(&question).await?))
                }
                ("POST", "kept-files") if self.served.tasks.is_some() => {
                    let held = self.served.store.kept_files().await;
                    outcome(&json!(held.map_err(Failure::unavailable)?))
                }
                ("POST", file_relay::PIECE) if let Some(tasks) = &self.served.tasks => {
                    tasks.files.answer_worker(&question).await.map(Vec::from)
                }
                ("GET", "local-tasks") => outcome(&json!(*self.served.local_tasks.lock())),
                ("GET", "entities/kinds") => {
                    let described = self.kinds.iter().map(|(name, kind)| {
                        let described =
                            json!({"single": kind.single, "methods": kind.calls.described()});
                        ((*name).to_owned(), described)
                    });
                    outcome(&Value::Object(described.collect::<Map<_, _>>()))
                }
                ("GET", "entities/state") => {
                    let (kind, key) = entity()?;
                    super::state(self.calls(&kind, &key)?, key).await
                }
                ("POST", "entities/call") => {
                    let ((kind, key), method) = (entity()?, question.required("method")?);
                    match &self.calls(&kind, &key)?.message(&kind, &method)?.way {
                        Way::Call(send) => {
                            super::reply(send, key, None, (Format::Json, question.body)).await
                        }
                        Way::Subscription(_) => Err(Failure::bad_request(
                            "this method is a subscription: use `GET` on its path",
                        )),
                    }
                }
                ("GET", "entities/pending") => {
                    let (kind, key) = entity()?;
                    self.calls(&kind, &key)?;
                    outcome(&json!(
                        self.served
                            .store
                            .pending_work(&kind, &key)
                            .await
                            .map_err(Failure::unavailable)?
                    ))
                }
                ("GET", "entities/history") => {
                    let (kind, key) = entity()?;
                    outcome(&json!(self.served.store.history(&kind, &key).await))
                }
                ("POST", "entities/drop-promise" | "entities/drop-task") => {
                    let ((kind, key), id) = (entity()?, question.required("id")?);
                    match self
                        .served
                        .store
                        .drop_work(&kind, &key, &id)
                        .await
                        .map_err(Failure::unknown)?
                    {
                        true => outcome(&Value::Null),
                        false => Err(Failure::conflict("this work has already ended")),
                    }
                }
                ("GET", page @ ("processes" | "metrics/snapshot")) => {
                    self.page_of_node(page, &question.query).await
                }
                ("GET", "activity") => {
                    let after_ms = question.optional("after").and_then(|it| it.parse().ok());
                    let activity = self.activity.borrow();
                    outcome(
                        &json!({"step_ms": STEP_MS, "samples": activity.after(after_ms.unwrap_or(0))}),
                    )
                }
                _ => self.stored.answer(&question).await,
            }
        })
    }

    /// Keeps taking samples of the metrics, so that a page that is opened later has plots at once.
    pub(super) async fn sample_activity(self: Rc<Self>) {
        loop {
            tokio::time::sleep(Duration::from_millis(STEP_MS - unix_ms() % STEP_MS)).await;
            self.activity.borrow_mut().sample(unix_ms(), &self.served.store.meter_readings());
        }
    }
}

fn response_with(file: &program_page::File) -> Response {
    (program_page::HEADERS, [(header::CONTENT_TYPE, file.media_type)], file.text).into_response()
}
