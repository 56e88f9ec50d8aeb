//! Conditions under which an app starts before its dependencies are deployed.

use serde::{Deserialize, Serialize};

use super::{App, Flaw};

/// Condition on one dependency, under which an app without instances starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StartCondition {
    /// State that the dependency has to reach.
    pub state: AwaitedState,
    /// True if the app also starts when the dependency fails.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
}

/// State of all instances of a dependency, from the least strict to the strictest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
#[non_exhaustive]
pub enum AwaitedState {
    /// All programs have started.
    Started,
    /// All instances pass their checks.
    Healthy,
    /// All instances have exited with 0.
    Complete,
}

impl App {
    /// Returns an error for each condition that belongs to no dependency.
    pub(super) fn flaws_of_conditions(&self) -> impl Iterator<Item = Flaw> {
        let others = self.start_conditions.keys().filter(|app| !self.dependencies.contains(app));
        others.map(|app| {
            let error =
                format!("{app} is not a dependency: add it to dependencies, or remove this");
            Flaw::new("/startConditions", error)
        })
    }
}
