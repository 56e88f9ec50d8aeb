//! The health of a host and its program: for probes, the master, the page and Prometheus.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use libproc::metrics::Families;
use program_health::{Facts, Health, HostFacts, Report, StoreReport, StoreState, judge};
use serde_json::json;
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::{Gateway, Served};
use crate::methods::failure::Failure;
use crate::operations::health::{facts_of, store_report};
use crate::operations::inspector::{Outcome, outcome};
use crate::operations::peers::store_error;
use crate::operations::witness::is_blocked;

/// Time for which open pages and scrapes share a report of the store.
const SHARED: Duration = Duration::from_secs(1);

/// The last report of the store, and its time.
pub(super) type LastReport = Mutex<Option<(StoreReport, Instant)>>;

impl Gateway {
    fn own_facts(&self) -> HostFacts {
        self.served.contact.borrow().own_facts(&self.served.store)
    }

    fn facts(&self, is_blocked: bool) -> Facts {
        let Served { name, node, store, .. } = &self.served;
        let (mut facts, mut own) = (facts_of(name, store), self.own_facts());
        own.is_blocked = is_blocked;
        facts.hosts.insert(node.address(), own);
        facts
    }

    fn probe(&self, is_blocked: bool) -> Result<(), Failure> {
        let mut findings = judge(&self.facts(is_blocked)).findings.into_iter();
        let failed = findings.find(|finding| finding.code.fails_probe());
        failed.map_or(Ok(()), |finding| Err(Failure::unavailable(finding.text)))
    }

    /// Answers `/health`. Sends no request to the store.
    pub(super) async fn health(&self) -> Outcome {
        if self.served.contact.borrow().is_left_out {
            return Err(Failure::unavailable(
                "this host cannot reach the store, and other hosts can: check the network of its machine",
            ));
        }
        self.probe(is_blocked(&self.served.node).await).map(|()| b"null".to_vec())
    }

    /// Fails if this host has yielded, so that the client tries another host instead of waiting.
    pub(super) fn check_contact(&self) -> Result<(), Failure> {
        let has_yielded = self.served.contact.borrow().has_yielded();
        if has_yielded { self.probe(false) } else { Ok(()) }
    }

    /// Adds the store's own reason to a failure that it may have caused.
    pub(super) fn with_store_error(&self, failure: Failure) -> Failure {
        let error = matches!(failure.status(), 503 | 504).then(|| store_error(&self.served.store));
        match error.flatten() {
            Some(error) => failure.and(&format!("The store reports: {error}")),
            None => failure,
        }
    }

    /// Answers the master. `None`: the path is that of another endpoint.
    pub(super) async fn facts_for_master(&self, path: &str) -> Option<Outcome> {
        match path {
            "health/host" => {
                let mut facts = self.own_facts();
                if let Some(tasks) = &self.served.tasks {
                    tasks.add_facts(&self.served.client, &mut facts);
                }
                Some(outcome(&json!(facts)))
            }
            "health/store" => {
                let report = Box::pin(store_report(&self.served.store)).await;
                Some(outcome(&json!(report)))
            }
            _ => None,
        }
    }

    /// Returns the health of the program as this host sees it.
    pub(super) fn report(&self) -> LocalBoxFuture<'_, Report> {
        Box::pin(async move {
            let store = async {
                let mut last = self.last_report.lock().await;
                if last.is_none_or(|(_, time)| time.elapsed() >= SHARED) {
                    *last =
                        Some((Box::pin(store_report(&self.served.store)).await, Instant::now()));
                }
                last.map(|(report, _)| report)
            };
            let (store, is_blocked) = tokio::join!(store, is_blocked(&self.served.node));
            let mut facts = self.facts(is_blocked);
            facts.store = store;
            for (address, host) in &self.served.contact.borrow().others {
                facts.hosts.entry(*address).or_insert_with(|| host.clone());
            }
            judge(&facts)
        })
    }

    /// Returns the report as gauges, whose text is the same in both formats of Prometheus.
    pub(super) async fn health_metrics(&self) -> String {
        let (report, mut families) = (self.report().await, Families::default());
        let labels = |name: &'static str, value: &str| {
            vec![("program", self.served.name.clone()), (name, value.to_owned())]
        };
        let healths = [Health::Healthy, Health::Degraded, Health::Down, Health::Unknown];
        let healths = healths.map(|health| {
            (labels("health", &health.to_string()), f64::from(health == report.health))
        });
        families.gauges("entities_health", "1 for the health that this host sees", healths.into());
        let problems = report.findings.iter().filter(|finding| !finding.code.is_notice());
        let problems = problems.map(|finding| (labels("code", finding.code.as_str()), 1.0));
        families.gauges(
            "entities_problem",
            "1 for each problem of the program",
            problems.collect(),
        );
        let counts = report.backlog.iter();
        let counts = counts.flat_map(|work| [("failed", work.failed), ("overdue", work.overdue)]);
        let counts = counts.map(|(state, count)| (labels("state", state), f64::from(count)));
        let help = "Posts, timers and starts of the program that have failed or are overdue";
        families.gauges("entities_backlog", help, counts.collect());
        if let Some(StoreState::Serving { bytes, limit, mail_bytes, .. }) = report.store {
            let keys = match self.served.store.has_replicas() {
                true => report.reply_bytes,
                false => self.stored.reply_bytes().await,
            };
            for (name, help, size) in [
                ("entities_store_bytes", "Size of the store", Some(bytes)),
                ("entities_store_limit_bytes", "Limit of the store", limit),
                ("entities_store_post_bytes", "Size of the stored posts", Some(mail_bytes)),
                (
                    "entities_store_reply_bytes",
                    "Estimated size of the idempotency keys with their replies",
                    keys,
                ),
            ] {
                let labels = vec![("program", self.served.name.clone())];
                families.gauges(name, help, Vec::from_iter(size.map(|size| (labels, size as f64))));
            }
        }
        families.text()
    }
}
