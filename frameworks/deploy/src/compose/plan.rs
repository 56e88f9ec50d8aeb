//! The decisions of `up`. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use services::app::App;
use services::path::PathId;
use services::request::{Applied, Existing, Pull, Request};
use services::scheduler::Impossibles;
use services::view::AppView;
use small_code::{Collect as _, SortedSet};

use super::built::{self, Building};
use super::facts::{Facts, refuse_warnings};
use super::state::name_of;
use super::users::{self, UserChoice};
use super::volumes;
use crate::{Code, Refusal};

/// Options of [`up`](super::up()).
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct UpOptions {
    /// Services to start. Empty: all.
    pub services: Vec<String>,
    /// Leaves out the services that they depend on.
    pub no_deps: bool,
    /// Numbers of instances, in place of those in the file.
    pub scale: Vec<(String, u32)>,
    /// Treatment of the services that exist.
    pub existing: Existing,
    /// When services get newer images. `None`: [`Pull::Newer`].
    pub pull: Option<Pull>,
    /// Images to build.
    pub building: Building,
    /// Users of the services.
    pub user: UserChoice,
    /// Time for replaced instances to exit. `None`: their `stop_grace_period`.
    pub timeout: Option<Duration>,
    /// Allows another user for services with volumes.
    pub force: bool,
    /// Allows new volumes although others with data would no longer be used.
    pub new_volumes: bool,
    /// Ends the services that the file does not contain.
    pub remove_orphans: bool,
    /// Refuses warnings.
    pub strict: bool,
    /// Only returns what would change.
    pub dry_run: bool,
    /// True if the services start for `run`, which changes no others.
    pub(super) is_for_run: bool,
}

/// A request that the scheduler has yet to rehearse.
#[derive(Debug)]
pub(super) struct Draft {
    pub(super) request: Request,
    apps: Vec<App>,
    /// Warnings that [`UpOptions::strict`] refuses.
    pub(super) warnings: Vec<String>,
    pub(super) notes: Vec<String>,
}

/// A change that has passed all checks. Only [`confirm`] creates one.
#[derive(Debug)]
pub(super) struct Plan {
    request: Request,
    /// IDs of the apps to wait for.
    pub(super) apps: BTreeSet<String>,
    /// Services of which instances end.
    pub(super) replaced: Vec<AppView>,
}

impl Plan {
    pub(super) fn request(&self) -> &Request {
        &self.request
    }
}

/// Returns the request for the selected services.
pub(super) fn draft(facts: &Facts, options: &UpOptions) -> Result<Draft, Refusal> {
    let Facts { project, state, .. } = facts;
    let mut apps = facts.converted.apps.clone();
    options.user.apply(&mut apps, state, project);
    for (name, instances) in &options.scale {
        let app = apps.iter_mut().find(|app| app.id.as_str() == project.app_of(name));
        let missing =
            || Code::NoSuchService.refusal(format!("--scale={name}: there is no such service"));
        app.ok_or_else(missing)?.instances = *instances;
    }
    let ids = apps.iter().map(|app| app.id.clone()).collect::<SortedSet<_>>();
    for app in &mut apps {
        app.user = app.user.take().or_else(|| facts.submitter.clone());
        if options.no_deps {
            // Only an app that waits to start drops dependencies that exist. That would replace a running one.
            let is_waiting = |view: &AppView| view.tasks.is_empty() && view.lacks_instances();
            let drops = !options.is_for_run && state.view(app.id.as_str()).is_some_and(is_waiting);
            let is_kept =
                |need: &PathId| ids.contains(need) || !drops && state.view(need.as_str()).is_some();
            app.dependencies.retain(is_kept);
            app.start_conditions.retain(|need, _| is_kept(need));
        }
    }
    let mut changed = apps.clone();
    if options.existing == Existing::Kept {
        changed.retain(|app| state.view(app.id.as_str()).is_none());
        check_kept_dependencies(&changed, facts)?;
    }
    let mut warnings = unresolved_links(facts, &changed);
    warnings.extend(facts.missing_secrets.iter().map(|name| {
        format!(
            "warning: the external secret {name} does not exist, or you may not list it. `tepui secrets set {name}` \
             creates it, which needs the right `manage`. Without that right, ask somebody who has it, or use `file` in \
             place of `external`"
        )
    }));
    // A list, not a group, so that other apps in the group are kept. It replaces running deployments.
    let json: Value = apps.iter().map(App::to_json).collect();
    let mut request = Request::new(json.to_string(), true, Impossibles::Refused);
    request.project = Some(project.name.clone());
    request.is_dry_run = options.dry_run;
    request.existing = options.existing;
    request.images = facts.images.clone();
    request.volumes = volumes::options(facts, &apps, options.new_volumes)?;
    set_pull_policy(&mut request, facts, options);
    let (orphans, mut notes) = (&request.volumes.orphans, Vec::new());
    if options.remove_orphans {
        request.remove = orphans.clone();
    } else {
        let present = Vec::from_iter(state.views.iter().map(|view| &view.app));
        project.check_orphans(&apps, &present).map_err(|why| Code::SecondWriter.unchanged(why))?;
        if !orphans.is_empty() && options.services.is_empty() {
            let orphans = listed(orphans);
            notes.push(format!(
                "warning: not in the file, but still running: {orphans}. --remove-orphans ends them"
            ));
        }
    }
    Ok(Draft { request, apps, warnings, notes })
}

/// Returns the services that change because they share an image with a named one. They have to get their definitions
/// from the file, too.
pub(super) fn peers(
    facts: &Facts,
    draft: &Draft,
    rehearsal: &Applied,
    options: &UpOptions,
) -> Vec<String> {
    if options.services.is_empty() || options.existing == Existing::Kept || options.is_for_run {
        return Vec::new();
    }
    let is_peer = |view: &&AppView| {
        let id = &view.app.id;
        let changes =
            rehearsal.preview.apps.iter().any(|change| change.app == *id && change.after.is_some());
        facts.project.has_app(id.as_str())
            && draft.apps.iter().all(|app| app.id != *id)
            && (changes || !view.tasks.is_empty() && built::is_outdated(&view.app, &draft.apps))
    };
    facts.state.views.iter().filter(is_peer).map(|view| name_of(view).to_owned()).collect()
}

/// Makes the last checks, with the definitions that the scheduler would store.
pub(super) fn confirm(
    facts: &Facts,
    draft: Draft,
    rehearsal: &Applied,
    options: &UpOptions,
) -> Result<Plan, Refusal> {
    let has_warnings =
        !draft.warnings.is_empty() || rehearsal.notes.iter().any(|note| note.is_warning);
    refuse_warnings(options.strict && has_warnings)?;
    let changes = &rehearsal.preview.apps;
    let changed = || changes.iter().filter_map(|change| change.after.as_ref());
    for app in changed().filter(|_| !options.force) {
        users::check(app, &facts.state, &facts.project, facts.default_user.as_deref())?;
    }
    let ending = changes.iter().filter(|change| change.ended > 0);
    let replaced =
        ending.filter_map(|change| facts.state.view(change.app.as_str())).cloned().collect();
    let apps = draft.apps.iter().chain(changed()).map(|app| app.id.to_string()).collect_set();
    let mut request = draft.request;
    request.images = rehearsal.images.clone();
    Ok(Plan { request, apps, replaced })
}

/// Sets which apps get new images.
fn set_pull_policy(request: &mut Request, facts: &Facts, options: &UpOptions) {
    request.pull = Some(options.pull.unwrap_or(Pull::Newer));
    for (name, service) in facts.project.services() {
        let Ok(id) = facts.project.app_of(name).parse::<PathId>() else { continue };
        if !options.services.is_empty() && !options.services.contains(name) {
            request.dependencies.insert(id.clone());
        }
        if matches!(service["pull_policy"].as_str(), Some("missing" | "if_not_present" | "never")) {
            request.pull_if_missing.insert(id);
        }
    }
}

/// Checks that services that are kept as they are report the states for which `new` ones wait.
fn check_kept_dependencies(new: &[App], facts: &Facts) -> Result<(), Refusal> {
    for App { id, start_conditions, .. } in new {
        for (need, condition) in start_conditions {
            if facts
                .state
                .view(need.as_str())
                .is_some_and(|view| !view.app.can_be_awaited(condition.state))
            {
                return Err(Code::UnmetDependency.unchanged(format!(
                    "{need} was started before {id} had its condition in `depends_on`, and cannot meet it: leave out \
                     --no-recreate"
                )));
            }
        }
    }
    Ok(())
}

/// Returns warnings about names in the `links` of `apps` that will not resolve. Such a name belongs to the linked
/// service, which may not be among them.
pub(super) fn unresolved_links(Facts { project, state, .. }: &Facts, apps: &[App]) -> Vec<String> {
    let mut warnings = Vec::new();
    let is_changed = |name: &str| apps.iter().any(|app| app.id.as_str() == project.app_of(name));
    for (name, service) in project.services().filter(|(name, _)| is_changed(name)) {
        let links = service["links"].as_array().into_iter().flatten();
        for (other, alias) in links.filter_map(|link| link.as_str()?.split_once(':')) {
            let linked = state.view(&project.app_of(other)).and_then(|view| view.app.service());
            let lacks_alias =
                linked.is_some_and(|linked| linked.names.iter().all(|name| name != alias));
            if lacks_alias && alias != other && !is_changed(other) {
                warnings.push(format!(
                    "warning: {name} does not find {other} as {alias} until `tepui compose up {other}` gives it that \
                     name"
                ));
            }
        }
    }
    warnings
}

pub(super) fn listed(apps: &[PathId]) -> String {
    Vec::from_iter(apps.iter().map(PathId::as_str)).join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::fixtures::{facts, views};
    use super::*;

    /// Returns the code with which `up` is refused if the scheduler has no objection.
    fn refusal(facts: &Facts, options: &UpOptions) -> Option<Code> {
        let plan = draft(facts, options)
            .and_then(|draft| confirm(facts, draft, &Applied::default(), options));
        plan.err().map(|refusal| refusal.code)
    }

    #[test]
    fn only_selected_services_are_scaled() {
        let facts = facts(json!({"web": {}}));
        let scale =
            |name: &str| UpOptions { scale: vec![(name.to_owned(), 3)], ..UpOptions::default() };
        assert_eq!(draft(&facts, &scale("web")).unwrap().apps[0].instances, 3);
        assert_eq!(refusal(&facts, &scale("db")), Some(Code::NoSuchService));
    }

    #[test]
    fn warnings_are_only_refused_if_strict() {
        let mut facts = facts(json!({"web": {}}));
        let strict = UpOptions { strict: true, ..UpOptions::default() };
        facts.state.views = views(json!({"orphan": {}}));
        assert_eq!(refusal(&facts, &strict), None);
        facts.missing_secrets.push("key".to_owned());
        assert_eq!(refusal(&facts, &strict), Some(Code::Warnings));
        assert_eq!(refusal(&facts, &UpOptions::default()), None);
    }

    #[test]
    fn renamed_service_only_starts_in_place_of_its_predecessor() {
        let mut facts = facts(json!({"pg": {"volumes": ["data:/data"]}}));
        facts.state.views = views(json!({"db": {"volumes": ["data:/data"]}}));
        assert_eq!(refusal(&facts, &UpOptions::default()), Some(Code::SecondWriter));
        let removing = UpOptions { remove_orphans: true, ..UpOptions::default() };
        assert_eq!(listed(&draft(&facts, &removing).unwrap().request.remove), "/shop/db");
    }

    #[test]
    fn new_service_cannot_await_a_state_that_a_kept_one_never_reports() {
        let needs = json!({"init": {"condition": "service_completed_successfully"}});
        let mut facts = facts(json!({"init": {}, "web": {"depends_on": needs}}));
        facts.state.views = views(json!({"init": {}}));
        let kept = UpOptions { existing: Existing::Kept, ..UpOptions::default() };
        assert_eq!(refusal(&facts, &kept), Some(Code::UnmetDependency));
        assert_eq!(refusal(&facts, &UpOptions::default()), None);
    }

    #[test]
    fn directory_of_an_earlier_release_is_not_left_unasked() {
        let mut facts = facts(json!({"db": {"volumes": ["data:/data"]}}));
        facts.directories.push(("/home/a/tepui/compose/shop/files".into(), None));
        assert_eq!(refusal(&facts, &UpOptions::default()), Some(Code::DataElsewhere));
        assert_eq!(refusal(&facts, &UpOptions { new_volumes: true, ..UpOptions::default() }), None);
    }
}
