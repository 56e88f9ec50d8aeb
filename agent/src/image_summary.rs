//! Description of the image of a container, which clients read from its sandbox.

use std::path::{Path, PathBuf};

use containers::Image;
use serde::{Deserialize, Serialize};

use crate::sandbox::Sandbox;

/// The settings of an image that matter to clients. Only agents have the address and the credentials of its registry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct ImageSummary {
    /// Identifies the files of the image on all agents. `None`: unknown, because the layers were copied.
    pub files: Option<String>,
    /// First words of its command line.
    pub entrypoint: Vec<String>,
    /// Directories that it declares as volumes.
    pub volumes: Vec<PathBuf>,
}

impl ImageSummary {
    /// Name of the JSON file in the sandbox. Agents of earlier versions do not write it.
    pub const FILE: &str = ".image.json";

    /// Describes an image in the sandbox of a container that has not started yet.
    pub(crate) fn write(image: &Image, sandbox: &Path) {
        // The name of a layer is a digest of its files and of the layers below it.
        let top = image.root.layers.as_ref().and_then(|it| it.lower.first());
        let summary = ImageSummary {
            files: top.and_then(|layer| Some(layer.file_name()?.to_str()?.to_owned())),
            entrypoint: image.entrypoint.clone(),
            volumes: image.volumes.clone(),
        };
        let json = serde_json::to_vec(&summary).unwrap_or_default(); // its paths come from JSON
        if let Err(error) = Sandbox::at(sandbox).write(Path::new(Self::FILE), 0, &json) {
            tracing::warn!(?sandbox, %error, "could not describe the image of a container");
        }
    }
}
