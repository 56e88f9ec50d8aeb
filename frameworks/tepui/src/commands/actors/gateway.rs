//! `tepui actors ask`, and other requests to the HTTP port of hosts.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::time::Duration;

use actors::durable::hosting::OPERATOR_HEADER;
use actors::member::Access;
use anyhow::{Context as _, Result, anyhow, bail};
use client::http::connect;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Bytes;
use hyper::header::{self, HeaderValue};
use hyper::{Method, Request, StatusCode};
use libproc::Security;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;
use services::view::AppView;

use super::database::StoreFlag;
use super::deployed::{Cluster, ready_addresses};
use crate::commands::services::ServicesFlag;
use crate::{output, table};

/// Maximum time for a host to accept a connection.
const CONNECTING: Duration = Duration::from_secs(3);
/// Maximum time for an answer. Hosts give up after 30 s.
const ANSWER: Duration = Duration::from_secs(35);
/// Maximum size of an answer in bytes: as much as one message between nodes can have.
const ANSWER_MAX: usize = 64 << 20;
/// Maximum size of a request in bytes. Hosts refuse larger ones.
const REQUEST_MAX: u64 = 1 << 20;

/// Sends a message to an entity of a deployed program, and prints the reply as JSON.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui actors ask bank account/ada Total
  tepui actors ask bank account/ada Transfer '{\"amount\": 5, \"to\": \"bob\"}' --id=invoice-18
")]
pub(super) struct AskArgs {
    /// Name of the program
    program: String,
    /// Kind and key of the entity
    #[arg(value_name = "KIND/KEY", value_parser = entity)]
    entity: EntityName,
    /// Name of the message
    message: String,
    /// Fields of the message as a JSON object, or - for standard input
    #[arg(value_name = "JSON", default_value = "{}")]
    fields: String,
    /// Idempotency key: a repeated request with the same id has no further effect, and gets the same reply
    #[arg(long, alias = "idempotency-key")]
    id: Option<String>,
    /// Accepted as by the other commands: the reply is always JSON
    #[arg(long = "json", hide = true)]
    _json: bool,
    #[command(flatten)]
    hosts: HostsFlags,
}

/// Where the hosts of a program are.
#[derive(Debug, clap::Args)]
pub(super) struct HostsFlags {
    /// HTTP address of a host without masters, such as http://10.0.0.1:8000. Needs --store
    #[arg(long, value_name = "URL", requires = "store", value_parser = host_url)]
    pub(super) url: Option<String>,
    #[command(flatten)]
    pub(super) store: StoreFlag,
    #[command(flatten)]
    pub(super) services: ServicesFlag,
}

/// Returns the host and the port of a URL.
fn host_url(text: &str) -> Result<String, String> {
    let url = text
        .parse::<hyper::Uri>()
        .ok()
        .filter(|url| url.scheme_str() == Some("http") && url.path() == "/");
    let host =
        url.and_then(|url| Some(format!("{}:{}", url.host()?, url.port_u16().unwrap_or(80))));
    host.ok_or_else(|| "expected http://HOST:PORT. Hosts do not serve HTTPS".to_owned())
}

impl HostsFlags {
    /// Returns the credentials and the HTTP addresses of the hosts.
    async fn find(&self, name: &str) -> Result<(Access, Vec<SocketAddr>)> {
        let access = match self.store.open(name).await? {
            Some(member) => {
                let access = member.access_without_masters().await;
                member.leave(access).await?.map(|(access, _)| access)
            }
            None => None,
        };
        match (access, &self.url) {
            (Some(access), Some(host)) => Ok((
                access,
                host.to_socket_addrs().with_context(|| format!("cannot find {host}"))?.collect(),
            )),
            (Some(_), None) => bail!(
                "{name} runs without masters: name one of its hosts with --url=http://HOST:PORT"
            ),
            (None, Some(_)) => bail!(
                "{name} is deployed on a cluster, whose master knows its hosts: leave --url out"
            ),
            (None, None) => {
                let cluster = Cluster::connect(&self.services).await?;
                let apps = cluster.deployed(name).await?;
                let (access, addresses) =
                    (cluster.access(&apps).await?, ready_addresses(apps.hosts.as_ref()));
                if addresses.is_empty() {
                    bail!(
                        "no host of {name} is ready: see `tepui services show {}/hosts`",
                        apps.group
                    );
                }
                Ok((access, addresses))
            }
        }
    }
}

/// The kind and the key of an entity.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct EntityName {
    pub(super) kind: String,
    pub(super) key: String,
}

/// Parses `KIND/KEY`. The key can contain slashes.
pub(super) fn entity(text: &str) -> Result<EntityName, String> {
    match text.split_once('/') {
        Some((kind, key)) if !kind.is_empty() && !key.is_empty() => {
            Ok(EntityName { kind: kind.to_owned(), key: key.to_owned() })
        }
        Some(_) | None => Err("expected a kind and a key, such as account/ada".to_owned()),
    }
}

impl EntityName {
    /// Returns the path of the entity's page.
    pub(super) fn path(&self) -> String {
        format!("/{}/{}", encoded(&self.kind), encoded(&self.key))
    }
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// The reason why a request has no answer.
#[derive(Debug)]
pub(super) enum Missed {
    /// No connection was established, so the request was not sent.
    Unreachable,
    /// The request may have arrived.
    Lost,
}

/// Sends a request to a task, and returns the status and the body of its answer.
pub(super) async fn send(
    address: SocketAddr,
    mut request: Request<Full<Bytes>>,
) -> Result<(StatusCode, Bytes), Missed> {
    let host = HeaderValue::try_from(address.to_string()).map_err(|_| Missed::Unreachable)?;
    request.headers_mut().insert(header::HOST, host);
    let connected = tokio::time::timeout(CONNECTING, connect(address, &Security::none())).await;
    let mut connection = connected.ok().and_then(Result::ok).ok_or(Missed::Unreachable)?;
    let answer = async {
        let response = connection.send_request(request).await.ok()?;
        let status = response.status();
        let body = Limited::new(response.into_body(), ANSWER_MAX).collect().await.ok()?;
        Some((status, body.to_bytes()))
    };
    tokio::time::timeout(ANSWER, answer).await.ok().flatten().ok_or(Missed::Lost)
}

pub(super) fn request(
    method: Method,
    path: &str,
    access: &Access,
    body: String,
) -> Result<Request<Full<Bytes>>> {
    let request = Request::builder().method(method).uri(path);
    // Hosts of releases only know the first header, and later ones may have replaced its token.
    let request = request.header(header::AUTHORIZATION, format!("Bearer {}", access.token()));
    let request = request.header(OPERATOR_HEADER, access.operator_token());
    Ok(request.header(header::CONTENT_TYPE, "application/json").body(Full::from(body))?)
}

/// Returns the error in the answer of a host.
fn refusal(status: StatusCode, body: &[u8]) -> anyhow::Error {
    let json: Value = serde_json::from_slice(body).unwrap_or_default();
    match json["error"].as_str() {
        Some(error) => anyhow!(table::plain(error).into_owned()),
        None => anyhow!("the host answered with {status}"),
    }
}

/// Fails unless all ready hosts answer a request with the token of their program.
pub(super) async fn check_all(hosts: &AppView, access: &Access) -> Result<()> {
    let app = &hosts.app.id;
    for address in ready_addresses(Some(hosts)) {
        let why = match send(address, request(Method::GET, "/", access, String::new())?).await {
            Ok((StatusCode::OK, _)) => continue,
            Ok((status, body)) => refusal(status, &body).to_string(),
            Err(_) => "it has ended, or this machine cannot reach its port".to_owned(),
        };
        bail!(
            "the new version has started, but its host at {address} does not answer: {why}. See `tepui services show {app}`"
        );
    }
    Ok(())
}

/// Sends a request to a ready host of a program, and prints the answer. Tries the next host if that cannot repeat an
/// effect. `id`: the idempotency key of a message.
pub(super) async fn print(
    hosts: &HostsFlags,
    name: &str,
    (method, path): (Method, &str),
    body: String,
    id: Option<&str>,
) -> Result<()> {
    let (access, addresses) = hosts.find(name).await?;
    let is_repeatable = method == Method::GET || id.is_some();
    let mut request = request(method, path, &access, body)?;
    if let Some(id) = id {
        let id = HeaderValue::try_from(id).context("--id has a control character")?;
        request.headers_mut().insert("idempotency-key", id);
    }
    let (mut last, mut may_be_handled) = (anyhow!("no host of {name} was found"), false);
    for address in addresses {
        last = match send(address, request.clone()).await {
            Ok((StatusCode::OK, body)) => {
                return output::line(String::from_utf8_lossy(&body).trim_end());
            }
            Ok((status @ StatusCode::SERVICE_UNAVAILABLE, body)) => refusal(status, &body),
            Ok((status, body)) => return Err(refusal(status, &body)),
            Err(Missed::Unreachable) => {
                anyhow!("this machine cannot reach the host of {name} at {address}")
            }
            Err(Missed::Lost) if is_repeatable => {
                may_be_handled = id.is_some();
                anyhow!("the host of {name} at {address} did not answer")
            }
            Err(Missed::Lost) => {
                bail!(
                    "the host of {name} at {address} did not answer, and may have handled the message. Requests with --id are safe to repeat"
                )
            }
        };
    }
    match may_be_handled {
        true => bail!("{last}. The message may have been handled: repeat it with the same --id"),
        false => Err(last),
    }
}

pub(super) async fn ask(args: &AskArgs) -> Result<()> {
    let fields = match args.fields.as_str() {
        "-" => text_file::read_from(std::io::stdin(), REQUEST_MAX)
            .context("could not read standard input")?,
        fields => fields.to_owned(),
    };
    let path = format!("{}/{}", args.entity.path(), encoded(&args.message));
    print(&args.hosts, &args.program, (Method::POST, &path), fields, args.id.as_deref()).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_can_contain_any_character() {
        let path = |text| entity(text).map(|name| name.path());
        assert_eq!(path("account/ada").unwrap(), "/account/ada");
        assert_eq!(path("account/a@b/c d?%").unwrap(), "/account/a%40b%2Fc%20d%3F%25");
        assert!(["ada", "/ada", "account/"].into_iter().all(|text| path(text).is_err()));
    }
}
