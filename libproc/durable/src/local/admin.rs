//! `--raise-level` of a program that runs without a cluster.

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
    match task {
        Task::RaiseLevel => {
            if let Place::Database(url) = place {
                Database::open(url, name).await?.guard_leases().await;
            }
            store.raise_level().await?;
            println!("the store of {name} has level {}", Level::LATEST);
        }
    }
    Ok(())
}
