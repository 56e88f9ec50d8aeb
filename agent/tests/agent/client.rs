//! Requests of tests, and their responses.

use std::net::SocketAddr;

use rand::Rng as _;
use rand::rngs::StdRng;
use serde_json::Value;
use test_rig::http::{Connection, Message};

/// A chunked response that is still open.
#[derive(Debug)]
pub(crate) struct Chunks {
    pub(crate) connection: Connection,
    pub(crate) head: Message,
}

/// Outcome of a request: a complete response or an open stream.
#[derive(Debug)]
pub(crate) enum Heard {
    Refused(Message),
    Accepted(Chunks),
}

/// A request in preparation.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ask<'a> {
    pub(crate) method: &'a str,
    pub(crate) path: &'a str,
    pub(crate) content_type: Option<&'a str>,
    pub(crate) accept: Option<&'a str>,
    pub(crate) authorization: Option<&'a str>,
    pub(crate) body: &'a [u8],
}

pub(crate) const JSON: &str = "application/json";
pub(crate) const PROTOBUF: &str = "application/x-protobuf";

impl<'a> Ask<'a> {
    pub(crate) fn get(path: &'a str) -> Ask<'a> {
        Ask {
            method: "GET",
            path,
            content_type: None,
            accept: None,
            authorization: None,
            body: b"",
        }
    }

    pub(crate) fn post(path: &'a str, content_type: &'a str, body: &'a [u8]) -> Ask<'a> {
        Ask {
            method: "POST",
            path,
            content_type: Some(content_type),
            accept: Some(content_type),
            authorization: None,
            body,
        }
    }

    /// Adds an `Authorization` header.
    pub(crate) fn showing(self, authorization: &'a str) -> Ask<'a> {
        let authorization = Some(authorization);
        Ask { authorization, ..self }
    }

    async fn send(self, to: SocketAddr) -> Chunks {
        let headers = [
            ("Content-Type", self.content_type),
            ("Accept", self.accept),
            ("Authorization", self.authorization),
            ("Connection", Some("close")), // the server keeps streams open despite it
        ];
        let headers = headers.map(|(name, value)| Some((name, value?)));
        let headers: Vec<_> = headers.into_iter().flatten().collect();
        let mut connection = Connection::open(to).await;
        let line = format!("{} {}", self.method, self.path);
        connection.send(&line, &headers, self.body).await;
        let head = connection.head().await;
        Chunks { connection, head }
    }

    /// Sends the request and returns only the status code. The response may be a stream.
    pub(crate) async fn status(self, to: SocketAddr) -> u16 {
        self.send(to).await.head.status
    }

    /// Sends the request. Returns the error response, or the open connection if the request was
    /// accepted.
    pub(crate) async fn heard(self, to: SocketAddr) -> Heard {
        let answer = self.send(to).await;
        match answer.head.status {
            ..300 => Heard::Accepted(answer),
            _ => Heard::Refused(answer.whole().await),
        }
    }

    pub(crate) async fn answer(self, to: SocketAddr) -> Message {
        let mut answer = self.send(to).await;
        if self.method == "HEAD" {
            answer.head.body = answer.connection.rest().await.unwrap();
            return answer.head;
        }
        answer.whole().await
    }

    /// Sends the request and expects a stream as the response.
    pub(crate) async fn stream(self, to: SocketAddr) -> Chunks {
        let answer = self.send(to).await;
        assert_eq!(answer.head.status, 200, "{:?}", answer.head);
        assert_eq!(answer.head.header("transfer-encoding"), Some("chunked"));
        answer
    }
}

impl Chunks {
    /// Reads the body, and checks that nothing follows it.
    async fn whole(mut self) -> Message {
        let answer = self.connection.body(self.head).await.unwrap();
        let framing = ["content-length", "transfer-encoding"].map(|name| answer.header(name));
        assert!(answer.body.is_empty() || framing != [None, None]);
        assert_eq!(self.connection.rest().await.unwrap_or_default(), b"");
        answer
    }

    /// Returns the next event of a JSON stream.
    pub(crate) async fn event(&mut self) -> Value {
        let record = self.connection.record().await.expect("the stream goes on");
        serde_json::from_slice(&record).unwrap()
    }

    pub(crate) async fn expect_end(&mut self) {
        assert_eq!(self.connection.chunk().await, None);
    }
}

/// Corrupts the bytes of a request body at random.
pub(crate) fn mangle(body: &mut Vec<u8>, rng: &mut StdRng) {
    for _ in 0..rng.random_range(1..4) {
        let at = rng.random_range(0..body.len().max(1));
        match rng.random_range(0..5) {
            0 => body.truncate(at),
            1 if at < body.len() => body[at] = rng.random(),
            2 if at < body.len() => drop(body.remove(at)),
            3 => body.insert(at.min(body.len()), rng.random()),
            _ => {
                let piece = body[at.min(body.len())..].to_vec();
                body.extend_from_slice(&piece);
            }
        }
    }
}
