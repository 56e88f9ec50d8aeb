//! `--raise-level`, `--export` and `--delete` of a program that runs without a cluster.

use entities::Level;
use libproc::Node;

use super::options::{Place, Task};
use crate::app::App;
use crate::database::Database;
use crate::error::{Error, Result};

pub(super) async fn run(app: &App, place: &Place, task: &Task) -> Result {
    let name = &app.name;
    let exists = match place {
        Place::File(path) => path.try_exists()?,
        Place::Memory => false,
        Place::Database(_) => true,
    };
    if !exists {
        return Err(Error::new(format!(
            "{name} has no data in {place}: name its store with --store"
        )));
    }
    let (_node, store) = super::open(app, Node::builder().workers(1), place).await?;
    let missing = |kind, key| Error::new(format!("{name} has not stored the entity {kind}/{key}"));
    match task {
        Task::Export((kind, key)) => {
            println!("{:#}", store.export(kind, key).await?.ok_or_else(|| missing(kind, key))?);
        }
        Task::Delete((kind, key)) => match store.delete(kind, key).await? {
            true => println!("deleted {kind}/{key}"),
            false => return Err(missing(kind, key)),
        },
        Task::RaiseLevel => {
            if let Place::Database(url) = place {
                Database::open(url, name).await?.guard_leases().await;
            }
            store.raise_level().await?;
            if let Place::Database(url) = place {
                Database::open(url, name).await?.refuse_earlier_releases().await?;
            }
            println!("the store of {name} has level {}", Level::LATEST);
        }
    }
    Ok(())
}
