//! A minimal HTTP client: simple GET requests, and malformed requests.

use std::fmt::Debug;
use std::net::SocketAddr;
use std::time::Duration;

use serde_json::Value;
use test_rig::http::Connection;
use tokio::net::TcpStream;

/// Maximum time for a response.
const ANSWER: Duration = Duration::from_secs(20);

/// Fetches a page and decodes its JSON.
pub(crate) async fn json(address: SocketAddr, path: &str) -> Result<Value, String> {
    let line = format!("GET {path}");
    let get = async {
        let mut connection = Connection::from(TcpStream::connect(address).await?);
        connection.ask(&line, &[], b"").await
    };
    let failed = |why: &dyn Debug| format!("{address}{path}: {why:?}");
    match tokio::time::timeout(ANSWER, get).await {
        Ok(Ok(page)) if page.status == 200 => {
            serde_json::from_slice(&page.body).map_err(|why| failed(&why))
        }
        Ok(Ok(page)) => Err(failed(&page.head)),
        other => Err(failed(&other)),
    }
}

/// Returns malformed requests for the process `id` of a node.
pub(crate) fn bad_requests(id: &str) -> Vec<String> {
    let long = "x".repeat(1 << 20);
    vec![
    format!("BREW /{id} HTTP/1.1\r\n\r\n"),
    "GET / HTTP/9.9\r\n\r\n".to_owned(),
    "GET\r\n\r\n".to_owned(),
    format!("GET /{long} HTTP/1.1\r\n\r\n"),
    format!("GET / HTTP/1.1\r\nCookie: {long}\r\n\r\n"),
    format!("GET / HTTP/1.1\r\n{}\r\n", "A: b\r\n".repeat(10_000)),
    format!("POST /{id}/state HTTP/1.1\r\nContent-Length: 99999999999\r\n\r\n"),
    format!("POST /{id}/state HTTP/1.1\r\nContent-Length: -1\r\n\r\n"),
    format!("POST /{id}/state HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\nffffffffff\r\n"),
    format!("POST /{id}/state HTTP/1.1\r\nTransfer-Encoding: chunked\r\nContent-Length: 3\r\n\r\nzz"),
    format!("GET /{id}/../../../etc/passwd HTTP/1.1\r\n\r\n"),
    "GET /%00%ff%zz/%2e%2e HTTP/1.1\r\n\r\n".to_owned(),
    "GET /agent/files/read?framework=..&task=..&path=../../../etc/passwd HTTP/1.1\r\n\r\n".to_owned(),
    "GET /agent/files/read?framework=a&task=b&path=c&offset=-1&length=99999999999999999999 HTTP/1.1\r\n\r\n".to_owned(),
    format!("GET /{id}/state?{} HTTP/1.1\r\n\r\n", "a=%&".repeat(5_000)),
            ]
}
