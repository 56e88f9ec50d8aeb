//! Projects and facts for tests without a cluster.

use std::path::Path;

use api::claims::NamedVolume;
use serde_json::{Value, json};
use services::compose::{Project, Request, Target};
use services::version::Version;
use services::view::AppView;
use types::VolumeLabel;

use super::facts::Facts;
use crate::Disk;

/// Writes the project `shop` to a directory, and loads it. Its services need no `image`.
pub(super) fn project_in(directory: &Path, mut services: Value) -> Project {
    for service in services.as_object_mut().unwrap().values_mut() {
        service["image"] = json!("app");
    }
    let file = json!({"name": "shop", "services": services, "volumes": {"data": {}}});
    std::fs::write(directory.join("compose.yaml"), file.to_string()).unwrap();
    Project::load(&Request { here: directory.to_owned(), ..Request::default() }, &Disk).unwrap()
}

/// Returns the facts of a project on an empty cluster.
pub(super) fn facts(services: Value) -> Facts {
    let project = project_in(tempfile::tempdir().unwrap().path(), services);
    let converted = project.convert(Target::default(), &Disk).unwrap();
    Facts { project, converted, ..Facts::default() }
}

/// Returns the views of services that are deployed, and have no tasks yet.
pub(super) fn views(services: Value) -> Vec<AppView> {
    let view = |app| AppView {
        app,
        version: Version(1),
        config: Version(1),
        scaled: Version(1),
        deployment: None,
        tasks: Vec::new(),
        complete: 0,
        failure: None,
        waits: Vec::new(),
        reasons: Vec::new(),
        published: Vec::new(),
    };
    facts(services).converted.apps.into_iter().map(view).collect()
}

/// Returns a volume of the project with data.
pub(super) fn volume(name: &str) -> NamedVolume {
    let mut label = VolumeLabel::new(name);
    (label.project, label.starts) = (Some("shop".to_owned()), 1);
    NamedVolume::new("shop".parse().unwrap(), name, ("a".parse().unwrap(), "n1".to_owned()), label)
}
