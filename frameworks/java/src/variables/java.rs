//! Native methods of `org.apache.mesos.state`.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use jni::objects::{JByteArray, JObject, JString};
use jni::strings::JNIStr;
use jni::{Env, jni_sig, jni_str};
use state::FileStorage;
use state::zookeeper::{RealEnsemble, ZkUrl};

use super::{Entries, Pending, Variable, VariableStore, Znodes, chain};
use crate::handles;
use crate::jvm::{Class, Failure, NativeResult, array, duration, list, number, text};

/// Field with the handle of a state.
const STATE: &JNIStr = jni_str!("__state");
/// Field with the handle of a variable.
const VARIABLE: &JNIStr = jni_str!("__variable");
/// Field with the handle of an operation.
const FUTURE: &JNIStr = jni_str!("future");
/// Minimum session timeout, and minimum time to wait for ZooKeeper.
const SESSION_MIN: Duration = Duration::from_secs(2);

/// Stores the storage of a state in its Java object.
pub(crate) fn keep_place(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    place: impl VariableStore,
) -> Result<(), Failure> {
    let place: Arc<dyn VariableStore> = Arc::new(place);
    handles::keep_in(env, this, STATE, Arc::new(place))
}

fn place(env: &mut Env<'_>, this: &JObject<'_>) -> Result<Arc<dyn VariableStore>, Failure> {
    Ok((*handles::of::<Arc<dyn VariableStore>>(env, this, STATE)?).clone())
}

/// Converts a string argument that must not be null.
pub(crate) fn required(
    env: &mut Env<'_>,
    value: &JString<'_>,
    name: &str,
) -> Result<String, Failure> {
    text(env, value)?.ok_or_else(|| Failure::argument(format!("the {name} is null")))
}

pub(crate) fn finalize_state(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    handles::free_in(env, this, STATE)
}

/// Creates a `LevelDBState`: a file in tepui's own format at this path.
pub(crate) fn open_file(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    path: &JString<'_>,
) -> Result<(), Failure> {
    let path = required(env, path, "path of the state")?;
    if std::path::Path::new(&path).is_dir() {
        let text = format!(
            "{path} is a directory, as of a LevelDB, which is not read here: give the path of a \
             file that does not exist yet"
        );
        return Err(Failure::argument(text));
    }
    let storage = FileStorage::open(&path).map_err(|error| Failure::state(chain(&error)))?;
    keep_place(env, this, Entries::new(storage))
}

/// Creates a `ZooKeeperState`. `scheme` and `credentials` are those of ZooKeeper's `addAuthInfo`.
pub(crate) fn open_zookeeper(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    (servers, znode): (&JString<'_>, &JString<'_>),
    (count, unit): (i64, &JObject<'_>),
    credentials: Option<(&JString<'_>, &JByteArray<'_>)>,
) -> Result<(), Failure> {
    let url = zookeeper_url(env, servers, znode, credentials)?;
    let timeout = duration(env, count, unit)?.max(SESSION_MIN);
    let path = url.path().to_owned();
    keep_place(env, this, Znodes::new(RealEnsemble::new(url, timeout), &path, timeout))
}

/// Returns the URL for the constructor arguments of a Java program.
pub(crate) fn zookeeper_url(
    env: &mut Env<'_>,
    servers: &JString<'_>,
    znode: &JString<'_>,
    credentials: Option<(&JString<'_>, &JByteArray<'_>)>,
) -> Result<ZkUrl, Failure> {
    let servers = required(env, servers, "list of servers")?;
    let znode = required(env, znode, "path of the znode")?;
    let user = match credentials {
        None => String::new(),
        Some((scheme, credentials)) => {
            let scheme = required(env, scheme, "scheme of the credentials")?;
            if scheme != "digest" {
                let text = format!("unknown scheme {scheme:?}: only `digest` is supported");
                return Err(Failure::argument(text));
            }
            let credentials = array(env, credentials)?.unwrap_or_default();
            format!("{}@", String::from_utf8_lossy(&credentials))
        }
    };
    let url = format!("zk://{user}{servers}/{}", znode.trim_start_matches('/'));
    url.parse().map_err(|error: state::zookeeper::BadUrl| Failure::argument(error.to_string()))
}

pub(crate) fn fetch(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    name: &JString<'_>,
) -> Result<i64, Failure> {
    let name = required(env, name, "name of the variable")?;
    let work = place(env, this)?.fetch(name);
    Ok(handles::keep(Pending::begin(async move { work.await.map(Some) })?))
}

pub(crate) fn store(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    variable: &JObject<'_>,
) -> Result<i64, Failure> {
    let variable = variable_of(env, variable)?;
    let work = place(env, this)?.store((*variable).clone());
    Ok(handles::keep(Pending::begin(work)?))
}

pub(crate) fn expunge(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    variable: &JObject<'_>,
) -> Result<i64, Failure> {
    let variable = variable_of(env, variable)?;
    let work = place(env, this)?.expunge((*variable).clone());
    Ok(handles::keep(Pending::begin(work)?))
}

pub(crate) fn names(env: &mut Env<'_>, this: &JObject<'_>) -> Result<i64, Failure> {
    let work = place(env, this)?.names();
    Ok(handles::keep(Pending::begin(work)?))
}

fn variable_of(env: &mut Env<'_>, variable: &JObject<'_>) -> Result<Arc<Variable>, Failure> {
    if variable.is_null() {
        return Err(Failure::argument("the variable is null"));
    }
    handles::of::<Variable>(env, variable, VARIABLE)
}

/// A result that a Java future can return.
pub(crate) trait IntoJava: Clone + Send + 'static {
    fn into_java<'local>(self, env: &mut Env<'local>) -> NativeResult<'local>;
}

/// A variable, or null if it was not stored.
impl IntoJava for Option<Variable> {
    fn into_java<'local>(self, env: &mut Env<'local>) -> NativeResult<'local> {
        match self {
            Some(variable) => new_variable(env, variable),
            None => Ok(JObject::null()),
        }
    }
}

impl IntoJava for bool {
    fn into_java<'local>(self, env: &mut Env<'local>) -> NativeResult<'local> {
        static BOOLEAN: Class = Class::new(jni_str!("java.lang.Boolean"));
        let class = BOOLEAN.get(env)?;
        let signature = jni_sig!("(Z)Ljava/lang/Boolean;");
        let value =
            env.call_static_method(class, jni_str!("valueOf"), signature, &[self.into()])?;
        Ok(value.l()?)
    }
}

/// An iterator over names.
impl IntoJava for Vec<String> {
    fn into_java<'local>(self, env: &mut Env<'local>) -> NativeResult<'local> {
        let names = list(env, &self, |env, name| Ok(env.new_string(name)?.into()))?;
        let signature = jni_sig!("()Ljava/util/Iterator;");
        Ok(env.call_method(&names, jni_str!("iterator"), signature, &[])?.l()?)
    }
}

fn new_variable<'local>(env: &mut Env<'local>, variable: Variable) -> NativeResult<'local> {
    static CLASS: Class = Class::new(jni_str!("org.apache.mesos.state.Variable"));
    let class = CLASS.get(env)?;
    let object = env.new_object(class, jni_sig!("()V"), &[])?;
    handles::keep_in(env, &object, VARIABLE, Arc::new(variable))?;
    Ok(object)
}

/// `Future.get()`
pub(crate) fn get<'local, T: IntoJava>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
) -> NativeResult<'local> {
    let pending = handles::of::<Pending<T>>(env, this, FUTURE)?;
    pending.wait(None)?.into_java(env)
}

/// `Future.get(timeout, unit)`
pub(crate) fn get_within<'local, T: IntoJava>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    count: i64,
    unit: &JObject<'_>,
) -> NativeResult<'local> {
    let timeout = duration(env, count, unit)?;
    let pending = handles::of::<Pending<T>>(env, this, FUTURE)?;
    pending.wait(Some(timeout))?.into_java(env)
}

pub(crate) fn is_done<T: IntoJava>(env: &mut Env<'_>, this: &JObject<'_>) -> Result<bool, Failure> {
    Ok(handles::of::<Pending<T>>(env, this, FUTURE)?.is_done())
}

/// `cancel` and `isCancelled` return false: operations in progress cannot be cancelled.
pub(crate) fn never(_: &mut Env<'_>, _: &JObject<'_>) -> Result<bool, Failure> {
    Ok(false)
}

/// The field is final and cannot be cleared. Nothing uses the object after its finalizer.
pub(crate) fn finalize_future(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    handles::free(number(env, this, FUTURE)?);
    Ok(())
}

pub(crate) fn value<'local>(env: &mut Env<'local>, this: &JObject<'_>) -> NativeResult<'local> {
    let variable = handles::of::<Variable>(env, this, VARIABLE)?;
    Ok(env.byte_array_from_slice(&variable.value)?.into())
}

/// Returns a new variable with this value, and leaves `this` unchanged.
pub(crate) fn mutate<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    value: &JByteArray<'_>,
) -> NativeResult<'local> {
    let variable = handles::of::<Variable>(env, this, VARIABLE)?;
    let value: Bytes = array(env, value)?.ok_or_else(|| Failure::argument("the value is null"))?;
    let mutated = Variable { value, ..(*variable).clone() };
    new_variable(env, mutated)
}

pub(crate) fn finalize_variable(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    handles::free_in(env, this, VARIABLE)
}
