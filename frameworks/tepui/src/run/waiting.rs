//! Asks the master why the tasks of a command wait.

use api::explain::{ExplainQuery, Explanation};
use api::master::Explain;
use sdk::{Framework, Remote};

use crate::client::Client;

/// Returns why the tasks of a framework wait. `None`: none does, or the master does not know the framework yet.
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
    let found = client.ask(Explain { query }).await?.unwrap_or_default();
    let mut waiting = found.into_iter().filter(|it| is_known && it.waiting > 0);
    Ok(waiting.next())
}
