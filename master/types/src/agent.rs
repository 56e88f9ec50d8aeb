//! Agents: machines that offer resources and run tasks.

use serde::{Deserialize, Serialize};

use crate::executor::MAX_NAME_BYTES;
use crate::{Abilities, Ability};
use crate::{AgentId, Attribute, AttributeValue, Attributes, InvalidInfo, Platform, Resources};

/// An optional feature of an agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum AgentCapability {
    /// Supports frameworks with several roles.
    MultiRole,
    /// Supports hierarchical roles, which contain slashes.
    HierarchicalRole,
    /// Supports reservations that refine other reservations.
    ReservationRefinement,
    /// Reports resource providers.
    ResourceProvider,
    /// Can change the size of volumes.
    ResizeVolume,
    /// Reports the outcome of operations.
    AgentOperationFeedback,
    /// Can be drained.
    AgentDraining,
    /// Enforces the resource limits of tasks.
    TaskResourceLimits,
}

/// Information about an agent, as sent to the master.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AgentInfo {
    /// Id assigned by the master. `None` before the first registration.
    pub id: Option<AgentId>,
    /// Hostname of the machine.
    pub hostname: String,
    /// Port of the agent.
    pub port: u16,
    /// All resources of the agent.
    pub resources: Resources,
    /// Attributes of the agent.
    pub attributes: Attributes,
    /// Fault domain. `None`: unknown.
    pub domain: Option<FaultDomain>,
    /// Processor and C library of the machine. `None`: the agent has an earlier version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub platform: Option<Platform>,
    /// True if its tasks survive a restart of the agent.
    pub checkpoint: bool,
    /// True if it can run tasks with container images. Default: true.
    #[serde(default = "yes")]
    pub images: bool,
    /// False only in records of releases before `a50ecade`.
    #[serde(default)]
    pub secrets: bool,
    /// True if it can publish ports of containers. Default: false, since earlier versions cannot.
    #[serde(default)]
    pub publishes_ports: bool,
    /// True if it forwards connections to services. Default: false, since earlier versions do not.
    #[serde(default)]
    pub forwards: bool,
    /// True if the agent has found GPUs that nobody declared. Frameworks without GPUs can then use
    /// it too, as before it offered them.
    #[serde(default)]
    pub shares_gpus: bool,
    /// The user that runs all tasks of the agent, whichever user they are for. `None`: the agent
    /// switches users, or has an earlier version.
    #[serde(default)]
    pub only_user: Option<String>,
    /// True if frameworks and operators can reserve its resources and create volumes. Default:
    /// false, since agents of earlier versions ignore such operations.
    #[serde(default)]
    pub volumes: bool,
    /// True if it fetches uploads. Default: false, since agents of earlier versions do not.
    #[serde(default)]
    pub uploads: bool,
    /// False for releases before `d9303896`, whose agents a master refuses.
    #[serde(default)]
    pub applies_rules: bool,
    /// Further features that the agent has. Default: none, as in earlier versions.
    #[serde(default)]
    pub abilities: Abilities,
}

fn yes() -> bool {
    true
}

/// Location of a machine. Machines in one fault domain may fail together.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct FaultDomain {
    /// Name of the region. Regions are far apart.
    pub region: String,
    /// Name of the zone. Zones of a region are close to each other, but have separate power
    /// supplies.
    pub zone: String,
}

/// Names of the attributes that contain region and zone in offers, as used in Marathon's
/// constraints.
const DOMAIN: [&str; 2] = ["@region", "@zone"];

/// Attribute in the offers of an agent that cannot run tasks with container images.
pub const NO_IMAGES: (&str, &str) = ("@images", "no");

/// Attribute in the offers of an agent that runs container images, but cannot publish their ports.
pub const NO_BRIDGE: (&str, &str) = ("@bridge", "no");

/// Attribute in the offers of an agent that does not support secrets.
pub const NO_SECRETS: (&str, &str) = ("@secrets", "no");

/// Attribute in the offers of an agent that does not forward connections to services.
pub const NO_FORWARDER: (&str, &str) = ("@forwarder", "no");

/// Attribute in the offers of an agent on which nothing can be reserved and no volumes created.
pub const NO_VOLUMES: (&str, &str) = ("@volumes", "no");

/// Attribute in the offers of an agent that does not fetch uploads.
pub const NO_UPLOADS: (&str, &str) = ("@uploads", "no");

/// Attributes in offers that say what an agent cannot do.
const MISSING: [(&str, &str); 6] =
    [NO_IMAGES, NO_BRIDGE, NO_SECRETS, NO_FORWARDER, NO_VOLUMES, NO_UPLOADS];

impl FaultDomain {
    /// Splits the attributes in an offer into the fault domain of the agent and its own attributes.
    pub fn from_offer(attributes: &Attributes) -> (Option<FaultDomain>, Attributes) {
        let [region, zone] = DOMAIN.map(|name| attributes.get(name).map(ToString::to_string));
        let domain = region.zip(zone).map(|(region, zone)| FaultDomain { region, zone });
        let says_missing = |name: &str| {
            MISSING.iter().any(|(missing, _)| *missing == name) || Ability::of_field(name).is_some()
        };
        if domain.is_none() && !attributes.iter().any(|it| says_missing(&it.name)) {
            return (None, attributes.clone());
        }
        let is_told =
            |name: &str| (domain.is_some() && DOMAIN.contains(&name)) || says_missing(name);
        let own = attributes.iter().filter(|it| !is_told(&it.name));
        let own = Attributes::try_from(own.cloned().collect::<Vec<_>>());
        let own = own.unwrap_or_default(); // cannot fail: there are fewer attributes than before
        (domain, own)
    }

    /// Returns the attributes for offers: those of the agent, and its fault domain if it is known.
    pub fn in_offer(domain: Option<&FaultDomain>, attributes: &Attributes) -> Attributes {
        let Some(FaultDomain { region, zone }) = domain else {
            return attributes.clone();
        };
        with(DOMAIN.into_iter().zip([&**region, zone]), attributes)
    }
}

/// Prepends attributes, unless the result exceeds the limit.
fn with<'a>(told: impl Iterator<Item = (&'a str, &'a str)>, attributes: &Attributes) -> Attributes {
    let told = told.map(|(name, value)| Attribute {
        name: name.to_owned(),
        value: AttributeValue::Text(value.to_owned()),
    });
    let all = told.chain(attributes.iter().cloned());
    Attributes::try_from(all.collect::<Vec<_>>()).unwrap_or_else(|_| attributes.clone())
}

impl AgentInfo {
    /// Creates an agent with these resources.
    pub fn new(hostname: impl Into<String>, port: u16, resources: Resources) -> Self {
        Self {
            id: None,
            hostname: hostname.into(),
            port,
            resources,
            attributes: Attributes::new(),
            domain: None,
            platform: None,
            checkpoint: true,
            images: true,
            secrets: true,
            publishes_ports: true,
            forwards: true,
            shares_gpus: false,
            only_user: None,
            volumes: true,
            uploads: true,
            applies_rules: true,
            abilities: Abilities::all(),
        }
    }

    /// Returns the attributes for offers: those of the agent, its fault domain, its platform, and whether it
    /// cannot run container images, publish their ports, run tasks with secrets, forward connections,
    /// keep volumes, or fetch uploads, and which [abilities](Ability) it lacks.
    pub fn attributes_in_offer(&self) -> Attributes {
        let mut attributes = FaultDomain::in_offer(self.domain.as_ref(), &self.attributes);
        if let Some(platform) = &self.platform {
            let unset = |(name, _): &(&str, String)| self.attributes.get(name).is_none();
            let added: Vec<_> = platform.attributes().filter(unset).collect();
            let added = added.iter().map(|(name, value)| (*name, value.as_str()));
            attributes = with(added, &attributes);
        }
        let missing = MISSING.into_iter().zip([
            self.images,
            self.publishes_ports || !self.images,
            self.secrets,
            self.forwards,
            self.volumes,
            self.uploads,
        ]);
        let missing = missing.filter(|(_, able)| !able).map(|(attribute, _)| attribute);
        let lacked = self.abilities.missing().map(|ability| (ability.field(), "no"));
        let missing: Vec<_> = missing.chain(lacked).collect();
        if missing.is_empty() {
            return attributes;
        }
        with(missing.into_iter(), &attributes)
    }

    /// Checks everything that does not depend on the cluster.
    ///
    /// # Errors
    ///
    /// Fails when a text is too long or a resource is invalid. Unlike a task, an agent may have
    /// both revocable and other resources of one name.
    pub fn validate(&self) -> Result<(), InvalidInfo> {
        InvalidInfo::limit("the hostname", self.hostname.len(), MAX_NAME_BYTES)?;
        if let Some(platform) = &self.platform {
            InvalidInfo::limit("the architecture", platform.arch.len(), MAX_NAME_BYTES)?;
        }
        if let Some(domain) = &self.domain {
            InvalidInfo::limit("the region", domain.region.len(), MAX_NAME_BYTES)?;
            InvalidInfo::limit("the zone", domain.zone.len(), MAX_NAME_BYTES)?;
        }
        self.resources.revocable().validate()?;
        Ok(self.resources.non_revocable().validate()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_contain_fault_domain_as_attributes() {
        let own: Attributes = "rack:r1".parse().unwrap();
        assert_eq!(FaultDomain::in_offer(None, &own), own);
        assert_eq!(FaultDomain::from_offer(&own), (None, own.clone()));
        let domain = FaultDomain { region: "north".to_owned(), zone: "cellar".to_owned() };
        let told = FaultDomain::in_offer(Some(&domain), &own);
        assert_eq!(told.to_string(), "@region:north;@zone:cellar;rack:r1");
        assert_eq!(FaultDomain::from_offer(&told), (Some(domain), own.clone()));
        let agent = AgentInfo {
            attributes: own.clone(),
            images: false,
            ..AgentInfo::new("host", 5051, Resources::new())
        };
        let told = agent.attributes_in_offer();
        assert_eq!(told.to_string(), "@images:no;rack:r1");
        assert_eq!(FaultDomain::from_offer(&told), (None, own.clone()));
        let without_bridge = AgentInfo { images: true, publishes_ports: false, ..agent.clone() };
        let told = without_bridge.attributes_in_offer();
        assert_eq!(told.to_string(), "@bridge:no;rack:r1");
        let abilities = Abilities::all().without(Ability::ImageUser);
        let earlier = AgentInfo { secrets: false, abilities, ..agent };
        let told = earlier.attributes_in_offer();
        assert_eq!(told.to_string(), "@images:no;@secrets:no;@image-user:no;rack:r1");
        assert_eq!(FaultDomain::from_offer(&told), (None, own));
    }

    #[test]
    fn agent_info_size_is_limited() {
        let agent = AgentInfo::new("host", 5051, Resources::new().cpus(4.0));
        assert_eq!(agent.validate(), Ok(()));
        let agent = AgentInfo::new("h".repeat(2_000), 5051, Resources::new());
        assert!(matches!(agent.validate(), Err(InvalidInfo::TooLong { .. })));
    }
}
