//! Variables in ZooKeeper, in the format of Apache Mesos, so that existing data of a framework can
//! be read. Each variable is a znode that contains a message with name, UUID and value.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use state::zookeeper::{Ensemble, Keeper, KeeperError, Mode, Op};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::entries::elsewhere;
use super::{StorageResult, Variable, VariableStore, Version, chain};
use crate::wire::{Fields, Writer};

/// Maximum size of a znode in bytes, which is ZooKeeper's default limit.
const VALUE_MAX: usize = 1 << 20;
/// Delay before reconnecting.
const PAUSE: Duration = Duration::from_millis(100);

/// The variables below a path.
#[derive(Clone)]
pub(crate) struct Znodes {
    ensemble: Arc<dyn Ensemble>,
    session: Arc<Mutex<Option<Arc<dyn Keeper>>>>,
    path: Arc<str>,
    /// Maximum time to wait for a connection.
    patience: Duration,
}

/// The decoded content of a znode.
#[derive(Debug, Clone, PartialEq)]
struct ZnodeContent {
    uuid: [u8; 16],
    value: Bytes,
    /// Version of the znode, which ZooKeeper increments with each change.
    version: i32,
}

impl Znodes {
    pub(crate) fn new(ensemble: impl Ensemble, path: &str, patience: Duration) -> Znodes {
        Znodes {
            ensemble: Arc::new(ensemble),
            session: Arc::default(),
            path: path.into(),
            patience,
        }
    }

    fn node(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    async fn session(&self) -> Result<Arc<dyn Keeper>, KeeperError> {
        let mut session = self.session.lock().await;
        if let Some(session) = &*session {
            return Ok(session.clone());
        }
        let fresh = self.ensemble.connect().await?;
        fresh.create(&self.path, Vec::new(), Mode::Persistent).await?;
        *session = Some(fresh.clone());
        Ok(fresh)
    }

    /// Runs an operation, and repeats it if the connection is lost meanwhile.
    async fn patiently<T, F>(&self, work: impl Fn(Znodes, Arc<dyn Keeper>) -> F) -> StorageResult<T>
    where
        F: Future<Output = Result<T, Failed>>,
    {
        let until = Instant::now() + self.patience;
        loop {
            let worked = match self.session().await {
                Ok(session) => work(self.clone(), session).await,
                Err(error) => Err(error.into()),
            };
            match worked {
                Ok(done) => return Ok(done),
                Err(Failed::Keeper(KeeperError::Expired)) => *self.session.lock().await = None,
                Err(Failed::Keeper(KeeperError::Lost)) => {}
                Err(failed) => return Err(chain(&failed)),
            }
            if Instant::now() > until {
                let patience = self.patience;
                return Err(format!("ZooKeeper was unreachable for {patience:?}"));
            }
            sleep(PAUSE).await;
        }
    }

    async fn held(
        &self,
        session: &Arc<dyn Keeper>,
        name: &str,
    ) -> Result<Option<ZnodeContent>, Failed> {
        let Some(node) = session.get(&self.node(name)).await? else {
            return Ok(None);
        };
        let damaged = || Failed::Damaged(name.to_owned());
        let fields = Fields::read(&node.data.into()).map_err(|_| damaged())?;
        let uuid = fields.bytes(2).ok_or_else(damaged)?;
        Ok(Some(ZnodeContent {
            uuid: uuid[..].try_into().map_err(|_| damaged())?,
            value: fields.bytes(3).ok_or_else(damaged)?,
            version: node.version,
        }))
    }

    /// Writes a variable with a new UUID. Returns false if the current UUID is not the expected
    /// one. The new UUID identifies a write whose response was lost.
    async fn set(
        &self,
        session: &Arc<dyn Keeper>,
        expected: Option<[u8; 16]>,
        variable: &Variable,
        uuid: [u8; 16],
    ) -> Result<bool, Failed> {
        let path = self.node(&variable.name);
        let data =
            Writer::default().bytes(1, &variable.name).bytes(2, uuid).bytes(3, &variable.value);
        let data = data.finish().to_vec();
        loop {
            let held = self.held(session, &variable.name).await?;
            if held.as_ref().is_some_and(|held| held.uuid == uuid) {
                return Ok(true);
            }
            if held.as_ref().map(|held| held.uuid) != expected {
                return Ok(false);
            }
            let (path, data) = (path.clone(), data.clone());
            let op = match held {
                Some(ZnodeContent { version, .. }) => Op::Set { path, data, version },
                None => Op::Create { path, data },
            };
            if session.multi(vec![op]).await? {
                return Ok(true);
            }
        }
    }

    /// Deletes a znode if it has this UUID. If it no longer exists after an attempt whose response
    /// was lost (`tried`), that attempt has deleted it.
    async fn delete(
        &self,
        session: &Arc<dyn Keeper>,
        name: &str,
        expected: [u8; 16],
        tried: &AtomicBool,
    ) -> Result<bool, Failed> {
        loop {
            let held = self.held(session, name).await?;
            if held.is_none() && tried.load(Ordering::Relaxed) {
                return Ok(true);
            }
            let Some(ZnodeContent { version, .. }) = held.filter(|held| held.uuid == expected)
            else {
                return Ok(false);
            };
            let path = self.node(name);
            tried.store(true, Ordering::Relaxed);
            if session.multi(vec![Op::Delete { path, version }]).await? {
                return Ok(true);
            }
            tried.store(false, Ordering::Relaxed); // another program has changed it
        }
    }
}

/// The reason why an attempt has failed.
#[derive(Debug, thiserror::Error)]
enum Failed {
    #[error(transparent)]
    Keeper(#[from] KeeperError),
    #[error("the znode {0:?} does not contain a variable")]
    Damaged(String),
}

impl VariableStore for Znodes {
    fn fetch(&self, name: String) -> BoxFuture<'static, StorageResult<Variable>> {
        let this = self.clone();
        async move {
            let held = this.patiently(|this, session| {
                let name = name.clone();
                async move { this.held(&session, &name).await }
            });
            Ok(match held.await? {
                Some(held) => {
                    Variable { name, value: held.value, version: Version::Znode(held.uuid) }
                }
                None => Variable { name, value: Bytes::new(), version: Version::Absent },
            })
        }
        .boxed()
    }

    fn store(&self, variable: Variable) -> BoxFuture<'static, StorageResult<Option<Variable>>> {
        let expected = match variable.version {
            Version::Absent => None,
            Version::Znode(uuid) => Some(uuid),
            Version::Entry(_) => return elsewhere(),
        };
        let this = self.clone();
        async move {
            let bytes = variable.value.len();
            if bytes > VALUE_MAX {
                return Err(format!(
                    "the value is too large for ZooKeeper: {bytes} bytes, the limit is {VALUE_MAX}"
                ));
            }
            let uuid = Uuid::new_v4().into_bytes();
            let stored = this.patiently(|this, session| {
                let variable = variable.clone();
                async move { this.set(&session, expected, &variable, uuid).await }
            });
            Ok(stored
                .await?
                .then(|| Variable { version: Version::Znode(uuid), ..variable.clone() }))
        }
        .boxed()
    }

    fn expunge(&self, variable: Variable) -> BoxFuture<'static, StorageResult<bool>> {
        let expected = match variable.version {
            Version::Absent => return async { Ok(false) }.boxed(),
            Version::Znode(uuid) => uuid,
            Version::Entry(_) => return elsewhere(),
        };
        let this = self.clone();
        async move {
            let tried = Arc::new(AtomicBool::new(false));
            let deleted = this.patiently(|this, session| {
                let (name, tried) = (variable.name.clone(), tried.clone());
                async move { this.delete(&session, &name, expected, &tried).await }
            });
            deleted.await
        }
        .boxed()
    }

    fn names(&self) -> BoxFuture<'static, StorageResult<Vec<String>>> {
        let this = self.clone();
        async move {
            let listed = this.patiently(|this, session| async move {
                let listing = session.list(&this.path).await?;
                Ok(listing.children)
            });
            let mut names = listed.await?;
            names.sort_unstable();
            Ok(names)
        }
        .boxed()
    }
}

#[cfg(test)]
mod tests {
    use state::zookeeper::SimulatedEnsemble;

    use super::*;

    fn run(test: impl Future<Output = ()>) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(test);
    }

    #[test]
    fn outdated_variables_cannot_be_stored_or_expunged() {
        run(async {
            let ensemble = SimulatedEnsemble::new(Duration::from_secs(10));
            let znodes = Znodes::new(ensemble.clone(), "/state", Duration::from_secs(60));
            let absent = znodes.fetch("x".to_owned()).await.unwrap();
            assert_eq!((absent.value.len(), absent.version), (0, Version::Absent));
            let value = Bytes::from("one");
            let one = Variable { value, ..absent.clone() };
            let one = znodes.store(one).await.unwrap().unwrap();
            assert_eq!(znodes.store(absent).await, Ok(None));
            assert_eq!(znodes.fetch("x".to_owned()).await, Ok(one.clone()));
            let two = znodes.store(one.clone()).await.unwrap().unwrap();
            assert_eq!(znodes.expunge(one).await, Ok(false));
            assert_eq!(znodes.names().await, Ok(vec!["x".to_owned()]));
            assert_eq!(znodes.expunge(two).await, Ok(true));
            assert_eq!(znodes.names().await, Ok(Vec::new()));
        });
    }

    #[test]
    fn znodes_have_the_format_of_mesos() {
        run(async {
            let ensemble = SimulatedEnsemble::new(Duration::from_secs(10));
            let znodes = Znodes::new(ensemble.clone(), "/state", Duration::from_secs(60));
            let variable = Variable {
                name: "x".to_owned(),
                value: Bytes::from("value"),
                version: Version::Absent,
            };
            znodes.store(variable).await.unwrap().unwrap();
            let data = ensemble.children("/state")["x"].clone();
            let fields = Fields::read(&data.into()).unwrap();
            assert_eq!(fields.text(1).as_deref(), Some("x"));
            assert_eq!(fields.bytes(2).unwrap().len(), 16);
            assert_eq!(fields.text(3).as_deref(), Some("value"));
        });
    }

    #[test]
    fn change_with_a_lost_response_is_applied_once() {
        run(async {
            let ensemble = SimulatedEnsemble::new(Duration::from_secs(10));
            let znodes = Znodes::new(ensemble.clone(), "/state", Duration::from_secs(60));
            let absent = znodes.fetch("x".to_owned()).await.unwrap();
            ensemble.lose_answers(1);
            let stored = znodes.store(absent).await.unwrap().unwrap();
            ensemble.lose_answers(1);
            assert_eq!(znodes.expunge(stored).await, Ok(true));
        });
    }
}
