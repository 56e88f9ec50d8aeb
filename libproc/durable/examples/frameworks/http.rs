//! The HTTP client with which steps call tasks. Tests replace it with a fake.

use std::net::SocketAddr;
use std::time::Duration;

use durable::tasks::Place;
use futures_util::future::BoxFuture;

const TIMEOUT: Duration = Duration::from_secs(30);

type Answer = durable::Result<String>;

pub struct Http(Box<dyn Fn(Place, String) -> BoxFuture<'static, Answer> + Send + Sync>);

impl Http {
    pub fn new<F>(get: impl Fn(Place, String) -> F + Send + Sync + 'static) -> Http
    where
        F: Future<Output = Answer> + Send + 'static,
    {
        Http(Box::new(move |place, path| Box::pin(get(place, path))))
    }

    pub fn real() -> Http {
        Http::new(async |place, path| {
            let url = format!("http://{}{path}", SocketAddr::new(place.address, place.ports[0]));
            let request = ureq::get(url).config().proxy(None).timeout_global(Some(TIMEOUT)).build();
            let read = || anyhow::Ok(request.call()?.body_mut().read_to_string()?);
            Ok(tokio::task::spawn_blocking(read).await??)
        })
    }

    /// Requests a path from `PORT0` of a task, and returns the body. Fails for an error status.
    pub async fn get(&self, place: Place, path: &str) -> Answer {
        self.0(place, path.into()).await
    }
}
