//! Calls the entities of another program over HTTP. `events` reads its subscriptions, and `connecting` has the sockets.

#[cfg(feature = "http-client")]
mod connecting;
mod events;

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum_core::body::Body;
use axum_core::response::Response;
use bytes::Bytes;
use entities::__private::Method;
use futures_util::future::BoxFuture;
use http_body_util::BodyExt as _;
use hyper::http::request::Builder;
use hyper::{Request, header};
use libproc::Wire;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tokio::time::{Instant, sleep, timeout};

use crate::methods::Methods;
use crate::methods::call::{Delivery, Target, Via};
use crate::methods::encoded::{
    FAILURE_TYPE, KEY, MEDIA_TYPE, PREFER, PREFERENCE_APPLIED, new_request_id,
};
use crate::methods::failure::{Failure, Result};
use crate::methods::subscription::undecodable;

/// Time for which a call is repeated after its first failure.
const REPEATING: Duration = Duration::from_secs(60);
/// Replaces [`REPEATING`] after a response with status 202. It is longer, because a busy host may refuse new requests.
const REPEATING_OPEN: Duration = Duration::from_secs(180);
/// Maximum time for one attempt, unless it waits for a promise. A host answers within 31 seconds.
const ATTEMPT: Duration = Duration::from_secs(35);
/// Limits the wait for a promise in one attempt, so that proxies do not time out. Hosts up to 0.1.7 ignore it.
const WAIT: &str = "wait=25";
/// Duration from which an attempt that has waited for a promise counts as contact with its host.
const CONTACT: Duration = Duration::from_secs(15);
/// Maximum pause before the first repeat, and before later ones. Each pause is a random part of it.
const PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(3);
const CHECK_URL: &str = "check the URL";

/// Sends a request whose URI is only a path. Fails with status 503 if it was certainly not sent, and otherwise 504.
pub(crate) type Transport =
    Arc<dyn Fn(Request<Bytes>) -> BoxFuture<'static, Result<Response>> + Send + Sync>;

/// [Calls](crate::guide::clients) the public methods and subscriptions of a program over HTTP. Cheap to clone.
#[derive(Clone)]
pub struct HttpClient {
    transport: Transport,
    token: Option<Arc<str>>,
    /// Returns the time for the ids of requests.
    now: Arc<dyn Fn() -> SystemTime + Send + Sync>,
}

/// The body of a failure.
#[derive(Deserialize)]
struct Refusal {
    error: String,
}

impl HttpClient {
    pub(crate) fn with(
        transport: Transport,
        now: impl Fn() -> SystemTime + Send + Sync + 'static,
    ) -> HttpClient {
        HttpClient { transport, token: None, now: Arc::new(now) }
    }

    /// Sets the [token](crate::guide::running#tokens) of the program.
    #[must_use]
    pub fn token(self, token: impl AsRef<str>) -> HttpClient {
        HttpClient { token: Some(token.as_ref().trim().into()), ..self }
    }

    /// Like [`Client::get`](crate::Client::get). Methods without `pub` fail with status 404.
    pub fn get<A: Methods>(&self, key: impl AsRef<str>) -> A::Client {
        A::__client(Target { via: Via::Http(self.clone()), key: key.as_ref().into() })
    }

    fn request(&self, (kind, key): (&str, &str), method: Method, query: &str) -> Result<Builder> {
        // Such a request may never reach a host that could refuse it.
        if key.split('/').any(|segment| segment == "..") {
            return Err(Failure::bad_request(format!(
                "the key {key:?} cannot be sent over HTTP, because a proxy may resolve its `..` to another path: use \
                 a key without this segment"
            )));
        }
        let may_change = key.contains('/') || key == ".";
        let [kind, key, name] =
            [kind, key, method.name].map(|part| utf8_percent_encode(part, NON_ALPHANUMERIC));
        let mut request = Request::builder().uri(format!("/{kind}/{key}/{name}{query}"));
        if may_change {
            request = request.header(KEY, key.to_string());
        }
        if let Some(token) = &self.token {
            request = request.header(header::AUTHORIZATION, format!("Bearer {token}"));
        }
        Ok(request)
    }

    async fn send(&self, mut request: Builder, body: Bytes) -> Result<Response> {
        if let Some(trace) = libproc::trace::outgoing() {
            request = request.header("traceparent", trace.to_string());
        }
        let invalid = |error| {
            Failure::bad_request(format!("the token or a key cannot be sent over HTTP: {error}"))
        };
        (self.transport)(request.body(body).map_err(invalid)?).await
    }

    pub(crate) async fn call<M: Wire>(
        &self,
        entity: (&str, &str),
        method: Method,
        message: M,
        delivery: Delivery,
    ) -> Result<M::Result> {
        let reply = self.post(entity, method, arguments(&message)?.into(), delivery).await?;
        M::answer_from_wire(&reply).map_err(|error| {
            Failure::internal(format!(
                "`{}` has run, but its reply does not fit this version: {error}",
                method.name
            ))
        })
    }

    /// Returns the encoded reply of a method.
    async fn post(
        &self,
        entity: (&str, &str),
        method: Method,
        body: Bytes,
        delivery: Delivery,
    ) -> Result<Bytes> {
        let query = match delivery {
            Delivery::Once if !method.is_read => {
                format!("?request={}", new_request_id((self.now)()))
            }
            _ => String::new(),
        };
        let (mut pauses, limit) =
            (Pauses::default(), method.promised.map_or(ATTEMPT, |_| Duration::MAX));
        let (mut until, mut may_have_run, mut repeating) = (None, false, REPEATING);
        loop {
            let mut request = self.request(entity, method, &query)?.method("POST");
            request = request.header(header::CONTENT_TYPE, MEDIA_TYPE);
            if let Delivery::Keyed(key) = &delivery {
                // As bytes, because a string must be ASCII.
                request = request.header("idempotency-key", format!("\"{key}\"").into_bytes());
            }
            if method.promised.is_some() {
                request = request.header(PREFER, WAIT);
            }
            let began = Instant::now();
            let answered =
                timeout(limit, async { reply_in(self.send(request, body.clone()).await?).await });
            let failure = match answered
                .await
                .unwrap_or_else(|_| Err(Failure::unknown("the host does not answer")))
            {
                Err(failure)
                    if is_transient(&failure) && !matches!(delivery, Delivery::AtMostOnce) =>
                {
                    failure
                }
                Err(failure) => return Err(failure),
                Ok(Some(reply)) => return Ok(reply),
                Ok(None) => {
                    (pauses, until, may_have_run) = (Pauses::default(), None, true);
                    repeating = REPEATING_OPEN;
                    continue;
                }
            };
            may_have_run |= failure.status() != 503;
            if method.promised.is_some() && failure.status() != 503 && began.elapsed() >= CONTACT {
                until = None;
            }
            if Instant::now() >= *until.get_or_insert_with(|| Instant::now() + repeating) {
                return Err(match may_have_run && failure.status() != 504 {
                    true => Failure::unknown("the program has not answered for a minute or more"),
                    false => failure,
                });
            }
            pauses.wait().await;
        }
    }
}

fn arguments(message: &impl Wire) -> Result<Vec<u8>> {
    values::encode(message, values::Purpose::Arguments)
        .map_err(|error| Failure::new(422, format!("an argument cannot be sent: {error}")))
}

/// Returns true if the runtime or a proxy has failed, so that a repeat may succeed.
fn is_transient(failure: &Failure) -> bool {
    matches!(failure.status(), 502..=504) && !failure.is_returned()
}

async fn collect(body: Body) -> Result<Bytes> {
    let collected = body
        .collect()
        .await
        .map_err(|error| Failure::unknown(format_args!("the response is incomplete: {error}")));
    Ok(collected?.to_bytes())
}

/// Returns the failure in a response that has no reply. `advice` is added if it does not come from a host.
async fn failure_of(response: Response, advice: &str) -> Failure {
    let is_returned = has_type(&response, FAILURE_TYPE);
    let (head, body) = response.into_parts();
    let body = match collect(body).await {
        Ok(body) => body,
        Err(failure) => return failure,
    };
    if is_returned {
        return whole_failure(&body).returned();
    }
    let status = head.status.as_u16();
    match (serde_json::from_slice::<Refusal>(&body), (400..600).contains(&status)) {
        (Ok(Refusal { error }), true) => Failure::new(status, error),
        (_, is_failure) => Failure::new(
            if is_failure { status } else { 500 },
            format!(
                "a server that is not a program with entities has answered with status {status}: {advice}"
            ),
        ),
    }
}

fn whole_failure(json: &[u8]) -> Failure {
    serde_json::from_slice(json).unwrap_or_else(|error| undecodable(&error))
}

/// Returns true if a response has this media type. A proxy may have added a charset.
fn has_type(response: &Response, media_type: &str) -> bool {
    let value = response.headers().get(header::CONTENT_TYPE).and_then(|it| it.to_str().ok());
    value.and_then(|it| it.split(';').next()) == Some(media_type)
}

/// Returns the encoded reply. `None`: the promise is still open, and the call must be repeated.
async fn reply_in(response: Response) -> Result<Option<Bytes>> {
    let is_pending =
        response.status() == 202 && response.headers().contains_key(PREFERENCE_APPLIED);
    if !is_pending && !has_type(&response, MEDIA_TYPE) {
        return Err(failure_of(response, CHECK_URL).await);
    }
    let body = collect(response.into_body()).await?;
    Ok((!is_pending).then_some(body))
}

/// Growing, random pauses between the attempts of a request.
#[derive(Default)]
struct Pauses(Duration);

impl Pauses {
    async fn wait(&mut self) {
        self.0 = (2 * self.0).clamp(PAUSE, PAUSE_MAX);
        sleep(self.0.mul_f64(f64::from(libproc::env::random() as u16) / 65_536.0)).await;
    }
}

#[cfg(all(test, feature = "test"))]
#[allow(unreachable_pub, reason = "only public methods are served")]
mod tests {
    use axum_core::response::IntoResponse as _;
    use parking_lot::Mutex;
    use rand::rngs::StdRng;
    use rand::{Rng as _, SeedableRng as _};

    use super::*;
    use crate::Promise;
    use crate::prelude::*;

    #[derive(Default, serde::Serialize, Deserialize)]
    struct Counter {
        total: u32,
        waiters: Vec<Promise<u32>>,
    }

    #[entity(publishes = u32)]
    impl Counter {
        pub fn add(&mut self) -> u32 {
            self.total += 1;
            self.total
        }

        pub fn wait(&mut self, cx: &Cx<Self>) -> Result<Promise<u32>, Failure> {
            let waiter = cx.promise(Duration::from_secs(3600), Failure::conflict("too late"));
            self.waiters.push(waiter);
            Ok(waiter)
        }

        /// Resolves all promises with their number.
        pub fn release(&self, cx: &Cx<Self>) {
            for waiter in &self.waiters {
                cx.resolve(*waiter, Ok(self.waiters.len() as u32));
            }
        }

        #[subscription]
        pub fn follow(&self, text: String) -> String {
            text
        }
    }

    /// Returns a client that loses an eighth of its requests and an eighth of its responses.
    fn lossy(client: HttpClient, seed: u64) -> HttpClient {
        let (inner, chance) = (client.transport.clone(), Mutex::new(StdRng::seed_from_u64(seed)));
        let transport: Transport = Arc::new(move |request| {
            let fate = chance.lock().random_range(0..8);
            let sent = (fate != 0).then(|| inner(request));
            Box::pin(async move {
                let response = sent.ok_or(Failure::unavailable("no connection"))?.await;
                if fate == 1 { Err(Failure::unknown("the response was lost")) } else { response }
            })
        });
        HttpClient { transport, ..client }
    }

    #[test]
    fn promise_outlasts_the_timeout_of_a_proxy() {
        App::new("count").entity::<Counter>().test(async |app| {
            let inner = app.http().transport;
            let transport: Transport = Arc::new(move |request| {
                let sent = timeout(Duration::from_secs(30), inner(request));
                Box::pin(async { sent.await.expect("the host answers in time") })
            });
            let counter = HttpClient { transport, ..app.http() }.get::<Counter>("a");
            let waiting = tokio::spawn(counter.wait().into_future());
            sleep(Duration::from_secs(300)).await; // longer than an unused id is valid
            counter.release().await?;
            assert_eq!(waiting.await.unwrap()?, 1);
            Ok(())
        });
    }

    #[test]
    fn call_outlasts_longer_refusals_once_its_promise_is_open() {
        for (from_s, until_s, expected) in
            [(0, 150, Err(503)), (10, 150, Ok(1)), (10, 300, Err(504))]
        {
            App::new("count").entity::<Counter>().test(async |app| {
                let (inner, began) = (app.http().transport, Instant::now());
                let transport: Transport = Arc::new(move |request| {
                    if (from_s..until_s).contains(&began.elapsed().as_secs()) {
                        return Box::pin(async { Err(Failure::unavailable("no memory")) });
                    }
                    inner(request)
                });
                let counter = HttpClient { transport, ..app.http() }.get::<Counter>("a");
                let waiting = tokio::spawn(counter.wait().into_future());
                sleep(Duration::from_secs(40)).await;
                app.get::<Counter>("a").release().await?;
                assert_eq!(waiting.await.unwrap().map_err(|it| it.status()), expected);
                Ok(())
            });
        }
    }

    #[test]
    fn only_a_client_that_asks_is_told_to_repeat_and_gets_an_id() {
        App::new("count").entity::<Counter>().test(async |app| {
            let http = app.http();
            let post = |query: &str| Request::post(format!("/counter/a/wait{query}"));
            let pending = http.send(post("").header(PREFER, "wait=10"), Bytes::new()).await?;
            assert_eq!(pending.status(), 202);
            let body: serde_json::Value =
                serde_json::from_slice(&collect(pending.into_body()).await?).unwrap();
            let query = format!("?request={}", body["request"].as_str().unwrap());
            let repeat = || http.send(post(&query), Bytes::new());
            assert!(timeout(Duration::from_secs(300), repeat()).await.is_err());
            // The promise ends between two attempts.
            app.get::<Counter>("a").release().await?;
            sleep(REPEATING).await;
            assert_eq!(collect(repeat().await?.into_body()).await?, "1\n");
            Ok(())
        });
    }

    #[test]
    fn key_reaches_its_own_entity_or_none_if_a_proxy_normalizes_the_path() {
        App::new("count").entity::<Counter>().test(async |app| {
            let inner = app.http().transport;
            let transport: Transport = Arc::new(move |mut request| {
                let decoded = request.uri().to_string().replace("%2F", "/").replace("%2E", ".");
                *request.uri_mut() =
                    decoded.replace("//", "/").replace("/./", "/").parse().unwrap();
                inner(request)
            });
            let proxied = HttpClient { transport, ..app.http() };
            for key in ["/b", "b/", "./b", ".", "team//b", "a/../b", ".."] {
                let failure = proxied.get::<Counter>(key).add().await.unwrap_err();
                assert!(failure.message().contains("proxy"), "{key}: {failure}");
                assert_eq!(app.http().get::<Counter>(key).add().await.is_ok(), !key.contains(".."));
            }
            for key in ["b", "team/b", "a..b"] {
                assert_eq!(proxied.get::<Counter>(key).add().await?, 1);
                assert_eq!(app.get::<Counter>(key).add().await?, 2);
            }
            Ok(())
        });
    }

    #[tokio::test]
    async fn subscription_fails_if_another_server_answers() {
        for (status, bytes, advice) in
            [(200, 5000, CHECK_URL), (400, 1, CHECK_URL), (400, 5000, "header of")]
        {
            let status = hyper::StatusCode::from_u16(status).unwrap();
            let page: Transport =
                Arc::new(move |_| Box::pin(async move { Ok((status, "Sign in").into_response()) }));
            let counter = HttpClient::with(page, SystemTime::now).get::<Counter>("a");
            let failure = counter.follow("x".repeat(bytes)).await.unwrap_err();
            assert!(failure.message().contains(advice), "{failure}");
        }
    }

    #[test]
    fn repeated_calls_act_once() {
        libproc::sim::check(libproc::sim::seeds(2), |seed| {
            App::new("count").entity::<Counter>().test(async |app| {
                let counter = lossy(app.http(), seed).get::<Counter>("a");
                for expected in 1..=100 {
                    assert_eq!(counter.add().await?, expected);
                    if expected % 30 == 0 {
                        app.restart().await;
                    }
                }
                Ok(())
            });
        });
    }
}
