//! The user of the machines as whom the services of a project run.
//!
//! Agents that run as root only start a container as the user of its image if its task runs as root.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use services::compose::Project;
use services::view::AppView;

use super::deployed::State;
use super::stop::name;
use crate::output;

/// Label of an app whose user was chosen with --run-as.
const RUN_AS: &str = "tepui.compose.run-as";
const ROOT: &str = "root";

/// The option for the user.
#[derive(Debug, Clone, Default, clap::Args)]
pub(super) struct RunAsFlag {
    /// User of the machines to run as. With root, containers run as the users of their images [default: the last choice for
    /// this project, or else you]
    #[arg(long, value_name = "NAME")]
    run_as: Option<String>,
}

impl RunAsFlag {
    /// Sets the user of apps. An earlier choice holds as long as the project has services or volumes, because their files
    /// belong to that user.
    pub(super) fn apply(&self, apps: &mut [Value], state: &State, project: &Project) {
        let chosen = |labels: &BTreeMap<String, String>, user: &Option<String>| {
            // The scheduler has checked the right to be this user, but not the label.
            user.clone().filter(|user| labels.get(RUN_AS) == Some(user))
        };
        let group = project.group();
        let views = state.views.iter();
        let views = views.map(|it| (&it.app.id, chosen(&it.app.labels, &it.app.user)));
        let volumes = state.volumes.iter();
        let volumes = volumes.filter(|it| it.app.parent().as_str() == group);
        let volumes = volumes.map(|it| (&it.app, chosen(&it.labels, &it.user)));
        let before: Vec<_> = views.chain(volumes).collect();
        for app in apps {
            let earlier = match before.iter().find(|(id, _)| app["id"] == id.as_str()) {
                Some((_, user)) => user.clone(),
                None => before.iter().find_map(|(_, user)| user.clone()),
            };
            if let Some(user) = self.run_as.clone().or(earlier) {
                app["labels"][RUN_AS] = json!(user);
                app["user"] = json!(user);
            }
        }
    }
}

/// Warns about services that do not run as the users of their images, unless that was chosen.
pub(super) fn warn<'a>(views: impl Iterator<Item = &'a AppView>) {
    let mut services: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for view in views.filter(|view| !view.app.labels.contains_key(RUN_AS)) {
        if let Some(user) = view.app.user.as_deref().filter(|user| *user != ROOT) {
            services.entry(user).or_default().push(name(view));
        }
    }
    for (user, services) in services {
        output::note(&format!(
            "warning: {}: agents that run as root start these as {user}, not as the users of their images, and refuse `user`. \
             --run-as=root changes that, if an operator lets you run tasks as root. Otherwise use images that work as any user: \
             programs that look up its name, such as PostgreSQL, need the volume /etc/passwd:/etc/passwd:ro. --run-as={user} \
             omits this warning",
            services.join(", ")
        ));
    }
}
