//! Snapshots of the master's state, for pages that are written while the master continues.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use allocator::Weight;
use api::access::{Object, Permission};
use api::authority::Requester;
use types::{AgentId, MasterInfo, Quota, Role};

use crate::agents::leaving::Leaving;
use crate::cluster::{ClusterState, SnapshotMap};
use crate::registry::{AgentRecord, Machines};

/// State of the master at one time. A snapshot costs a few reference counts: the records are shared
/// until they change.
#[derive(Debug, Clone)]
pub(crate) struct Snapshot {
    pub(crate) cluster: ClusterState,
    /// Agents of an earlier master that have not reregistered yet.
    pub(crate) recovered: SnapshotMap<AgentId, AgentRecord>,
    pub(crate) machines: Arc<Machines>,
    /// Inverse offers, and the answers to them.
    pub(crate) leaving: Arc<Leaving>,
    pub(crate) info: MasterInfo,
    pub(crate) cluster_name: Option<String>,
    pub(crate) started_ms: u64,
    /// Allowed roles. `None`: all.
    pub(crate) roles: Option<BTreeSet<Role>>,
    pub(crate) weights: BTreeMap<Role, Weight>,
    pub(crate) quotas: BTreeMap<Role, Quota>,
}

/// State of the master for one client. Records that the client may not see are removed later, when a page or query
/// reads the state, because this takes long in a large cluster.
#[derive(Debug, Clone)]
pub(crate) struct ClientSnapshot {
    whole: Snapshot,
    viewer: Requester,
}

impl ClientSnapshot {
    pub(crate) fn new(whole: Snapshot, viewer: Requester) -> ClientSnapshot {
        ClientSnapshot { whole, viewer }
    }

    /// Returns the number of records that may have to be removed.
    pub(crate) fn hidden_max(&self) -> usize {
        let is_whole = self.viewer.sees_all() && self.viewer.sees_all_commands();
        if is_whole { 0 } else { self.whole.cluster.size() }
    }

    /// Returns the whole state, and the client.
    pub(crate) fn into_parts(self) -> (Snapshot, Requester) {
        (self.whole, self.viewer)
    }

    /// Returns the state without what the client may not see.
    pub(crate) fn visible(self) -> Snapshot {
        let viewer = self.viewer.clone();
        let mut seen = self.reduced(ClusterState::seen_by);
        for (id, record) in seen.recovered.clone().iter() {
            if let Some(resources) = viewer.without_hidden(&record.info.resources)
                && let Some(record) = seen.recovered.get_mut(id)
            {
                record.info.resources = resources;
            }
        }
        seen
    }

    /// Returns the [outline](ClusterState::outline_for) of the state. This takes much less time than
    /// [`visible`](Self::visible).
    pub(crate) fn outline(self) -> Snapshot {
        self.reduced(ClusterState::outline_for)
    }

    fn reduced(self, reduce: fn(&ClusterState, &Requester) -> ClusterState) -> Snapshot {
        let ClientSnapshot { whole, viewer } = self;
        if viewer.sees_all() && viewer.sees_all_commands() {
            return whole;
        }
        let sees = |permission, role: &Role| viewer.sees(permission, &Object::of(role));
        let mut quotas = whole.quotas;
        quotas.retain(|role, _| sees(Permission::GetQuotas, role));
        let mut weights = whole.weights;
        weights.retain(|role, _| sees(Permission::ViewRoles, role));
        let mut roles = whole.roles;
        if let Some(roles) = &mut roles {
            roles.retain(|role| sees(Permission::ViewRoles, role));
        }
        Snapshot { cluster: reduce(&whole.cluster, &viewer), quotas, weights, roles, ..whole }
    }
}
