//! Tests which roles get a stored image or layer.

use std::fs;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};

use images::{Credentials, Digest, ImageError, Meter, Provisioned, Request};
use images::{inspect, inspect_last, inspect_pulled, provision, prune};
use serde_json::{Value, json};
use tar::EntryType::Regular;
use test_rig::server::{listen, response, serve};

use crate::rig::{Made, Rig};

fn made(content: &str) -> Made {
    Made::of(&[&[("source", Regular, content)]])
}

/// A store, and a registry with the repositories `private`, which needs a password, `public`, and `forged`, whose
/// config lists the layer of `private`.
struct Stage {
    rig: Rig,
    address: String,
    /// Methods with the kinds of resources, of the requests that were accepted.
    asked: Arc<Mutex<Vec<String>>>,
}

impl Stage {
    fn new() -> Stage {
        let ((listener, address), asked) = (listen(), Arc::<Mutex<Vec<String>>>::default());
        let notes = asked.clone();
        serve(listener, move |request| {
            let (method, path) = request.target();
            let parts: Vec<&str> = path.split('/').collect();
            if parts[2] == "private" && request.header("authorization") != Some("Basic YTpi") {
                return response(401, &[("WWW-Authenticate", "Basic realm=\"test\"")], b"");
            }
            notes.lock().unwrap().push(format!("{method} {}", parts[3]));
            let image = match parts[2] {
                "forged" => Made { config: made("private").config, ..made("guessed") },
                name => made(name),
            };
            let manifest = image.manifest().to_string().into_bytes();
            let digest = Digest::of(&manifest).to_string();
            let blob = image.blobs().find(|blob| Digest::of(blob).to_string() == parts[4]);
            let body = if method == "HEAD" { &[][..] } else { blob.unwrap_or(&manifest) };
            response(200, &[("Docker-Content-Digest", &digest)], body)
        });
        Stage { rig: Rig::new(), address: address.to_string(), asked }
    }

    fn login(&self) -> Credentials {
        let config = json!({"auths": {&self.address: {"auth": "YTpi"}}});
        Credentials::read(&config.to_string()).unwrap()
    }

    fn request(&self, name: &str, credentials: Credentials) -> Request {
        Request { credentials, ..self.rig.request(name, &format!("http://{}", self.address)) }
    }

    fn run(&self, name: &str, credentials: Credentials) -> Result<Provisioned, ImageError> {
        provision(&self.request(name, credentials), &Meter::default())
    }

    fn requests(&self) -> Vec<String> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }

    fn files(&self, kind: &str) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.rig.directory.path().join("store").join(kind));
        entries.unwrap().map(|entry| entry.unwrap().path()).collect()
    }

    /// Removes what 0.1.5 did not store.
    fn forget_owners(&self) {
        self.files("owners").iter().try_for_each(fs::remove_dir_all).unwrap();
        for file in self.files("images") {
            let mut record: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
            record.as_object_mut().unwrap().remove("has_owner").unwrap();
            fs::write(file, record.to_string()).unwrap();
        }
    }
}

fn without_login(role: &str) -> Credentials {
    Credentials::default().used_by(role)
}

#[test]
fn image_that_a_role_has_pulled_with_its_credentials_is_closed_for_others() {
    let stage = Stage::new();
    let own = stage.request("private", stage.login().owned_by("shop"));
    let digest = inspect(&own).unwrap().digest.unwrap();
    provision(&own, &Meter::default()).unwrap();
    for name in ["private".to_owned(), format!("private@{digest}")] {
        for role in ["data", "shop/test", "*"] {
            for credentials in [without_login(role), Credentials::default().owned_by(role)] {
                let request = stage.request(&name, credentials);
                assert!(provision(&request, &Meter::default()).unwrap_err().is_denial());
                assert!(inspect(&request).unwrap_err().is_denial());
                assert_eq!((inspect_pulled(&request), inspect_last(&request)), (None, None));
            }
        }
        stage.requests();
        stage.run(&name, without_login("shop")).unwrap();
        assert_eq!(stage.requests(), [""; 0]);
    }
}

#[test]
fn layer_is_stored_once_and_needs_its_bytes_from_each_role() {
    let stage = Stage::new();
    let first = stage.run("private", stage.login().owned_by("shop")).unwrap();
    let forged = stage.run("forged", without_login("data"));
    assert!(matches!(forged, Err(ImageError::Different { .. })), "{forged:?}");
    assert_eq!(stage.run("private", stage.login().owned_by("ads")).unwrap(), first);
    assert_eq!(stage.files("layers").len(), 1);
    stage.rig.store().forget("c").unwrap();
    prune(&stage.rig.store(), &[]).unwrap();
    assert!(stage.files("owners").is_empty() && stage.files("images").is_empty());
}

#[test]
fn images_that_the_agent_can_pull_itself_are_shared() {
    let stage = Stage::new();
    for name in ["public", "private"] {
        stage.run(name, stage.login().used_by("shop")).unwrap();
        stage.requests();
        stage.run(name, stage.login().used_by("data")).unwrap();
        stage.run(name, Credentials::default().owned_by("ads")).unwrap();
        assert_eq!(stage.requests(), [""; 0]);
    }
}

#[test]
fn image_of_an_earlier_version_needs_a_container_or_the_consent_of_its_registry() {
    let stage = Stage::new();
    stage.run("public", stage.login()).unwrap();
    let digest = Digest::of(made("private").manifest().to_string().as_bytes());
    let pinned = stage.request(&format!("private@{digest}"), stage.login());
    provision(&Request { container_id: "db".to_owned(), ..pinned }, &Meter::default()).unwrap();
    stage.run("private", stage.login()).unwrap();
    stage.forget_owners();
    stage.rig.store().adopt(&[("db".to_owned(), "shop".to_owned())]).unwrap();
    assert!(stage.run("private", without_login("data")).unwrap_err().is_denial());
    assert!(stage.run("forged", without_login("data")).is_err());
    stage.requests();
    stage.run("private", without_login("shop")).unwrap();
    assert_eq!(stage.requests(), [""; 0]);
    for _ in 0..2 {
        stage.run("private", stage.login().owned_by("ads")).unwrap();
        stage.run("public", without_login("data")).unwrap();
    }
    assert_eq!(stage.requests(), ["HEAD manifests"; 2]);
    assert!(stage.run("private", without_login("data")).unwrap_err().is_denial());
}

#[test]
fn only_team_gets_an_image_of_an_earlier_version_without_its_registry() {
    let stage = Stage::new();
    stage.run("private", stage.login()).unwrap();
    stage.forget_owners();
    stage.requests();
    inspect(&stage.request("private", stage.login().taking_unowned(true))).unwrap();
    stage.run("private", stage.login().used_by("shop").taking_unowned(true)).unwrap();
    // A second team joins.
    stage.run("private", without_login("shop")).unwrap();
    assert_eq!(stage.requests(), [""; 0]);
    assert!(stage.run("private", without_login("data")).unwrap_err().is_denial());
}
