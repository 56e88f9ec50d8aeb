//! Labels and discovery information.

use super::{At, FieldError, all};
use crate::{DiscoveryInfo, Label, Labels, Port, Ports};

/// Converts labels. Returns `None` if there are none.
pub(super) fn labels(labels: &types::Labels) -> Option<Labels> {
    (!labels.is_empty()).then(|| Labels {
        labels: labels
            .iter()
            .map(|label| Label { key: label.key.clone(), value: label.value.clone() })
            .collect(),
    })
}

impl TryFrom<Labels> for types::Labels {
    type Error = FieldError;

    fn try_from(message: Labels) -> Result<Self, FieldError> {
        let labels = message.labels.into_iter();
        let labels = labels.map(|label| types::Label { key: label.key, value: label.value });
        types::Labels::try_from(labels.collect::<Vec<_>>()).at("labels")
    }
}

impl From<&types::DiscoveryInfo> for DiscoveryInfo {
    fn from(discovery: &types::DiscoveryInfo) -> Self {
        let ports = discovery.ports.iter().map(|port| Port {
            number: u32::from(port.number),
            name: port.name.clone(),
            protocol: port.protocol.clone(),
            visibility: port.visibility.map(Into::into),
            labels: labels(&port.labels),
        });
        Self {
            visibility: discovery.visibility.into(),
            name: discovery.name.clone(),
            environment: discovery.environment.clone(),
            location: discovery.location.clone(),
            version: discovery.version.clone(),
            ports: (!discovery.ports.is_empty()).then(|| Ports { ports: ports.collect() }),
            labels: labels(&discovery.labels),
        }
    }
}

impl TryFrom<DiscoveryInfo> for types::DiscoveryInfo {
    type Error = FieldError;

    fn try_from(message: DiscoveryInfo) -> Result<Self, FieldError> {
        let ports = all(message.ports.unwrap_or_default().ports, |port| {
            Ok::<_, FieldError>(types::Port {
                number: u16::try_from(port.number).at("number")?,
                name: port.name,
                protocol: port.protocol,
                visibility: port.visibility.map(Into::into),
                labels: port.labels.unwrap_or_default().try_into().at("labels")?,
            })
        });
        Ok(Self {
            visibility: message.visibility.into(),
            name: message.name,
            environment: message.environment,
            location: message.location,
            version: message.version,
            ports: ports.at("ports.ports")?,
            labels: message.labels.unwrap_or_default().try_into().at("labels")?,
        })
    }
}
