//! Gathers the responses to the requests of a batch, which become known one by one.

use std::sync::Arc;

use libproc::Answer;
use parking_lot::Mutex;

use super::{RejectReason, Response};

type BatchAnswer = Answer<Result<Vec<Response>, RejectReason>>;

/// Sends the reply to a batch when it is dropped, with the last of its parts.
struct Gathered {
    responses: Mutex<Vec<Response>>,
    answer: Option<BatchAnswer>,
}

impl Drop for Gathered {
    fn drop(&mut self) {
        if let Some(answer) = self.answer.take() {
            answer.send(Ok(std::mem::take(self.responses.get_mut())));
        }
    }
}

/// The place of one response. If it is dropped, the response is that the outcome is unknown.
pub(super) struct Part(Arc<Gathered>, usize);

/// Returns the places of the responses to a batch of this length.
pub(super) fn parts(answer: BatchAnswer, length: usize) -> impl Iterator<Item = Part> {
    let unknown = Response::Committed(Err(RejectReason::Unknown(String::new())));
    let gathered =
        Arc::new(Gathered { responses: Mutex::new(vec![unknown; length]), answer: Some(answer) });
    (0..length).map(move |index| Part(gathered.clone(), index))
}

impl Part {
    pub(super) fn send(self, response: Response) {
        self.0.responses.lock()[self.1] = response;
    }
}

/// Receives the outcome of a commit.
pub(super) enum Responder {
    Alone(Answer<Result<bool, RejectReason>>),
    InBatch(Part),
}

impl Responder {
    pub(super) fn send(self, outcome: Result<bool, RejectReason>) {
        match self {
            Responder::Alone(answer) => answer.send(outcome),
            Responder::InBatch(part) => part.send(Response::Committed(outcome)),
        }
    }
}
