//! Nodes with secrets, and raw connections to them.
#![allow(dead_code, unreachable_pub, reason = "each test file uses some of it")]

use std::net::SocketAddr;

use libproc::prelude::*;
use libproc::security::Keys;
use libproc::{Denied, Security};
use tokio::net::{TcpListener, TcpStream};

use super::Counting;

/// A secret of 32 bytes.
pub type Key = [u8; 32];
pub const OLD: Key = [1; 32];
pub const NEW: Key = [2; 32];

pub fn knowing(keys: &[Key]) -> Security {
    Security::secret(Keys::from_bytes(keys).expect("the keys are long enough"))
}

pub async fn node_with(security: Security) -> Node {
    let node = Node::builder().security(security).bind("127.0.0.1:0").await;
    node.expect("a port is free")
}

pub fn denied<T>(why: Denied) -> Result<T, AskError> {
    Err(AskError::Denied(why))
}

/// Returns a value from the metrics page.
pub async fn metric(node: &Node, name: &str) -> u64 {
    let page = http(node.address(), "/metrics/snapshot", None).await;
    let body = page.split("\r\n\r\n").nth(1).expect("a body");
    let page: serde_json::Value = serde_json::from_str(body).expect("it is JSON");
    page[name].as_u64().unwrap_or_else(|| panic!("no {name} in {page}"))
}

pub async fn http(to: SocketAddr, path: &str, token: Option<&str>) -> String {
    let stream = TcpStream::connect(to).await.expect("the port is open");
    let shown = token.map(|token| format!("Authorization: Bearer {token}\r\n")).unwrap_or_default();
    super::web::exchange(stream, &format!("GET {path}\r\n{shown}")).await
}

pub async fn listener() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
    let address = listener.local_addr().expect("the socket is bound");
    (listener, address)
}

pub fn counter_at(address: SocketAddr) -> Pid<Counting> {
    format!("counter@{address}").parse().expect("a valid address")
}

pub fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}
