//! A name leads to one service of a Compose project. With two, the one that was deployed first would get all
//! connections.

use std::collections::{BTreeSet, HashMap};

use small_code::{Collect as _, SortedSet};

use super::{Refused, ServiceScheduler};
use crate::app::App;
use crate::path::PathId;
use crate::project::PROJECT;

fn names_of(app: &App) -> BTreeSet<String> {
    app.service()
        .into_iter()
        .flat_map(|it| it.names)
        .map(|it| it.to_ascii_lowercase())
        .collect_set()
}

impl ServiceScheduler {
    /// Checks that no other app of their project has a name of the `changed` apps. `None`: the app is removed. Unless
    /// `checks_all`, names that an app already has are accepted, so that it can still be scaled.
    ///
    /// # Errors
    /// Fails with the first such name.
    pub(super) fn check_shared_names<'a>(
        &self,
        changed: impl Iterator<Item = (&'a PathId, Option<&'a App>)>,
        checks_all: bool,
    ) -> Result<(), Refused> {
        let changed: Vec<(&PathId, Option<&App>)> = changed.collect();
        let stored = |id: &PathId| self.stored(id);
        let apps =
            changed.iter().filter_map(|it| it.1).filter(|it| it.labels.contains_key(PROJECT));
        let mut checked = Vec::new();
        for app in apps {
            let had = stored(&app.id).filter(|_| !checks_all).map(names_of).unwrap_or_default();
            checked.extend(names_of(app).difference(&had).map(|name| (&app.id, name.clone())));
        }
        let groups = checked.iter().map(|(id, _)| id.parent()).collect::<SortedSet<_>>();
        let ids = changed.iter().map(|it| it.0).collect::<SortedSet<_>>();
        let others = groups.iter().flat_map(|group| self.services_in(group));
        let others = others.filter(|it| !ids.contains(&it.path)).filter_map(|it| stored(&it.path));
        let mut holders: HashMap<(PathId, String), Vec<&PathId>> = HashMap::new();
        for app in changed.iter().filter_map(|it| it.1).chain(others) {
            for name in names_of(app) {
                holders.entry((app.id.parent(), name)).or_default().push(&app.id);
            }
        }
        for (app, name) in checked {
            if let Some(other) =
                holders[&(app.parent(), name.clone())].iter().find(|it| **it != app)
            {
                return Err(Refused::SharedName {
                    name,
                    app: app.clone(),
                    other: (*other).clone(),
                });
            }
        }
        Ok(())
    }
}
