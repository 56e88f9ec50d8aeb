//! Converts the reply of a method to the body and the status of a response.

use std::any::Any;

use entities::__private::Method;
use entities::Entity;
use serde::Serialize;

use crate::failure::{Failure, Result};

/// Returns the description of the method with this message. One of `entity!` is public, and has no other property.
pub(crate) fn method_of<A: Entity>(message: &'static str) -> Method {
    let found = A::METHODS.unwrap_or_default().iter().find(|method| method.message == message);
    found.copied().unwrap_or(Method::new(message, message).public(true))
}

/// Returns true if the response to a method has the value in its `Ok`, or the status of its `Err`.
pub(crate) fn is_unwrapped(method: Method) -> bool {
    method.is_fallible || method.describe_error.is_some()
}

/// Returns the JSON of a reply, or its failure.
pub(crate) fn to_json(method: Method, reply: &(impl Serialize + Any)) -> Result<Vec<u8>> {
    unwrap(method, values::write_json(reply), reply)
}

/// Compiled once, and not for each method.
fn unwrap(
    method: Method,
    json: Result<Vec<u8>, values::Error>,
    reply: &dyn Any,
) -> Result<Vec<u8>> {
    let json = json.map_err(|error| {
        Failure::internal(format!(
            "the message was handled, but its reply cannot be written as JSON: {error}"
        ))
    })?;
    if !is_unwrapped(method) {
        return Ok(json);
    }
    if let Some([value @ .., b'}']) = json.strip_prefix(br#"{"Ok":"#) {
        return Ok(value.to_vec());
    }
    let Some([error @ .., b'}']) = json.strip_prefix(br#"{"Err":"#) else {
        unreachable!("the reply is a `Result`")
    };
    Err(match method.describe_error.and_then(|describe| describe(reply)) {
        Some((status, text, encoded)) => Failure::of_error(status, text, Some(error), encoded),
        None => serde_json::from_slice::<Failure>(error).expect("the error is a `Failure`"),
    }
    .returned())
}

/// Returns the failure for the `Err` with which a method has refused a subscriber.
pub(crate) fn refusal(method: Method, reply: &(impl Serialize + Any)) -> Failure {
    match to_json(method, reply) {
        Ok(json) => Failure::bad_request(format!(
            "the subscription was refused: {}",
            String::from_utf8_lossy(&json)
        )),
        Err(failure) => failure,
    }
}
