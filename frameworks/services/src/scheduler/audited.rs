//! Names of changes for the audit log.

use std::collections::BTreeMap;

use sdk::server::Action;

use super::ServiceScheduler;
use super::plan::Plan;
use crate::deployment::Definition;
use crate::path::PathId;

/// Maximum number of apps that are named one by one. Larger changes are recorded for their group.
const NAMED_MAX: usize = 20;

impl ServiceScheduler {
    /// Names the changes of a plan.
    pub(super) fn named(&self, plan: &Plan) -> Vec<Action> {
        if plan.apps.len() > NAMED_MAX {
            let detail = format!("{} apps", plan.apps.len());
            return vec![Action::change("deploy_apps", group_of(&plan.apps)).with(detail)];
        }
        let apps = plan.apps.iter();
        let named = apps.map(|(app, (definition, _))| self.named_app(app, definition.as_ref()));
        named.collect()
    }

    fn named_app(&self, path: &PathId, new: Option<&Definition>) -> Action {
        let service = self.service(path);
        let old = service.and_then(|service| service.wanted.as_ref());
        let Some(new) = new else {
            return Action::change("remove_app", path);
        };
        let version = |name| Action::change(name, path).with(format!("version {}", new.version));
        let Some(old) = old else {
            return version("create_app");
        };
        if old.app == new.app {
            return Action::change("restart_app", path);
        }
        if old.app.runs_like(&new.app) && old.app.instances != new.app.instances {
            let (old, new) = (old.app.instances, new.app.instances);
            return Action::change("scale_app", path).with(format!("{old} → {new} instances"));
        }
        let mut history = service.into_iter().flat_map(|service| &service.history);
        let earlier = history.rfind(|(_, app)| **app == new.app);
        match earlier {
            Some((earlier, _)) => {
                Action::change("roll_back_app", path).with(format!("to version {earlier}"))
            }
            None => version("update_app"),
        }
    }
}

/// Returns the innermost group that contains all apps.
fn group_of<T>(apps: &BTreeMap<PathId, T>) -> PathId {
    let first = apps.keys().next();
    let mut group = first.map_or_else(PathId::root, PathId::parent);
    while !group.is_root() && !apps.keys().all(|app| app.is_in(&group)) {
        group = group.parent();
    }
    group
}
