//! Tests of malformed and malicious images: they are rejected with a reason and leave no files.

use std::io::{Read as _, Write as _};
use std::thread;

use images::{Digest, ImageError, Meter, provision};
use serde_json::{Value, json};
use tar::EntryType::{Block, Char, Link, Regular, Symlink};
use test_rig::server::{listen, response};

use crate::rig::{Files, Made, Rig, descriptor};

#[test]
fn layer_stays_in_its_directory_and_devices_are_skipped() {
    let cases: [(Files<'_>, &str); 5] = [
        (&[("../out", Regular, "x")], "'../out' leads out"),
        (&[("up", Symlink, "../.."), ("up/out", Regular, "x")], "could not unpack"),
        (&[("up", Symlink, "/"), ("up/.wh.etc", Regular, "")], "leads out"),
        (&[("a/.wh...", Regular, "")], "hides nothing"),
        (&[("passwd", Link, "/etc/passwd")], "could not unpack"),
    ];
    for (files, said) in cases {
        let rig = Rig::new();
        let error = rig.bring(&Made::of(&[files])).unwrap_err().to_string();
        assert!(error.contains(said), "{files:?}: {error}");
        let store = rig.directory.path().join("store");
        assert!(!store.join("out").exists() && !store.join("staging/out").exists());
        assert_eq!(store.join("layers").read_dir().unwrap().count(), 0);
    }
    let devices: Files<'_> =
        &[("dev/null", Char, ""), ("lib/udev/devices/disk", Block, ""), ("a", Regular, "")];
    let rig = Rig::new();
    rig.bring(&Made::of(&[devices])).unwrap();
    let mut layers = rig.directory.path().join("store/layers").read_dir().unwrap();
    let layer = layers.next().unwrap().unwrap().path();
    assert!(layer.join("a").exists() && !layer.join("lib/udev/devices/disk").exists());
}

#[test]
fn layer_with_an_unexpected_digest_is_rejected() {
    let mut made = Made::of(&[&[("a", Regular, "x")]]);
    made.layers = Made::of(&[&[("a", Regular, "y")]]).layers;
    let error = Rig::new().bring(&made).unwrap_err();
    assert!(matches!(error, ImageError::Different { .. }), "{error}");
    made.layers.clear();
    let error = Rig::new().bring(&made).unwrap_err();
    assert!(matches!(error, ImageError::Uneven { .. }), "{error}");
}

/// First byte of a TLS connection.
const HANDSHAKE: u8 = 22;

/// Starts a registry without TLS that answers each request with the next of these bodies, then with empty ones.
fn registry(answers: Vec<Vec<u8>>) -> String {
    let (listener, address) = listen();
    thread::spawn(move || {
        for body in answers {
            let mut stream = loop {
                let (mut stream, _) = listener.accept().unwrap();
                let mut request = [0; 4_096];
                let _ = stream.read(&mut request).unwrap();
                if request[0] != HANDSHAKE {
                    break stream;
                }
            };
            // The client may close the connection before it has read everything.
            let _ = stream.write_all(&response(200, &[], &body));
        }
    });
    address
}

fn refused(answers: Vec<Vec<u8>>) -> ImageError {
    let name = format!("{}/a", registry(answers));
    let rig = Rig::new();
    let error = provision(&rig.request(&name, "https://unused.example"), &Meter::default());
    error.unwrap_err()
}

#[test]
fn registry_content_is_verified() {
    let (good, other) = (Made::of(&[&[("a", Regular, "x")]]), Made::of(&[&[("b", Regular, "")]]));
    let manifest = good.manifest().to_string().into_bytes();
    let error = refused(vec![manifest.clone(), other.config.clone()]);
    assert!(matches!(error, ImageError::Different { .. }), "{error}");
    let layer = other.layers[0].clone();
    let error = refused(vec![manifest, good.config.clone(), layer]);
    assert!(matches!(error, ImageError::Different { .. }), "{error}");
}

#[test]
fn missing_platform_differs_from_malformed_index() {
    let mut foreign = descriptor(b"x");
    foreign["platform"] = json!({"os": "windows", "architecture": "vax"});
    let list = json!({"schemaVersion": 2, "manifests": [foreign]});
    let error = refused(vec![list.to_string().into_bytes()]).to_string();
    assert!(error.contains("only for windows/vax"), "{error}");
    let error = refused(vec![vec![b' '; (4 << 20) + 1]]);
    assert!(matches!(error, ImageError::Huge(_)), "{error}");
    let deep = "[".repeat(100_000).into_bytes();
    assert!(matches!(refused(vec![deep]), ImageError::Manifest(_)));
    let list = |digest: Digest| -> Value {
        let mut next = json!({"digest": digest, "size": 1});
        next["platform"] = json!({"os": "linux", "architecture": images::manifest::architecture()});
        json!({"schemaVersion": 2, "manifests": [next]})
    };
    let mut lists = vec![list(Digest::of(b"x")).to_string().into_bytes()];
    for _ in 0..4 {
        let next = list(Digest::of(lists.last().unwrap()));
        lists.push(next.to_string().into_bytes());
    }
    lists.reverse();
    assert!(matches!(refused(lists), ImageError::Lists));
}
