//! Java classes, each loaded once, and methods of the user's program.

use std::fmt;
use std::sync::OnceLock;

use jni::Env;
use jni::objects::{JByteArray, JClass, JObject, JValue};
use jni::refs::{Global, LoaderContext};
use jni::signature::MethodSignature;
use jni::strings::JNIStr;

use super::{Failure, loader};

/// A Java class that is loaded at its first use.
pub(crate) struct Class {
    /// Name with dots, as class loaders expect it.
    name: &'static JNIStr,
    loaded: OnceLock<Global<JClass<'static>>>,
}

impl Class {
    pub(crate) const fn new(name: &'static JNIStr) -> Class {
        Class { name, loaded: OnceLock::new() }
    }

    /// Returns the class.
    ///
    /// # Errors
    /// Fails if the jar does not contain it.
    pub(crate) fn get(
        &'static self,
        env: &mut Env<'_>,
    ) -> Result<&'static Global<JClass<'static>>, Failure> {
        if let Some(class) = self.loaded.get() {
            return Ok(class);
        }
        let class = match loader() {
            Some(loader) => LoaderContext::Loader(loader).load_class(env, self.name, true)?,
            None => LoaderContext::None.load_class(env, self.name, true)?,
        };
        let class = env.new_global_ref(class)?;
        Ok(self.loaded.get_or_init(|| class))
    }
}

/// A protobuf message class. Messages are exchanged with Java as encoded bytes, because each jar
/// contains the protobuf library under a different package name.
pub(crate) struct Noun {
    pub(crate) class: Class,
    /// Signature of the static method `parseFrom`.
    pub(crate) parse: MethodSignature<'static, 'static>,
}

/// Defines a protobuf message class.
macro_rules! noun {
    ($name:literal) => {
        $crate::jvm::Noun {
            class: $crate::jvm::Class::new(jni::jni_str!($name)),
            parse: jni::jni_sig!(([jbyte]) -> $name),
        }
    };
}
pub(crate) use noun;

impl Noun {
    /// Converts an encoded message to a Java object.
    ///
    /// # Errors
    /// Fails if the jar cannot parse it, for example because it is older than an enum value in the
    /// message.
    pub(crate) fn parse<'local>(
        &'static self,
        env: &mut Env<'local>,
        message: &[u8],
    ) -> Result<JObject<'local>, Failure> {
        let class = self.class.get(env)?;
        let bytes: JByteArray<'_> = env.byte_array_from_slice(message)?;
        let parse_from = jni::jni_str!("parseFrom");
        let argument = [JValue::from(&bytes)];
        let parsed = env.call_static_method(class, parse_from, &self.parse, &argument)?;
        env.delete_local_ref(bytes);
        Ok(parsed.l()?)
    }
}

impl fmt::Debug for Noun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.class.name, f)
    }
}

/// A method of an interface that programs implement.
pub(crate) struct Method {
    pub(crate) name: &'static JNIStr,
    pub(crate) signature: MethodSignature<'static, 'static>,
}

impl fmt::Debug for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.name, f)
    }
}
