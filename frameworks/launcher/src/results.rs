//! Holds the exit of a task back until its output is read and its kept files are stored. Other events do not wait.
//!
//! Nothing of this is stored. The next launcher reads the same sandbox, and gets the same addresses.

mod cluster;
mod reading;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use durable::tasks::exchange::Report;
use durable::tasks::{Exit, Verdict};
use small_code::{SortedMap, SortedSet};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, timeout_at};

use crate::framework::Place;
use cluster::Cluster;
pub(crate) use cluster::Connected;
use reading::Reader;

/// Maximum time for which a report waits for new results. Most arrive by then, and need no second report.
const PROMPT: Duration = Duration::from_millis(100);
/// Maximum number of tasks of a program whose files are stored at the same time. Each has a piece in memory.
const STORING_MAX: usize = 4;

/// The results of one program that are being read, or that its hosts have not confirmed.
pub(crate) struct Results {
    /// By the ids of their tasks. `None`: the result is incomplete. Dropping a receiver ends the reading.
    exits: SortedMap<String, watch::Receiver<Option<Exit>>>,
    storing: Arc<Semaphore>,
    /// Notified when the next report has news.
    news: Arc<Notify>,
}

impl Results {
    pub(crate) fn new(news: Arc<Notify>) -> Results {
        Results { exits: SortedMap::new(), storing: Arc::new(Semaphore::new(STORING_MAX)), news }
    }

    /// Returns the ids of the tasks whose results are being read.
    pub(crate) fn unfinished(&self) -> BTreeSet<String> {
        let open = self.exits.iter().filter(|(_, exit)| exit.borrow().is_none());
        open.map(|(id, _)| id.clone()).collect()
    }

    /// Completes the exits of a report, and removes those that take longer. `places`: the sandbox for each event.
    pub(crate) async fn complete(
        &mut self,
        report: &mut Report,
        places: Vec<Option<Place>>,
        cluster: &impl Cluster,
    ) {
        if !self.exits.is_empty() {
            let begun = SortedSet::from_iter(&report.begun);
            self.exits.retain(|id, _| begun.contains(id));
        }
        let mut ended = Vec::new();
        for (event, place) in report.events.iter_mut().zip(places) {
            let Some(place) = place else { continue };
            let Some(exit) = event.exit.take() else { continue };
            let has_files = !place.kept.is_empty();
            let known = self.exits.remove(&event.id);
            let result = known.unwrap_or_else(|| self.read(exit, Reader::new(cluster, place)));
            ended.push((event, result, has_files));
        }
        let until = Instant::now() + PROMPT;
        for (event, mut result, has_files) in ended {
            let _ = timeout_at(until, result.wait_for(Option::is_some)).await;
            event.exit.clone_from(&result.borrow());
            if event.exit.is_none() {
                self.news.notify_one(); // the event may have taken the place of another
            }
            // Output alone is cheap to read again, and would fill the memory while no host answers.
            // A loss must not become the result of the next attempt.
            if event.exit.as_ref().is_none_or(|it| has_files && it.verdict != Verdict::Lost) {
                self.exits.insert(event.id.clone(), result);
            }
        }
        report.events.retain(|it| it.exit.is_some() || it.started.is_some() || it.status.is_some());
    }

    fn read(&self, exit: Exit, reader: Reader<impl Cluster>) -> watch::Receiver<Option<Exit>> {
        let (sender, receiver) = watch::channel(None);
        let (storing, news) = (self.storing.clone(), self.news.clone());
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                exit = reader.complete(exit, &storing) => {
                    sender.send_replace(Some(exit));
                    news.notify_one();
                }
            }
        });
        receiver
    }
}
