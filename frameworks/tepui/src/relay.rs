//! Sends the requests of commands that have an access token. Such a command is not a node of the cluster: it sends all
//! messages over HTTP to the master, which forwards those for agents and schedulers.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use api::access::{AccessSummary, Jws};
use api::master::{GetAccess, GetMaster, MasterSummary};
use api::web_session::PROTOCOL;
use election::{Detector, Leader, NO_LEADER};
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::{HeaderMap, Request, StatusCode, header};
use libproc::http::{Connection, MESSAGE};
use libproc::{AskError, Denied, Security, Wire};
use tokio::sync::watch;
use tokio_tungstenite::tungstenite::{self, ClientRequestBuilder};
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::addresses::{pid_at, resolve};
use crate::connecting::connect;
use crate::security::warn_if_readable;
use crate::text_file;

/// Variable with the file that contains an access token.
pub(crate) const TOKEN_FILE: &str = "TEPUI_TOKEN_FILE";
/// Maximum size of a file with an access token, in bytes.
const TOKEN_MAX: u64 = 32 << 10;
/// Maximum size of an answer, in bytes: as much as one message between nodes can have.
const ANSWER_MAX: usize = 64 << 20;
/// Maximum time for one of several masters to accept a connection.
const CONNECTING: Duration = Duration::from_secs(1);
/// Pause before the masters are asked again for their next leader.
const ELECTION: Duration = Duration::from_millis(100);
/// Maximum time for one search of the next leader. Another one follows if a request fails again.
const SEARCH: Duration = Duration::from_secs(5);
/// Maximum number of redirects to the leading master for one request.
const REDIRECTS_MAX: usize = 3;
/// Start of the master's answer to an invalid token, before the reason.
const INVALID_TOKEN: &str = "The access token is not valid: ";
/// Start of a node's answer to a client whose credentials it does not recognize.
const NO_CREDENTIALS: &str = "Access denied: ";

/// Advice if the running masters have no leader.
const NO_MAJORITY: &str = "more than half of the masters must run, so start the others";

/// Starts of the master's answers if an agent or a scheduler is not connected. After a failover of the master, it may still
/// reconnect.
const NOT_CONNECTED: [&str; 2] = ["Unknown agent", "No framework of this id is connected"];

/// The relay of this command, which has at most one token.
static RELAY: OnceLock<Relay> = OnceLock::new();

/// The receiver of a message.
#[derive(Debug, Clone, Copy)]
pub(crate) enum To<'a> {
    Master,
    /// The agent at this address.
    Agent(SocketAddr),
    /// The scheduler of the framework with this id.
    Scheduler(&'a str),
}

/// The connection to a master with an access token.
pub(crate) struct Relay {
    /// The leading master, as far as known.
    master: Mutex<SocketAddr>,
    /// All masters that the user or the leading master has named.
    masters: Mutex<Vec<SocketAddr>>,
    /// Finds the leader in ZooKeeper. `None`: the masters redirect to it.
    elected: Option<Detector>,
    security: Security,
    token: String,
    /// The master's answer about the name and the grants that belong to the token.
    access: OnceLock<AccessSummary>,
    /// Status and text of the last refused request.
    refusal: Mutex<Option<(StatusCode, String)>>,
    /// Why the last request has not reached a leading master. `None`: it has reached one, or no master answers.
    missing_leader: Mutex<Option<String>>,
}

/// Why a master has not answered a request.
enum Missed {
    /// The master was not reached.
    Unreachable,
    /// The master knows no leader.
    NoLeader,
    /// The master redirects to a leader that was not reached, at this address.
    LeaderUnreachable(String),
    /// The connection was lost. The master may have received the request.
    Lost,
}

/// Returns the relay. `None`: the command has no access token.
pub(crate) fn current() -> Option<&'static Relay> {
    RELAY.get()
}

impl Relay {
    /// Starts using the token in a file for all requests of this command. `masters`: those that the user has named, beginning
    /// with the first one to ask. `elected`: finds the leader in ZooKeeper. `None`: the masters redirect to it.
    ///
    /// # Errors
    /// Fails if the file does not contain a token.
    pub(crate) fn open(
        file: &Path,
        masters: Vec<SocketAddr>,
        elected: Option<Detector>,
        security: Security,
    ) -> Result<&'static Relay> {
        warn_if_readable(file);
        let token = text_file::read(file, TOKEN_MAX)?.trim().to_owned();
        if Jws::parse(&token).is_none() {
            let file = file.display();
            bail!("{file} does not contain an access token: `tepui admin token` issues them");
        }
        let first = masters.first().copied();
        let first = first.context("the master has no address")?;
        let relay = RELAY.get_or_init(|| Relay {
            master: Mutex::new(first),
            masters: Mutex::new(masters),
            elected,
            security,
            token,
            access: OnceLock::new(),
            refusal: Mutex::default(),
            missing_leader: Mutex::default(),
        });
        Ok(relay)
    }

    /// Returns the address of the leading master, as far as known.
    pub(crate) fn master(&self) -> SocketAddr {
        *self.master.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the addresses of all known masters, beginning with the leading one.
    pub(crate) fn masters(&self) -> Vec<SocketAddr> {
        let elected = self.elected.as_ref().and_then(Detector::leader);
        let elected = elected.map(|leader| leader.pid.upid().address());
        let named = self.masters.lock().unwrap_or_else(PoisonError::into_inner);
        let mut masters = vec![self.master()];
        for master in elected.into_iter().chain(named.iter().copied()) {
            if !masters.contains(&master) {
                masters.push(master);
            }
        }
        masters
    }

    /// Finds the leading master and the others. The first call also asks for the name and the grants of the client.
    ///
    /// # Errors
    /// Fails if no master leads in time, or it refuses the token.
    pub(crate) async fn find_masters(&self, within: Duration) -> Result<MasterSummary, AskError> {
        let master = self.ask(To::Master, &GetMaster {}, within).await?;
        if self.access.get().is_none() {
            let access = self.ask(To::Master, &GetAccess {}, within).await?;
            self.access.get_or_init(|| access);
        }
        let mut masters = self.masters.lock().unwrap_or_else(PoisonError::into_inner);
        masters.extend(&master.masters);
        masters.sort();
        masters.dedup();
        drop(masters);
        Ok(master)
    }

    /// Returns a detector that finds the next leading master when the present one does not answer. `None`: there is only one
    /// master.
    pub(crate) fn detector(&'static self) -> Option<Detector> {
        if self.elected.is_some() || self.masters().len() < 2 {
            return self.elected.clone();
        }
        let leader = move || {
            let pid = pid_at(api::MASTER, self.master());
            Some(Leader { pid, info: None })
        };
        let (found, known) = watch::channel(leader());
        let detector = Detector::told(known);
        let client = detector.clone();
        drop(tokio::task::spawn_local(async move {
            loop {
                client.missed().await;
                if self.find_masters(SEARCH).await.is_ok() && *found.borrow() != leader() {
                    found.send_replace(leader());
                }
            }
        }));
        Some(detector)
    }

    /// Returns why the last request has not reached a leading master. `None`: it has reached one, or no master answers.
    pub(crate) fn missing_leader(&self) -> Option<String> {
        let missing = self.missing_leader.lock();
        missing.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Explains why the last request was refused. `who`: its receiver.
    pub(crate) fn denied(&self, who: &str) -> anyhow::Error {
        let refusal = self.refusal.lock().unwrap_or_else(PoisonError::into_inner);
        match &*refusal {
            Some((StatusCode::FORBIDDEN, why)) => anyhow!("{who} refused the request: {why}"),
            refusal => {
                let why = refusal
                    .as_ref()
                    .and_then(|(_, text)| text.strip_prefix(INVALID_TOKEN));
                let why = why.unwrap_or("the cluster has issued none, or this is not a master");
                let master = self.master();
                anyhow!(
                    "the master at {master} does not accept the access token: {why}. `tepui admin token` issues a new one"
                )
            }
        }
    }

    /// Returns the error of a refused request, and keeps its text for [`denied`](Relay::denied).
    fn refused(&self, status: StatusCode, body: &[u8]) -> AskError {
        let text = String::from_utf8_lossy(body);
        let text = text.trim().trim_end_matches('.').to_owned();
        *self.refusal.lock().unwrap_or_else(PoisonError::into_inner) = Some((status, text));
        AskError::Denied(Denied::WrongSecret)
    }

    fn set_missing_leader(&self, why: Option<String>) {
        let missing = self.missing_leader.lock();
        *missing.unwrap_or_else(PoisonError::into_inner) = why;
    }

    fn use_master(&self, address: SocketAddr) {
        *self.master.lock().unwrap_or_else(PoisonError::into_inner) = address;
    }

    /// Returns the rules as the client sees them. `None`: no master has answered yet.
    pub(crate) fn access(&self) -> Option<&AccessSummary> {
        self.access.get()
    }

    /// Returns the name by which the master knows the client. `None`: the master has an earlier version, and sets the principal
    /// of a framework itself.
    pub(crate) fn client(&self) -> Option<String> {
        self.access()?.client.as_ref()?.who.clone()
    }

    /// Returns the security of the connections to the masters.
    pub(crate) fn security(&self) -> &Security {
        &self.security
    }

    /// Returns the value of the `Authorization` header.
    pub(crate) fn authorization(&self) -> String {
        format!("Bearer {}", self.token)
    }

    /// Sends a message, and returns the answer.
    ///
    /// # Errors
    /// Fails if the receiver does not answer in time, or does not accept the message.
    pub(crate) async fn ask<M: Wire>(
        &self,
        to: To<'_>,
        message: &M,
        within: Duration,
    ) -> Result<M::Result, AskError> {
        let mut body = Vec::new();
        if !message.to_wire(&mut body) {
            return Err(AskError::Undecodable);
        }
        let path = match to {
            To::Master => format!("/messages/{}", M::NAME),
            To::Agent(address) => format!("/agents/{address}/messages/{}", M::NAME),
            To::Scheduler(id) => format!("/schedulers/{id}/messages/{}", M::NAME),
        };
        let posted = tokio::time::timeout(within, self.post(&path, Bytes::from(body))).await;
        let (status, body) = posted.map_err(|_| AskError::Timeout)??;
        match status {
            StatusCode::OK => M::answer_from_wire(&body).map_err(|_| AskError::Undecodable),
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Err(self.refused(status, &body)),
            StatusCode::NOT_FOUND => Err(not_found(&body)),
            StatusCode::METHOD_NOT_ALLOWED => Err(AskError::NotAccepted),
            StatusCode::BAD_REQUEST => Err(AskError::Undecodable),
            StatusCode::BAD_GATEWAY => Err(AskError::Unreachable),
            _ => Err(AskError::Lost),
        }
    }

    /// Sends a request to the leading master, which may be another one than before. While the masters elect one, this repeats
    /// the request until the caller stops it.
    async fn post(&self, path: &str, body: Bytes) -> Result<(StatusCode, Bytes), AskError> {
        loop {
            let (mut missing, mut unknown) = (None, None);
            for master in self.masters() {
                match self.post_by(master, path, body.clone()).await {
                    // A master that has started with an empty disk does not know any token yet.
                    Ok((
                        _,
                        status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN),
                        answer,
                    )) if answer.starts_with(NO_CREDENTIALS.as_bytes()) => {
                        unknown = Some((status, answer));
                    }
                    Ok((leader, status, answer)) => {
                        self.use_master(leader);
                        self.set_missing_leader(None);
                        return Ok((status, answer));
                    }
                    Err(Missed::Unreachable) if self.elected.is_none() => {}
                    Err(Missed::Unreachable) => missing = Some(unreachable(&master.to_string())),
                    Err(Missed::LeaderUnreachable(leader)) => missing = Some(unreachable(&leader)),
                    Err(Missed::NoLeader) => {
                        missing.get_or_insert_with(|| NO_MAJORITY.to_owned());
                    }
                    Err(Missed::Lost) => return Err(AskError::Lost),
                }
            }
            self.set_missing_leader(missing.clone());
            if missing.is_none() {
                return unknown.ok_or(AskError::Unreachable);
            }
            tokio::time::sleep(ELECTION).await;
        }
    }

    /// Sends a request to a master, or to the leader that it names. Returns the address of the master that has answered.
    async fn post_by(
        &self,
        mut master: SocketAddr,
        path: &str,
        body: Bytes,
    ) -> Result<(SocketAddr, StatusCode, Bytes), Missed> {
        let mut leader = None;
        for _ in 0..=REDIRECTS_MAX {
            let connecting = connect(master, &self.security);
            let connection = match self.masters().len() {
                1 => connecting.await.ok(),
                _ => tokio::time::timeout(CONNECTING, connecting)
                    .await
                    .ok()
                    .and_then(Result::ok),
            };
            let Some(mut connection) = connection else {
                return Err(leader.map_or(Missed::Unreachable, Missed::LeaderUnreachable));
            };
            let request = Request::post(path)
                .header(header::HOST, master.to_string())
                .header(header::CONTENT_TYPE, MESSAGE)
                .header(header::AUTHORIZATION, self.authorization());
            let request = request.body(Full::new(body.clone()));
            let request = request.map_err(|_| Missed::Lost)?;
            let response = connection.send_request(request).await;
            let response = response.map_err(|_| Missed::Lost)?;
            if response.status() == StatusCode::TEMPORARY_REDIRECT {
                let host = redirected(response.headers()).ok_or(Missed::NoLeader)?;
                // If this machine cannot resolve the name, the caller tries the known addresses of all masters.
                master = resolve(host, api::MASTER_PORT)
                    .map_err(|_| Missed::LeaderUnreachable(host.to_owned()))?;
                leader = Some(host.to_owned());
                continue;
            }
            let status = response.status();
            let answer = Limited::new(response.into_body(), ANSWER_MAX);
            let answer = answer.collect().await.map_err(|_| Missed::Lost)?;
            let answer = answer.to_bytes();
            if status == StatusCode::SERVICE_UNAVAILABLE && answer.starts_with(NO_LEADER.as_bytes())
            {
                return Err(Missed::NoLeader);
            }
            return Ok((master, status, answer));
        }
        Err(Missed::NoLeader)
    }

    /// Opens a WebSocket for a session with the agent at an address. See [`api::web_session`].
    ///
    /// # Errors
    /// Fails if the master does not answer, or refuses the session.
    pub(crate) async fn open_session(
        &self,
        agent: SocketAddr,
    ) -> Result<WebSocketStream<Connection>, AskError> {
        for _ in 0..=REDIRECTS_MAX {
            let master = self.master();
            let uri = format!("ws://{master}/agents/{agent}/session");
            let uri = uri.parse().map_err(|_| AskError::Unreachable)?;
            let request = ClientRequestBuilder::new(uri)
                .with_sub_protocol(PROTOCOL)
                .with_header("Authorization", self.authorization());
            let stream = libproc::http::connect(master, &self.security).await;
            let stream = stream.map_err(|_| AskError::Unreachable)?;
            let response = match client_async(request, stream).await {
                Ok((socket, _)) => return Ok(socket),
                Err(tungstenite::Error::Http(response)) => response,
                Err(_) => return Err(AskError::Lost),
            };
            match response.status() {
                StatusCode::TEMPORARY_REDIRECT => {
                    let leader = redirected(response.headers()).ok_or(AskError::Lost)?;
                    let leader = resolve(leader, api::MASTER_PORT);
                    self.use_master(leader.map_err(|_| AskError::Unreachable)?);
                }
                StatusCode::NOT_FOUND => {
                    return Err(not_found(response.body().as_deref().unwrap_or_default()));
                }
                StatusCode::BAD_GATEWAY => return Err(AskError::Unreachable),
                status @ (StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN) => {
                    let body = response.body().as_deref().unwrap_or_default();
                    return Err(self.refused(status, body));
                }
                _ => return Err(AskError::Lost),
            }
        }
        Err(AskError::Lost)
    }
}

/// Returns the error for a page that the master does not have.
fn not_found(body: &[u8]) -> AskError {
    let mut texts = NOT_CONNECTED.iter();
    match texts.any(|text| body.starts_with(text.as_bytes())) {
        true => AskError::Unreachable,
        false => AskError::NotAccepted,
    }
}

/// Explains why a leader does not answer.
fn unreachable(leader: &str) -> String {
    format!("the last leader is {leader}, which cannot be reached from this machine")
}

/// Returns the host and port of the master to which a response redirects.
fn redirected(headers: &HeaderMap) -> Option<&str> {
    host_in(headers.get(header::LOCATION)?.to_str().ok()?)
}

/// Returns the host and port in the location of a redirect.
fn host_in(location: &str) -> Option<&str> {
    let (_, rest) = location.split_once("//")?;
    rest.split(['/', '?']).next()
}

/// The option for an access token.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct TokenFlag {
    /// File with an access token, issued by `tepui admin token`
    #[arg(long, global = true, value_name = "FILE", env = TOKEN_FILE, help_heading = "Security")]
    pub(crate) token_file: Option<PathBuf>,
}

impl TokenFlag {
    /// Returns the file with the access token. `None`: the option is not set.
    pub(crate) fn file(&self) -> Option<&Path> {
        let file = self.token_file.as_deref();
        file.filter(|file| !file.as_os_str().is_empty())
    }

    /// Checks that no access token is set. For commands that need the secret or a certificate of the cluster.
    ///
    /// # Errors
    /// Fails if the option is set.
    pub(crate) fn check_absent(&self, command: &str) -> Result<()> {
        if self.file().is_some() {
            bail!(
                "{command} cannot use an access token: leave out --token-file, unset {TOKEN_FILE}, and set the secret or a \
                 certificate of the cluster"
            );
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn leader_is_found_in_redirects() {
        let found = Some("10.0.0.1:5051");
        assert_eq!(host_in("//10.0.0.1:5051/messages/GetTasks"), found);
        assert_eq!(host_in("http://10.0.0.1:5051"), found);
        assert_eq!(host_in("//[::1]:5051/messages"), Some("[::1]:5051"));
        assert_eq!(host_in("/messages"), None);
    }
}
