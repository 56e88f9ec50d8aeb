//! The functions that the JVM looks up when a native method is first called.
//!
//! The JVM tries the short name (`Java_<class>_<method>`) before the long name, which includes the
//! parameter types. Only long names are exported, so that one library supports all jars: version
//! 1.9 has both `reviveOffers()` and `reviveOffers(Collection)`, and a short name would match both,
//! with wrong arguments.

#![expect(unsafe_code, reason = "JNI functions need exported names and a raw pointer to the JVM")]

mod executor;
mod log;
mod scheduler;
mod state;
mod v1;

use std::ffi::c_void;

use jni::objects::{JObject, JValue};
use jni::sys::{JNI_ERR, JNI_VERSION_1_4, jint};
use jni::vm::JavaVM;
use jni::{Env, EnvUnowned, jni_sig, jni_str};

use crate::jvm::{self, Class, Failure, ThrowToCaller};

/// Exports functions under their JNI names, with the parameters of their native methods.
macro_rules! natives {
    ($($name:literal ($($argument:ident: $type:ty),*) $(-> $answer:ty)? = $call:expr;)*) => {
        $(const _: () = {
            // SAFETY: the name, parameters and result are those of the native method.
            #[unsafe(export_name = $name)]
            extern "system" fn native<'local>(
                mut env: jni::EnvUnowned<'local>,
                this: jni::objects::JObject<'local>,
                $($argument: $type),*
            ) $(-> $answer)? {
                $crate::natives::answer(&mut env, &this, $call)
            }
        };)*
    };
}
use natives;

/// Runs a native method. Errors and panics become Java exceptions.
fn answer<'local, T: Default>(
    env: &mut EnvUnowned<'local>,
    this: &JObject<'local>,
    call: impl FnOnce(&mut Env<'local>, &JObject<'local>) -> Result<T, Failure>,
) -> T {
    let answered = env.with_env(|env| call(env, this));
    answered.resolve::<ThrowToCaller>()
}

/// Called by the JVM after it has loaded the library. Returns the supported JNI version.
// SAFETY: name and parameters are those defined by JNI.
#[unsafe(no_mangle)]
extern "system" fn JNI_OnLoad(jvm: *mut jni::sys::JavaVM, _reserved: *mut c_void) -> jint {
    // SAFETY: the JVM passes a valid pointer to itself, and outlives the library.
    let jvm = unsafe { JavaVM::from_raw(jvm) };
    let loaded = jvm.with_top_local_frame(jvm::loaded);
    match loaded {
        Ok(()) => JNI_VERSION_1_4,
        Err(error) => {
            // The JVM would only report an unsupported version.
            eprintln!("libmesos.so can only be loaded by the classes of Apache Mesos: {error}");
            JNI_ERR
        }
    }
}

natives! {
    "Java_org_apache_mesos_MesosNativeLibrary__1version__"() -> JObject<'local> = |env, _| version(env);
}

/// Returns the version of Mesos that determines which native methods the jars use.
fn version<'local>(env: &mut Env<'local>) -> Result<JObject<'local>, Failure> {
    static VERSION: Class = Class::new(jni_str!("org.apache.mesos.MesosNativeLibrary$Version"));
    let numbers = [1i64, 11, 0].map(JValue::Long);
    let class = VERSION.get(env)?;
    Ok(env.new_object(class, jni_sig!("(JJJ)V"), &numbers)?)
}
