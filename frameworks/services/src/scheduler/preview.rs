//! Previews of changes, which are not applied.

use sdk::Calls;
use serde::{Deserialize, Serialize};

use super::change::Change;
use super::{Refused, ServiceScheduler};
use crate::app::App;
use crate::deployment::{ActionKind, Definition, Group};
use crate::path::PathId;

/// Effects that a change would have.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Preview {
    /// Apps that it would change.
    pub apps: Vec<AppChange>,
    /// Groups whose dependencies it would change.
    pub groups: Vec<GroupChange>,
    /// Reason for which the change would be rejected at present, although it is valid: another
    /// deployment. `None`: it would be accepted.
    pub blocked: Option<String>,
}

/// Change of an app.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct AppChange {
    /// ID of the app.
    pub app: PathId,
    /// Kind of the change.
    pub kind: ActionKind,
    /// Current definition. `None`: the app would be created.
    pub before: Option<App>,
    /// New definition. `None`: the app would be removed.
    pub after: Option<App>,
    /// Number of running instances that would be replaced or ended.
    pub ended: usize,
}

/// Change of a group.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct GroupChange {
    /// ID of the group.
    pub group: PathId,
    /// Current definition. `None`: the group would be created.
    pub before: Option<Group>,
    /// New definition. `None`: the group would be removed, but not its apps.
    pub after: Option<Group>,
}

impl ServiceScheduler {
    /// Returns what a change would do, without applying it.
    ///
    /// # Errors
    /// Returns the first reason against the change.
    pub fn preview(&self, change: &Change, calls: &Calls) -> Result<Preview, Refused> {
        let plan = self.prepare(change, calls)?;
        let blocked = self.check_locks(plan.apps.keys(), change.force).err();
        let apps = plan.apps.iter().map(|(path, (wanted, kind))| {
            let before = self.wanted(path).ok();
            // A new app gets its service ports when it is created.
            let given = change.apps.get(path).cloned().flatten();
            let given = given.filter(|_| before.is_none());
            let planned = wanted.as_ref().map(|wanted| App::clone(&wanted.app));
            // The scheduler may have chosen the user.
            let user = planned.as_ref().and_then(|app| app.user.clone());
            let given = given.map(|app| App { user, ..app });
            AppChange {
                app: path.clone(),
                kind: *kind,
                ended: self.ended_by(path, *kind, wanted.as_ref()),
                before,
                after: given.or(planned),
            }
        });
        let groups = change.groups.iter();
        let groups = groups.filter(|(path, after)| self.groups.get(*path).cloned() != **after);
        let groups = groups.map(|(path, after)| GroupChange {
            group: path.clone(),
            before: self.groups.get(path).cloned(),
            after: after.clone(),
        });
        Ok(Preview {
            apps: apps.collect(),
            groups: groups.collect(),
            blocked: blocked.map(|refused| refused.to_string()),
        })
    }

    /// Returns the number of running instances that a change of an app would replace or end.
    fn ended_by(&self, app: &PathId, kind: ActionKind, wanted: Option<&Definition>) -> usize {
        let members = self.services.get(app).map(|service| &service.members);
        let running = members.into_iter().flatten();
        let running = running.filter_map(|id| self.instances.get(id).filter(|it| !it.killing));
        let configs: Vec<_> = running.map(|instance| instance.config).collect();
        match (kind, wanted) {
            (_, None) => configs.len(),
            (ActionKind::Restart, Some(wanted)) => {
                configs.iter().filter(|it| **it != wanted.config).count()
            }
            (_, Some(wanted)) => configs.len().saturating_sub(wanted.app.instances as usize),
        }
    }
}
