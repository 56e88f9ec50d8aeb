//! Native methods of `org.apache.mesos.Log`, its reader and writer, and of `LogState`.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::FutureExt as _;
use jni::objects::{JByteArray, JCollection, JObject, JString, JValue};
use jni::strings::JNIStr;
use jni::{Env, jni_sig, jni_str};
use parking_lot::Mutex;
use replog::{Appended, LogError, Position, Refused, Writer};
use state::zookeeper::ZkUrl;

use super::members::Discovery;
use super::storage::LogVariables;
use super::{AGAIN, Members, Replica};
use crate::handles;
use crate::jvm::{Class, Exception, Failure, NativeResult, array, duration, list, number, texts};
use crate::variables::java::{finalize_state, keep_place, required, zookeeper_url};
use crate::variables::{Pending, chain};

const LOG: &JNIStr = jni_str!("__log");
const READER: &JNIStr = jni_str!("__reader");
const WRITER: &JNIStr = jni_str!("__writer");

/// The reason why a log operation failed. Each variant is a different Java exception.
#[derive(Debug, Clone)]
enum LogFailure {
    Operation(String),
    Writer(String),
}

/// The result of a log operation.
type LogResult<T> = Result<T, LogFailure>;

fn thrown<T>(outcome: LogResult<T>) -> Result<T, Failure> {
    outcome.map_err(|wrong| match wrong {
        LogFailure::Operation(text) => Failure::Throw(Exception::LogOperation, text),
        LogFailure::Writer(text) => Failure::Throw(Exception::LogWriter, text),
    })
}

fn members(quorum: i64, found: Discovery) -> Result<Members, Failure> {
    match usize::try_from(quorum) {
        Ok(quorum @ 1..=16) => Ok(Members { quorum, found }),
        Ok(_) | Err(_) => Err(Failure::argument(format!("invalid quorum size {quorum}"))),
    }
}

/// Creates a `Log` from the addresses of its replicas.
pub(crate) fn open_with_pids(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    quorum: i32,
    path: &JString<'_>,
    pids: &JCollection<'_>,
) -> Result<(), Failure> {
    let path = required(env, path, "path of the log")?;
    let members = members(quorum.into(), Discovery::Pids(texts(env, pids)?))?;
    handles::keep_in(env, this, LOG, Replica::open(path, members)?)
}

/// Creates a `Log` whose replicas find each other through ZooKeeper.
pub(crate) fn open_with_zookeeper(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    (quorum, path): (i64, &JString<'_>),
    url: ZkUrl,
    timeout: Duration,
) -> Result<(), Failure> {
    let path = required(env, path, "path of the log")?;
    let members = members(quorum, Discovery::ZooKeeper(url, timeout))?;
    handles::keep_in(env, this, LOG, Replica::open(path, members)?)
}

pub(crate) fn finalize_log(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    handles::free_in(env, this, LOG)
}

/// Creates a `LogState`: variables in a log of their own.
pub(crate) fn open_state(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    (quorum, path): (i64, &JString<'_>),
    (servers, znode): (&JString<'_>, &JString<'_>),
    (count, unit): (i64, &JObject<'_>),
) -> Result<(), Failure> {
    let url = zookeeper_url(env, servers, znode, None)?;
    let timeout = duration(env, count, unit)?;
    open_with_zookeeper(env, this, (quorum, path), url, timeout)?;
    let replica = handles::of::<Replica>(env, this, LOG)?;
    keep_place(env, this, LogVariables::new(replica))
}

pub(crate) fn finalize_log_state(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    finalize_state(env, this)?;
    finalize_log(env, this)
}

/// Creates a reader, which keeps the log's replica open.
pub(crate) fn open_reader(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    log: &JObject<'_>,
) -> Result<(), Failure> {
    let replica = handles::of::<Replica>(env, log, LOG)?;
    handles::keep_in(env, this, READER, replica)
}

pub(crate) fn finalize_reader(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    handles::free_in(env, this, READER)
}

/// Returns the first position of the log. Waits until the replica knows it.
pub(crate) fn beginning<'local>(env: &mut Env<'local>, this: &JObject<'_>) -> NativeResult<'local> {
    let bounds = bounds(env, this)?;
    new_position(env, bounds.begin)
}

/// Returns the last position of the log. Waits until the replica knows it.
pub(crate) fn ending<'local>(env: &mut Env<'local>, this: &JObject<'_>) -> NativeResult<'local> {
    let bounds = bounds(env, this)?;
    new_position(env, bounds.end.max(bounds.begin))
}

fn bounds(env: &mut Env<'_>, this: &JObject<'_>) -> Result<replog::Bounds, Failure> {
    let replica = handles::of::<Replica>(env, this, READER)?;
    let found =
        Pending::begin(async move { Ok(replica.reader().await.map(|(_, bounds)| bounds)) })?;
    thrown(found.wait(None)?.map_err(LogFailure::Operation))
}

pub(crate) fn read<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    (from, to): (&JObject<'_>, &JObject<'_>),
    (count, unit): (i64, &JObject<'_>),
) -> NativeResult<'local> {
    let (from, to) = (position(env, from)?, position(env, to)?);
    let timeout = duration(env, count, unit)?;
    let replica = handles::of::<Replica>(env, this, READER)?;
    let read = Pending::begin(async move { Ok(entries(&replica, from, to).await) })?;
    let entries = thrown(read.wait(Some(timeout))?)?;
    list(env, &entries, new_entry)
}

async fn entries(replica: &Replica, from: Position, to: Position) -> LogResult<Vec<Appended>> {
    if from > to {
        return Err(LogFailure::Operation(format!("the range is reversed: {from} to {to}")));
    }
    let (reader, bounds) = replica.reader().await.map_err(LogFailure::Operation)?;
    if from < bounds.begin {
        let begin = bounds.begin;
        return Err(LogFailure::Operation(format!(
            "the log begins at {begin}: {from} is truncated"
        )));
    }
    if to > bounds.end.max(bounds.begin) {
        let end = bounds.end;
        return Err(LogFailure::Operation(format!("the log ends at {end}: {to} is past it")));
    }
    let read = reader.read(from, to).await;
    read.map_err(|error| LogFailure::Operation(chain(&error)))
}

/// Waits until the replica has all entries up to a position. Only in jars since 1.9.
pub(crate) fn catch_up<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    count: i64,
    unit: &JObject<'_>,
) -> NativeResult<'local> {
    let timeout = duration(env, count, unit)?;
    let replica = handles::of::<Replica>(env, this, READER)?;
    let found =
        Pending::begin(async move { Ok(replica.reader().await.map(|(_, bounds)| bounds)) })?;
    let bounds = thrown(found.wait(Some(timeout))?.map_err(LogFailure::Operation))?;
    new_position(env, bounds.end.max(bounds.begin))
}

/// A writer and its replica.
struct Writing {
    writer: Mutex<Option<Writer>>,
    _replica: Arc<Replica>,
}

/// Tries to become the writer, with up to `retries` retries. If that fails, the program gets an
/// error when it appends.
pub(crate) fn open_writer(
    env: &mut Env<'_>,
    this: &JObject<'_>,
    log: &JObject<'_>,
    (count, unit): (i64, &JObject<'_>),
    retries: i32,
) -> Result<(), Failure> {
    let replica = handles::of::<Replica>(env, log, LOG)?;
    let timeout = duration(env, count, unit)?;
    let kept = replica.clone();
    let started = Pending::begin(async move {
        for _ in 0..retries.max(1) {
            let start = async {
                let mut writer = replica.opened().await.ok()?.log.writer();
                writer.start().await.ok().map(|_| writer)
            };
            if let Ok(Some(writer)) = tokio::time::timeout(timeout, start).await {
                return Ok(Shared(Arc::new(Mutex::new(Some(writer)))));
            }
            tokio::time::sleep(AGAIN).await; // otherwise all retries could happen within the same short outage
        }
        Ok(Shared(Arc::default()))
    })?;
    let writer = started.wait(None)?.0.lock().take();
    let writing = Writing { writer: Mutex::new(writer), _replica: kept };
    handles::keep_in(env, this, WRITER, Arc::new(writing))
}

/// Makes the writer available to calls that wait for it.
#[derive(Clone)]
struct Shared(Arc<Mutex<Option<Writer>>>);

pub(crate) fn finalize_writer(env: &mut Env<'_>, this: &JObject<'_>) -> Result<(), Failure> {
    handles::free_in(env, this, WRITER)
}

pub(crate) fn append<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    data: &JByteArray<'_>,
    time: (i64, &JObject<'_>),
) -> NativeResult<'local> {
    let data = array(env, data)?.ok_or_else(|| Failure::argument("the data is null"))?;
    write(env, this, time, |writer| async move { writer.append(data).await }.boxed())
}

pub(crate) fn truncate<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    to: &JObject<'_>,
    time: (i64, &JObject<'_>),
) -> NativeResult<'local> {
    let to = position(env, to)?;
    write(env, this, time, move |writer| async move { writer.truncate(to).await }.boxed())
}

type Written = futures_util::future::BoxFuture<'static, Result<Position, LogError>>;

fn write<'local>(
    env: &mut Env<'local>,
    this: &JObject<'_>,
    (count, unit): (i64, &JObject<'_>),
    write: impl FnOnce(Writer) -> Written + Send + 'static,
) -> NativeResult<'local> {
    let timeout = duration(env, count, unit)?;
    let writing = handles::of::<Writing>(env, this, WRITER)?;
    let writer = writing.writer.lock().clone();
    let Some(writer) = writer else {
        let text = "another program is writing, or the log has no leader: create a new writer";
        return thrown(Err(LogFailure::Writer(text.to_owned())));
    };
    let written = Pending::begin(async move { Ok(write(writer).await.map_err(wrong)) })?;
    let written = written.wait(Some(timeout))?;
    if matches!(written, Err(LogFailure::Writer(_))) {
        *writing.writer.lock() = None;
    }
    let position = thrown(written)?;
    new_position(env, position)
}

fn wrong(error: LogError) -> LogFailure {
    let text = chain(&error);
    match error {
        LogError::Refused(
            Refused::Full | Refused::TooLarge { .. } | Refused::Busy | Refused::Impossible(_),
        ) => LogFailure::Operation(text),
        _ => LogFailure::Writer(text),
    }
}

fn position(env: &mut Env<'_>, position: &JObject<'_>) -> Result<Position, Failure> {
    if position.is_null() {
        return Err(Failure::argument("the position is null"));
    }
    let value = number(env, position, jni_str!("value"))?;
    Ok(Position(u64::try_from(value).unwrap_or(0)))
}

fn new_position<'local>(env: &mut Env<'local>, position: Position) -> NativeResult<'local> {
    static POSITION: Class = Class::new(jni_str!("org.apache.mesos.Log$Position"));
    let class = POSITION.get(env)?;
    let value = i64::try_from(position.0).unwrap_or(i64::MAX);
    Ok(env.new_object(class, jni_sig!("(J)V"), &[value.into()])?)
}

fn new_entry<'local>(env: &mut Env<'local>, entry: &Appended) -> NativeResult<'local> {
    static ENTRY: Class = Class::new(jni_str!("org.apache.mesos.Log$Entry"));
    let class = ENTRY.get(env)?;
    let position = new_position(env, entry.position)?;
    let data = env.byte_array_from_slice(&entry.data)?;
    let arguments = [JValue::Object(&position), JValue::Object(&data)];
    let signature = jni_sig!("(Lorg/apache/mesos/Log$Position;[B)V");
    Ok(env.new_object(class, signature, &arguments)?)
}
