//! Definitions of removed apps and groups, by which they can be brought back.

use std::collections::BTreeMap;
use std::sync::Arc;

use sdk::Calls;
use small_code::{Collect as _, SortedMap, SortedSet};

use super::service::variable;
use super::{Change, Deployed, Refused, ServiceScheduler};
use crate::app::App;
use crate::deployment::Group;
use crate::path::PathId;
use crate::version::Version;

/// Maximum number of removed apps to remember, and of removed groups with dependencies of their own. The apps of the
/// last removed group are all remembered.
const REMOVED_MAX: usize = 1_000;

/// Definitions of removed apps and groups.
#[derive(Debug, Default)]
pub(super) struct RemovedApps {
    /// Last version and definition of each app, by the version of the change that removed it.
    by_time: SortedMap<(Version, PathId), (Version, Arc<App>)>,
    /// Version of the change that removed each app.
    times: SortedMap<PathId, Version>,
    /// Groups that had dependencies, with the version of the change that removed them.
    groups: SortedMap<PathId, (Version, Group)>,
}

impl RemovedApps {
    pub(super) fn insert(&mut self, at: Version, last: Version, app: Arc<App>) {
        let path = app.id.clone();
        self.times.insert(path.clone(), at);
        self.by_time.insert((at, path), (last, app));
    }

    /// Forgets an app. Returns its last version.
    fn take(&mut self, path: &PathId) -> Option<Version> {
        let at = self.times.remove(path)?;
        let (last, _) = self.by_time.remove(&(at, path.clone()))?;
        Some(last)
    }

    /// Returns the last definition of a removed app.
    pub(super) fn last(&self, path: &PathId) -> Option<&Arc<App>> {
        let (_, app) = self.by_time.get(&(*self.times.get(path)?, path.clone()))?;
        Some(app)
    }

    /// Returns the last definitions of all removed apps.
    pub(super) fn apps(&self) -> impl Iterator<Item = &Arc<App>> {
        self.by_time.values().rev().map(|(_, app)| app)
    }

    /// Returns the app that was removed first, if there are too many and it was not removed by the change `now`. Skips
    /// apps for which `has_data` returns true.
    fn surplus(&self, now: Version, has_data: impl Fn(&PathId) -> bool) -> Option<PathId> {
        if self.by_time.len() <= REMOVED_MAX {
            return None;
        }
        let mut earlier = self.by_time.keys().take_while(|(at, _)| *at < now);
        let (_, path) = earlier.find(|(_, path)| !has_data(path))?;
        Some(path.clone())
    }

    pub(super) fn insert_group(&mut self, path: PathId, at: Version, group: Group) {
        self.groups.insert(path, (at, group));
    }

    /// Returns an app, or the apps of a group that the last change of the group has removed, with the version of that
    /// change.
    fn last_in(&self, path: &PathId) -> (Version, Vec<(Version, App)>) {
        let inside = self.times.iter().filter(|(app, _)| app.is_in(path));
        let last = inside.clone().map(|(_, at)| *at).max().unwrap_or_default();
        let apps = inside.filter(|(_, at)| **at == last);
        let apps = apps.filter_map(|(app, at)| self.by_time.get(&(*at, app.clone())));
        let apps = apps.map(|(version, app)| (*version, App::clone(app)));
        (last, apps.collect())
    }
}

impl ServiceScheduler {
    /// Remembers the last version of an app that a change removes. The other versions must have been deleted.
    pub(super) fn remember_removed(
        &mut self,
        at: Version,
        last: Version,
        app: Arc<App>,
        calls: &mut Calls,
    ) {
        calls.store(variable::removed(&app.id), &(&app.id, at));
        self.removed.insert(at, last, app);
        // The labels of an app tell whose volumes it has left.
        while let Some(path) =
            self.removed.surplus(at, |app| self.slots.of_app(app).next().is_some())
        {
            self.forget_removed(&path, calls);
        }
    }

    /// Forgets a removed app: a new one has its id, or too many are remembered.
    pub(super) fn forget_removed(&mut self, path: &PathId, calls: &mut Calls) {
        if let Some(last) = self.removed.take(path) {
            calls.expunge(variable::removed(path));
            calls.expunge(variable::version(path, last));
        }
    }

    /// Remembers the dependencies of a group that a change removes.
    pub(super) fn remember_removed_group(
        &mut self,
        path: &PathId,
        at: Version,
        group: &Group,
        calls: &mut Calls,
    ) {
        if group.dependencies.is_empty() {
            return;
        }
        calls.store(variable::removed_group(path), &(path, at, group));
        self.removed.insert_group(path.clone(), at, group.clone());
        let groups = self.removed.groups.iter();
        let first = groups.min_by_key(|(_, (at, _))| *at);
        if self.removed.groups.len() > REMOVED_MAX
            && let Some(first) = first.map(|(path, _)| path.clone())
        {
            self.forget_removed_group(&first, calls);
        }
    }

    /// Forgets a removed group: a new one has its id, or too many are remembered.
    pub(super) fn forget_removed_group(&mut self, path: &PathId, calls: &mut Calls) {
        if self.removed.groups.remove(path).is_some() {
            calls.expunge(variable::removed_group(path));
        }
    }

    /// Returns the groups that these apps had before they were removed, if the change `since` or a later one has
    /// removed the groups.
    pub(crate) fn removed_groups<'a>(
        &self,
        apps: impl Iterator<Item = &'a PathId> + Clone,
        since: Version,
    ) -> BTreeMap<PathId, Option<Group>> {
        let groups = self.removed.groups.iter();
        let groups = groups
            .filter(|(path, (at, _))| *at >= since && apps.clone().any(|app| app.is_in(path)));
        groups.map(|(path, (_, group))| (path.clone(), Some(group.clone()))).collect_map()
    }

    /// Returns the apps of a group that existed at a version and were removed later. Apps that changed in between are
    /// left out, because only the last definition of a removed app is kept.
    pub(crate) fn removed_since(
        &self,
        group: &PathId,
        version: Version,
    ) -> impl Iterator<Item = &Arc<App>> {
        let removed = self.removed.by_time.iter();
        let removed = removed.filter(move |((at, path), (last, _))| {
            *last <= version && version < *at && path.is_in(group)
        });
        removed.map(|(_, (_, app))| app)
    }

    /// Brings back a removed app, or the apps of a group that were removed together.
    ///
    /// # Errors
    /// Fails if no such app is known; see also [`ServiceScheduler::change`].
    pub(super) fn restore_removed(
        &mut self,
        path: &PathId,
        version: Option<Version>,
        force: bool,
        calls: &mut Calls,
    ) -> Result<Deployed, Refused> {
        let (at, mut apps) = self.removed.last_in(path);
        if apps.is_empty() {
            return Err(Refused::NoSuchApp(path.clone()));
        }
        if let Some(version) = version {
            apps.retain(|(last, _)| *last == version);
            if apps.is_empty() {
                return Err(Refused::NoSuchVersion(path.clone(), version));
            }
        }
        let change = Change {
            groups: self.removed_groups(apps.iter().map(|(_, app)| &app.id), at),
            // They may be ending.
            force: force
                || self
                    .changes_only(&apps.iter().map(|(_, app)| &app.id).collect::<SortedSet<_>>()),
            ..Change::of(apps.into_iter().map(|(_, app)| self.keep_volume_sizes(app)))
        };
        self.change(change, calls)
    }
}

/// Takes the version of a removed app that a rollback restores: the last one. If that has no instances, takes the last
/// version with the same definition that had some, because `tepui compose down` and many users end the instances before
/// the removal.
pub(super) fn take_last(history: &mut BTreeMap<Version, Arc<App>>) -> Option<(Version, Arc<App>)> {
    let (last, app) = history.last_key_value()?;
    let is_same = |earlier: &App| {
        let instances = app.instances;
        **app == App { instances, ..earlier.clone() }
    };
    let mut earlier = history.iter().rev();
    let ran = earlier.find(|(_, earlier)| earlier.instances > 0 && is_same(earlier));
    let version = ran.map_or(*last, |(version, _)| *version);
    history.remove_entry(&version)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn app(id: &str) -> Arc<App> {
        Arc::new(App { id: id.parse().unwrap(), ..App::default() })
    }

    #[test]
    fn only_the_last_removal_of_a_group_is_undone() {
        let mut removed = RemovedApps::default();
        removed.insert(Version(5), Version(1), app("/shop/old"));
        for id in ["/shop/db", "/shop/web", "/other"] {
            removed.insert(Version(9), Version(2), app(id));
        }
        let ids = |path: &str| {
            let (_, apps) = removed.last_in(&path.parse().unwrap());
            let ids = apps.iter().map(|(_, app)| app.id.to_string());
            ids.collect::<Vec<_>>().join(" ")
        };
        assert_eq!(ids("/shop"), "/shop/db /shop/web");
        assert_eq!(ids("/shop/old"), "/shop/old");
        assert_eq!(ids("/"), "/other /shop/db /shop/web");
        assert_eq!(ids("/none"), "");
    }

    #[test]
    fn old_removals_are_forgotten_but_not_the_last_one() {
        let mut removed = RemovedApps::default();
        removed.insert(Version(1), Version(1), app("/old"));
        for number in 0..REMOVED_MAX {
            removed.insert(Version(2), Version(1), app(&format!("/a{number}")));
        }
        let old = removed.surplus(Version(2), |_| false).unwrap();
        assert_eq!((old.as_str(), removed.take(&old)), ("/old", Some(Version(1))));
        removed.insert(Version(2), Version(1), app("/one-more"));
        assert_eq!(removed.surplus(Version(2), |_| false), None);
        assert!(removed.surplus(Version(3), |_| false).is_some());
    }
}
