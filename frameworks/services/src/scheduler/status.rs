//! Reports the apps and volumes that need attention.

use api::problems::Instances;
use api::programs::{DATABASE_LABEL, HOSTS, LABEL, REPLICAS_LABEL};
use api::work::{Store, WorkStatus, state};
use sdk::Calls;
use small_code::SortIndirect;

use super::{AbsentSlot, ServiceScheduler, Unused};
use crate::path::PathId;
use crate::view::AppView;

impl ServiceScheduler {
    /// Returns what needs attention. Apps that are merely being deployed come last, because long lists are cut off.
    pub(super) fn needing_attention(&self, calls: &Calls) -> Vec<WorkStatus> {
        let (root, absent) = (PathId::root(), self.absent_slots());
        let views = self.services_in(&root).filter_map(|it| self.view(it, calls));
        let apps = views.filter_map(|view| {
            let mut status = view.status();
            status.store = self.store(&view, &absent, calls);
            let is_settled = [state::RUNNING, state::SUSPENDED, state::COMPLETE]
                .contains(&status.state.as_str());
            let is_well =
                is_settled && status.closed_ports.is_empty() && !status.is_unstable(calls.now_ms());
            (!is_well || status.store.is_some()).then_some(status)
        });
        let undecided = self.volumes().into_iter().filter(|it| it.undecided);
        let undecided = undecided.map(|it| {
            let is_orphaned = it.unused == Some(Unused::Removed);
            WorkStatus::of_volume(&it.id, it.app.as_str(), &it.hostname, is_orphaned)
        });
        let mut all: Vec<WorkStatus> = undecided.chain(apps).collect();
        all.sort_indirect_by_key(|it| {
            (it.ready > 0, it.ready >= it.wanted, it.state == state::DEPLOYING)
        });
        all
    }

    /// Describes the store of a deployed program. `None`: this is another app, or the program has no hosts yet.
    fn store(&self, view: &AppView, absent: &[AbsentSlot], calls: &Calls) -> Option<Store> {
        let (id, labels) = (&view.app.id, &view.app.labels);
        let mut store = Store::default();
        store.program.clone_from(labels.get(LABEL)?);
        if labels.contains_key(DATABASE_LABEL) {
            return Some(store);
        }
        store.replicas = labels.get(REPLICAS_LABEL)?.parse().ok()?;
        let hosts = self.service(&PathId::parse(HOSTS, &id.parent()).ok()?)?;
        let hosts = self.view(hosts, calls)?.status();
        store.hosts = Some(Instances::new(hosts.ready, hosts.wanted));
        store.tasks = view.tasks.iter().filter_map(|it| it.id.parse().ok()).collect();
        let absent = absent.iter().filter(|it| it.app == *id);
        store.absent = absent.map(|it| (it.slot, it.hostname.clone())).collect();
        Some(store)
    }
}
