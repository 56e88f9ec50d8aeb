//! Native methods of `org.apache.mesos.MesosSchedulerDriver`.

mod callbacks;
mod decisions;
pub(crate) mod later;

use bytes::Bytes;
use jni::objects::{JByteArray, JCollection, JObject, JString};
use jni::{Env, jni_sig, jni_str};

pub(crate) use self::decisions::Ask;
use self::decisions::{Acknowledgements, SchedulerCore};
use crate::connection::Route;
use crate::driver::Leaving;
use crate::driver::methods;
use crate::jvm::{self, Attached, Failure, NativeResult, array, bytes, bytes_of_all, field};
use crate::jvm::{message_field, texts};
use crate::master::{hostname, route};
use crate::wire::noun::framework_info;
use crate::wire::scheduler::{Call, operation};

pub(crate) fn start<'local>(env: &mut Env<'local>, this: &JObject<'_>) -> NativeResult<'local> {
    let error = jni_sig!((driver: "org.apache.mesos.SchedulerDriver", JString) -> void);
    methods::start(env, this, scheduler, error, Attached::SCHEDULER, prepare)
}

/// Returns the program's implementation of the callbacks.
fn scheduler<'local>(env: &mut Env<'local>, this: &JObject<'_>) -> NativeResult<'local> {
    let signature = jni_sig!("Lorg/apache/mesos/Scheduler;");
    let scheduler = field(env, this, jni_str!("scheduler"), &signature)?;
    scheduler.ok_or_else(|| Failure::argument("the driver has no scheduler"))
}

fn prepare(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(SchedulerCore, Route), Failure> {
    let info = jni_sig!("Lorg/apache/mesos/Protos$FrameworkInfo;");
    let info = message_field(env, this, jni_str!("framework"), &info)?;
    let info = info.ok_or_else(|| Failure::argument("the driver has no FrameworkInfo"))?;
    let info = framework_info::with_defaults(&info, sdk::submitter(), hostname())?;
    let credential = jni_sig!("Lorg/apache/mesos/Protos$Credential;");
    let credential = message_field(env, this, jni_str!("credential"), &credential)?;
    let suppressed = jni_sig!("Ljava/util/Collection;");
    let suppressed = match field(env, this, jni_str!("suppressedRoles"), &suppressed)? {
        Some(roles) => {
            let roles = env.cast_local::<JCollection<'_>>(roles)?;
            texts(env, &roles)?
        }
        None => Vec::new(),
    };
    let master = jni_sig!("Ljava/lang/String;");
    let master = field(env, this, jni_str!("master"), &master)?;
    let master = match master {
        Some(master) => {
            let master = env.cast_local::<JString<'_>>(master)?;
            jvm::text(env, &master)?.unwrap_or_default()
        }
        None => String::new(),
    };
    let core = SchedulerCore::new(info, suppressed, acknowledgements(env, this)?)?;
    let route = route(&master, credential.as_ref()).map_err(Failure::argument)?;
    Ok((core, route))
}

/// Jars before 0.22 have no such field. There the driver acknowledges.
fn acknowledgements(env: &mut Env<'_>, this: &JObject<'_>) -> Result<Acknowledgements, Failure> {
    let name = jni_str!("implicitAcknowledgements");
    let implicit = match env.get_field(this, name, jni_sig!("Z")) {
        Ok(implicit) => implicit.z()?,
        Err(jni::errors::Error::FieldNotFound { .. }) => true,
        Err(error) => return Err(error.into()),
    };
    Ok(if implicit { Acknowledgements::Implicit } else { Acknowledgements::Explicit })
}

pub(crate) fn stop<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    failover: bool,
) -> NativeResult<'local> {
    let leaving = if failover { Leaving::Failover } else { Leaving::Finally };
    methods::stop::<Ask>(env, this, leaving)
}

/// Returns the encoded bytes of an argument that must not be null.
fn required(env: &mut Env<'_>, message: &JObject<'_>, name: &str) -> Result<Bytes, Failure> {
    let message = bytes(env, message)?;
    message.ok_or_else(|| Failure::argument(format!("the {name} is null")))
}

pub(crate) fn launch_on_offer<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    offer_id: &JObject<'_>,
    tasks: &JCollection<'_>,
    filters: &JObject<'_>,
) -> NativeResult<'local> {
    let offer_ids = vec![required(env, offer_id, "id of the offer")?];
    launch(env, this, offer_ids, tasks, filters)
}

pub(crate) fn launch_on_offers<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    offer_ids: &JCollection<'_>,
    tasks: &JCollection<'_>,
    filters: &JObject<'_>,
) -> NativeResult<'local> {
    let offer_ids = bytes_of_all(env, offer_ids)?;
    launch(env, this, offer_ids, tasks, filters)
}

fn launch<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    offer_ids: Vec<Bytes>,
    tasks: &JCollection<'_>,
    filters: &JObject<'_>,
) -> NativeResult<'local> {
    let tasks = bytes_of_all(env, tasks)?;
    let operations = if tasks.is_empty() {
        Vec::new() // no tasks: declines the offers
    } else {
        vec![operation::launch(&tasks)]
    };
    let filters = bytes(env, filters)?;
    let call = Call::Accept { offer_ids, operations, filters };
    methods::ask(env, this, Ask::Call(call))
}

pub(crate) fn accept_offers<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    offer_ids: &JCollection<'_>,
    operations: &JCollection<'_>,
    filters: &JObject<'_>,
) -> NativeResult<'local> {
    let offer_ids = bytes_of_all(env, offer_ids)?;
    let operations = bytes_of_all(env, operations)?;
    for operation in &operations {
        if operation::wants_status(operation)? {
            let text = "an operation has an id, but the classic driver has no callback for the \
                        status of operations: leave the id out, or use the v1 API";
            return methods::ask(env, this, Ask::Impossible(text.to_owned()));
        }
    }
    let filters = bytes(env, filters)?;
    let call = Call::Accept { offer_ids, operations, filters };
    methods::ask(env, this, Ask::Call(call))
}

pub(crate) fn decline_offer<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    offer_id: &JObject<'_>,
    filters: &JObject<'_>,
) -> NativeResult<'local> {
    let call = Call::Decline {
        offer_ids: vec![required(env, offer_id, "id of the offer")?],
        filters: bytes(env, filters)?,
    };
    methods::ask(env, this, Ask::Call(call))
}

pub(crate) fn revive_offers<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
) -> NativeResult<'local> {
    methods::ask(env, this, Ask::Call(Call::Revive(Vec::new())))
}

pub(crate) fn suppress_offers<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
) -> NativeResult<'local> {
    methods::ask(env, this, Ask::Call(Call::Suppress(Vec::new())))
}

pub(crate) fn kill_task<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    task_id: &JObject<'_>,
) -> NativeResult<'local> {
    let task_id = required(env, task_id, "id of the task")?;
    methods::ask(env, this, Ask::Call(Call::Kill { task_id }))
}

pub(crate) fn acknowledge_status_update<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    status: &JObject<'_>,
) -> NativeResult<'local> {
    if acknowledgements(env, this)? == Acknowledgements::Implicit {
        let text = "the driver acknowledges by itself: create it with implicitAcknowledgements \
                    set to false to do it in the program";
        return Err(Failure::state(text));
    }
    let status = required(env, status, "status")?;
    match Call::acknowledge(&status)? {
        Some(call) => methods::ask(env, this, Ask::Call(call)),
        None => methods::status::<Ask>(env, this),
    }
}

pub(crate) fn send_framework_message<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    executor_id: &JObject<'_>,
    agent_id: &JObject<'_>,
    data: &JByteArray<'_>,
) -> NativeResult<'local> {
    let call = Call::Message {
        agent_id: required(env, agent_id, "id of the agent")?,
        executor_id: required(env, executor_id, "id of the executor")?,
        data: array(env, data)?.unwrap_or_default(),
    };
    methods::ask(env, this, Ask::Call(call))
}

pub(crate) fn reconcile_tasks<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    statuses: &JCollection<'_>,
) -> NativeResult<'local> {
    let statuses = bytes_of_all(env, statuses)?;
    let tasks = statuses.iter().map(Call::task_to_reconcile);
    let tasks = tasks.collect::<Result<Vec<_>, _>>()?;
    methods::ask(env, this, Ask::Call(Call::Reconcile(tasks)))
}

pub(crate) fn request_resources<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    requests: &JCollection<'_>,
) -> NativeResult<'local> {
    let requests = bytes_of_all(env, requests)?;
    methods::ask(env, this, Ask::Call(Call::Request(requests)))
}
