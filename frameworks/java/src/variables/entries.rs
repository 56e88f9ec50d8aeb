//! Variables in tepui's own storage: a file or a replicated log.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, FutureExt as _};
use state::{Change, Entry, Storage};

use super::{StorageResult, Variable, VariableStore, Version, chain};

/// Adapts a storage to the `org.apache.mesos.state` interface.
pub(crate) struct Entries(Arc<dyn Storage>);

impl Entries {
    pub(crate) fn new(storage: impl Storage) -> Entries {
        Entries(Arc::new(storage))
    }
}

impl VariableStore for Entries {
    fn fetch(&self, name: String) -> BoxFuture<'static, StorageResult<Variable>> {
        let found = self.0.get(&name);
        async move {
            let found = found.await.map_err(|error| chain(&error))?;
            Ok(match found {
                Some(entry) => {
                    Variable { name, value: entry.value, version: Version::Entry(entry.version) }
                }
                None => Variable { name, value: Bytes::new(), version: Version::Absent },
            })
        }
        .boxed()
    }

    fn store(&self, variable: Variable) -> BoxFuture<'static, StorageResult<Option<Variable>>> {
        let expected = match variable.version {
            Version::Absent => None,
            Version::Entry(version) => Some(version),
            Version::Znode(_) => return elsewhere(),
        };
        let entry = Entry {
            name: variable.name.clone(),
            version: state::Version::fresh(),
            value: variable.value.clone(),
        };
        let stored = Variable { version: Version::Entry(entry.version), ..variable };
        let committed = self.0.commit(vec![Change::Set { entry, expected }]);
        async move {
            let committed = committed.await.map_err(|error| chain(&error))?;
            Ok(committed.then_some(stored))
        }
        .boxed()
    }

    fn expunge(&self, variable: Variable) -> BoxFuture<'static, StorageResult<bool>> {
        let expected = match variable.version {
            Version::Absent => return async { Ok(false) }.boxed(),
            Version::Entry(version) => version,
            Version::Znode(_) => return elsewhere(),
        };
        let name = variable.name;
        let committed = self.0.commit(vec![Change::Expunge { name, expected }]);
        async move { committed.await.map_err(|error| chain(&error)) }.boxed()
    }

    fn names(&self) -> BoxFuture<'static, StorageResult<Vec<String>>> {
        let names = self.0.names();
        async move { names.await.map_err(|error| chain(&error)) }.boxed()
    }
}

pub(super) fn elsewhere<T: Send + 'static>() -> BoxFuture<'static, StorageResult<T>> {
    async { Err("the variable was fetched from another kind of state".to_owned()) }.boxed()
}
