//! The record of where a removed program has left its data.
//!
//! The record is an app without instances, so schedulers of all releases store it, and users can see and remove it. It
//! is outside of the program's group, where earlier commands would refuse it.

use actors::deployment;
use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use services::definition::definition;
use services::path::PathId;
use services::protocol::{Apply, List, Remove};
use services::scheduler::Impossibles;

use super::apps::Apps;
use super::place::Place;
use super::site::Site;

/// Variable of a record with the number of its format. 0.1.7 has stored format 1 without it.
const FORMAT: &str = "FORMAT";
/// The format that this release reads and writes.
const OWN_FORMAT: &str = "1";
/// Variable of a record with the exact name of the program. Several names have the same id.
const PROGRAM: &str = "PROGRAM";
/// Variable of a record with the URL of the database. Missing if the data is in replicas.
const DATABASE: &str = "DATABASE";
/// Variable of a record with the name of the secret that has the password.
const SECRET: &str = "SECRET";
/// Variable in which hosts receive the password of their database.
pub(super) const PASSWORD_VARIABLE: &str = "TEPUI_STORE_PASSWORD";

/// The store that a program had when it was removed.
#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) place: Place,
    /// Value of `--store-password`. `None`: the program was deployed without it.
    pub(super) password_secret: Option<String>,
}

/// Returns the id of the record of a program.
pub(super) fn id(name: &str) -> Result<PathId> {
    Ok(format!("{}{}", deployment::REMOVED, deployment::group(name)?).parse()?)
}

/// Fails if the record with this definition has the format of a later release.
fn check_format(name: &str, app: &Value) -> Result<()> {
    let format = app["env"][FORMAT].as_str().unwrap_or(OWN_FORMAT);
    ensure!(
        format == OWN_FORMAT,
        "the record of the removed program {name} has format {format} of a later release: upgrade this command"
    );
    Ok(())
}

impl Site<'_> {
    /// Reads the record of a program. `None`: there is no record.
    pub(super) async fn record(&self, name: &str) -> Result<Option<Record>> {
        let views = self.services.ask_patiently(List { group: id(name)? }).await?;
        let Some(view) = views.first() else { return Ok(None) };
        let whole = view.app.check_whole();
        whole
            .with_context(|| format!("could not read the record of the removed program {name}"))?;
        let app = definition(&view.app);
        check_format(name, &app)?;
        let read = |variable: &str| app["env"][variable].as_str().map(str::to_owned);
        let record = Record { place: Place::of(read(DATABASE)), password_secret: read(SECRET) };
        Ok((app["env"][PROGRAM] == name).then_some(record))
    }

    /// Records the store of the deployed hosts. No effect without hosts.
    pub(super) async fn remember(&self, apps: &Apps) -> Result<()> {
        let Some(view) = &apps.hosts else { return Ok(()) };
        let (name, hosts) = (&apps.name, definition(&view.app));
        let mut app = json!({
            "id": id(name)?.as_str(), "instances": 0, "cmd": "true", "cpus": 0.01, "mem": 32, "ports": [],
            "user": view.app.user, "env": {FORMAT: OWN_FORMAT, PROGRAM: name},
        });
        if let Some(url) = apps.database() {
            app["env"][DATABASE] = url.into();
            if let Some(entry) = hosts["env"][PASSWORD_VARIABLE]["secret"].as_str() {
                app["env"][SECRET] = hosts["secrets"][entry]["source"].clone();
            }
        }
        let apply = Apply { json: app.to_string(), force: true, impossible: Impossibles::Wait };
        let applied = self.services.ask(apply).await.map(drop);
        applied.with_context(|| {
            format!("nothing was removed, because the store of {name} could not be recorded")
        })
    }

    /// Deletes the record of a program.
    pub(super) async fn forget(&self, name: &str) -> Result<()> {
        match self.services.ask(Remove { path: id(name)?, force: true, volumes: None }).await {
            Err(error) if error.kind() != &client::ErrorKind::NotFound => Err(error.into()),
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_later_formats_are_refused() {
        let variables = [json!({}), json!({"FORMAT": "1"}), json!({"FORMAT": "2"})];
        let are_read = variables.map(|env| check_format("bank", &json!({"env": env})).is_ok());
        assert_eq!(are_read, [true, true, false]);
    }
}
