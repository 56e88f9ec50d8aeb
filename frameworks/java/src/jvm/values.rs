//! Converts arguments and results of native methods.

use std::time::Duration;

use bytes::Bytes;
use jni::objects::{JByteArray, JCollection, JObject, JString, JValue};
use jni::signature::FieldSignature;
use jni::strings::JNIStr;
use jni::{Env, jni_sig, jni_str};

use super::{Class, Failure};

/// Number of local references needed by each iteration over a collection.
const REFERENCES: usize = 8;

/// Reads an object field. `None` if it is null, or if an older jar does not have the field.
pub(crate) fn field<'local>(
    env: &mut Env<'local>,
    object: &JObject<'_>,
    name: &JNIStr,
    signature: &FieldSignature<'_>,
) -> Result<Option<JObject<'local>>, Failure> {
    let value = match env.get_field(object, name, signature) {
        Ok(value) => value.l()?,
        Err(jni::errors::Error::FieldNotFound { .. }) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok((!value.is_null()).then_some(value))
}

/// Returns the encoded bytes of a protobuf message, or `None` for null.
pub(crate) fn bytes(env: &mut Env<'_>, message: &JObject<'_>) -> Result<Option<Bytes>, Failure> {
    if message.is_null() {
        return Ok(None);
    }
    let to_bytes = jni_str!("toByteArray");
    let array = env.call_method(message, to_bytes, jni_sig!("()[B"), &[])?;
    let array = env.cast_local::<JByteArray<'_>>(array.l()?)?;
    let bytes = env.convert_byte_array(&array)?;
    env.delete_local_ref(array);
    Ok(Some(bytes.into()))
}

/// Reads a field that contains a protobuf message. Returns its encoded bytes.
pub(crate) fn message_field(
    env: &mut Env<'_>,
    object: &JObject<'_>,
    name: &JNIStr,
    signature: &FieldSignature<'_>,
) -> Result<Option<Bytes>, Failure> {
    match field(env, object, name, signature)? {
        Some(message) => bytes(env, &message),
        None => Ok(None),
    }
}

/// Returns the encoded bytes of all messages in a collection.
pub(crate) fn bytes_of_all(
    env: &mut Env<'_>,
    messages: &JCollection<'_>,
) -> Result<Vec<Bytes>, Failure> {
    each(env, messages, |env, message| {
        bytes(env, message)?.ok_or_else(|| Failure::argument("the collection holds null"))
    })
}

/// Returns the strings in a collection.
pub(crate) fn texts(env: &mut Env<'_>, texts: &JCollection<'_>) -> Result<Vec<String>, Failure> {
    each(env, texts, |env, text| {
        let text = env.new_local_ref(text)?;
        let text = env.cast_local::<JString<'_>>(text)?;
        Ok(text.try_to_string(env)?)
    })
}

fn each<T>(
    env: &mut Env<'_>,
    collection: &JCollection<'_>,
    mut read: impl FnMut(&mut Env<'_>, &JObject<'_>) -> Result<T, Failure>,
) -> Result<Vec<T>, Failure> {
    if collection.is_null() {
        return Err(Failure::argument("the collection is null"));
    }
    let iterator = collection.iterator(env)?;
    let mut all = Vec::new();
    loop {
        // Use a frame for each iteration. Otherwise local references accumulate until the method
        // returns.
        let next = env.with_local_frame(REFERENCES, |env| -> Result<_, Failure> {
            if !iterator.has_next(env)? {
                return Ok(None);
            }
            let object = iterator.next(env)?.unwrap_or_default();
            Ok(Some(read(env, &object)?))
        })?;
        match next {
            Some(value) => all.push(value),
            None => return Ok(all),
        }
    }
}

/// Converts a string. `None` for null.
pub(crate) fn text(env: &mut Env<'_>, text: &JString<'_>) -> Result<Option<String>, Failure> {
    if text.is_null() { Ok(None) } else { Ok(Some(text.try_to_string(env)?)) }
}

/// Returns the bytes of an array, or `None` for null.
pub(crate) fn array(env: &mut Env<'_>, array: &JByteArray<'_>) -> Result<Option<Bytes>, Failure> {
    if array.is_null() { Ok(None) } else { Ok(Some(env.convert_byte_array(array)?.into())) }
}

/// Converts an amount of a `TimeUnit` to a duration. Negative amounts become zero.
pub(crate) fn duration(
    env: &mut Env<'_>,
    count: i64,
    unit: &JObject<'_>,
) -> Result<Duration, Failure> {
    if unit.is_null() {
        return Err(Failure::argument("the unit of the time is null"));
    }
    let nanos = env.call_method(unit, jni_str!("toNanos"), jni_sig!("(J)J"), &[count.into()])?;
    Ok(Duration::from_nanos(nanos.j()?.try_into().unwrap_or(0)))
}

/// Creates a Java list, with `make` called for each element.
pub(crate) fn list<'local, T>(
    env: &mut Env<'local>,
    items: &[T],
    mut make: impl for<'a> FnMut(&mut Env<'a>, &T) -> Result<JObject<'a>, Failure>,
) -> Result<JObject<'local>, Failure> {
    static LIST: Class = Class::new(jni_str!("java.util.ArrayList"));
    let class = LIST.get(env)?;
    let room = i32::try_from(items.len()).unwrap_or(i32::MAX);
    let list = env.new_object(class, jni_sig!("(I)V"), &[room.into()])?;
    for item in items {
        env.with_local_frame(REFERENCES, |env| -> Result<_, Failure> {
            let object = make(env, item)?;
            let add = jni_sig!("(Ljava/lang/Object;)Z");
            env.call_method(&list, jni_str!("add"), add, &[JValue::from(&object)])?;
            Ok(())
        })?;
    }
    Ok(list)
}

/// Reads a `long` field.
pub(crate) fn number(
    env: &mut Env<'_>,
    object: &JObject<'_>,
    name: &JNIStr,
) -> Result<i64, Failure> {
    Ok(env.get_field(object, name, jni_sig!("J"))?.j()?)
}
