//! Responses other than 200. Their status tells a client whether it may repeat its request.

use std::fmt::Display;

use entities::{EntityError, NotStarted};
use hyper::StatusCode;
use hyper::header::{self, HeaderName};
use libproc::AskError;

/// The reason why a request has no reply.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) status: StatusCode,
    pub(super) text: String,
    pub(super) header: Option<(HeaderName, &'static str)>,
}

impl Failure {
    pub(super) fn new(status: StatusCode, text: impl Into<String>) -> Failure {
        let (text, header) = (text.into(), None);
        Failure { status, text, header }
    }

    pub(super) fn with(mut self, name: HeaderName, value: &'static str) -> Failure {
        self.header = Some((name, value));
        self
    }

    pub(super) fn invalid(text: impl Into<String>) -> Failure {
        Failure::new(StatusCode::BAD_REQUEST, text)
    }

    pub(super) fn method(allowed: &'static str, advice: &str) -> Failure {
        let text = format!("this path does not accept the method: {advice}");
        Failure::new(StatusCode::METHOD_NOT_ALLOWED, text).with(header::ALLOW, allowed)
    }

    /// Creates the failure for a fault of the program.
    pub(super) fn internal(text: impl Into<String>) -> Failure {
        Failure::new(StatusCode::INTERNAL_SERVER_ERROR, text)
    }

    /// Creates the failure of a request that was certainly not handled.
    pub(super) fn unavailable(why: impl Display) -> Failure {
        let text = format!("{why}; the request was not handled: send it again");
        Failure::new(StatusCode::SERVICE_UNAVAILABLE, text).with(header::RETRY_AFTER, "1")
    }

    /// Creates the failure of a request that may have been handled.
    pub(super) fn unknown(why: impl Display) -> Failure {
        let text = format!(
            "{why}; the request may have been handled: repeat it only if it had an Idempotency-Key, with the same one"
        );
        Failure::new(StatusCode::GATEWAY_TIMEOUT, text)
    }
}

impl From<EntityError> for Failure {
    fn from(error: EntityError) -> Failure {
        match &error {
            EntityError::InvalidKey(_) => Failure::invalid(error.to_string()),
            EntityError::Ask(why @ AskError::StoreFull) => {
                Failure::new(StatusCode::INSUFFICIENT_STORAGE, why.to_string())
            }
            EntityError::Ask(AskError::IdReused) => Failure::new(
                StatusCode::UNPROCESSABLE_ENTITY,
                "the idempotency key was already used with other fields: repeat that request unchanged, or send this one \
                 with a new key",
            ),
            EntityError::Ask(why @ AskError::TooLarge) => Failure::internal(why.to_string()),
            EntityError::Ask(
                why @ (AskError::Panicked | AskError::Interrupted | AskError::Undecodable),
            ) => Failure::internal(format!("{why}: see the log of the hosts")),
            // Hosts were asked until the timeout, so a repeat does not help.
            EntityError::NotStarted(why @ (NotStarted::Unreadable(_) | NotStarted::Ended(_))) => {
                Failure::internal(format!("the entity cannot start: {why}"))
            }
            _ if error.is_unhandled() => Failure::unavailable(error),
            _ => Failure::unknown(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unhandled_requests_get_503() {
        let cases = [
            (EntityError::NoHost("account"), 503),
            (EntityError::NotStarted(NotStarted::NoLease), 503),
            (EntityError::NotStarted(NotStarted::Unreadable(String::new())), 500),
            (EntityError::Ask(AskError::Busy), 503),
            (EntityError::Ask(AskError::NotAccepted), 503),
            (EntityError::Ask(AskError::Lost), 504),
            (EntityError::Ask(AskError::Unreachable), 504),
            (EntityError::Ask(AskError::Timeout), 504),
            (EntityError::Ask(AskError::Interrupted), 500),
            (EntityError::Ask(AskError::StoreFull), 507),
        ];
        for (error, status) in cases {
            assert_eq!(Failure::from(error.clone()).status, status, "{error}");
        }
    }
}
