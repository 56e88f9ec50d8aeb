//! Admission of changes: checks against the client, the cluster and other apps.

use std::collections::BTreeMap;

use sdk::Calls;
use sdk::placement::{Impossible, Need};
use types::Role;

use super::change::{APPS_MAX, Change, Impossibles};
use super::{Refused, ServiceScheduler};
use crate::app::{App, Flaw, Flaws};
use crate::path::{PathId, entries_in};

impl ServiceScheduler {
    /// Checks that the present client may change and end these apps. A change without a defined app, such as that of an
    /// empty group, needs the right to run tasks in the role of the scheduler.
    ///
    /// # Errors
    /// Fails if the client may not act for the user of one of the apps, or lacks that right.
    pub(crate) fn check_owners<'a>(
        &self,
        apps: impl IntoIterator<Item = &'a PathId>,
        calls: &Calls,
    ) -> Result<(), Refused> {
        calls.check_access()?;
        let mut has_owner = false;
        for app in apps {
            let wanted = self.service(app).and_then(|service| service.wanted.as_ref());
            if let Some(definition) = wanted {
                calls.check_owner(definition.app.user.as_deref())?;
                has_owner = true;
            }
        }
        if !has_owner {
            calls.claim(&mut None)?;
        }
        Ok(())
    }

    /// Checks the apps of a change, `None` for removed ones, against each other and those that exist.
    pub(super) fn check(
        &self,
        change: &Change,
        apps: &BTreeMap<PathId, Option<App>>,
    ) -> Result<(), Refused> {
        let is_group = |path: &PathId| match change.groups.get(path) {
            Some(group) => group.is_some(),
            None => self.groups.contains_key(path),
        };
        let is_missing =
            |path: &&PathId| !is_group(path) && self.apps_after(apps, path).next().is_none();
        self.check_published(apps)?;
        if change.impossible == Impossibles::Refused {
            self.check_fixed_ports(apps)?;
        }
        for app in apps.values().flatten() {
            // An app cannot be inside another app.
            let mut above = app.id.parent();
            while !above.is_root() && (self.service(&above).is_none() || is_removed(apps, &above)) {
                above = above.parent();
            }
            if !above.is_root() {
                return Err(Refused::Ambiguous(above));
            }
            let mut inside = self.apps_after(apps, &app.id);
            if is_group(&app.id) || inside.any(|other| *other != app.id) {
                return Err(Refused::Ambiguous(app.id.clone()));
            }
            if change.back.contains_key(&app.id) {
                continue; // the definition was accepted before
            }
            self.check_definition(app, change.impossible)?;
            // A dependency may have been removed since. That must not prevent other changes of the
            // app.
            let had = self.wanted(&app.id).map(|app| app.dependencies);
            let had = had.unwrap_or_default();
            let mut new = app.dependencies.iter().filter(|path| !had.contains(path));
            if let Some(missing) = new.find(is_missing) {
                let (app, missing) = (app.id.clone(), missing.clone());
                return Err(Refused::NoDependency { app, missing });
            }
        }
        for (path, group) in &change.groups {
            let mut dependencies = group.iter().flat_map(|group| &group.dependencies);
            if let Some(missing) = dependencies.find(is_missing) {
                let (app, missing) = (path.clone(), missing.clone());
                return Err(Refused::NoDependency { app, missing });
            }
        }
        let more = apps.iter().filter(|(path, _)| !self.services.contains_key(*path)).count();
        match self.services.len() + more > APPS_MAX {
            true => Err(Refused::Full),
            false => Ok(()),
        }
    }

    /// Returns the apps that have this ID or are in this group after a change.
    fn apps_after<'a>(
        &'a self,
        apps: &'a BTreeMap<PathId, Option<App>>,
        path: &'a PathId,
    ) -> impl Iterator<Item = &'a PathId> {
        let new = entries_in(apps, path).filter(|(_, app)| app.is_some());
        let old = self.services_in(path).map(|service| &service.path);
        let old = old.filter(move |path| !is_removed(apps, path));
        new.map(|(path, _)| path).chain(old)
    }

    fn check_definition(&self, app: &App, impossible: Impossibles) -> Result<(), Refused> {
        let before = self.wanted(&app.id).ok();
        app.validate_after(before.as_ref())?;
        self.check_role(app).map_err(Flaws::from)?;
        if app.keeps_data() || before.is_some() {
            self.check_volumes(app)?;
        }
        if impossible == Impossibles::Wait || app.instances == 0 {
            return Ok(());
        }
        match self.impossible(app) {
            None => Ok(()),
            Some(why) => Err(Refused::Impossible { app: app.id.clone(), why }),
        }
    }

    fn check_role(&self, app: &App) -> Result<(), Flaw> {
        let ours = |role: &str| role == "*" || role == self.role.as_str();
        if let Some(role) = app.role.as_deref().filter(|role| !ours(role)) {
            let text = format!(
                "apps run in the role of this scheduler, {}: remove this field, or start another scheduler with --role={role}",
                self.role.as_str()
            );
            return Err(Flaw::new("/role", text));
        }
        let other = app.accepted_resource_roles.iter().find(|role| !ours(role));
        other.map_or(Ok(()), |other| {
            let text = format!("resources of the role {other} are not offered to this scheduler");
            Err(Flaw::new("/acceptedResourceRoles", text))
        })
    }

    /// Returns the requirement of an app that no registered agent meets, if there is one.
    pub(super) fn impossible(&self, app: &App) -> Option<Impossible> {
        let spec = app.task_spec();
        let need = Need {
            resources: &spec.need,
            ports: self.ports_of(app),
            constraints: &spec.constraints().cloned().collect::<Vec<_>>(),
        };
        self.survey_for(app).check(need).err()
    }

    /// Returns a warning if the agents could run only some instances of an app, even if they were idle.
    pub(super) fn lack_of_machines(&self, app: &App) -> Option<String> {
        let (spec, wanted) = (app.task_spec(), app.instances);
        let constraints = Vec::from_iter(spec.constraints().cloned());
        let need =
            Need { resources: &spec.need, ports: self.ports_of(app), constraints: &constraints };
        let survey = self.survey_for(app);
        let mut placed = survey.placeable_on_all(need, wanted);
        let mut why = "its constraints allow no more: add agents, or change them".to_owned();
        if let Some((_, port)) = app.fixed_ports().first()
            && let Ok(machines) = u32::try_from(survey.suitable(need))
            && machines <= placed
        {
            placed = machines;
            why = format!(
                "each needs port {port} of its machine: add agents, or publish the port on all machines"
            );
        }
        let text = format!("only {placed} of {wanted} instances can start, because {why}");
        (1..wanted).contains(&placed).then_some(text)
    }
}

/// Checks the instances of an app against the rules of the role, by which the master would refuse each of them.
pub(super) fn check_role_rules(app: &App, role: &Role, calls: &Calls) -> Result<(), Flaws> {
    let mut terms = app.task_spec().terms();
    terms.is_service = true;
    let client = || (calls.client_rights(), calls.client_names());
    match calls.role_rules(Some(role)).check(role, terms, &client) {
        Err(broken) if app.instances > 0 => Err(Flaw::new("/role", broken.to_string()).into()),
        _ => Ok(()),
    }
}

/// Returns whether a change removes an app.
fn is_removed(apps: &BTreeMap<PathId, Option<App>>, path: &PathId) -> bool {
    apps.get(path).is_some_and(Option::is_none)
}
