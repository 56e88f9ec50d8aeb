//! Encodes the values of programs with the crate `values`, and words the refusal of those that would not come back.

use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind};

use libproc::__private::{JSON_REPLY, require_value};
use libproc::{AskError, Wire};
use serde::Serialize;
use serde::de::DeserializeOwned;
use values::Purpose;

use crate::forms::level::Level;

/// The encoded value, or the error for the call that has produced it.
pub(crate) type Encoded = Result<Vec<u8>, AskError>;

/// Encodes a value. `subject` names it in the error, such as "the state".
///
/// # Errors
/// [`AskError::InvalidValue`] if it would not come back unchanged.
#[doc(hidden)]
pub fn encode<T: Serialize + DeserializeOwned>(
    subject: &dyn Display,
    value: &T,
    purpose: Purpose,
) -> Result<Vec<u8>, AskError> {
    values::encode(value, purpose).map_err(|error| invalid(subject, &error))
}

/// Returns the copy of an argument that another node would decode, and its encoding.
pub(crate) fn copy<T: Serialize + DeserializeOwned>(
    subject: &dyn Display,
    value: &T,
) -> Result<(T, Vec<u8>), AskError> {
    values::copy(value, Purpose::Arguments).map_err(|error| invalid(subject, &error))
}

/// Returns a reply as Rust code on another node would receive it.
pub(crate) fn reply_as_sent<T: Serialize + DeserializeOwned>(reply: &T) -> Result<T, AskError> {
    let copy = || values::copy(reply, Purpose::Reply);
    match catch_unwind(AssertUnwindSafe(copy)) {
        Ok(Ok((copy, _))) => Ok(copy),
        _ => {
            let json = json_reply(values::write_json(reply))?;
            Err(require_value(&json).err().unwrap_or(AskError::Undecodable))
        }
    }
}

/// Encodes the reply to a call. A reply that does not round-trip is encoded as JSON, which suffices for HTTP clients.
pub(crate) fn encode_for_caller<T: Serialize + DeserializeOwned>(reply: &T) -> Encoded {
    encode_or_json(reply, values::encode_with_json)
}

/// Like [`encode_for_caller`], but attaches no JSON to a reply that can be decoded.
fn encode_for_rust<T: Serialize + DeserializeOwned>(reply: &T) -> Encoded {
    encode_or_json(reply, |it| values::encode(it, Purpose::Reply))
}

#[inline]
fn encode_or_json<T: Serialize>(
    reply: &T,
    encode: fn(&T) -> Result<Vec<u8>, values::Error>,
) -> Encoded {
    // Its `Deserialize` may be `unimplemented!()`. A panic in `Serialize` occurs again below.
    let encode = || encode(reply).map_err(|error| invalid(&"the reply", &error));
    match catch_unwind(AssertUnwindSafe(encode)).unwrap_or(Err(AskError::Panicked)) {
        // A value without a size may be so deep that its JSON would overflow the stack.
        Err(_) if values::size_of(reply) > 0 => json_reply(values::write_json(reply)),
        encoded => encoded,
    }
}

/// Returns an encoded reply for decoding. `needs_json`: the caller only writes it as JSON.
///
/// # Errors
/// [`AskError::JsonReply`] if the reply has only JSON, or if a decoded copy would give the caller other JSON.
pub(crate) fn decodable(reply: &[u8], needs_json: bool) -> Result<&[u8], AskError> {
    let reply = require_value(reply)?;
    match needs_json.then(|| values::attached_json(reply)).flatten() {
        Some(json) => Err(AskError::JsonReply(Box::new(String::from_utf8_lossy(json).into()))),
        None => Ok(reply),
    }
}

fn json_reply(json: Result<Vec<u8>, values::Error>) -> Encoded {
    json.map(|json| [JSON_REPLY, &json].concat()).map_err(|error| invalid(&"the reply", &error))
}

/// Encodes a message that is posted.
///
/// # Errors
/// [`AskError::InvalidValue`] if its receiver would not get it unchanged.
#[doc(hidden)]
pub fn encode_post<M: Wire>(message: &M) -> Result<Vec<u8>, AskError> {
    let subject = format_args!("the post `{}`", M::NAME);
    let body = encode(&subject, message, Purpose::Stored)?;
    match M::IS_VERIFIED || M::from_wire(&body).is_ok() {
        true => Ok(body),
        false => Err(invalid(
            &subject,
            &"only messages of `entity!` and `#[entity]` can have such a value",
        )),
    }
}

fn invalid(subject: &dyn Display, error: &dyn Display) -> AskError {
    AskError::InvalidValue(Box::new(format!(
        "{subject} would not be read back as it was given: {error}. Use another value, or change the type so that it \
         deserializes what it serializes"
    )))
}

impl Level {
    /// Fails if a store of this level cannot hold `subject`.
    pub(crate) fn require(self, needed: Level, subject: &dyn Display) -> Result<(), AskError> {
        if self >= needed {
            return Ok(());
        }
        Err(AskError::InvalidValue(Box::new(format!(
            "{subject} needs a store of level {needed}, and this one has level {self} while a host of an earlier \
             release runs: try again when the upgrade has finished"
        ))))
    }

    /// Fails if a store of this level cannot hold an encoded value.
    pub(crate) fn admit(self, subject: &dyn Display, encoded: &[u8]) -> Result<(), AskError> {
        if self >= Level::Three || !values::is_extended(encoded) {
            return Ok(());
        }
        match &*values::extended_fields(encoded).join("` or `") {
            "" => self.require(Level::Three, subject),
            fields => self.require(Level::Three, &format_args!("field `{fields}` of {subject}")),
        }
    }

    /// Encodes a value for a store of this level.
    pub(crate) fn encode<T: Serialize + DeserializeOwned>(
        self,
        subject: &dyn Display,
        value: &T,
        purpose: Purpose,
    ) -> Encoded {
        let encoded = encode(subject, value, purpose)?;
        self.admit(subject, &encoded).map(|()| encoded)
    }

    /// Like [`encode_for_caller`], for a reply that is stored for repeats of its request. `for_json`: a repeat
    /// may come from a caller that needs JSON.
    pub(crate) fn encode_for_repeats<T: Serialize + DeserializeOwned>(
        self,
        reply: &T,
        for_json: bool,
    ) -> Encoded {
        let encoded = if for_json { encode_for_caller(reply) } else { encode_for_rust(reply) }?;
        self.admit(&"the reply", &encoded)?;
        Ok(encoded)
    }

    /// Encodes a reply that its receiver must decode, such as one that is posted.
    pub(crate) fn encode_reply<T: Serialize + DeserializeOwned>(self, reply: &T) -> Encoded {
        self.encode(&"the reply", reply, Purpose::Reply)
    }

    /// Encodes a state that consists of stored events. `None`: it would not come back, so the events must be kept.
    pub(crate) fn encode_snapshot<T: Serialize + DeserializeOwned>(
        self,
        kind: &str,
        state: &T,
    ) -> Option<Vec<u8>> {
        let warn = |error: &AskError| tracing::warn!(kind, %error, "cannot write a snapshot, keeping the events");
        self.encode(&"the state", state, Purpose::Stored).inspect_err(warn).ok()
    }
}

/// The encoding of messages to entities on other nodes, and of their replies. Used by `protocol!`.
#[doc(hidden)]
pub mod codec {
    use libproc::__private::{DecodeError, require_value};
    use serde::Serialize;
    use serde::de::{DeserializeOwned, Error as _};
    use values::Purpose;

    pub const IS_VERIFIED: bool = true;

    fn append<E: std::fmt::Display>(encoded: Result<Vec<u8>, E>, to: &mut Vec<u8>) -> bool {
        let warn = |error: &E| tracing::warn!(%error, "cannot send a value without changing it");
        encoded.inspect_err(warn).map(|bytes| to.extend(bytes)).is_ok()
    }

    pub fn encode_message<T: Serialize + DeserializeOwned>(message: &T, to: &mut Vec<u8>) -> bool {
        append(values::encode(message, Purpose::Arguments), to)
    }

    pub fn encode_answer<T: Serialize + DeserializeOwned>(answer: &T, to: &mut Vec<u8>) -> bool {
        append(super::encode_for_rust(answer), to)
    }

    pub fn decode_message<T: Serialize + DeserializeOwned>(body: &[u8]) -> Result<T, DecodeError> {
        match values::attached_json(body) {
            Some(json) => serde_json::from_slice(json).map_err(DecodeError::custom),
            None => decode_answer(body),
        }
    }

    pub fn decode_answer<T: Serialize + DeserializeOwned>(body: &[u8]) -> Result<T, DecodeError> {
        let body = require_value(body).map_err(DecodeError::custom)?;
        values::decode(body).map_err(DecodeError::custom)
    }
}
