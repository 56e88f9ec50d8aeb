//! Tests with a real registry: Debian's `docker-registry`, on this machine.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use base64::Engine as _;
use images::{Credentials, Digest, ImageError, Meter, provision};
use serde_json::json;
use tar::EntryType::Regular;
use test_rig::Killed;

use crate::rig::{Made, Rig};

/// Accounts of the registry: `me` with the password `secret`, hashed with bcrypt.
const USERS: &str = "me:$2y$05$abcdefghijklmnopqrstuuOQiyCxlgf/oeuTqixKmWdcYUh4Hjl0a\n";

struct Registry {
    _process: Killed,
    address: String,
}

impl Registry {
    /// Starts a registry. Returns `None` if this machine has no `docker-registry`.
    fn start(directory: &Path) -> Option<Registry> {
        std::fs::write(directory.join("users"), USERS).unwrap();
        let config = json!({
            "version": "0.1",
            "log": {"level": "info", "formatter": "text"},
            "storage": {"filesystem": {"rootdirectory": directory.join("registry")}},
            "http": {"addr": "127.0.0.1:0"},
            "auth": {"htpasswd": {"realm": "test", "path": directory.join("users")}},
        });
        let file = directory.join("config.yml"); // JSON is valid YAML
        std::fs::write(&file, config.to_string()).unwrap();
        let started = Command::new("docker-registry")
            .args([Path::new("serve"), &file])
            .stderr(Stdio::piped())
            .stdout(Stdio::null())
            .spawn();
        let Ok(mut process) = started else {
            test_rig::not_installed("there is no docker-registry");
            return None;
        };
        let mut lines = BufReader::new(process.stderr.take().unwrap()).lines();
        let said = lines.find_map(|line| {
            let line = line.unwrap();
            let (_, rest) = line.split_once("listening on ")?;
            let end = rest.find(|c: char| !c.is_ascii_digit() && c != '.' && c != ':');
            Some(rest[..end.unwrap_or(rest.len())].to_owned())
        });
        std::thread::spawn(move || lines.for_each(drop)); // keep the pipe empty
        let address = said.expect("it says where it listens");
        Some(Registry { _process: Killed(process), address })
    }

    fn push(&self, made: &Made, name: &str) {
        let client = images::https::client(None).unwrap();
        let auth = format!("Basic {}", base64::prelude::BASE64_STANDARD.encode("me:secret"));
        let base = format!("http://{}/v2/{name}", self.address);
        for blob in made.blobs() {
            let begun = client.post(format!("{base}/blobs/uploads/"));
            let begun = begun.header("authorization", &auth).send_empty().unwrap();
            let location = begun.headers()["location"].to_str().unwrap().to_owned();
            let digest = Digest::of(blob).to_string();
            let put = client.put(&location).query("digest", digest);
            let put = put.header("content-type", "application/octet-stream");
            let put = put.header("authorization", &auth).send(&blob[..]).unwrap();
            assert_eq!(put.status(), 201);
        }
        let kind = "application/vnd.oci.image.manifest.v1+json";
        let mut manifest = made.manifest();
        manifest["mediaType"] = json!(kind);
        let layer = "application/vnd.oci.image.layer.v1.tar";
        manifest["config"]["mediaType"] = json!("application/vnd.oci.image.config.v1+json");
        for described in manifest["layers"].as_array_mut().unwrap() {
            described["mediaType"] = json!(layer);
        }
        let put = client.put(format!("{base}/manifests/latest"));
        let put = put.header("content-type", kind).header("authorization", &auth);
        assert_eq!(put.send(manifest.to_string()).unwrap().status(), 201);
    }
}

#[test]
fn registry_image_needs_valid_credentials() {
    let rig = Rig::new();
    let Some(registry) = Registry::start(rig.directory.path()) else {
        return;
    };
    let made = Made::of(&[&[("greeting", Regular, "hello")]]);
    registry.push(&made, "some/thing");
    let name = format!("{}/some/thing", registry.address);
    let request = rig.request(&name, "https://unused.example");
    let refused = provision(&request, &Meter::default());
    assert!(matches!(refused, Err(ImageError::Unauthorized(_))), "{refused:?}");
    let auth = base64::prelude::BASE64_STANDARD.encode("me:secret");
    let known = json!({"auths": {&registry.address: {"auth": auth}}});
    let request =
        images::Request { credentials: Credentials::read(&known.to_string()).unwrap(), ..request };
    let brought = provision(&request, &Meter::default()).unwrap();
    assert_eq!(brought.image.entrypoint, ["/bin/run"]);
    let request = images::Request { name: format!("{}/some/other", registry.address), ..request };
    let missing = provision(&request, &Meter::default());
    assert!(matches!(missing, Err(ImageError::Refused { status: 404, .. })), "{missing:?}");
}
