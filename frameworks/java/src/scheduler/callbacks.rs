//! Callbacks of `org.apache.mesos.Scheduler`.

use bytes::Bytes;
use jni::{jni_sig, jni_str};

use crate::driver::{Argument, Callback};
use crate::jvm::{Method, Noun, noun};

static AGENT_ID: Noun = noun!("org.apache.mesos.Protos$SlaveID");
static EXECUTOR_ID: Noun = noun!("org.apache.mesos.Protos$ExecutorID");
static FRAMEWORK_ID: Noun = noun!("org.apache.mesos.Protos$FrameworkID");
static MASTER_INFO: Noun = noun!("org.apache.mesos.Protos$MasterInfo");
static OFFER: Noun = noun!("org.apache.mesos.Protos$Offer");
static OFFER_ID: Noun = noun!("org.apache.mesos.Protos$OfferID");
static TASK_STATUS: Noun = noun!("org.apache.mesos.Protos$TaskStatus");

/// Defines a method whose first parameter is the driver, followed by these.
macro_rules! method {
    ($name:literal, $($parameter:tt)*) => {{
        static METHOD: Method = Method {
            name: jni_str!($name),
            signature: jni_sig!((driver: "org.apache.mesos.SchedulerDriver", $($parameter)*) -> void),
        };
        &METHOD
    }};
}

fn callback(method: &'static Method, arguments: Vec<Argument>) -> Callback {
    Callback { method, arguments }
}

pub(super) fn registered(framework_id: Bytes, master_info: Bytes) -> Callback {
    let method = method!(
        "registered",
        id: "org.apache.mesos.Protos$FrameworkID",
        master: "org.apache.mesos.Protos$MasterInfo"
    );
    let framework_id = Argument::Message(&FRAMEWORK_ID, framework_id);
    callback(method, vec![framework_id, Argument::Message(&MASTER_INFO, master_info)])
}

pub(super) fn reregistered(master_info: Bytes) -> Callback {
    let method = method!("reregistered", master: "org.apache.mesos.Protos$MasterInfo");
    callback(method, vec![Argument::Message(&MASTER_INFO, master_info)])
}

pub(super) fn resource_offers(offers: Vec<Bytes>) -> Callback {
    let method = method!("resourceOffers", offers: "java.util.List");
    callback(method, vec![Argument::Messages(&OFFER, offers)])
}

pub(super) fn offer_rescinded(offer_id: Bytes) -> Callback {
    let method = method!("offerRescinded", offer: "org.apache.mesos.Protos$OfferID");
    callback(method, vec![Argument::Message(&OFFER_ID, offer_id)])
}

pub(super) fn status_update(status: Bytes) -> Callback {
    let method = method!("statusUpdate", status: "org.apache.mesos.Protos$TaskStatus");
    callback(method, vec![Argument::Message(&TASK_STATUS, status)])
}

pub(super) fn framework_message(executor_id: Bytes, agent_id: Bytes, data: Bytes) -> Callback {
    let method = method!(
        "frameworkMessage",
        executor: "org.apache.mesos.Protos$ExecutorID",
        agent: "org.apache.mesos.Protos$SlaveID",
        data: [jbyte]
    );
    let executor_id = Argument::Message(&EXECUTOR_ID, executor_id);
    let agent_id = Argument::Message(&AGENT_ID, agent_id);
    callback(method, vec![executor_id, agent_id, Argument::Data(data)])
}

pub(super) fn disconnected() -> Callback {
    callback(method!("disconnected",), Vec::new())
}

pub(super) fn agent_lost(agent_id: Bytes) -> Callback {
    let method = method!("slaveLost", agent: "org.apache.mesos.Protos$SlaveID");
    callback(method, vec![Argument::Message(&AGENT_ID, agent_id)])
}

pub(super) fn executor_lost(executor_id: Bytes, agent_id: Bytes, status: i32) -> Callback {
    let method = method!(
        "executorLost",
        executor: "org.apache.mesos.Protos$ExecutorID",
        agent: "org.apache.mesos.Protos$SlaveID",
        status: jint
    );
    let executor_id = Argument::Message(&EXECUTOR_ID, executor_id);
    let agent_id = Argument::Message(&AGENT_ID, agent_id);
    callback(method, vec![executor_id, agent_id, Argument::Number(status)])
}

pub(super) fn error(text: String) -> Callback {
    let method = method!("error", message: JString);
    callback(method, vec![Argument::Text(text)])
}
