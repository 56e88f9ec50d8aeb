//! Test fixture: builds images, and a store to import them to.

use std::fs;
use std::path::Path;
use std::time::Duration;

use images::{Credentials, Digest, ImageError, Meter, Provisioned, Request, Store, provision};
use serde_json::{Value, json};
use tar::{EntryType, Header};
use tempfile::TempDir;

/// Files of a layer: names, types and contents. The content of a directory is its mode in octal.
pub(crate) type Files<'a> = &'a [(&'a str, EntryType, &'a str)];

/// An image under construction.
pub(crate) struct Made {
    pub(crate) layers: Vec<Vec<u8>>,
    pub(crate) config: Vec<u8>,
}

/// An image store and a directory for archives.
pub(crate) struct Rig {
    pub(crate) directory: TempDir,
}

/// Returns the tar archive of a layer. Names are not validated, so that tests can use invalid ones.
pub(crate) fn layer(files: Files<'_>) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, kind, content) in files {
        let mut header = Header::new_gnu();
        header.set_entry_type(*kind);
        let mode = match kind {
            EntryType::Directory => u32::from_str_radix(content, 8).unwrap(),
            _ => 0o755,
        };
        header.set_mode(mode);
        header.set_uid(0);
        header.set_gid(0);
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        if matches!(kind, EntryType::Symlink | EntryType::Link) {
            header.set_link_name_literal(content).unwrap();
        }
        let content = if *kind == EntryType::Regular { content } else { "" };
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, content.as_bytes()).unwrap();
    }
    builder.into_inner().unwrap()
}

impl Made {
    pub(crate) fn of(layers: &[Files<'_>]) -> Made {
        let layers: Vec<Vec<u8>> = layers.iter().map(|files| layer(files)).collect();
        let digests: Vec<String> = layers.iter().map(|tar| Digest::of(tar).to_string()).collect();
        let config = json!({
            "architecture": images::manifest::architecture(), "os": "linux",
            "config": {
                "Env": ["PATH=/bin", "GREETING=hello"], "Entrypoint": ["/bin/run"], "Cmd": ["a"],
                "User": "1000:1000", "WorkingDir": "/srv",
            },
            "rootfs": {"type": "layers", "diff_ids": digests},
        });
        let config = config.to_string().into_bytes();
        Made { layers, config }
    }

    /// Writes the image in the format of `docker save`.
    pub(crate) fn save(&self, tar: &Path, name: &str) {
        let mut builder = tar::Builder::new(fs::File::create(tar).unwrap());
        let mut add = |name: &str, bytes: &[u8]| {
            let mut header = Header::new_gnu();
            header.set_size(bytes.len() as u64);
            header.set_mode(0o644);
            builder.append_data(&mut header, name, bytes).unwrap();
        };
        let mut names = Vec::new();
        for (i, layer) in self.layers.iter().enumerate() {
            names.push(format!("{i}/layer.tar"));
            add(&names[i], layer);
        }
        add("config.json", &self.config);
        let manifest = json!([{"Config": "config.json", "RepoTags": [name], "Layers": names}]);
        add("manifest.json", manifest.to_string().as_bytes());
        builder.finish().unwrap();
    }

    /// Returns the manifest, with the layers unchanged.
    pub(crate) fn manifest(&self) -> Value {
        let layers: Vec<Value> = self.layers.iter().map(|tar| descriptor(tar)).collect();
        json!({"schemaVersion": 2, "config": descriptor(&self.config), "layers": layers})
    }

    /// Returns every blob that the manifest refers to.
    pub(crate) fn blobs(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.layers.iter().chain([&self.config])
    }
}

pub(crate) fn descriptor(bytes: &[u8]) -> Value {
    json!({"mediaType": "", "digest": Digest::of(bytes), "size": bytes.len()})
}

impl Rig {
    pub(crate) fn new() -> Rig {
        let directory = tempfile::tempdir().unwrap();
        Rig { directory }
    }

    pub(crate) fn store(&self) -> Store {
        Store::new(self.directory.path().join("store"))
    }

    pub(crate) fn request(&self, name: &str, registry: &str) -> Request {
        Request {
            store: self.directory.path().join("store"),
            container_id: "c".to_owned(),
            name: name.to_owned(),
            cached: true,
            registry: registry.to_owned(),
            credentials: Credentials::default(),
            ca_file: None,
            stall: Duration::from_secs(60),
            user_namespace: None,
        }
    }

    /// Imports an image from an archive.
    pub(crate) fn bring(&self, made: &Made) -> Result<Provisioned, ImageError> {
        made.save(&self.directory.path().join("a:latest.tar"), "a:latest");
        let registry = self.directory.path().display().to_string();
        provision(&self.request("a", &registry), &Meter::default())
    }
}
