//! Addresses of the other instances of a group, for programs that form a cluster.

use std::net::SocketAddr;

use super::ServiceScheduler;
use crate::app::App;
use crate::path::PathId;

/// Label of an app whose instances get [`VARIABLE`], and are listed in it.
const LABEL: &str = "tepui.peers";
/// Variable with addresses, separated by commas.
pub(super) const VARIABLE: &str = "TEPUI_PEERS";
/// Maximum number of addresses. Bounds the size of a task; one peer that answers is enough to join.
const PEERS_MAX: usize = 64;

impl ServiceScheduler {
    /// Returns the first port of each instance of the labelled apps in a group. Instances with volumes come first,
    /// because they are replaced least often.
    pub(crate) fn peers(&self, group: &PathId) -> Vec<SocketAddr> {
        let services = self.services_in(group).filter_map(|service| {
            let app = &service.wanted.as_ref()?.app;
            let is_peer = app.labels.contains_key(LABEL) && service.path.parent() == *group;
            is_peer.then(|| (app.keeps_data(), &service.members))
        });
        let (lasting, others): (Vec<_>, Vec<_>) = services.partition(|(keeps_data, _)| *keeps_data);
        let members = lasting.into_iter().chain(others).flat_map(|(_, ids)| ids);
        let addresses = members.filter_map(|id| {
            let instance = self.instances.get(id).filter(|it| !it.complete)?;
            Some(SocketAddr::new(instance.place.ip()?, *instance.ports.first()?))
        });
        addresses.take(PEERS_MAX).collect()
    }

    /// Returns the value of [`VARIABLE`] for a new instance. `None`: its app lacks the label.
    pub(super) fn peers_variable(&self, app: &App) -> Option<String> {
        app.labels.get(LABEL)?;
        let peers = self.peers(&app.id.parent());
        let peers: Vec<String> = peers.iter().map(ToString::to_string).collect();
        Some(peers.join(","))
    }
}
