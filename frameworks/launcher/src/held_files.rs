//! Keeps the masters from deleting the kept files that the entities of a program hold.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use durable::tasks::files::{HELD_PATH, upload_uri};
use hyper::StatusCode;
use sdk::Remote;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::framework::Launcher;
use crate::hosts::{self, Refusal};
use crate::pieces::Readers;

/// Minimum pause between two requests for the list.
const PAUSE: Duration = Duration::from_secs(5);
/// Minimum ratio between that pause and the duration of the request, because a host reads all entries for it.
const PAUSE_RATIO: u32 = 50;

/// The files that the masters must keep for a program, as the URIs of uploads.
#[derive(Default)]
pub(crate) struct HeldFiles {
    /// The last list of a host. `None`: no host has answered this launcher, so the masters keep their own list.
    listed: Option<BTreeSet<String>>,
    /// The files in the reports since that list, and between the last two lists. The next list may be the first one
    /// that has them.
    reported: [BTreeSet<String>; 2],
}

impl HeldFiles {
    /// Adds the files of an exit that is being reported.
    pub(crate) fn report(&mut self, addresses: Vec<String>) {
        self.reported[0].extend(addresses.iter().filter_map(|address| upload_uri(address)));
    }

    /// Takes the answer of a host. `None`: its release does not record files, but other hosts may.
    pub(crate) fn list(&mut self, addresses: Option<Vec<String>>) {
        match addresses {
            Some(all) => self.listed = Some(all.iter().filter_map(|it| upload_uri(it)).collect()),
            None => drop(self.listed.get_or_insert_default()),
        }
        self.reported = [BTreeSet::new(), std::mem::take(&mut self.reported[0])];
    }

    /// Returns the URIs. `None`: they are unknown.
    pub(crate) fn uris(&self) -> Option<impl Iterator<Item = &str>> {
        let reported = self.reported.iter().flatten();
        Some(self.listed.as_ref()?.iter().chain(reported).map(String::as_str))
    }

    /// Returns true if the program certainly holds no file.
    pub(crate) fn is_empty(&self) -> bool {
        self.uris().is_some_and(|mut uris| uris.next().is_none())
    }
}

/// Asks the hosts in turn for their list, until the launcher or the sender of `readers` has ended.
pub(crate) async fn follow(
    launcher: Remote<Launcher>,
    mut readers: watch::Receiver<Option<Readers>>,
) {
    for turn in 0.. {
        let has_hosts = |it: &Option<Readers>| it.as_ref().is_some_and(|it| !it.hosts.is_empty());
        let present = readers.wait_for(has_hosts).await.map(|it| it.clone());
        let (Ok(Some(Readers { hosts, key, is_tls })), Ok(_)) = (present, readers.has_changed())
        else {
            return;
        };
        let (host, began) = (hosts[turn % hosts.len()], Instant::now());
        let list = match hosts::post(host, (&key, is_tls), HELD_PATH, Bytes::new()).await {
            Ok((addresses, _)) => Some(addresses),
            Err(error) if let Some(Refusal(StatusCode::NOT_FOUND, _)) = error.downcast_ref() => {
                None
            }
            // The exchange of reports logs hosts that do not answer.
            Err(_) => {
                sleep(PAUSE / 5).await;
                continue;
            }
        };
        let pause = PAUSE.max(began.elapsed() * PAUSE_RATIO);
        if launcher.ask(move |launcher, _| launcher.set_held_files(list)).await.is_none() {
            return;
        }
        sleep(pause).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reported_file_is_held_until_a_list_could_have_it() {
        let (mut files, address) = (HeldFiles::default(), |name| format!("kept://{name}/out"));
        let uris = |files: &HeldFiles| files.uris().map(|it| it.collect::<Vec<_>>().join(" "));
        files.report(vec![address("new")]);
        assert!(uris(&files).is_none() && !files.is_empty());
        files.list(Some(vec![address("old")]));
        assert_eq!(uris(&files).unwrap(), "cluster://old/out cluster://new/out");
        files.list(None);
        assert_eq!(uris(&files).unwrap(), "cluster://old/out");
        files.list(Some(Vec::new()));
        assert!(files.is_empty());
    }
}
