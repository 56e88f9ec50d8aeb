//! Asks the master why the tasks of a command wait.

use api::explain::{ExplainQuery, Explanation};
use api::master::Explain;
use sdk::{Framework, Remote};

use crate::client::Client;

/// Returns why the tasks of a framework wait. `None`: none does, the master does not know the framework yet, or the master
/// has an earlier version.
///
/// # Errors
/// Fails if the master does not answer in time.
pub(crate) async fn why<F: Framework>(
    client: &Client,
    framework: &Remote<F>,
) -> client::Result<Option<Explanation>> {
    let id = framework.ask(|_, calls| calls.framework_id()).await;
    let framework_id = id.flatten();
    let is_known = framework_id.is_some();
    let query = ExplainQuery { framework_id, ..ExplainQuery::default() };
    let found = match client.ask(Explain { query }).await {
        Ok(found) => found.unwrap_or_default(),
        Err(error) if error.is_unsupported() => Vec::new(),
        Err(error) => return Err(error),
    };
    let mut waiting = found.into_iter().filter(|it| is_known && it.waiting > 0);
    Ok(waiting.next())
}
