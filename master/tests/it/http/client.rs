//! A client for streams of events.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use serde_json::Value;
use test_rig::http::{Connection, Message};

/// A stream of events in JSON.
pub(crate) struct Events {
    connection: Connection,
    pub(crate) headers: BTreeMap<String, String>,
}

impl Events {
    /// Subscribes with a call.
    pub(crate) async fn subscribe(address: SocketAddr, path: &str, body: &Value) -> Events {
        Events::subscribe_as(address, path, body, None).await
    }

    /// Subscribes with a call and an `Authorization` header.
    pub(crate) async fn subscribe_as(
        address: SocketAddr,
        path: &str,
        body: &Value,
        who: Option<&str>,
    ) -> Events {
        let mut connection = Connection::open(address).await;
        let mut headers =
            vec![("Content-Type", "application/json"), ("Accept", "application/json")];
        headers.extend(who.map(|who| ("Authorization", who)));
        let body = body.to_string();
        let line = format!("POST {path}");
        connection.send(&line, &headers, body.as_bytes()).await;
        let Message { status, headers, .. } = connection.head().await;
        assert_eq!(status, 200);
        assert_eq!(headers["transfer-encoding"], "chunked");
        assert_eq!(headers["content-type"], "application/json");
        Events { connection, headers }
    }

    /// Returns the next event, or `None` at the end of the stream.
    pub(crate) async fn next(&mut self) -> Option<Value> {
        Some(serde_json::from_slice(&self.connection.record().await?).expect("an event"))
    }

    /// Returns the next event that is not a heartbeat.
    pub(crate) async fn change(&mut self) -> Value {
        loop {
            let event = self.next().await.expect("the stream continues");
            if event["type"] != "HEARTBEAT" {
                return event;
            }
        }
    }

    /// Returns the next event of a type, and skips those before it.
    pub(crate) async fn skip_to(&mut self, kind: &str) -> Value {
        loop {
            let next = self.next().await;
            let event = next.unwrap_or_else(|| panic!("the stream ended before {kind}"));
            if event["type"] == kind {
                return event;
            }
        }
    }

    /// Returns all events up to the end of the stream.
    pub(crate) async fn rest(&mut self) -> Vec<Value> {
        let mut events = Vec::new();
        while let Some(event) = self.next().await {
            events.push(event);
        }
        events
    }
}
