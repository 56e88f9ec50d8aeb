//! Native methods that the drivers of schedulers and executors have in common.
//!
//! `A` is the type of the requests that the program can send.

use std::sync::Arc;

use jni::objects::{JObject, JValue};
use jni::signature::MethodSignature;
use jni::{Env, jni_str};
use parking_lot::Mutex;

use super::{Core, Driver, Leaving, Objects, Status};
use crate::connection::{Connection, Route};
use crate::handles::{self, DRIVER};
use crate::jvm::{Attached, Failure, NativeResult};
use crate::runtime::runtime;

/// Creates the native part of a driver object.
pub(crate) fn initialize<A: Send + 'static>(
    env: &mut Env<'_>,
    this: &JObject<'_>,
) -> Result<(), Failure> {
    handles::keep_in(env, this, DRIVER, Arc::new(Driver::<A>::new()))
}

/// Called on the finalizer thread. Running drivers are never finalized, because the library holds
/// references to them.
pub(crate) fn finalize(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    handles::free_in(env, this, DRIVER)
}

/// Returns the native part of a driver object.
pub(crate) fn driver<A: Send + 'static>(
    env: &mut Env<'_>,
    this: &JObject<'_>,
) -> Result<Arc<Driver<A>>, Failure> {
    handles::of(env, this, DRIVER)
}

/// Starts the driver of a program.
///
/// Errors are reported through the program's `error` callback, like those of a master. Programs do
/// not expect exceptions here.
pub(crate) fn start<'local, C: Core>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    program: fn(&mut Env<'local>, &JObject<'_>) -> NativeResult<'local>,
    error: MethodSignature<'static, 'static>,
    thread: Attached,
    prepare: impl FnOnce(&mut Env<'local>, &JObject<'_>) -> Result<(C, Route), Failure>,
) -> NativeResult<'local> {
    let driver = driver::<C::Ask>(env, this)?;
    if let Err(status) = driver.begin() {
        return status.to_java(env);
    }
    let started = prepare(env, this).and_then(|(core, route)| {
        let connection = Connection::new(runtime()?, driver.mailbox().clone(), route);
        let program = program(env, this)?;
        let objects =
            Objects { driver: env.new_global_ref(this)?, program: env.new_global_ref(program)? };
        driver.run(core, Arc::new(Mutex::new(connection)), objects, thread)
    });
    let Err(failure) = started else {
        return Status::Running.to_java(env);
    };
    let status = driver.fail();
    let Failure::Throw(_, text) = failure else {
        return Err(failure);
    };
    let (program, text) = (program(env, this)?, env.new_string(text)?);
    let arguments = [JValue::Object(this), JValue::Object(&text)];
    env.call_method(&program, jni_str!("error"), &error, &arguments)?;
    status.to_java(env)
}

pub(crate) fn stop<'local, A: Send + 'static>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    leaving: Leaving,
) -> NativeResult<'local> {
    driver::<A>(env, this)?.stop(leaving).to_java(env)
}

pub(crate) fn abort<'local, A: Send + 'static>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
) -> NativeResult<'local> {
    driver::<A>(env, this)?.abort().to_java(env)
}

/// Returns the status of a driver.
pub(crate) fn status<'local, A: Send + 'static>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
) -> NativeResult<'local> {
    driver::<A>(env, this)?.status().to_java(env)
}

pub(crate) fn join<'local, A: Send + 'static>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
) -> NativeResult<'local> {
    driver::<A>(env, this)?.join().to_java(env)
}

/// Queues a request, which is processed if the driver is running.
pub(crate) fn ask<'local, A: Send + 'static>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    ask: A,
) -> NativeResult<'local> {
    driver::<A>(env, this)?.ask(ask).to_java(env)
}
