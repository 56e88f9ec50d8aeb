//! Gets the pieces of kept files for a deployed program, which has no credentials for the masters. The launcher asks
//! each host which piece it needs, and workers ask a host.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use entities::Store;
use hyper::Method;
use libproc::Node;
use tokio::sync::{oneshot, watch};
use tokio::time::timeout;

use crate::methods::failure::{Failure, Result};
use crate::methods::tasks::exchange::POLL;
use crate::methods::tasks::files::{Source, Wanted, digest, missing};
use crate::operations::inspector::Question;

/// Endpoint at which a host returns a piece to a worker. The body of the request is the address.
pub(crate) const PIECE: &str = "task-piece";
/// Time limit for one piece. It covers a failover of the scheduler of services.
const READ: Duration = Duration::from_secs(30);

type Reader = (Wanted, oneshot::Sender<Result<Bytes>>);

/// The readers that wait for pieces, the oldest first. A request stays until its piece arrives, so answers can be lost.
#[derive(Clone, Default)]
pub(crate) struct Relay(watch::Sender<Vec<Reader>>);

fn offset_in(question: &Question) -> Result<u64> {
    let offset = question.required("offset")?;
    offset.parse().map_err(|_| Failure::bad_request("the offset is invalid: pass a number"))
}

impl Relay {
    pub(crate) fn source(&self) -> Source {
        let relay = self.clone();
        Arc::new(move |address, offset| Box::pin(relay.clone().read(address, offset)))
    }

    async fn read(self, address: String, offset: u64) -> Result<Bytes> {
        let digest = digest(&address).ok_or_else(|| missing(&address))?.to_owned();
        let (sender, piece) = oneshot::channel();
        self.0.send_modify(|readers| {
            readers.retain(|(_, reader)| !reader.is_closed());
            readers.push((Wanted { digest, offset }, sender));
        });
        let text = "the scheduler of services has not sent the file within 30 s: check that it runs, and that it is \
                    newer than 0.1.7";
        match timeout(READ, piece).await {
            Ok(Ok(Err(failure))) if failure.status() == 404 => Err(missing(&address)),
            Ok(Ok(piece)) => piece,
            Ok(Err(_)) | Err(_) => Err(Failure::new(503, text)),
        }
    }

    pub(crate) async fn answer_worker(&self, question: &Question) -> Result<Bytes> {
        let address = String::from_utf8_lossy(&question.body).into_owned();
        self.clone().read(address, offset_in(question)?).await
    }

    /// Passes the piece in a request to its readers, and waits up to [`POLL`] until another one is wanted.
    pub(crate) async fn answer_launcher(&self, question: &Question) -> Result<Option<Wanted>> {
        if let Some(digest) = question.optional("digest") {
            let delivered = Wanted { digest, offset: offset_in(question)? };
            let text =
                || format!("cannot read the file: {}", String::from_utf8_lossy(&question.body));
            let piece = match question.required("status")?.as_str() {
                "200" => Ok(question.body.clone()),
                "404" => Err(Failure::not_found(text())),
                _ => Err(Failure::new(503, text())),
            };
            self.0.send_modify(|readers| {
                for (_, reader) in readers.extract_if(.., |(wanted, _)| *wanted == delivered) {
                    drop(reader.send(piece.clone()));
                }
            });
        }
        let first = |readers: &[Reader]| {
            readers.iter().find(|(_, reader)| !reader.is_closed()).map(|(wanted, _)| wanted.clone())
        };
        let mut readers = self.0.subscribe();
        let found = timeout(POLL, readers.wait_for(|readers| first(readers).is_some())).await;
        Ok(found.ok().and_then(|readers| first(&readers.ok()?)))
    }
}

/// Returns the source of a worker: the first host that has an answer.
pub(crate) fn through_hosts(node: Node, store: Store) -> Source {
    Arc::new(move |address, offset| {
        let (node, store, address) = (node.clone(), store.clone(), Bytes::from(address));
        Box::pin(async move {
            let mut reason = "the program has no host".to_owned();
            let leases = store.stored_leases().await.map_err(Failure::unavailable)?;
            let mut hosts = Vec::from_iter(leases.iter().map(|lease| lease.address));
            hosts.retain(|host| node.members().iter().any(|member| member.address == *host));
            for host in hosts {
                let (path, query) = (PIECE.to_owned(), format!("offset={offset}"));
                let question =
                    Question { method: Method::POST, path, query, body: address.clone() };
                match question.ask(&node, host).await {
                    Err(failure) if failure.status() >= 500 => {
                        failure.message().clone_into(&mut reason)
                    }
                    answer => return answer.map(Bytes::from),
                }
            }
            Err(Failure::new(503, reason))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::methods::tasks::files::address;

    async fn poll(relay: &Relay, query: String) -> Option<Wanted> {
        let question =
            Question { method: Method::POST, path: String::new(), query, body: "text".into() };
        relay.answer_launcher(&question).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn each_reader_gets_its_piece_or_the_reason() {
        let relay = Relay::default();
        let read = |offset| tokio::spawn(relay.source()(address(&[7; 32], "a"), offset));
        let readers = [0, 0, 1, 2, 3].map(read);
        let mut wanted = poll(&relay, String::new()).await;
        assert_eq!(poll(&relay, String::new()).await, wanted, "a lost answer is repeated");
        for status in [200, 404, 503] {
            wanted = poll(&relay, wanted.unwrap().query(status)).await;
        }
        let expected = ["text", "text", "has expired", "cannot read the file: text", "within 30 s"];
        for (at, (reader, expected)) in readers.into_iter().zip(expected).enumerate() {
            let read = reader.await.unwrap();
            assert!(read.is_ok() == (at < 2) && format!("{read:?}").contains(expected), "{read:?}");
        }
        assert_eq!(poll(&relay, String::new()).await, None);
    }
}
