//! Container images, made from short descriptions and programs of this machine.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use tar::{Builder, EntryType, Header};

/// A static program with the usual tools, from Debian's package `busybox-static`.
pub const BUSYBOX: &str = "/bin/busybox";

/// A file of an image: path, mode, owner and content. The path of a directory ends with `/`, and the content of a
/// symbolic link begins with `-> `.
pub type ImageFile<'a> = (&'a str, u32, u32, &'a str);

/// A tar archive that is being written.
pub struct Layer(Builder<Vec<u8>>);

impl Layer {
    /// Begins a layer with these files.
    pub fn new(files: &[ImageFile<'_>]) -> Layer {
        let mut layer = Layer(Builder::new(Vec::new()));
        for (path, mode, owner, content) in files {
            layer.add(path, *mode, *owner, content.as_bytes());
        }
        layer
    }

    /// Begins a layer with busybox under the names of these tools. `None`: this machine has no busybox.
    pub fn busybox(tools: &[&str]) -> Option<Layer> {
        let mut layer = Layer::new(&[]);
        layer.add(BUSYBOX, 0o755, 0, &fs::read(BUSYBOX).ok()?);
        for tool in tools {
            layer.add(&format!("bin/{tool}"), 0o777, 0, b"-> busybox");
        }
        Some(layer)
    }

    /// Adds an [`ImageFile`].
    pub fn add(&mut self, path: &str, mode: u32, owner: u32, content: &[u8]) {
        let path = path.trim_start_matches('/');
        let mut header = Header::new_gnu();
        header.set_mode(mode);
        header.set_uid(owner.into());
        header.set_gid(owner.into());
        if let Some(target) = content.strip_prefix(b"-> ") {
            header.set_entry_type(EntryType::Symlink);
            header.set_size(0);
            let target = std::str::from_utf8(target).unwrap();
            return self.0.append_link(&mut header, path, target).unwrap();
        }
        if path.ends_with('/') {
            header.set_entry_type(EntryType::Directory);
        }
        header.set_size(content.len() as u64);
        self.0.append_data(&mut header, path, content).unwrap();
    }

    /// Adds a file or the files of a directory of this machine, at the same path.
    pub fn copy(&mut self, path: &Path) {
        match fs::read_dir(path) {
            Ok(entries) => entries.for_each(|entry| self.copy(&entry.unwrap().path())),
            Err(_) => self.add(path.to_str().unwrap(), 0o755, 0, &fs::read(path).unwrap()),
        }
    }

    /// Returns the archive.
    pub fn finish(self) -> Vec<u8> {
        self.0.into_inner().unwrap()
    }
}

/// Returns a layer with these files.
pub fn layer(files: &[ImageFile<'_>]) -> Vec<u8> {
    Layer::new(files).finish()
}

/// Returns programs and the libraries that they need.
pub fn with_libraries(programs: &[PathBuf]) -> BTreeSet<PathBuf> {
    let listed = Command::new("ldd").args(programs).output().unwrap().stdout;
    let listed = String::from_utf8(listed).unwrap();
    let paths = listed.split_whitespace().filter(|it| it.starts_with('/'));
    let libraries = paths.filter(|it| !it.ends_with(':')).map(PathBuf::from);
    libraries.chain(programs.iter().cloned()).collect()
}

/// Returns the digest by which images name a blob.
pub fn digest(bytes: &[u8]) -> String {
    let hash = Sha256::digest(bytes);
    let hex: String = hash.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{hex}")
}

/// Writes the image `NAME:1` into a directory, in the format of `docker save`.
pub fn save(directory: &Path, name: &str, config: &Value, layers: &[&[u8]]) {
    let digests: Vec<String> = layers.iter().map(|layer| digest(layer)).collect();
    let config = json!({"config": config, "rootfs": {"type": "layers", "diff_ids": digests}});
    let names: Vec<String> = (0..layers.len()).map(|it| format!("{it}.tar")).collect();
    let manifest = json!([{"Config": "config.json", "Layers": names}]);
    let mut image = Layer::new(&[]);
    for (name, layer) in names.iter().zip(layers) {
        image.add(name, 0o644, 0, layer);
    }
    image.add("config.json", 0o644, 0, config.to_string().as_bytes());
    image.add("manifest.json", 0o644, 0, manifest.to_string().as_bytes());
    fs::create_dir_all(directory).unwrap();
    fs::write(directory.join(format!("{name}:1.tar")), image.finish()).unwrap();
}
