//! `V1Mesos` and `V0Mesos`: a Java interface to the v1 API, for programs that send API calls
//! themselves.
//!
//! Apache Mesos implements `V0Mesos` with the classic driver. Programs cannot tell the difference,
//! so both are the same here, except that `V0Mesos` registers with the `FrameworkInfo` passed to
//! its constructor.

mod decisions;

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use bytes::Bytes;
use jni::objects::{JObject, JString};
use jni::strings::JNIStr;
use jni::{Env, jni_sig, jni_str};
use parking_lot::Mutex;
use sdk::http::Ended;

use self::decisions::{MesosCore, Phase};
use crate::connection::Connection;
use crate::driver::{Driver, Input, Leaving, Objects};
use crate::handles;
use crate::jvm::{self, Attached, Failure, bytes, field, message_field};
use crate::master::route;
use crate::runtime::runtime;
use crate::wire::{Fields, Writer};

const MESOS: &JNIStr = jni_str!("__mesos");
/// Call types.
const SUBSCRIBE: u64 = 1;
const TEARDOWN: u64 = 2;
/// Maximum time that a program waits for the response to its last call.
const LAST: Duration = Duration::from_secs(10);

/// The native part of the object.
struct Mesos {
    driver: Driver<()>,
    connection: Arc<Mutex<Connection<()>>>,
    phase: Arc<Mutex<Phase>>,
    /// Replaces the `FrameworkInfo` in the program's SUBSCRIBE call.
    framework: Option<Bytes>,
}

pub(crate) fn initialize(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    let framework = jni_sig!("Lorg/apache/mesos/v1/Protos$FrameworkInfo;");
    let framework = message_field(env, this, jni_str!("framework"), &framework)?;
    let credential = jni_sig!("Lorg/apache/mesos/v1/Protos$Credential;");
    let credential = message_field(env, this, jni_str!("credential"), &credential)?;
    let master = field(env, this, jni_str!("master"), &jni_sig!("Ljava/lang/String;"))?;
    let master = env.cast_local::<JString<'_>>(master.unwrap_or_default())?;
    let master = jvm::text(env, &master)?.unwrap_or_default();
    let scheduler = jni_sig!("Lorg/apache/mesos/v1/scheduler/Scheduler;");
    let scheduler = field(env, this, jni_str!("scheduler"), &scheduler)?;
    let scheduler = scheduler.ok_or_else(|| Failure::argument("there is no scheduler"))?;
    let route = route(&master, credential.as_ref()).map_err(Failure::argument)?;
    let driver = Driver::new();
    let connection = Connection::new(runtime()?, driver.mailbox().clone(), route);
    let connection = Arc::new(Mutex::new(connection));
    let phase = Arc::new(Mutex::new(Phase::Disconnected));
    let core = MesosCore::new(phase.clone());
    let objects =
        Objects { driver: env.new_global_ref(this)?, program: env.new_global_ref(scheduler)? };
    let mesos = Arc::new(Mesos { driver, connection: connection.clone(), phase, framework });
    // The program may use the object in its first callback.
    handles::keep_in(env, this, MESOS, mesos.clone())?;
    if mesos.driver.begin().is_ok() {
        mesos.driver.run(core, connection, objects, Attached::V1)?;
    }
    Ok(())
}

pub(crate) fn finalize(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    handles::free_in(env, this, MESOS)
}

/// Sends a call on the program's thread, so that it is sent even if the program exits right
/// afterwards.
pub(crate) fn send(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    call: &JObject<'_>,
) -> Result<(), Failure> {
    let call = bytes(env, call)?.ok_or_else(|| Failure::argument("the call is null"))?;
    let mesos = handles::of::<Mesos>(env, this, MESOS)?;
    if let Some(answered) = mesos.send(call)? {
        let _ = answered.recv_timeout(LAST); // an error means that the master is unreachable
        mesos.driver.stop(Leaving::Finally);
    }
    Ok(())
}

impl Mesos {
    /// Sends a call. Returns a channel to wait for if it was the last one.
    fn send(&self, call: Bytes) -> Result<Option<Receiver<()>>, Failure> {
        let kind = Fields::read(&call)?.number(2);
        let mut phase = self.phase.lock();
        match (kind, *phase) {
            (Some(SUBSCRIBE), Phase::Connected) => {
                let call = match &self.framework {
                    Some(framework) => subscribe_as(&call, framework)?,
                    None => call,
                };
                *phase = Phase::Subscribing;
                self.connection.lock().subscribe(call, Duration::ZERO);
            }
            (Some(TEARDOWN), Phase::Subscribed) => {
                let (answered, answer) = channel();
                self.connection.lock().call(call, Some(answered));
                return Ok(Some(answer));
            }
            (_, Phase::Subscribed) => self.connection.lock().call(call, None),
            (_, Phase::Disconnected | Phase::Connected | Phase::Subscribing) => {
                tracing::debug!(kind, "dropping a call, because there is no subscription");
            }
        }
        Ok(None)
    }
}

/// Returns a SUBSCRIBE call for this framework, with the suppressed roles of the program's call.
fn subscribe_as(call: &Bytes, framework: &Bytes) -> Result<Bytes, Failure> {
    let fields = Fields::read(call)?;
    let suppressed = fields.within(3)?.all(2);
    let subscribe = Writer::default().bytes(1, framework).each(2, suppressed);
    let call = Writer::default().optional(1, fields.bytes(1));
    Ok(call.number(2, SUBSCRIBE).bytes(3, subscribe).finish())
}

/// Closes the connection. The program receives `disconnected`, and `connected` when a master is
/// available.
pub(crate) fn reconnect(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    let mesos = handles::of::<Mesos>(env, this, MESOS)?;
    mesos.connection.lock().close();
    let asked = Ended::Lost("the program requested a new connection".to_owned());
    mesos.driver.mailbox().tell(Input::Ended(asked));
    Ok(())
}
