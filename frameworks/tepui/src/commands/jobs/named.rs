//! Jobs as users name them on the command line.

use std::convert::Infallible;
use std::str::FromStr;

use anyhow::Result;
use jobs::ids::Target;
use jobs::protocol::Find;

use super::client::Client;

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
