//! Jobs as users name them on the command line.

use std::convert::Infallible;
use std::str::FromStr;

use anyhow::Result;
use jobs::ids::Target;
use jobs::protocol::Find;

use super::client::Client;
use crate::{exit, output};

/// A job by its number or key, or one index of an array.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum NamedJob {
    Number(Target),
    Key(String),
}

impl FromStr for NamedJob {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<NamedJob, Infallible> {
        Ok(match text.parse() {
            Ok(target) => NamedJob::Number(target),
            Err(_) => NamedJob::Key(text.to_owned()),
        })
    }
}

impl NamedJob {
    /// Returns the number of the job. Asks the queue for that of a key.
    ///
    /// # Errors
    /// Fails if no job has the key.
    pub(super) async fn find(&self, client: &Client) -> Result<Target> {
        let key = match self {
            NamedJob::Number(target) => return Ok(*target),
            NamedJob::Key(key) => key,
        };
        let find = async |key: &str| {
            let key = key.to_owned();
            client.ask(Find { key }).await
        };
        match (find(key).await, with_index(key)) {
            (Ok(job), _) => Ok(Target { job, index: None }),
            (Err(error), None) => Err(error.into()),
            (Err(error), Some((key, index))) => {
                let job = find(key).await.map_err(|_| error)?;
                let index = Some(index);
                Ok(Target { job, index })
            }
        }
    }
}

/// Applies a change to each job. A job that is unknown, or whose change is refused, does not keep the others from
/// theirs.
///
/// # Errors
/// Fails with the error of the last such job, after those of the others were printed. Fails at once if the queue does
/// not answer.
pub(super) async fn for_each(
    named: &[NamedJob],
    client: &Client,
    change: impl AsyncFn(Target) -> Result<()>,
) -> Result<()> {
    try_each(named, async |job| change(job.find(client).await?).await).await
}

/// Like [`for_each`], for a change that looks up the name itself.
pub(super) async fn try_each(
    named: &[NamedJob],
    change: impl AsyncFn(&NamedJob) -> Result<()>,
) -> Result<()> {
    let mut last = None;
    for job in named {
        let Err(error) = change(job).await else { continue };
        if exit::is_closed(&error) {
            continue;
        }
        let is_final = error.downcast_ref().is_some_and(client::Error::is_transient);
        if let Some(before) = last.replace(error) {
            output::note(&format!("error: {before:#}"));
        }
        if is_final {
            break;
        }
    }
    last.map_or(Ok(()), Err)
}

/// Splits `split_17` into a key and an index.
fn with_index(text: &str) -> Option<(&str, u32)> {
    let (key, index) = text.rsplit_once('_')?;
    Some((key, index.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_are_named_by_number_or_key() {
        let named = |text: &str| text.parse::<NamedJob>().unwrap();
        assert_eq!(named("17_3"), NamedJob::Number("17_3".parse().unwrap()));
        assert_eq!(named("split_3"), NamedJob::Key("split_3".to_owned()));
        assert_eq!(with_index("my_split_3"), Some(("my_split", 3)));
        assert_eq!(with_index("my_split"), None);
    }
}
