//! Decides which store a deployment uses, and whether hosts may serve it. Pure.
//!
//! A program continues with the store that it had, unless the user names another one. If that store has lost its data,
//! it needs a backup, or the user's consent. The command inspects replicas. A database is inspected by the hosts,
//! because the command may have no access to it.

use actors::durable::hosting::STORE_VARIABLE;
use api::problems::StoreState;

use super::apps::{Apps, settings_of};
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
    let describes_replicas = options.describes_replicas();
    let selects_replicas = describes_replicas || options.restores || apps.store.is_some();
    let remembered = earlier.and_then(Place::url).filter(|_| !selects_replicas);
    let Some(url) = options.database.as_deref().or(deployed.as_deref()).or(remembered) else {
        let has_both = earlier.and_then(Place::url).is_some() && apps.has_only_volumes();
        return match options.password_secret {
            None if has_both && !describes_replicas => Err(Code::StoreOptions.refusal(format!(
                "{name} has data in PostgreSQL and in kept volumes: choose the store for the backup with --store or \
                 --replicas"
            ))),
            None => Ok(Place::Replicas),
            Some(_) => {
                Err(Code::StoreOptions.refusal("--store-password needs --store=postgres://…"))
            }
        };
    };
    if apps.store.is_some() || apps.hosts.is_some() && deployed.is_none() {
        return Err(Code::DataElsewhere.refusal(format!(
            "{name} has its data in replicas. To move it to PostgreSQL, run `tepui actors` with `scale {name} 0`, \
             `backup {name} FILE` and `remove {name} --keep-data`, and then this command with --restore=FILE. \
             Otherwise leave out --store and {STORE_VARIABLE}"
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

/// Decides whether the hosts of a database must refuse a new schema without entities.
pub(super) fn needs_data(apps: &Apps, history: &History, options: &DeployOptions) -> bool {
    let is_same = *history == History::Same;
    match &apps.hosts {
        _ if options.restores || options.allows_empty => false,
        // These hosts may not have started yet. Another value would also restart hosts that have not changed.
        Some(hosts) => is_same && settings_of(hosts).is_some_and(|settings| settings.needs_data),
        None => is_same || apps.has_replicas(),
    }
}

/// Decides whether hosts may serve replicas with these contents.
pub(super) fn prepare(
    apps: &Apps,
    history: &History,
    found: Contents,
    options: &DeployOptions,
) -> Result<Preparation, Refusal> {
    let name = &apps.name;
    let text = match (history, found) {
        _ if options.restores => return Ok(Preparation::Restore),
        (_, Contents::Blank) if options.allows_empty => return Ok(Preparation::Create),
        (History::Moved(_), Contents::Blank | Contents::Empty)
            if !options.allows_empty && !options.describes_replicas() =>
        {
            format!(
                "{name} has its data in PostgreSQL, and its new replicas have no entities. To continue with the data, \
                 delete them with `tepui actors remove {name} --delete-data`, and deploy again. Otherwise add \
                 --restore=FILE, or --allow-empty to begin without entities"
            )
        }
        (_, Contents::Empty | Contents::Entities) => return Ok(Preparation::Nothing),
        (History::Same, Contents::Blank) if apps.hosts.is_some() => {
            StoreState::Blank.trouble(name, apps.group.as_str()).unwrap_or_default()
        }
        (History::Same, Contents::Blank) => format!(
            "{name} was removed with --keep-data, but its volumes are missing or empty: see `tepui volumes`, and add \
             --restore=FILE, or --allow-empty to begin without entities"
        ),
        (_, Contents::Blank) if apps.is_for_backup() => format!(
            "the store of {name} waits for a backup, because a `deploy` with --restore has not finished: add \
             --restore=FILE, or --allow-empty to begin without entities"
        ),
        (_, Contents::Blank) => return Ok(Preparation::Create),
    };
    Err(Code::EmptyStore.refusal(text))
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
    fn kept_volumes_are_a_way_back_from_a_database() {
        let (mut apps, database) = (removed(), Place::Database("a".to_owned()));
        let volume = serde_json::json!({"id": "data", "app": "/bank/store"});
        apps.volumes.push(serde_json::from_value(volume).unwrap());
        let named = with(|options| options.database = Some("a".to_owned()));
        assert_eq!(choose(&apps, Some(&Place::Replicas), &named).unwrap(), database);
        assert!(needs_data(&apps, &History::Moved(Place::Replicas), &named));

        let chosen = |options: DeployOptions| choose(&apps, Some(&database), &options);
        assert_eq!(chosen(DeployOptions::default()).unwrap(), database);
        assert_eq!(chosen(with(|options| options.replicas = Some(3))), Ok(Place::Replicas));
        assert!(chosen(with(|options| options.restores = true)).is_err());
    }

    fn histories() -> [History; 3] {
        [History::First, History::Same, History::Moved(Place::Database("a".to_owned()))]
    }

    #[test]
    fn only_the_same_database_must_have_the_data() {
        let needed = |options: DeployOptions| {
            histories().map(|history| needs_data(&removed(), &history, &options))
        };
        assert_eq!(needed(DeployOptions::default()), [false, true, false]);
        assert_eq!(needed(with(|options| options.hosts.force = true)), [false, true, false]);
        assert_eq!(needed(with(|options| options.allows_empty = true)), [false; 3]);
    }

    #[test]
    fn replicas_without_the_earlier_data_are_served_only_on_request() {
        let served = |found, options: DeployOptions| {
            histories().map(|history| prepare(&removed(), &history, found, &options).is_ok())
        };
        assert_eq!(served(Contents::Blank, DeployOptions::default()), [true, false, false]);
        assert_eq!(served(Contents::Empty, DeployOptions::default()), [true, true, false]);
        assert_eq!(served(Contents::Entities, DeployOptions::default()), [true; 3]);
        let named = with(|options| options.replicas = Some(3));
        assert_eq!(served(Contents::Blank, named), [true, false, true]);
        assert_eq!(served(Contents::Blank, with(|options| options.allows_empty = true)), [true; 3]);
    }
}
