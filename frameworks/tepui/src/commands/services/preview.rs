//! `tepui services apply --dry-run`: what a file would change.

use std::process::ExitCode;

use anyhow::Result;
use serde_json::{Value, json};
use services::app::App;
use services::deployment::{ActionKind, Group};
use services::difference::{Difference, differences};
use services::request::Request;
use services::scheduler::{AppChange, GroupChange, Impossibles, Preview};

use super::apply::for_submitter;
use super::change::ChangeFlags;
use super::client::Client;
use super::deploying;
use crate::{commands, exit, output};

pub(super) fn run(json: String, impossible: Impossibles, flags: &ChangeFlags) -> Result<ExitCode> {
    commands::alone(async {
        let client = Client::new(&flags.services).await?;
        let json = for_submitter(&client, json).await;
        let request = Request::new(json, flags.force, impossible);
        print(&deploying::rehearse(&client, request).await?, flags.json)
    })
}

/// Prints what a change would do. The exit code tells whether it would do anything.
///
/// # Errors
/// Fails if standard output is closed.
pub(in crate::commands) fn print(preview: &Preview, as_json: bool) -> Result<ExitCode> {
    match as_json {
        true => output::json(&json_of(preview))?,
        false => output::line(&shown(preview))?,
    }
    if let Some(blocked) = preview.blocked.as_ref().filter(|_| !as_json) {
        output::note(&format!("tepui: apply would fail at present: {blocked}"));
    }
    Ok(match preview.apps.is_empty() && preview.groups.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(exit::DIFFERENT),
    })
}

/// Returns the fields in which the definitions of an app differ. A new app is compared with the
/// default values.
fn fields(change: &AppChange) -> Vec<Difference> {
    let Some(after) = &change.after else {
        return Vec::new();
    };
    let default = App { id: change.app.clone(), ..App::default() };
    differences(change.before.as_ref().unwrap_or(&default), after)
}

fn json_of(preview: &Preview) -> Value {
    let apps = preview.apps.iter().map(|change| {
        json!({
            "id": change.app,
            "action": action(change.before.is_some(), change.after.is_some()),
            "instancesEnded": change.ended,
            "fields": fields(change),
        })
    });
    let dependencies = |group: &Option<Group>| group.as_ref().map(|it| it.dependencies.clone());
    let groups = preview.groups.iter().map(|change| {
        json!({
            "id": change.group,
            "action": action(change.before.is_some(), change.after.is_some()),
            "dependencies": {
                "before": dependencies(&change.before),
                "after": dependencies(&change.after),
            },
        })
    });
    json!({
        "apps": apps.collect::<Vec<_>>(),
        "groups": groups.collect::<Vec<_>>(),
        "blocked": preview.blocked,
    })
}

fn action(existed: bool, exists: bool) -> &'static str {
    match (existed, exists) {
        (false, _) => "create",
        (true, true) => "change",
        (true, false) => "remove",
    }
}

fn shown(preview: &Preview) -> String {
    if preview.apps.is_empty() && preview.groups.is_empty() {
        return "nothing would change".to_owned();
    }
    let mut lines = Vec::new();
    for change in &preview.apps {
        lines.push(headline(change));
        lines.extend(fields(change).iter().map(|field| line(field, change)));
    }
    lines.extend(preview.groups.iter().map(group));
    lines.push(summary(preview));
    lines.join("\n")
}

fn headline(change: &AppChange) -> String {
    let (app, ended) = (&change.app, counted(change.ended, "instance"));
    let verb = if change.ended == 1 { "is" } else { "are" };
    match (&change.before, &change.after) {
        (_, None) => format!("- {app}: removed, {ended} {verb} ended"),
        (None, Some(after)) => {
            let instances = counted(after.instances as usize, "instance");
            format!("+ {app}: created with {instances}")
        }
        (Some(_), Some(_)) if change.ended == 0 => {
            format!("~ {app}: changed, running instances continue")
        }
        (Some(_), Some(_)) if change.kind == ActionKind::Restart => {
            format!("~ {app}: changed, {ended} {verb} replaced")
        }
        (Some(_), Some(_)) => format!("~ {app}: changed, {ended} {verb} ended"),
    }
}

fn line(field: &Difference, change: &AppChange) -> String {
    let text = |value: &Value| match value {
        Value::Null => "none".to_owned(),
        value => value.to_string(),
    };
    let (name, after) = (&field.field, text(&field.after));
    match change.before {
        None => format!("    {name}: {after}"),
        Some(_) => format!("    {name}: {} -> {after}", text(&field.before)),
    }
}

fn group(change: &GroupChange) -> String {
    let path = &change.group;
    let needs = |group: &Group| {
        let all: Vec<String> = group.dependencies.iter().map(ToString::to_string).collect();
        match all.is_empty() {
            true => "none".to_owned(),
            false => all.join(", "),
        }
    };
    match (&change.before, &change.after) {
        (_, None) => format!("- group {path}: removed"),
        (None, Some(new)) if new.dependencies.is_empty() => format!("+ group {path}: created"),
        (None, Some(new)) => format!("+ group {path}: created, runs after {}", needs(new)),
        (Some(old), Some(new)) => {
            let (old, new) = (needs(old), needs(new));
            format!("~ group {path}: changed\n    dependencies: {old} -> {new}")
        }
    }
}

fn summary(preview: &Preview) -> String {
    let count = |wanted: &str| {
        let apps = preview.apps.iter();
        apps.filter(|it| action(it.before.is_some(), it.after.is_some()) == wanted).count()
    };
    format!(
        "apps: {} to create, {} to change, {} to remove",
        count("create"),
        count("change"),
        count("remove")
    )
}

fn counted(count: usize, noun: &str) -> String {
    let plural = if count == 1 { "" } else { "s" };
    format!("{count} {noun}{plural}")
}

#[cfg(test)]
mod tests {
    use services::app::read_app;
    use services::path::PathId;

    use super::*;

    #[test]
    fn preview_lists_changes_by_app() {
        let app = |json| read_app(json, &PathId::root()).unwrap();
        let old = app(json!({"id": "/web", "cmd": "old", "instances": 2}));
        let new = app(json!({"id": "/web", "cmd": "new", "instances": 2}));
        let path = |text: &str| text.parse::<PathId>().unwrap();
        let change = |id, kind, before, after, ended| AppChange {
            app: path(id),
            kind,
            before,
            after,
            ended,
        };
        let preview = Preview {
            apps: vec![
                change("/web", ActionKind::Restart, Some(old.clone()), Some(new), 2),
                change("/gone", ActionKind::Stop, Some(old.clone()), None, 1),
                change("/new", ActionKind::Start, None, Some(old), 0),
            ],
            groups: Vec::new(),
            blocked: None,
        };
        let expected = [
            "~ /web: changed, 2 instances are replaced",
            "    cmd: \"old\" -> \"new\"",
            "- /gone: removed, 1 instance is ended",
            "+ /new: created with 2 instances",
        ];
        let text = shown(&preview);
        assert!(text.starts_with(&expected.join("\n")), "{text}");
        assert!(text.ends_with("apps: 1 to create, 1 to change, 1 to remove"), "{text}");
        assert_eq!(json_of(&preview)["apps"][0]["fields"][0]["field"], "cmd");
    }
}
