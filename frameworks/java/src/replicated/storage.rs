//! Variables in a log that may still be starting when the first one is requested.

use std::sync::Arc;

use futures_util::future::{BoxFuture, FutureExt as _};
use state::{LogStorage, LogStorageOptions, Writing};
use tokio::sync::OnceCell;

use super::Replica;
use crate::variables::{Entries, StorageResult, Variable, VariableStore};

#[derive(Clone)]
pub(super) struct LogVariables {
    replica: Arc<Replica>,
    entries: Arc<OnceCell<Entries>>,
}

impl LogVariables {
    pub(super) fn new(replica: Arc<Replica>) -> LogVariables {
        LogVariables { replica, entries: Arc::default() }
    }

    async fn entries(&self) -> StorageResult<&Entries> {
        let open = || async {
            let opened = self.replica.opened().await?;
            let options = LogStorageOptions {
                // Several programs may write to the log.
                writing: Writing::InTurns,
                ..LogStorageOptions::default()
            };
            let storage = LogStorage::new(&opened.node, opened.log, options);
            Ok(Entries::new(storage))
        };
        self.entries.get_or_try_init(open).await
    }
}

impl VariableStore for LogVariables {
    fn fetch(&self, name: String) -> BoxFuture<'static, StorageResult<Variable>> {
        let this = self.clone();
        async move { this.entries().await?.fetch(name).await }.boxed()
    }

    fn store(&self, variable: Variable) -> BoxFuture<'static, StorageResult<Option<Variable>>> {
        let this = self.clone();
        async move { this.entries().await?.store(variable).await }.boxed()
    }

    fn expunge(&self, variable: Variable) -> BoxFuture<'static, StorageResult<bool>> {
        let this = self.clone();
        async move { this.entries().await?.expunge(variable).await }.boxed()
    }

    fn names(&self) -> BoxFuture<'static, StorageResult<Vec<String>>> {
        let this = self.clone();
        async move { this.entries().await?.names().await }.boxed()
    }
}
