//! Keeps the registry of a cluster in a variable: fetches, changes and stores it, and shows that a
//! stale copy is not stored.
//!
//! `cargo run -p state --example registry` keeps it in memory. With a path as argument, it is kept
//! in that file between runs.

use serde::{Deserialize, Serialize};
use state::{FileStorage, MemoryStorage, State};

/// Value of the variable.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Registry {
    agents: Vec<String>,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let state = match std::env::args().nth(1) {
        Some(path) => State::new(FileStorage::open(path)?),
        None => State::new(MemoryStorage::default()),
    };

    let variable = state.fetch::<Registry>("registry").await?;
    let somebody_else = variable.clone();

    let mut registry = variable.value().cloned().unwrap_or_default();
    registry.agents.push(format!("agent-{}", registry.agents.len() + 1));
    let variable = variable.mutate(registry);
    match state.store(variable).await? {
        Some(stored) => println!("stored: {:?}", stored.value()),
        None => println!("not stored: another client has stored the variable since it was fetched"),
    }

    // This copy was fetched before the last store, so it is stale.
    let variable = somebody_else.mutate(Registry::default());
    match state.store(variable).await? {
        Some(stored) => println!("stored: {:?}", stored.value()),
        None => println!("not stored: another client has stored the variable since it was fetched"),
    }
    Ok(())
}
