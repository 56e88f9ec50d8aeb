//! The connections of the gateway. They have a thread of their own, so that clients cannot delay the lease of the host.

use std::cell::Cell;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use axum_core::response::{IntoResponse as _, Response};
use bytes::{Bytes, BytesMut};
use futures_util::FutureExt as _;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use hyper::header::{self, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinSet, spawn_local};
use tokio::time::{sleep, timeout};

use super::{Gateway, REPLY, Route, Routes, Served};
use crate::error::{Error, Result};
use crate::failure::Failure;
use crate::inspector::Questions;

/// Maximum size of a request body, in bytes.
pub(super) const BODY_MAX: usize = 1 << 20;
/// Maximum size of a rejected body that is read, in bytes. Clients that are still sending often miss the response.
const DISCARDED_MAX: usize = 16 << 20;
/// Maximum time for receiving a body.
const BODY: Duration = Duration::from_secs(30);
/// Maximum size of the headers of a request, in bytes.
const HEADERS_MAX: usize = 64 << 10;
/// Maximum number of connections whose requests are handled.
pub(super) const CONNECTIONS_MAX: usize = if cfg!(test) { 16 } else { 1024 };
/// Maximum number of further connections, and their time for sending a request. They get 503, except for health checks.
const EXCESS_MAX: usize = 256;
const EXCESS_IDLE: Duration = Duration::from_secs(1);
/// Maximum number of connections that wait to be accepted.
const BACKLOG: u32 = 1024;
/// Time after which a connection without a request is closed.
const IDLE: Duration = Duration::from_secs(120);
/// Time for which connections stay open after the port was closed, because a request may be on its way.
const LINGER: Duration = Duration::from_millis(250);
/// Pause after a failed `accept`, which usually means that file descriptors have run out.
const ACCEPT_AGAIN: Duration = Duration::from_millis(50);
/// Stack size of the thread, in bytes. It runs code of the program, like the workers.
pub(crate) const STACK: usize = 8 << 20;

/// A port that is reserved for the gateway. It refuses connections until the host is ready.
pub(crate) struct Port(TcpSocket);

impl Port {
    pub(crate) fn bind(address: SocketAddr) -> Result<Port> {
        let bind = || {
            let socket = match address {
                SocketAddr::V4(_) => TcpSocket::new_v4()?,
                SocketAddr::V6(_) => TcpSocket::new_v6()?,
            };
            socket.set_reuseaddr(true)?;
            socket.bind(address).map(|()| Port(socket))
        };
        bind().map_err(|error| Error::new(format!("cannot listen on {address}: {error}")))
    }

    pub(crate) fn address(&self) -> std::io::Result<SocketAddr> {
        self.0.local_addr()
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Serving,
    /// Requests are answered, and then their connections are closed.
    Ending,
    /// No connection is accepted.
    Closed,
}

/// A running gateway.
pub(crate) struct Server {
    phase: watch::Sender<Phase>,
    ended: oneshot::Receiver<()>,
}

impl Server {
    pub(crate) fn start(port: Port, served: Served, routes: Option<Routes>) -> Result<Server> {
        let listener = port.0.listen(BACKLOG)?.into_std()?;
        let questions = Questions::listen(&served.node)?;
        let (phase, phases) = watch::channel(Phase::Serving);
        let (end, ended) = oneshot::channel();
        let thread = std::thread::Builder::new().name("gateway".to_owned());
        thread.stack_size(STACK).spawn(move || {
            let served = libproc::run_alone(async {
                let listener = TcpListener::from_std(listener)?;
                let gateway = Rc::new(Gateway::new(served, routes));
                let inspected = Rc::clone(&gateway);
                spawn_local(Rc::clone(&gateway).sample_activity());
                spawn_local(questions.serve(move |question| {
                    let gateway = Rc::clone(&inspected);
                    async move { gateway.inspect(question).await }
                }));
                accept(listener, gateway, phases).await;
                Ok(())
            });
            // The host then fails its health checks, and is replaced.
            if let Err(error) = served {
                tracing::error!(%error, "cannot serve HTTP");
            }
            let _ = end.send(()); // the host may have ended
        })?;
        Ok(Server { phase, ended })
    }

    /// Makes health checks fail, and tells clients with each response to open a new connection.
    pub(crate) fn announce_end(&self) {
        self.phase.send_replace(Phase::Ending);
    }

    /// Closes the port, and waits for the requests in progress.
    pub(crate) async fn finish(self) {
        self.phase.send_replace(Phase::Closed);
        // A client that sends slowly is cut off.
        let _ = timeout(REPLY, self.ended).await;
    }
}

/// Completes when the port has to be closed.
async fn closed(mut phase: watch::Receiver<Phase>) {
    // Fails if the server was dropped.
    let _ = phase.wait_for(|phase| *phase == Phase::Closed).await;
}

/// Serves connections until the port is closed and all of them have ended.
async fn accept(listener: TcpListener, gateway: Rc<Gateway>, phase: watch::Receiver<Phase>) {
    let (mut connections, admitted) = (JoinSet::new(), Rc::new(Cell::new(0)));
    let mut start = |stream| {
        while connections.try_join_next().is_some() {}
        if connections.len() < CONNECTIONS_MAX + EXCESS_MAX {
            let connection = Connection {
                gateway: gateway.clone(),
                phase: phase.clone(),
                slot: Slot::take(&admitted),
            };
            connections.spawn_local(connection.serve(stream));
        }
    };
    let mut closed = pin!(closed(phase.clone()));
    loop {
        tokio::select! {
            biased;
            () = &mut closed => break,
            accepted = listener.accept() => match accepted {
                Ok((stream, _)) => start(stream),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept an HTTP connection");
                    sleep(ACCEPT_AGAIN).await;
                }
            },
        }
    }
    // Closing the port would reset the connections that wait to be accepted.
    while let Some(Ok((stream, _))) = listener.accept().now_or_never() {
        start(stream);
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Counts a connection towards [`CONNECTIONS_MAX`] until it is dropped.
struct Slot(Rc<Cell<usize>>);

impl Slot {
    fn take(taken: &Rc<Cell<usize>>) -> Option<Slot> {
        (taken.get() < CONNECTIONS_MAX).then(|| {
            taken.set(taken.get() + 1);
            Slot(taken.clone())
        })
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

struct Connection {
    gateway: Rc<Gateway>,
    phase: watch::Receiver<Phase>,
    /// `None`: there are too many connections.
    slot: Option<Slot>,
}

impl Connection {
    async fn serve(self, stream: TcpStream) {
        let _ = stream.set_nodelay(true); // fails only if the client has disconnected
        let service = service_fn(|request| self.respond(request).map(Ok::<_, Infallible>));
        let mut http = http1::Builder::new();
        http.timer(TokioTimer::new())
            .header_read_timeout(self.slot.as_ref().map_or(EXCESS_IDLE, |_| IDLE))
            .max_buf_size(HEADERS_MAX);
        let mut connection =
            pin!(http.serve_connection(TokioIo::new(stream), service).with_upgrades());
        let lingered = closed(self.phase.clone()).then(|()| sleep(LINGER));
        // Errors concern only the client.
        tokio::select! {
            _ = &mut connection => return,
            () = lingered => connection.as_mut().graceful_shutdown(),
        }
        let _ = connection.await;
    }

    fn is_ending(&self) -> bool {
        *self.phase.borrow() != Phase::Serving
    }

    async fn respond(&self, request: Request<Incoming>) -> Response {
        let mut response = self.answer(request).await.into_response();
        let is_upgraded = response.status() == StatusCode::SWITCHING_PROTOCOLS;
        if (self.is_ending() || self.slot.is_none()) && !is_upgraded {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert(header::CONNECTION, close);
        }
        response
    }

    async fn answer(&self, request: Request<Incoming>) -> std::result::Result<Response, Failure> {
        let (head, body) = request.into_parts();
        let route = self.gateway.route(&head)?;
        let body = match route {
            Route::Health if self.is_ending() => {
                return Err(Failure::unavailable("this host is stopping"));
            }
            Route::Health => Bytes::new(),
            _ if self.slot.is_none() => {
                let why = format_args!("this host has {CONNECTIONS_MAX} connections");
                return Err(Failure::unavailable(why));
            }
            Route::Own(routes) => {
                let response =
                    AssertUnwindSafe(routes(Request::from_parts(head, body))).catch_unwind();
                let text = "the route has panicked: see the log of the hosts";
                return response.await.map_err(|_| Failure::internal(text));
            }
            Route::Kinds | Route::Metrics(_) | Route::Fixed(_) | Route::State(..) => Bytes::new(),
            Route::Message(..) | Route::Page(_) => {
                let read = read(body, head.headers.contains_key(header::EXPECT));
                timeout(BODY, read).await.map_err(|_| {
                    let text =
                        format!("the body did not arrive within {BODY:?}: send the request again");
                    Failure::new(408, text)
                })??
            }
        };
        self.gateway.answer(route, body).await
    }
}

/// Reads a body. `is_withheld` is true if the client sends it only on request.
async fn read(mut body: Incoming, is_withheld: bool) -> std::result::Result<Bytes, Failure> {
    let too_large = || {
        let text = "the body is larger than 1 MiB: split the request into several messages";
        Failure::new(413, text)
    };
    if is_withheld && body.size_hint().lower() > BODY_MAX as u64 {
        return Err(too_large());
    }
    let (mut bytes, mut length) = (BytesMut::new(), 0);
    while length <= DISCARDED_MAX
        && let Some(frame) = body.frame().await
    {
        let frame = frame
            .map_err(|error| Failure::bad_request(format!("cannot read the body: {error}")))?;
        let data = frame.into_data().unwrap_or_default();
        length += data.len();
        if length <= BODY_MAX {
            bytes.extend_from_slice(&data);
        }
    }
    match length <= BODY_MAX {
        true => Ok(bytes.freeze()),
        false => Err(too_large()),
    }
}
