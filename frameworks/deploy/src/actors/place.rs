//! Decides which store a deployment uses, and whether hosts may serve it. Pure.
//!
//! A program continues with the store that it had. Hosts serve another one only if it has entities, gets a backup, or
//! the user allows an empty one.

use actors::durable::hosting::STORE_VARIABLE;
use api::problems::StoreState;

use super::apps::Apps;
use super::plan::DeployOptions;
use super::program::Contents;
use crate::{Code, Refusal};

/// The store of a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Place {
    Replicas,
    /// PostgreSQL at this URL.
    Database(String),
}

impl Place {
    pub(super) fn of(database: Option<String>) -> Place {
        database.map_or(Place::Replicas, Place::Database)
    }

    /// Returns the URL of the database. `None`: the store has replicas.
    pub(super) fn url(&self) -> Option<&str> {
        match self {
            Place::Replicas => None,
            Place::Database(url) => Some(url),
        }
    }
}

/// How the store of a deployment relates to that of the last hosts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum History {
    /// The program has had no hosts, or its data was deleted.
    First,
    Same,
    /// The last hosts had this other store.
    Moved(Place),
}

/// The step that a store needs before hosts start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Preparation {
    Nothing,
    Create,
    Restore,
}

/// Returns the store for the new hosts. `earlier`: that of the last hosts.
pub(super) fn choose(
    apps: &Apps,
    earlier: Option<&Place>,
    options: &DeployOptions,
) -> Result<Place, Refusal> {
    let (name, deployed) = (&apps.name, apps.database());
    let describes_replicas = options.replicas.is_some()
        || options.store_size.is_some()
        || !options.store_constraints.is_empty();
    let selects_replicas = describes_replicas || options.restores || apps.has_replicas();
    let remembered = earlier.and_then(Place::url).filter(|_| !selects_replicas);
    let Some(url) = options.database.as_deref().or(deployed.as_deref()).or(remembered) else {
        return match options.password_secret {
            None => Ok(Place::Replicas),
            Some(_) => {
                Err(Code::StoreOptions.refusal("--store-password needs --store=postgres://…"))
            }
        };
    };
    if apps.has_replicas() {
        let first = if apps.store.is_some() { "" } else { "deploy it without --store, and " };
        return Err(Code::DataElsewhere.refusal(format!(
            "{name} has its data in replicas. To move it to PostgreSQL, {first}run `tepui actors` with `scale \
             {name} 0`, `backup`, `restore --store=URL` and `remove --delete-data`. Otherwise leave out \
             --store and {STORE_VARIABLE}"
        )));
    }
    if describes_replicas {
        return Err(Code::StoreOptions.refusal(
            "a program with PostgreSQL has no replicas: leave out --replicas, --store-size and --store-constraint",
        ));
    }
    match &deployed {
        Some(_) if options.restores => Err(Code::SecondWriter.refusal(format!(
            "{name} is deployed with PostgreSQL, and must end before a backup is loaded: run `tepui actors remove \
             {name}`, and then deploy with --restore and --store"
        ))),
        Some(deployed) if deployed != url && !options.hosts.force => Err(Code::SecondWriter.refusal(format!(
            "{name} uses --store='{deployed}', and old and new hosts run side by side: add --force if the new URL \
             leads to the same data, or run `tepui actors remove {name}` first"
        ))),
        Some(_) | None => Ok(Place::Database(url.to_owned())),
    }
}

/// Decides whether hosts may serve a store. `found`: `None` for a database that was not read.
pub(super) fn prepare(
    apps: &Apps,
    history: &History,
    found: Option<Contents>,
    options: &DeployOptions,
) -> Result<Preparation, Refusal> {
    let name = &apps.name;
    let text = match (history, found) {
        _ if options.restores => return Ok(Preparation::Restore),
        (_, Some(Contents::Blank)) if options.allows_empty => return Ok(Preparation::Create),
        (History::First, Some(Contents::Blank)) if !apps.is_for_backup() => {
            return Ok(Preparation::Create);
        }
        (History::First, Some(Contents::Blank)) => format!(
            "the store of {name} waits for a backup, because a `deploy` with --restore has not finished: add \
             --restore=FILE, or --allow-empty to begin without entities"
        ),
        (History::Same, Some(Contents::Blank)) if apps.hosts.is_some() => {
            StoreState::Blank.trouble(name, apps.group.as_str()).unwrap_or_default()
        }
        (History::Same, Some(Contents::Blank)) if options.database.is_some() => format!(
            "the schema of {name} was replaced after its removal, and has no entities: add --restore=FILE, or \
             --allow-empty to begin without entities"
        ),
        (History::Same, Some(Contents::Blank)) => format!(
            "{name} was removed with --keep-data, but its volumes are missing or empty: see `tepui volumes`, and add \
             --restore=FILE, or --allow-empty to begin without entities"
        ),
        (History::First | History::Same, _) | (_, Some(Contents::Entities)) => {
            return Ok(Preparation::Nothing);
        }
        _ if options.allows_empty || found.is_none() && options.hosts.force => {
            return Ok(Preparation::Nothing);
        }
        (History::Moved(earlier), _) => left_behind(apps, earlier, found.is_some()),
    };
    Err(Code::EmptyStore.refusal(text))
}

/// Explains that hosts would start without the data in `earlier`. `is_read`: the new store is known to be empty.
fn left_behind(apps: &Apps, earlier: &Place, is_read: bool) -> String {
    let name = &apps.name;
    let (store, way_back) = match earlier {
        Place::Replicas => ("replicas", "deploy without --store".to_owned()),
        Place::Database(_) if apps.has_replicas() => (
            "PostgreSQL",
            format!(
                "delete the new replicas with `tepui actors remove {name} --delete-data`, and deploy again"
            ),
        ),
        Place::Database(url) => ("PostgreSQL", format!("deploy with --store='{url}'")),
    };
    let (problem, option) = match is_read {
        true => ("has no entities", "--restore=FILE"),
        false => ("could not be read", "--force if the new store has the data"),
    };
    format!(
        "{name} has its data in {store}, and the new store {problem}. To continue with the data, {way_back}. \
         Otherwise add {option}, or --allow-empty to begin without entities"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn removed() -> Apps {
        Apps::new("bank", "/bank".parse().unwrap(), Vec::new(), Vec::new()).unwrap()
    }

    fn with(change: fn(&mut DeployOptions)) -> DeployOptions {
        let mut options = DeployOptions::default();
        change(&mut options);
        options
    }

    #[test]
    fn removed_program_keeps_its_database_unless_options_select_another_store() {
        let earlier = Place::Database("a".to_owned());
        let chosen = |options: DeployOptions| choose(&removed(), Some(&earlier), &options).unwrap();
        assert_eq!(chosen(DeployOptions::default()), earlier);
        assert_eq!(chosen(with(|options| options.allows_empty = true)), earlier);
        assert_eq!(chosen(with(|options| options.restores = true)), Place::Replicas);
        assert_eq!(chosen(with(|options| options.replicas = Some(1))), Place::Replicas);
        assert_eq!(
            chosen(with(|options| options.database = Some("b".to_owned()))).url(),
            Some("b")
        );
    }

    #[test]
    fn store_without_the_earlier_data_is_served_only_on_request() {
        let served = |history: &History, options: DeployOptions| {
            [Some(Contents::Blank), Some(Contents::Empty), None, Some(Contents::Entities)]
                .map(|found| prepare(&removed(), history, found, &options).is_ok())
        };
        assert_eq!(served(&History::First, DeployOptions::default()), [true; 4]);
        assert_eq!(served(&History::Same, DeployOptions::default()), [false, true, true, true]);
        for moved in [Place::Replicas, Place::Database("a".to_owned())].map(History::Moved) {
            assert_eq!(served(&moved, DeployOptions::default()), [false, false, false, true]);
            assert_eq!(
                served(&moved, with(|options| options.hosts.force = true)),
                [false, false, true, true]
            );
            assert_eq!(served(&moved, with(|options| options.allows_empty = true)), [true; 4]);
        }
    }
}
