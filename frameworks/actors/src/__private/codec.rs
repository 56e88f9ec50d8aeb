//! The encoding of the messages of spawned actors, and of their replies. Used by `protocol!`.

pub use entities::__private::codec::{IS_VERIFIED, decode_answer, decode_message};
use libproc::__private::{append_parts, lent_bytes};
use serde::Serialize;
use serde::de::DeserializeOwned;
use values::{Decoder, Purpose, Value};

/// Appends a message. Returns false if it would not arrive unchanged.
pub fn encode_message<T: Serialize + DeserializeOwned>(message: &T, to: &mut Vec<u8>) -> bool {
    append(message, values::decoder::<T>, Purpose::Arguments, to)
}

/// Appends a reply. Returns false if it would not arrive unchanged.
pub fn encode_answer<T: Serialize + DeserializeOwned>(answer: &T, to: &mut Vec<u8>) -> bool {
    append(answer, values::decoder::<T>, Purpose::Reply, to)
}

fn append(value: &dyn Value, decoder: Decoder<'_>, purpose: Purpose, to: &mut Vec<u8>) -> bool {
    let warn =
        |error: &values::Error| tracing::warn!(%error, "cannot send a value without changing it");
    let encoded = values::encode_parts(value, decoder, purpose, lent_bytes);
    encoded.inspect_err(warn).map(|encoded| append_parts(to, encoded.parts, encoded.size)).is_ok()
}
