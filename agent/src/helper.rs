//! Helper processes of containers, which fetch files and pull images before an executor starts. The
//! launcher handles them like executors; their ids tell them apart.

use std::fmt;

use types::ContainerId;

/// Suffix of the ids of fetchers.
const FETCHER: &str = ".fetch";
/// Suffix of the ids of processes that pull images.
const PROVISIONER: &str = ".image";

/// A helper process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Helper {
    /// Fetches files into the sandbox of a container.
    Fetcher(JobId),
    /// Pulls the image of a container.
    Provisioner {
        /// Id of the container.
        container_id: ContainerId,
    },
}

/// Identifies a fetch job. Jobs are ordered by number, so the oldest one continues first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobId {
    /// Number of the job, unique for the agent.
    pub(crate) number: u64,
    /// Container that needs the files.
    pub(crate) container_id: ContainerId,
}

/// Next step after files have been fetched or an image has been pulled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// Launch the executor.
    Launch,
    /// Give the executor the group with this number.
    HandOver(u64),
}

impl fmt::Display for Helper {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Helper::Fetcher(JobId { number, container_id }) => {
                write!(f, "{container_id}.{number}{FETCHER}")
            }
            Helper::Provisioner { container_id } => write!(f, "{container_id}{PROVISIONER}"),
        }
    }
}

impl Helper {
    /// Parses the id of a process of the launcher. `None`: it is not a helper.
    pub(crate) fn of(id: &str) -> Option<Helper> {
        if let Some(container_id) = id.strip_suffix(PROVISIONER) {
            let container_id = ContainerId::new(container_id).ok()?;
            return Some(Helper::Provisioner { container_id });
        }
        let (container_id, number) = id.strip_suffix(FETCHER)?.rsplit_once('.')?;
        Some(Helper::Fetcher(JobId {
            number: number.parse().ok()?,
            container_id: ContainerId::new(container_id).ok()?,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn helper_containers_are_recognized_by_id() {
        let container_id = ContainerId::new("0b6e.7").unwrap();
        let helpers = [
            Helper::Provisioner { container_id: container_id.clone() },
            Helper::Fetcher(JobId { number: 12, container_id }),
        ];
        for helper in helpers {
            assert_eq!(Helper::of(&helper.to_string()), Some(helper));
        }
        for other in ["0b6e", "0b6e.fetch", ".image", "0b6e.x.fetch"] {
            assert_eq!(Helper::of(other), None, "{other}");
        }
    }
}
