//! Tests of inspections, and of the requests that a pull needs.

use std::sync::{Arc, Mutex};

use images::{Digest, ImageError, Meter, Request, inspect, inspect_pulled, provision};
use tar::EntryType::Regular;
use test_rig::server::{listen, response, serve};

use crate::rig::{Made, Rig};

fn made(version: &str) -> Made {
    Made::of(&[&[("version", Regular, version)]])
}

/// Serves the image `a` in a version that can change. Each layer breaks off after 700 bytes, unless a range is
/// requested.
#[derive(Clone, Default)]
struct Registry {
    version: Arc<Mutex<&'static str>>,
    /// Methods with the kinds of resources, and ranges.
    asked: Arc<Mutex<Vec<String>>>,
}

impl Registry {
    fn start() -> (Registry, String) {
        let ((listener, address), registry) = (listen(), Registry::default());
        let Registry { version, asked } = registry.clone();
        serve(listener, move |request| {
            let (made, (method, path)) = (made(&version.lock().unwrap()), request.target());
            let range = request.header("range").unwrap_or_default();
            let kind = path.split('/').nth(3).unwrap();
            asked.lock().unwrap().push(format!("{method} {kind}{range}"));
            let manifest = made.manifest().to_string().into_bytes();
            let digest = Digest::of(&manifest).to_string();
            let is_named = |blob: &[u8]| path.ends_with(Digest::of(blob).digits());
            if path.ends_with("/a/manifests/latest") || is_named(&manifest) {
                let body = if method == "HEAD" { &[][..] } else { &manifest };
                return response(200, &[("Docker-Content-Digest", &digest)], body);
            }
            let layer = &made.layers[0];
            match (is_named(&made.config), is_named(layer), range) {
                (true, ..) => response(200, &[], &made.config),
                (_, true, "bytes=700-") => response(206, &[], &layer[700..]),
                (_, true, _) => {
                    let whole = response(200, &[], layer);
                    whole[..whole.len() - layer.len() + 700].to_vec()
                }
                _ => response(404, &[], b""),
            }
        });
        (registry, format!("http://{address}"))
    }

    fn push(&self, version: &'static str) {
        *self.version.lock().unwrap() = version;
    }

    fn requests(&self) -> Vec<String> {
        std::mem::take(&mut self.asked.lock().unwrap())
    }
}

fn digest_of(request: &Request) -> String {
    inspect(&Request { cached: false, ..request.clone() }).unwrap().digest.unwrap().to_string()
}

#[test]
fn containers_share_one_download_that_resumes() {
    let (rig, (registry, url)) = (Rig::new(), Registry::start());
    let request = rig.request("a", &url);
    std::thread::scope(|scope| {
        for number in 0..5 {
            let request = Request { container_id: number.to_string(), ..request.clone() };
            scope.spawn(move || provision(&request, &Meter::default()).unwrap());
        }
    });
    let whole = ["GET manifests", "GET blobs", "GET blobs", "GET blobsbytes=700-"];
    assert_eq!(registry.requests(), whole);
    let always = Request { cached: false, ..request };
    provision(&always, &Meter::default()).unwrap();
    assert_eq!(registry.requests(), ["HEAD manifests"]);
    registry.push("2");
    provision(&always, &Meter::default()).unwrap();
    assert_eq!(registry.requests()[1..], whole);
}

#[test]
fn digest_keeps_its_image_after_a_push() {
    let (rig, (registry, url)) = (Rig::new(), Registry::start());
    let request = rig.request("a", &url);
    let first = digest_of(&request);
    assert_eq!(inspect_pulled(&request), None);
    registry.requests();
    assert_eq!(digest_of(&request), first);
    assert_eq!(registry.requests(), ["HEAD manifests"]);
    let pinned = rig.request(&format!("a@{first}"), &url);
    let pulled = provision(&pinned, &Meter::default()).unwrap();
    assert_eq!(inspect_pulled(&request).unwrap().digest.unwrap().to_string(), first);
    registry.push("2");
    assert_ne!(digest_of(&request), first);
    assert_eq!(provision(&pinned, &Meter::default()).unwrap(), pulled);
    // Another agent does not get the new image in its place.
    let other = Rig::new();
    let missing = provision(&other.request(&pinned.name, &url), &Meter::default());
    assert!(matches!(missing, Err(ImageError::Refused { status: 404, .. })), "{missing:?}");
    assert!(inspect(&rig.request("b", &url)).unwrap_err().is_final());
}

#[test]
fn replaced_archive_has_another_digest() {
    let rig = Rig::new();
    let request = rig.request("a", rig.directory.path().to_str().unwrap());
    rig.bring(&made("1")).unwrap();
    let first = digest_of(&request);
    assert_eq!(first, Digest::of(&made("1").config).to_string());
    let [new, old] = ["new", "a:latest.tar"].map(|name| rig.directory.path().join(name));
    made("2").save(&new, "a:latest");
    std::fs::rename(new, old).unwrap();
    assert_ne!(digest_of(&request), first);
    assert_eq!(inspect(&request).unwrap().digest.unwrap().to_string(), first, "the pulled one");
}
