//! Masters and agents.

use std::net::{IpAddr, SocketAddr};

use types::AgentCapability as Capability;

use super::{At, FieldError, ResourceFormat, optional, resource};
use crate::ZoneInfo;
use crate::{Address, AgentCapability, AgentCapabilityType, AgentInfo, DomainInfo};
use crate::{FaultDomain, MasterCapability, MasterCapabilityType, MasterInfo, RegionInfo};

impl From<&types::AgentInfo> for AgentInfo {
    fn from(agent: &types::AgentInfo) -> Self {
        let format = ResourceFormat::PostRefinement;
        Self {
            hostname: agent.hostname.clone(),
            port: i32::from(agent.port),
            resources: super::resources_for(&agent.resources, format, None),
            attributes: resource::attributes(&agent.attributes),
            id: agent.id.as_ref().map(Into::into),
            domain: agent.domain.as_ref().map(DomainInfo::from),
            checkpoint: Some(agent.checkpoint),
        }
    }
}

impl TryFrom<AgentInfo> for types::AgentInfo {
    type Error = FieldError;

    fn try_from(message: AgentInfo) -> Result<Self, FieldError> {
        let domain = message.domain.and_then(|domain| domain.fault_domain);
        Ok(Self {
            id: optional(message.id, "id")?,
            hostname: message.hostname,
            port: u16::try_from(message.port).at("port")?,
            resources: resource::resources(message.resources).at("resources")?,
            attributes: resource::attributes_from(message.attributes).at("attributes")?,
            domain: domain.map(|domain| types::FaultDomain {
                region: domain.region.name,
                zone: domain.zone.name,
            }),
            platform: None,
            checkpoint: message.checkpoint.unwrap_or_default(),
            images: true, // not contained in the public API
            secrets: true,
            publishes_ports: true,
            forwards: true,
            shares_gpus: false,
            only_user: None,
            volumes: true,
            uploads: true,
            applies_rules: true,
            abilities: types::Abilities::all(),
        })
    }
}

impl From<&types::FaultDomain> for DomainInfo {
    fn from(domain: &types::FaultDomain) -> Self {
        let region = RegionInfo { name: domain.region.clone() };
        let zone = ZoneInfo { name: domain.zone.clone() };
        Self { fault_domain: Some(FaultDomain { region, zone }) }
    }
}

impl From<Capability> for AgentCapability {
    fn from(capability: Capability) -> Self {
        let kind = match capability {
            Capability::MultiRole => AgentCapabilityType::MultiRole,
            Capability::HierarchicalRole => AgentCapabilityType::HierarchicalRole,
            Capability::ReservationRefinement => AgentCapabilityType::ReservationRefinement,
            Capability::ResourceProvider => AgentCapabilityType::ResourceProvider,
            Capability::ResizeVolume => AgentCapabilityType::ResizeVolume,
            Capability::AgentOperationFeedback => AgentCapabilityType::AgentOperationFeedback,
            Capability::AgentDraining => AgentCapabilityType::AgentDraining,
            Capability::TaskResourceLimits => AgentCapabilityType::TaskResourceLimits,
        };
        Self { kind: Some(kind) }
    }
}

/// Capabilities of all masters.
const CAPABILITIES: [MasterCapabilityType; 3] = [
    MasterCapabilityType::AgentUpdate,
    MasterCapabilityType::AgentDraining,
    MasterCapabilityType::QuotaV2,
];

impl From<&types::MasterInfo> for MasterInfo {
    /// An invalid address is converted to address 0 and port 0.
    fn from(master: &types::MasterInfo) -> Self {
        let address: Option<SocketAddr> = master.address.parse().ok();
        let ip = match address.map(|address| address.ip()) {
            // Mesos uses the bytes as they are in memory, as network byte order.
            Some(IpAddr::V4(ip)) => u32::from_le_bytes(ip.octets()),
            Some(IpAddr::V6(_)) | None => 0,
        };
        let port = address.map_or(0, |address| address.port());
        Self {
            id: master.id.clone(),
            ip,
            port: u32::from(port),
            pid: Some(format!("{}@{}", api::MASTER, master.address)),
            hostname: super::text(&master.hostname),
            version: super::text(&master.version),
            address: Some(Address {
                hostname: super::text(&master.hostname),
                ip: address.map(|address| address.ip().to_string()),
                port: i32::from(port),
            }),
            capabilities: CAPABILITIES.map(capability).to_vec(),
            ..Self::default()
        }
    }
}

fn capability(kind: MasterCapabilityType) -> MasterCapability {
    MasterCapability { kind: Some(kind) }
}

impl TryFrom<MasterInfo> for types::MasterInfo {
    type Error = FieldError;

    fn try_from(message: MasterInfo) -> Result<Self, FieldError> {
        let told = message.address.as_ref();
        let ip = match told.and_then(|address| address.ip.as_deref()) {
            Some(ip) => {
                let wrong = |_| FieldError::new("address.ip", "is not a valid IP address");
                ip.parse::<IpAddr>().map_err(wrong)?
            }
            None => IpAddr::from(message.ip.to_le_bytes()),
        };
        let port = match told {
            Some(address) => u16::try_from(address.port).at("address.port")?,
            None => u16::try_from(message.port).at("port")?,
        };
        Ok(Self {
            id: message.id,
            hostname: message.hostname.unwrap_or_default(),
            address: SocketAddr::new(ip, port).to_string(),
            version: message.version.unwrap_or_default(),
            takes_requests: false, // as messages
        })
    }
}
