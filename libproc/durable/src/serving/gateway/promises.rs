//! Waits for promises. A client can limit the wait with `Prefer: wait=SECONDS` (RFC 7240), and then repeats its call.

use std::rc::Rc;
use std::time::Duration;

use axum_core::response::{IntoResponse as _, Response};
use bytes::Bytes;
use entities::RequestId;
use hyper::{HeaderMap, StatusCode};
use serde_json::json;
use tokio::sync::Notify;
use tokio::time::sleep;

use super::calls::Sender;
use super::query;
use crate::methods::call::abandoned;
use crate::methods::client::Client;
use crate::methods::encoded::{Format, PREFER, PREFERENCE_APPLIED, new_request_id};
use crate::methods::failure::{Failure, Result, json_response};

/// Minimum wait in seconds. An entity reports an open promise at this interval.
const WAIT_MIN: u64 = 5;
/// Maximum wait in seconds. Proxies must allow this time for other calls too.
const WAIT_MAX: u64 = 30;

/// The end of a wait for a promise.
pub(super) enum Waited {
    Reply(Vec<u8>),
    /// The response that tells the client to repeat its call.
    Pending(Response),
}

/// Returns the time after which the client prefers to repeat its call. `None`: it waits without a limit.
pub(super) fn preferred_wait(headers: &HeaderMap) -> Result<Option<Duration>> {
    let lists = headers.get_all(PREFER).iter().filter_map(|value| value.to_str().ok());
    let value = lists.flat_map(|list| list.split(',')).find_map(|preference| {
        let (name, value) = preference.split(';').next()?.split_once('=')?;
        name.trim().eq_ignore_ascii_case("wait").then(|| value.trim().trim_matches('"'))
    });
    let seconds = value.map(str::parse::<u64>).transpose().map_err(|_| {
        Failure::bad_request("invalid header Prefer: expected whole seconds, as in wait=25")
    })?;
    Ok(seconds.map(|seconds| Duration::from_secs(seconds.clamp(WAIT_MIN, WAIT_MAX))))
}

/// Calls a method that returns a promise. `wait`: see [`preferred_wait`].
pub(super) async fn call(
    client: &Client,
    send: &Sender,
    (key, mut request): (String, Option<RequestId>),
    body: (Format, Bytes),
    wait: Option<Duration>,
) -> Result<Waited> {
    let mut chosen = None;
    if wait.is_some() && request.is_none() {
        request = Some(query::parse_id(chosen.insert(new_request_id(client.store().now())))?);
    }
    let is_open = Rc::new(Notify::new());
    let pending = async {
        let wait = wait?;
        sleep(wait).await;
        // Without this confirmation, a client would repeat forever a call whose entity cannot start.
        is_open.notified().await;
        let body = json!({"pending": true, "request": chosen}).to_string();
        let applied = [(PREFERENCE_APPLIED, format!("wait={}", wait.as_secs()))];
        Some((StatusCode::ACCEPTED, applied, json_response(body.into_bytes())).into_response())
    };
    tokio::select! {
        biased;
        reply = send(key, request, body, Some(is_open.clone())) => reply.map(Waited::Reply),
        failure = abandoned(client, true) => Err(failure),
        Some(response) = pending => Ok(Waited::Pending(response)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wait_is_found_among_other_preferences_and_is_clamped() {
        let seconds = |text: &str| {
            let headers = HeaderMap::from_iter([(PREFER.parse().unwrap(), text.parse().unwrap())]);
            preferred_wait(&headers).map(|wait| wait.map(|it| it.as_secs()))
        };
        assert_eq!(seconds("respond-async, Wait = \"12\"; a=b, wait=13"), Ok(Some(12)));
        assert_eq!((seconds("wait=0"), seconds("wait=3600")), (Ok(Some(5)), Ok(Some(30))));
        assert_eq!(seconds("return=minimal; wait=7"), Ok(None));
        assert!(seconds("wait=5s").is_err());
    }
}
