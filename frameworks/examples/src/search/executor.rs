//! The executor: loads the index once, and answers all searches on its agent with it.

use std::sync::LazyLock;

use executor::prelude::*;

use super::index::Index;
use crate::texts;

/// Loaded by the first search. Others that arrive in the meantime wait for it.
static INDEX: LazyLock<Result<Index, String>> = LazyLock::new(|| {
    let texts = texts::read().map_err(|error| format!("could not read the texts: {error}"))?;
    Ok(Index::new(texts))
});

/// Each task is a search, with the query as its data.
pub(super) struct Searcher;

impl Executor for Searcher {
    fn launch(&mut self, task: TaskInfo, calls: &mut Calls<'_, Self>) {
        calls.run(task, |task| {
            let query = String::from_utf8_lossy(&task.data);
            let found = INDEX.as_ref()?.best(&query);
            serde_json::to_vec(&found).map_err(|error| error.to_string())
        });
    }
}

#[cfg(test)]
mod tests {
    use executor::testing::{self, task};

    use super::super::index::Paragraph;
    use super::*;

    #[test]
    fn searches_are_answered_without_an_agent() {
        testing::run(Searcher, async |agent| {
            for (query, file) in
                [("fs.readFile", "nodejs-fs.md"), ("GNU Affero", "licence-gpl-3.txt")]
            {
                agent.launch(task(query, query));
                assert_eq!(agent.update().await.state, TaskState::Running);
                let finished = agent.update().await;
                assert_eq!(finished.state, TaskState::Finished);
                let found: Option<Paragraph> = serde_json::from_slice(&finished.data).unwrap();
                assert_eq!(found.unwrap().file, file);
            }
            agent.shut_down().await;
        });
    }
}
