//! HTTP connections to nodes.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use election::{Electing, WhoLeads};
use hyper::body::{Body, Bytes};
use hyper::client::conn::http1::SendRequest;
use libproc::{AskError, Pid, Security};

use crate::addresses::pid_at;
use crate::route::Route;

/// Maximum time for a node to prove that it knows the secret.
const PROOF: Duration = Duration::from_secs(3);

/// Connects to a node for HTTP.
///
/// # Errors
/// Fails if nothing listens there, or the server is not trusted.
pub async fn connect<B>(address: SocketAddr, security: &Security) -> io::Result<SendRequest<B>>
where
    B: Body<Data = Bytes, Error = Infallible> + 'static,
{
    let (sender, connection) = libproc::http::client::handshake(address, security).await?;
    // Its errors are also reported by its requests.
    tokio::task::spawn_local(async move { drop(connection.await) });
    Ok(sender)
}

/// Returns the value of the `Authorization` header for the node at an address that a user has named. `None`: no secret
/// is set, or the node has not proved that it knows the secret. Another server could use the token to control the
/// cluster.
pub(crate) async fn authorization_for(address: SocketAddr, security: &Security) -> Option<String> {
    let authorization = security.http_authorization()?;
    let node = Route::direct(address, security.clone()).await.ok()?.node;
    // Nodes prove it when they connect, so any answer will do. Only some masters have this process.
    let process: Pid<Electing> = pid_at(election::ELECTION, address);
    let answer = node.ask_within(&process, WhoLeads {}, PROOF).await;
    let is_proved = matches!(answer, Ok(_) | Err(AskError::NoProcess | AskError::NotAccepted));
    is_proved.then_some(authorization)
}
