//! Decides which uploads the masters have to keep for the apps.

use std::sync::Arc;

use types::UploadDigest;

use super::{Service, ServiceScheduler};
use crate::app::App;
use crate::path::PathId;

/// Number of the latest definitions of an app whose uploads are kept, so that it can be rolled back.
const DEFINITIONS: usize = 3;

impl ServiceScheduler {
    /// Updates the needed uploads: those of recent definitions, of running instances, and of the definitions to which
    /// deployments in progress would return.
    pub(super) fn list_uploads(&mut self) {
        let recent = self.services.values().flat_map(recent);
        let running = self.instances.values().filter_map(|instance| {
            let service = self.services.get(&instance.app)?;
            service.definition_of(instance)
        });
        let deployments = self.deployments.all().values();
        let before = deployments.flat_map(|it| it.before.values().chain(it.held.values()));
        let before = before.flatten().map(|definition| &definition.app);
        let apps = recent.chain(running).chain(before);
        self.uploads.set(apps.flat_map(|app| app.file_uris()));
    }

    /// Updates the needed uploads at once if one of these apps has any, so that a snapshot of the cluster includes
    /// them.
    pub(super) fn list_uploads_of<'a>(&mut self, apps: impl Iterator<Item = &'a PathId>) {
        let wanted = apps.filter_map(|id| self.services.get(id)?.wanted.as_ref());
        let digests =
            wanted.flat_map(|wanted| wanted.app.file_uris().filter_map(UploadDigest::in_uri));
        if digests.count() > 0 {
            self.list_uploads();
        }
    }
}

/// Returns the latest definitions of an app. Versions that keep its files, such as those that scale it, do not count.
fn recent(service: &Service) -> Vec<&Arc<App>> {
    let wanted = service.wanted.iter().map(|wanted| &wanted.app);
    let latest = with_distinct_files(wanted.chain(service.history.values().rev()));
    // A rollback skips the updates that were stopped.
    [latest, with_distinct_files(service.deployed())].concat()
}

fn with_distinct_files<'a>(apps: impl Iterator<Item = &'a Arc<App>>) -> Vec<&'a Arc<App>> {
    let mut apps: Vec<_> = apps.collect();
    apps.dedup_by(|a, b| a.file_uris().eq(b.file_uris()));
    apps.truncate(DEFINITIONS);
    apps
}

#[cfg(test)]
mod tests {
    use sdk::{Calls, Framework as _};
    use serde_json::json;
    use types::Role;

    use super::*;
    use crate::scheduler::Change;

    #[test]
    fn uploads_of_recent_definitions_and_of_rollbacks_are_needed() {
        let digest = |number| UploadDigest::new([number; 32]);
        let (mut scheduler, mut calls) = (ServiceScheduler::new(Role::any()), Calls::default());
        assert_eq!(scheduler.uploads(), None);
        for (number, instances) in [(1, 1), (2, 1), (3, 1), (4, 1), (4, 2), (4, 3), (4, 0)] {
            let uri = digest(number).uri("bank");
            let mut app = json!({"id": "/bank", "cmd": "./bank", "instances": instances});
            match number % 2 {
                0 => app["fetch"] = json!([{"uri": uri}, {"uri": "http://files/a"}]),
                _ => app["uris"] = json!([uri]),
            }
            let change =
                Change { force: true, ..Change::of([serde_json::from_value(app).unwrap()]) };
            scheduler.change(change, &mut calls).unwrap();
        }
        let needed = scheduler.uploads().unwrap();
        // The updates to 2 and 3 were replaced before they were complete, so a rollback returns to 1.
        assert_eq!(needed[..], [1, 2, 3, 4].map(digest));
        scheduler.on_agents(Vec::new(), &mut calls);
        assert!(Arc::ptr_eq(&needed, &scheduler.uploads().unwrap()));
    }
}
