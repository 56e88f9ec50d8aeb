//! Callbacks of `org.apache.mesos.Executor`.

use bytes::Bytes;
use jni::{jni_sig, jni_str};

use crate::driver::{Argument, Callback};
use crate::jvm::{Method, Noun, noun};

static AGENT_INFO: Noun = noun!("org.apache.mesos.Protos$SlaveInfo");
static EXECUTOR_INFO: Noun = noun!("org.apache.mesos.Protos$ExecutorInfo");
static FRAMEWORK_INFO: Noun = noun!("org.apache.mesos.Protos$FrameworkInfo");
static TASK_ID: Noun = noun!("org.apache.mesos.Protos$TaskID");
static TASK_INFO: Noun = noun!("org.apache.mesos.Protos$TaskInfo");

/// Defines a method whose first parameter is the driver, followed by these.
macro_rules! method {
    ($name:literal, $($parameter:tt)*) => {{
        static METHOD: Method = Method {
            name: jni_str!($name),
            signature: jni_sig!((driver: "org.apache.mesos.ExecutorDriver", $($parameter)*) -> void),
        };
        &METHOD
    }};
}

fn callback(method: &'static Method, arguments: Vec<Argument>) -> Callback {
    Callback { method, arguments }
}

pub(super) fn registered(executor: Bytes, framework: Bytes, agent: Bytes) -> Callback {
    let method = method!(
        "registered",
        executor: "org.apache.mesos.Protos$ExecutorInfo",
        framework: "org.apache.mesos.Protos$FrameworkInfo",
        agent: "org.apache.mesos.Protos$SlaveInfo"
    );
    let executor = Argument::Message(&EXECUTOR_INFO, executor);
    let framework = Argument::Message(&FRAMEWORK_INFO, framework);
    callback(method, vec![executor, framework, Argument::Message(&AGENT_INFO, agent)])
}

pub(super) fn reregistered(agent: Bytes) -> Callback {
    let method = method!("reregistered", agent: "org.apache.mesos.Protos$SlaveInfo");
    callback(method, vec![Argument::Message(&AGENT_INFO, agent)])
}

pub(super) fn launch_task(task: Bytes) -> Callback {
    let method = method!("launchTask", task: "org.apache.mesos.Protos$TaskInfo");
    callback(method, vec![Argument::Message(&TASK_INFO, task)])
}

pub(super) fn kill_task(task_id: Bytes) -> Callback {
    let method = method!("killTask", task: "org.apache.mesos.Protos$TaskID");
    callback(method, vec![Argument::Message(&TASK_ID, task_id)])
}

pub(super) fn framework_message(data: Bytes) -> Callback {
    callback(method!("frameworkMessage", data: [jbyte]), vec![Argument::Data(data)])
}

pub(super) fn shutdown() -> Callback {
    callback(method!("shutdown",), Vec::new())
}

pub(super) fn error(text: String) -> Callback {
    callback(method!("error", message: JString), vec![Argument::Text(text)])
}
