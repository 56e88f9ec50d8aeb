//! Keeps a scheduler from sharing the state of another one. It would become its standby, and later run its work in
//! another role.

use std::time::Duration;

use api::master::{FrameworkState, FrameworkSummary};
use libproc::Node;
use state::State;
use types::{FrameworkId, FrameworkInfo};

use super::moving::{RESTART, registered};
use super::{FRAMEWORK_ID, KeptIn};

/// Pause of a standby between two checks, until the leader has stored the id of its framework.
const PAUSE: Duration = Duration::from_secs(1);

/// Error: a state belongs to a scheduler with another name or role.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the state in {place} belongs to the scheduler `{name}` of the role {role}. Give this scheduler a state of its \
     own:\n  --state={own}\nTo change the name or role of that scheduler instead, stop all its instances, and start \
     this one with\n  --state={place}"
)]
#[non_exhaustive]
pub struct ForeignState {
    /// The configured place.
    pub place: String,
    /// Name of the framework that has the state.
    pub name: String,
    /// Role of that framework.
    pub role: String,
    /// A place for this scheduler.
    pub own: String,
}

/// Returns whether two frameworks have the same name and a common role.
pub(super) fn is_same_scheduler(one: &FrameworkInfo, other: &FrameworkInfo) -> bool {
    one.name == other.name && one.roles.iter().any(|role| other.roles.contains(role))
}

/// A scheduler that is about to use a state that several ones can share.
pub(crate) struct Newcomer<'a> {
    pub(crate) node: &'a Node,
    pub(crate) master: &'a str,
    pub(crate) info: &'a FrameworkInfo,
    pub(crate) place: &'a KeptIn,
    /// True if the user has not named the state, so that schedulers of all roles have the same one.
    pub(crate) is_default_place: bool,
    pub(crate) state: &'a State,
}

impl Newcomer<'_> {
    /// Checks that the state is not that of another scheduler. Returns false if it has no known framework yet.
    ///
    /// # Errors
    /// The state belongs to another scheduler.
    pub(crate) async fn check(&self) -> Result<bool, ForeignState> {
        let Some(mut owner) = self.owner().await else {
            return Ok(false);
        };
        if !self.is_default_place && is_foreign(self.info, &owner, false) {
            // It may be this scheduler before its restart.
            tokio::time::sleep(RESTART).await;
            owner = self.owner().await.unwrap_or(owner);
        }
        if !is_foreign(self.info, &owner, self.is_default_place) {
            return Ok(true);
        }
        let role = owner.info.roles.first().map(ToString::to_string);
        Err(ForeignState {
            place: self.place.to_string(),
            name: owner.info.name.clone(),
            role: role.unwrap_or_default(),
            own: format!("{}-{}", self.place, suffix(self.info, &owner.info)),
        })
    }

    /// Waits until the state turns out to be that of another scheduler. Never returns if it is not.
    pub(crate) async fn refused(&self) -> ForeignState {
        loop {
            match self.check().await {
                Ok(true) => return std::future::pending().await,
                Ok(false) => tokio::time::sleep(PAUSE).await,
                Err(foreign) => return foreign,
            }
        }
    }

    /// Returns the framework of the state. `None`: it has none, or the master does not know it.
    async fn owner(&self) -> Option<FrameworkSummary> {
        let id = self.state.fetch::<FrameworkId>(FRAMEWORK_ID).await.ok()?;
        let id = id.into_value()?;
        let mut known = registered(self.node, self.master).await.into_iter();
        known.find(|known| known.info.id.as_ref() == Some(&id))
    }
}

/// Returns whether a scheduler must not use the state of `owner`. A user who names the state of a stopped scheduler
/// changes its name or role on purpose.
fn is_foreign(info: &FrameworkInfo, owner: &FrameworkSummary, is_default_place: bool) -> bool {
    !is_same_scheduler(info, &owner.info)
        && match owner.state {
            FrameworkState::Active => true,
            FrameworkState::Disconnected | FrameworkState::Recovered => is_default_place,
            FrameworkState::Completed => false,
        }
}

/// Returns a word that distinguishes a scheduler from another one.
fn suffix(info: &FrameworkInfo, other: &FrameworkInfo) -> String {
    match info.roles.first() {
        Some(role) if other.roles.contains(role) => info.name.replace('/', "-"),
        Some(role) if !role.is_any() => role.to_string().replace('/', "-"),
        _ => "all".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use types::{Resources, Role};

    use super::*;

    #[test]
    fn state_of_another_role_or_name_is_only_taken_on_purpose() {
        use FrameworkState::{Active, Completed, Disconnected};
        let info = |name: &str, role: &str| FrameworkInfo::new(name).role(Role::new(role).unwrap());
        for (name, role, state, is_default_place, foreign) in [
            ("jobs", "physics", Active, true, false),
            ("jobs", "bio", Active, true, true),
            ("jobs", "bio", Active, false, true),
            ("other", "physics", Active, true, true),
            ("jobs", "bio", Disconnected, true, true),
            ("jobs", "bio", Disconnected, false, false),
            ("jobs", "bio", Completed, true, false),
        ] {
            let owner = FrameworkSummary {
                info: info("jobs", "physics"),
                pid: None,
                state,
                used: Resources::new(),
                offered: Resources::new(),
                tasks: 0,
                registered_ms: 0,
            };
            let found = is_foreign(&info(name, role), &owner, is_default_place);
            assert_eq!(found, foreign, "{name} {role} {state:?} {is_default_place}");
        }
    }
}
