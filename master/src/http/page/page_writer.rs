//! Writes long pages on a thread of its own, all at the same time.

use std::io::Write as _;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use libproc::http::{Body, Request, Response, StatusCode, accepts_gzip, header};
use mesos_api::recordio;
use tokio::sync::{Notify, mpsc};

use super::{PARTS_WAITING, Page};
use crate::http::api_error::ApiError;

/// Maximum number of long pages at the same time.
const MAX_PAGES: usize = 256;

/// Lowest scheduling priority of a thread.
#[cfg(target_os = "linux")]
const LAST: i32 = 19;

type PageJob = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Writes pages: short ones at once, long ones on a thread that starts with the first of them.
#[derive(Debug, Default)]
pub(crate) struct PageWriter {
    jobs: OnceLock<Option<mpsc::UnboundedSender<PageJob>>>,
    under_way: Arc<AtomicUsize>,
}

/// Counts a long page while it exists.
struct UnderWay(Arc<AtomicUsize>);

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl PageWriter {
    /// Answers a request with the page that `write` writes.
    ///
    /// # Errors
    ///
    /// 503 if there are too many long pages.
    pub(crate) fn answer<F>(
        &self,
        request: &Request,
        content_type: &'static str,
        write: impl FnOnce(Page) -> F,
    ) -> Result<Response, ApiError>
    where
        F: Future<Output = Page> + Send + 'static,
    {
        let (parts, body) = mpsc::channel(PARTS_WAITING);
        let unread = Arc::new(Notify::new());
        let mut writing = Box::pin(write(Page::new(Some(parts.clone()), unread.clone())));
        let first = writing.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        let mut response = match first {
            // libproc compresses complete pages.
            Poll::Ready(page) => Response::new(Body::Full(page.out.into())),
            Poll::Pending => {
                let compressed = accepts_gzip(request.headers());
                let given_up = async move {
                    tokio::select! {
                        () = parts.closed() => {}
                        () = unread.notified() => {}
                    }
                    tracing::info!("client disconnected before the end of a page");
                };
                self.go_on(writing, given_up, body, compressed)?
            }
        };
        let content_type = header::HeaderValue::from_static(content_type);
        response.headers_mut().insert(header::CONTENT_TYPE, content_type);
        Ok(response)
    }

    /// Returns a stream that begins with the page that `write` writes, as one record, followed by
    /// `events`. `None`: the thread could not be started.
    pub(crate) fn precede<F>(
        &self,
        mut events: mpsc::Receiver<Bytes>,
        write: impl FnOnce(Page) -> F,
    ) -> Option<mpsc::Receiver<Bytes>>
    where
        F: Future<Output = Page> + Send + 'static,
    {
        let jobs = self.jobs.get_or_init(start_thread).as_ref()?;
        let writing = write(Page::new(None, Arc::default()));
        let (chunks, all) = mpsc::channel(PARTS_WAITING);
        let pass_on = async move {
            let first = recordio::encode(&writing.await.out);
            let mut sent = chunks.send(first).await;
            while sent.is_ok()
                && let Some(event) = events.recv().await
            {
                sent = chunks.send(event).await;
            }
        };
        jobs.send(Box::pin(pass_on)).ok()?;
        Some(all)
    }

    /// Compresses the events of a stream. Each can be read when it arrives.
    pub(crate) fn compress_events(&self, response: &mut Response) {
        let Some(jobs) = self.jobs.get_or_init(start_thread) else {
            return;
        };
        let (short, shortened) = mpsc::channel(PARTS_WAITING);
        match std::mem::replace(response.body_mut(), Body::Stream(shortened)) {
            Body::Stream(events) => {
                // The thread lives as long as the channel.
                let _ = jobs.send(Box::pin(compress(events, short, true)));
                let gzip = header::HeaderValue::from_static("gzip");
                response.headers_mut().insert(header::CONTENT_ENCODING, gzip);
            }
            whole => *response.body_mut() = whole,
        }
    }

    fn go_on(
        &self,
        writing: impl Future<Output = Page> + Send + 'static,
        given_up: impl Future<Output = ()> + Send + 'static,
        body: mpsc::Receiver<Bytes>,
        compressed: bool,
    ) -> Result<Response, ApiError> {
        let busy = |text| Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, text));
        let under_way = UnderWay(self.under_way.clone());
        if under_way.0.fetch_add(1, Ordering::Relaxed) >= MAX_PAGES {
            return busy("Too many pages are being read; try again");
        }
        let Some(jobs) = self.jobs.get_or_init(start_thread) else {
            return busy("The page cannot be written at the moment; try again");
        };
        let page = async move {
            let _under_way = under_way;
            let written = async { writing.await.finish().await };
            tokio::select! {
                () = written => {}
                () = given_up => {}
            }
        };
        // The thread lives as long as the channel.
        let _ = jobs.send(Box::pin(page));
        if !compressed {
            return Ok(Response::new(Body::Stream(body)));
        }
        let (short, shortened) = mpsc::channel(PARTS_WAITING);
        let _ = jobs.send(Box::pin(compress(body, short, false)));
        let mut response = Response::new(Body::Stream(shortened));
        let gzip = header::HeaderValue::from_static("gzip");
        response.headers_mut().insert(header::CONTENT_ENCODING, gzip);
        Ok(response)
    }
}

/// Starts the thread. `None`: the system has no resources for it.
fn start_thread() -> Option<mpsc::UnboundedSender<PageJob>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    let (jobs, mut pages) = mpsc::unbounded_channel::<PageJob>();
    let mut work = move |runtime: tokio::runtime::Runtime| {
        runtime.block_on(async {
            while let Some(page) = pages.recv().await {
                tokio::spawn(page);
            }
        });
    };
    let started = runtime.and_then(|runtime| {
        let thread = std::thread::Builder::new().name("pages".to_owned());
        thread.spawn(move || {
            let_others_go_first();
            work(runtime);
        })
    });
    match started {
        Ok(_) => Some(jobs),
        Err(error) => {
            tracing::error!(%error, "could not start the thread for pages");
            None
        }
    }
}

/// Gives this thread the lowest priority, because offers are more urgent than pages.
fn let_others_go_first() {
    // On other systems this would change the whole process.
    #[cfg(target_os = "linux")]
    if let Err(error) = rustix::process::setpriority_process(None, LAST) {
        tracing::debug!(%error, "could not lower the priority of the thread for pages");
    }
}

/// Compresses a page part by part. `at_once`: the reader can decompress each part without the next.
async fn compress(mut parts: mpsc::Receiver<Bytes>, short: mpsc::Sender<Bytes>, at_once: bool) {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    while let Some(part) = parts.recv().await {
        // Writing to a vector cannot fail.
        let _ = encoder.write_all(&part);
        if at_once {
            let _ = encoder.flush();
        }
        let written = std::mem::take(encoder.get_mut());
        if !written.is_empty() && !sent(&short, written.into()).await {
            return;
        }
        tokio::task::yield_now().await;
    }
    if let Ok(rest) = encoder.finish() {
        sent(&short, rest.into()).await;
    }
}

async fn sent(short: &mpsc::Sender<Bytes>, part: Bytes) -> bool {
    let sent = tokio::time::timeout(super::PATIENCE, short.send(part)).await;
    matches!(sent, Ok(Ok(())))
}
