//! One pass of a check over all entities and posts.

use std::collections::BTreeSet;

use small_code::SortedMap;
use tokio::task::coop::consume_budget;

use super::error::CheckError;
use super::kinds::Kinds;
use super::progress::{Sharing, Tracker};
use super::ranges::{EntityReader, Found, PAGE};
use super::verdicts::{Candidate, History, check_version};
use crate::forms::checks::CheckProgress;
use crate::forms::index::Catalog;
use crate::forms::lost_values::{Accepted, Judge};
use crate::forms::overflow::OVERFLOW;
use crate::forms::pending::PENDING;
use crate::forms::post::{FAILED, WORK};
use crate::forms::published::{EVENTS, obsolete_name};
use crate::forms::record::Names;
use crate::storage::builds::{served_of, types_of};
use crate::storage::entity_store::EntityStore;

/// Adds `count` checked variables to the progress, with the changes that were accepted in them.
fn advance(progress: &mut CheckProgress, candidate: &Candidate<'_>, count: usize, last: String) {
    for (kind, history) in &candidate.histories {
        let added = &history.judge.lock().added;
        if *added != Accepted::default() {
            progress.added.entry((*kind).to_owned()).or_default().merge(added);
        }
    }
    progress.read += count as u64;
    progress.after = last;
}

impl EntityStore {
    /// Checks everything that the hosts which share this check have not checked yet.
    pub(super) async fn check(
        &self,
        kinds: &Kinds,
        sharing: Sharing<'_>,
    ) -> Result<(), CheckError> {
        let mut tracker = Tracker::new(self, sharing);
        tracker.share().await?;
        let candidate = self.candidate(kinds, &mut tracker.progress.raised).await?;
        if !tracker.progress.is_complete {
            let checked = self.check_rest(&candidate, &mut tracker).await;
            if let Err(CheckError::Storage(_)) = checked {
                // If this fails too, the next attempt repeats the last second.
                let _ = tracker.share().await;
            }
            checked?;
            tracker.complete().await?;
        }
        for (kind, history) in candidate.histories {
            let mut accepted = history.judge.into_inner().earlier;
            let added = tracker.progress.added.remove(kind).unwrap_or_default();
            let earlier = accepted.clone();
            accepted.merge(&added);
            if accepted != earlier
                && let fields @ [_, ..] = &added.places()[..]
            {
                tracing::warn!(kind, ?fields, "this version drops or converts stored values");
            }
            accepted.version = kinds.0[kind].readable.version;
            self.accepted.lock().insert(kind, accepted.into());
        }
        Ok(())
    }

    /// Reads the histories of the kinds, and completes [`CheckProgress::raised`].
    async fn candidate<'a>(
        &self,
        kinds: &'a Kinds,
        raised: &mut BTreeSet<String>,
    ) -> Result<Candidate<'a>, CheckError> {
        let mut histories = SortedMap::new();
        for (name, kind) in &kinds.0 {
            let served = self.list::<u64>(&served_of(name)).await?.0;
            let earlier = self.stored_changes(name).await?.map(|(accepted, _)| accepted);
            let has_served =
                (!served.is_empty()).then(|| served.contains(&types_of(&kind.readable)));
            let mut judge = Judge::new(kind.readable.version, earlier, has_served);
            judge.is_version_raised |= raised.contains(*name);
            if judge.is_version_raised {
                raised.insert((*name).to_owned());
            }
            let catalog = match kind.index_entries {
                Some(_) => self.catalog(name).await?.0,
                None => Catalog::default(),
            };
            histories.insert(*name, History { has_served, judge: judge.into(), catalog });
        }
        Ok(Candidate { kinds, histories })
    }

    /// Checks the variables after the position of `tracker`, in the order of their names.
    async fn check_rest(
        &self,
        candidate: &Candidate<'_>,
        tracker: &mut Tracker<'_>,
    ) -> Result<(), CheckError> {
        for (name, kind) in &candidate.kinds.0 {
            if let (_, Some((highest, _))) = self.highest(name).await? {
                check_version((name, &highest.key), highest.version, kind.readable.version)?;
            }
        }
        self.check_entities(candidate, tracker).await?;
        for prefix in [EVENTS, FAILED, OVERFLOW, PENDING, WORK] {
            self.check_posts(prefix, candidate, tracker).await?;
        }
        Ok(())
    }

    /// Checks the indexes of an entity whose record and state may not have belonged together in a first read. One that
    /// changes meanwhile is skipped.
    async fn check_indexes_again(
        &self,
        candidate: &Candidate<'_>,
        names: &Names,
    ) -> Result<(), CheckError> {
        let version = async || {
            Ok::<_, CheckError>(self.storage.get(&names.record).await?.map(|it| it.version))
        };
        let (before, read, after) =
            (version().await?, self.read_with_record(names).await?, version().await?);
        match read.filter(|_| before == after) {
            Some((record, past)) => candidate.check_indexes(&names.record, &record, &past),
            None => Ok(()),
        }
    }

    async fn check_entities(
        &self,
        candidate: &Candidate<'_>,
        tracker: &mut Tracker<'_>,
    ) -> Result<(), CheckError> {
        let mut reader = EntityReader::new(self);
        while !tracker.progress.is_complete {
            let batch = reader.batch(&tracker.progress.after).await?;
            let Some(last) = batch.last().map(|found| found.names.record.clone()) else { break };
            let count = batch.len();
            for Found { names, stored } in batch {
                let read = match stored {
                    Some((record, past)) => Ok((!record.is_blank()).then_some((record, past))),
                    None => self.read_with_record(&names).await,
                };
                let differs = read.iter().flatten().any(|(record, past)| {
                    candidate.check_indexes(&names.record, record, past).is_err()
                });
                candidate.check_entity(&names.record, read)?;
                if differs {
                    self.check_indexes_again(candidate, &names).await?;
                }
                consume_budget().await; // this thread may also renew the lease
            }
            advance(&mut tracker.progress, candidate, count, last);
            tracker.report().await?;
        }
        Ok(())
    }

    async fn check_posts(
        &self,
        prefix: &str,
        candidate: &Candidate<'_>,
        tracker: &mut Tracker<'_>,
    ) -> Result<(), CheckError> {
        // The position also passes empty ranges, so that the next attempt does not list them again.
        let after = &mut tracker.progress.after;
        if after.as_str() < prefix {
            prefix.clone_into(after);
        }
        let mut has_more = after.starts_with(prefix);
        while has_more && !tracker.progress.is_complete {
            let page = self.storage.bounded_page(prefix, &tracker.progress.after, PAGE).await?;
            for entry in &page.entries {
                let Some(entry) = &self.with_outcome(entry).await? else { continue };
                // The events of deleted entities are removed within a minute.
                if let Err(error) = candidate.check_work(entry)
                    && (prefix != EVENTS
                        || self.storage.get(&obsolete_name(&entry.name)).await?.is_none())
                {
                    return Err(error);
                }
                consume_budget().await;
            }
            has_more = page.next.is_some();
            if let Some(last) = page.next.or_else(|| Some(page.entries.last()?.name.clone())) {
                advance(&mut tracker.progress, candidate, page.entries.len(), last);
            }
            tracker.report().await?;
        }
        Ok(())
    }
}
