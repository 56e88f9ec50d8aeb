//! Frameworks: clients that receive offers and launch tasks.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize, Serializer};

use crate::executor::MAX_NAME_BYTES;
use crate::recurring::recurring;
use crate::{FrameworkId, InvalidInfo, Labels, Opaque, Role};

/// Default time that a disconnected framework has to reconnect before its tasks are killed: a week,
/// so that a scheduler may be down over a weekend.
pub const DEFAULT_FAILOVER_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// Maximum failover timeout: ten years.
pub const MAX_FAILOVER_TIMEOUT: Duration = Duration::from_secs(10 * 365 * 24 * 60 * 60);

/// Maximum number of roles of a framework.
pub const MAX_ROLES: usize = 10_000;

/// An optional feature of a framework. Determines which offers and updates it receives.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum FrameworkCapability {
    /// Receives offers with revocable resources.
    RevocableResources,
    /// Receives the state `TASK_KILLING`.
    TaskKillingState,
    /// Receives offers of agents with GPUs.
    GpuResources,
    /// Receives offers with shared volumes.
    SharedResources,
    /// Receives the states for partitioned agents, such as `TASK_UNREACHABLE`, instead of
    /// `TASK_LOST`.
    PartitionAware,
    /// May have several roles.
    MultiRole,
    /// Receives offers with refined reservations.
    ReservationRefinement,
    /// Receives offers of agents in other regions.
    RegionAware,
    /// Sets a minimum for the resources in its offers.
    OfferFilters,
}

/// Information about a framework, as sent to the master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")] // methods of these names, for the traits below
pub struct FrameworkInfo {
    /// Id assigned by the master. `None` before the first subscription.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<FrameworkId>,
    /// Display name.
    pub name: String,
    /// User that runs its tasks. `None`: the default of the agent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Roles for which it receives offers.
    pub roles: Vec<Role>,
    /// Hostname of the scheduler, for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hostname: Option<String>,
    /// Principal used for authentication.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub principal: Option<String>,
    /// How long its tasks keep running while it is disconnected.
    pub failover_timeout: Duration,
    /// True if its tasks continue while their agent restarts. Agents store each change of such a task before they act
    /// on it.
    pub checkpoint: bool,
    /// Supported optional features.
    pub capabilities: BTreeSet<FrameworkCapability>,
    /// URL of its web interface.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webui_url: Option<String>,
    /// Additional information.
    pub labels: Labels,
    /// Offer filters, encoded as messages of the v1 API. The master decodes them.
    #[serde(default, skip_serializing_if = "Opaque::is_empty")]
    pub opaque: Opaque,
}

impl Serialize for FrameworkInfo {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        Self::serialize(self, serializer)
    }
}

// Every agent sends the same few frameworks when it reregisters.
recurring!(FrameworkInfo, "a framework", FrameworkInfo::deserialize);

impl FrameworkInfo {
    /// Creates a framework with the role `*`, a failover timeout of a week, and the capabilities
    /// `MULTI_ROLE` and `PARTITION_AWARE`. Its tasks continue while their agent restarts.
    pub fn new(name: impl Into<String>) -> Self {
        Self {
            id: None,
            name: name.into(),
            user: None,
            roles: vec![Role::any()],
            hostname: None,
            principal: None,
            failover_timeout: DEFAULT_FAILOVER_TIMEOUT,
            checkpoint: true,
            capabilities: BTreeSet::from([
                FrameworkCapability::MultiRole,
                FrameworkCapability::PartitionAware,
                FrameworkCapability::ReservationRefinement,
                FrameworkCapability::TaskKillingState,
            ]),
            webui_url: None,
            labels: Labels::new(),
            opaque: Opaque::new(),
        }
    }

    /// Replaces the roles of the framework with a single one.
    #[must_use]
    pub fn role(mut self, role: Role) -> Self {
        self.roles = vec![role];
        self
    }

    /// Returns whether the framework has a capability.
    pub fn has(&self, capability: FrameworkCapability) -> bool {
        self.capabilities.contains(&capability)
    }

    /// Checks everything that does not depend on the cluster.
    ///
    /// # Errors
    ///
    /// Fails when a role is listed twice, several roles are used without the capability
    /// `MULTI_ROLE`, the failover timeout exceeds ten years, or a text is too long.
    pub fn validate(&self) -> Result<(), InvalidInfo> {
        let texts = [&self.user, &self.hostname, &self.principal, &self.webui_url];
        for text in texts.into_iter().flatten().chain([&self.name]) {
            InvalidInfo::limit("a text of the framework", text.len(), MAX_NAME_BYTES)?;
        }
        if self.roles.len() > MAX_ROLES {
            let (what, length) = ("roles", self.roles.len());
            return Err(InvalidInfo::TooMany { what, length, max: MAX_ROLES });
        }
        if self.roles.len() != 1 && !self.has(FrameworkCapability::MultiRole) {
            return Err(InvalidInfo::Roles(self.roles.len()));
        }
        let mut roles = BTreeSet::new();
        if let Some(twice) = self.roles.iter().find(|role| !roles.insert(*role)) {
            return Err(InvalidInfo::DuplicateRole(twice.to_string()));
        }
        if self.failover_timeout > MAX_FAILOVER_TIMEOUT {
            let max_seconds = MAX_FAILOVER_TIMEOUT.as_secs();
            return Err(InvalidInfo::TooLate { what: "the failover timeout", max_seconds });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role(text: &str) -> Role {
        Role::new(text).unwrap()
    }

    #[test]
    fn framework_has_defaults() {
        let info = FrameworkInfo::new("sleepers");
        assert_eq!(info.roles, [Role::any()]);
        assert_eq!(info.failover_timeout.as_secs(), 604_800);
        assert_eq!(info.validate(), Ok(()));
    }

    #[test]
    fn framework_roles_are_validated() {
        let mut info = FrameworkInfo::new("f").role(role("a"));
        info.roles.push(role("b"));
        assert_eq!(info.validate(), Ok(()));
        info.capabilities.remove(&FrameworkCapability::MultiRole);
        assert_eq!(info.validate(), Err(InvalidInfo::Roles(2)));
        let mut twice = FrameworkInfo::new("f").role(role("a"));
        twice.roles.push(role("a"));
        assert_eq!(twice.validate(), Err(InvalidInfo::DuplicateRole("a".into())));
    }

    #[test]
    fn framework_info_size_is_limited() {
        let info = FrameworkInfo::new("x".repeat(2_000));
        assert!(matches!(info.validate(), Err(InvalidInfo::TooLong { .. })));
        let failover_timeout = Duration::MAX;
        let info = FrameworkInfo { failover_timeout, ..FrameworkInfo::new("f") };
        assert!(matches!(info.validate(), Err(InvalidInfo::TooLate { .. })));
    }
}
