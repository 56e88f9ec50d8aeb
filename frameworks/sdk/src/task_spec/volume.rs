//! Files and directories of agents in containers.

use std::str::FromStr;

use mesos_api::{InvalidVolume, VolumeMode};
use serde::{Deserialize, Serialize};

/// A file or directory of the agent in a container.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Volume {
    /// Path in the container.
    pub container_path: String,
    /// Path on the agent.
    pub host_path: String,
    /// The task cannot write to it.
    #[serde(default)]
    pub read_only: bool,
}

impl FromStr for Volume {
    type Err = InvalidVolume;

    /// Parses the format of `docker run --volume`: `/srv/data:/data`, or `/srv/data:/data:ro`.
    fn from_str(text: &str) -> Result<Volume, InvalidVolume> {
        let volume: mesos_api::Volume = text.parse()?;
        Ok(Volume {
            container_path: volume.container_path,
            host_path: volume.host_path.unwrap_or_default(),
            read_only: volume.mode == VolumeMode::Ro,
        })
    }
}

impl Volume {
    /// Returns the length of its paths in bytes.
    pub(super) fn bytes(&self) -> usize {
        self.container_path.len() + self.host_path.len()
    }
}

impl From<&Volume> for mesos_api::Volume {
    fn from(volume: &Volume) -> mesos_api::Volume {
        mesos_api::Volume {
            container_path: volume.container_path.clone(),
            host_path: Some(volume.host_path.clone()),
            mode: if volume.read_only { VolumeMode::Ro } else { VolumeMode::Rw },
            ..mesos_api::Volume::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn volumes_have_the_format_of_docker() {
        let volume: Volume = "/srv/data:/data:ro".parse().unwrap();
        let expected = Volume {
            container_path: "/data".to_owned(),
            host_path: "/srv/data".to_owned(),
            read_only: true,
        };
        assert_eq!(volume, expected);
        assert!(!"/a:/b".parse::<Volume>().unwrap().read_only);
        assert_eq!("/a".parse::<Volume>(), Err(InvalidVolume::Format));
    }
}
