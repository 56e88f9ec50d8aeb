//! Callbacks: methods of the user's program that a driver calls.

use bytes::Bytes;
use jni::Env;
use jni::objects::{JObject, JValue};

use crate::jvm::{Failure, Method, Noun, list};

/// An argument of a callback. It is converted to a Java object right before the call.
#[derive(Debug, Clone)]
pub(crate) enum Argument {
    Message(&'static Noun, Bytes),
    Messages(&'static Noun, Vec<Bytes>),
    Data(Bytes),
    Text(String),
    Number(i32),
}

/// The reason why a callback failed.
#[derive(Debug)]
pub(crate) enum CallError {
    /// The program has thrown an exception, which has been printed.
    Thrown,
    /// The Mesos classes of the program cannot parse an argument.
    Unfit(String),
}

/// A call of a method implemented by the program. The driver is always the first argument.
#[derive(Debug, Clone)]
pub(crate) struct Callback {
    pub(crate) method: &'static Method,
    pub(crate) arguments: Vec<Argument>,
}

impl Callback {
    /// Calls the method on `program`.
    ///
    /// # Errors
    /// Fails if the method throws, or if the jar cannot parse a message. No exception is pending
    /// afterwards.
    pub(crate) fn call(
        &self,
        env: &mut Env<'_>,
        program: &JObject<'_>,
        driver: &JObject<'_>,
    ) -> Result<(), CallError> {
        // Frees all local references when the program returns.
        let called = env.with_local_frame(self.arguments.len() + 4, |env| {
            let mut objects = Vec::with_capacity(self.arguments.len());
            for argument in &self.arguments {
                match object(env, argument) {
                    Ok(object) => objects.push(object),
                    Err(error) => return Ok(Err(self.unfit(env, &error))),
                }
            }
            let arguments = self.arguments.iter().zip(&objects);
            let arguments = arguments.map(|(argument, object)| match argument {
                Argument::Number(number) => JValue::Int(*number),
                Argument::Message(..)
                | Argument::Messages(..)
                | Argument::Data(_)
                | Argument::Text(_) => JValue::Object(object),
            });
            let driver = std::iter::once(JValue::Object(driver));
            let arguments: Vec<JValue<'_>> = driver.chain(arguments).collect();
            env.call_method(program, self.method.name, &self.method.signature, &arguments)?;
            Ok::<_, Failure>(Ok(()))
        });
        called.unwrap_or_else(|error| {
            if env.exception_check() {
                env.exception_describe();
                env.exception_clear();
            } else {
                tracing::error!(method = ?self.method, %error, "callback failed");
            }
            Err(CallError::Thrown)
        })
    }

    fn unfit(&self, env: &Env<'_>, error: &Failure) -> CallError {
        // The exception text contains the name of the unknown field.
        if env.exception_check() {
            env.exception_describe();
            env.exception_clear();
        }
        let (method, version) = (self.method.name, "the Mesos jar is too old for this cluster");
        CallError::Unfit(format!("cannot call {method}: {version}, or damaged ({error})"))
    }
}

/// Converts an argument to an object. Returns null for numbers, which are not objects.
fn object<'local>(env: &mut Env<'local>, argument: &Argument) -> Result<JObject<'local>, Failure> {
    Ok(match argument {
        Argument::Message(noun, message) => noun.parse(env, message)?,
        Argument::Messages(noun, messages) => {
            list(env, messages, |env, message| noun.parse(env, message))?
        }
        Argument::Data(data) => env.byte_array_from_slice(data)?.into(),
        Argument::Text(text) => env.new_string(text)?.into(),
        Argument::Number(_) => JObject::null(),
    })
}

#[cfg(test)]
impl std::fmt::Display for Callback {
    /// Format for tests: the method name, and the size or value of each argument.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}", self.method)?;
        self.arguments.iter().try_for_each(|argument| match argument {
            Argument::Message(_, message) => write!(f, " {}", printable(message)),
            Argument::Messages(_, messages) => write!(f, " [{}]", messages.len()),
            Argument::Data(data) => write!(f, " {}", printable(data)),
            Argument::Text(text) => write!(f, " {text:?}"),
            Argument::Number(number) => write!(f, " {number}"),
        })
    }
}

#[cfg(test)]
fn printable(bytes: &Bytes) -> String {
    match crate::wire::noun::id(bytes) {
        Ok(id) if !id.is_empty() => id,
        Ok(_) | Err(_) => bytes.escape_ascii().to_string(),
    }
}
