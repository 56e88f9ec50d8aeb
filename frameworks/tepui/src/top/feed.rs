//! Fetches the metrics and processes of a node over HTTP.

use anyhow::{Context as _, Result};
use client::NodePages;
use serde::Deserialize;
use small_code::SortedMap;
use tokio::time::Instant;

use super::Sort;

/// Maximum number of processes to fetch. The node returns those with the highest totals.
const PROCESSES: usize = 1_000;

/// The data to fetch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) sort: Sort,
    /// Prefix of the ids of the processes.
    pub(crate) prefix: String,
}

/// State of a node at one time.
#[derive(Debug, Clone)]
pub(crate) struct NodeState {
    /// Name of the node. It changes if another master leads.
    pub(crate) name: String,
    pub(crate) at: Instant,
    /// Metrics of the node, `libproc/…`.
    pub(crate) numbers: SortedMap<String, f64>,
    pub(crate) processes: Vec<Process>,
}

/// A process, as described by `/processes`.
#[derive(Debug, Clone, Deserialize)]
pub(crate) struct Process {
    pub(crate) id: String,
    pub(crate) kind: String,
    pub(crate) state: String,
    pub(crate) mailbox: u64,
    pub(crate) capacity: u64,
    pub(crate) handled: u64,
    pub(crate) busy_ns: u64,
    pub(crate) links: Option<u64>,
    pub(crate) watchers: u64,
    pub(crate) age_s: u64,
}

impl Process {
    /// Removes control characters, which terminals would interpret.
    pub(super) fn remove_controls(&mut self) {
        for text in [&mut self.id, &mut self.kind, &mut self.state] {
            text.retain(|c| !c.is_control());
        }
    }
}

impl Wanted {
    /// Fetches the current state of a node, whose pages are below `root`.
    ///
    /// # Errors
    /// Fails if there is no reply in time, or a different kind of server replies.
    pub(crate) async fn fetch(&self, node: &mut NodePages, root: &str) -> Result<NodeState> {
        let path = format!("{root}/metrics/snapshot?prefix=libproc/&timeout=1secs");
        let numbers = node.page(&path).await?;
        let at = Instant::now();
        let strange = || format!("the server at {} is not a tepui node", node.name());
        let numbers = serde_json::from_slice(&numbers).with_context(strange)?;
        let sort = self.sort.parameter();
        let prefix = escaped(&self.prefix);
        let path = format!("{root}/processes?sort={sort}&limit={PROCESSES}&prefix={prefix}");
        let page = node.page(&path).await?;
        let mut processes: Vec<Process> = serde_json::from_slice(&page)
            .with_context(|| format!("the server at {} is not a tepui node", node.name()))?;
        processes.iter_mut().for_each(Process::remove_controls);
        Ok(NodeState { name: node.name().to_owned(), at, numbers, processes })
    }
}

/// Percent-encodes a text for a query.
pub(super) fn escaped(text: &str) -> String {
    let byte = |byte: u8| match byte {
        b'a'..=b'z' | b'A'..=b'Z' | b'0'..=b'9' | b'-' | b'_' | b'.' | b'~' => {
            char::from(byte).to_string()
        }
        byte => format!("%{byte:02X}"),
    };
    text.bytes().map(byte).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_is_percent_encoded() {
        assert_eq!(escaped("agent(1)&x=ü"), "agent%281%29%26x%3D%C3%BC");
    }
}
