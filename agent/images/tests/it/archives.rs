//! Tests of images from archives on disk.

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;
use std::sync::Barrier;
use std::thread;

use flate2::Compression;
use flate2::write::GzEncoder;
use images::{Digest, ImageError, Meter, Pruned, provision, prune};
use serde_json::json;
use tar::EntryType::{Directory, Link, Regular, Symlink};

use crate::rig::{Files, Made, Rig};

const BASE: Files<'_> = &[
    ("bin", Directory, "755"),
    ("bin/run", Regular, "#!/bin/sh\n"),
    ("bin/same", Link, "bin/run"),
    ("bin/sh", Symlink, "/bin/run"),
    ("etc/old", Regular, "old"),
];
const TOP: Files<'_> = &[("etc/.wh.old", Regular, ""), ("etc/new", Regular, "new")];

#[test]
fn image_is_unpacked_into_stacked_layers() {
    let rig = Rig::new();
    let image = rig.bring(&Made::of(&[BASE, TOP])).unwrap().image;
    assert_eq!(image.entrypoint, ["/bin/run"]);
    assert_eq!(image.command, ["a"]);
    assert_eq!(image.environment["GREETING"], "hello");
    assert_eq!(image.directory.as_deref(), Some(Path::new("/srv")));
    assert_eq!(image.user.as_deref(), Some("1000:1000"));
    let Some(layers) = image.root.layers else {
        // Without overlayfs, the layers are merged into one directory.
        let etc = image.root.directory.join("etc");
        assert!(!etc.join("old").exists() && etc.join("new").exists());
        return;
    };
    let [top, base] = &layers.lower[..] else {
        panic!("there are two layers");
    };
    let hidden = fs::symlink_metadata(top.join("etc/old")).unwrap();
    assert!(hidden.file_type().is_char_device() && hidden.rdev() == 0);
    assert_eq!(fs::read_to_string(top.join("etc/new")).unwrap(), "new");
    let inode = |name: &str| fs::metadata(base.join(name)).unwrap().ino();
    assert_eq!(inode("bin/run"), inode("bin/same"));
    assert_eq!(fs::read_link(base.join("bin/sh")).unwrap(), Path::new("/bin/run"));
}

#[test]
fn directory_without_an_entry_keeps_its_mode_from_the_layer_below() {
    let rig = Rig::new();
    let base: Files<'_> = &[("tmp", Directory, "1777")];
    let top: Files<'_> = &[("tmp/file", Regular, "")];
    let root = rig.bring(&Made::of(&[base, top])).unwrap().image.root;
    let top = match &root.layers {
        Some(layers) => &layers.lower[0],
        None => &root.directory,
    };
    assert!(top.join("tmp/file").exists());
    let mode = fs::metadata(top.join("tmp")).unwrap().mode();
    assert_eq!(mode & 0o7777, 0o1777);
}

#[test]
fn unpacked_layers_are_reused_and_kept_while_in_use() {
    let rig = Rig::new();
    let first = rig.bring(&Made::of(&[BASE, TOP])).unwrap();
    // The image is in the store now, so the archive is no longer needed.
    let registry = rig.directory.path().display().to_string();
    fs::remove_file(rig.directory.path().join("a:latest.tar")).unwrap();
    let again = provision(&rig.request("a", &registry), &Meter::default()).unwrap();
    assert_eq!(again, first);
    let store = rig.store();
    assert_eq!(store.image_of("c"), Some(again));
    assert_eq!(prune(&store, &[]).unwrap(), Some(Pruned::default()));
    store.forget("c").unwrap();
    assert_eq!(prune(&store, &["a".to_owned()]).unwrap(), Some(Pruned::default()));
    let all = Pruned { images: 1, layers: 2 };
    let kept = |kind| rig.directory.path().join("store").join(kind);
    fs::create_dir(kept("staging").join("interrupted")).unwrap();
    assert_eq!(prune(&store, &[]).unwrap(), Some(all));
    for kind in ["layers", "staging", "unsynced"] {
        assert_eq!(fs::read_dir(kept(kind)).unwrap().count(), 0, "{kind}");
    }
    assert!(provision(&rig.request("a", &registry), &Meter::default()).is_err());
}

#[test]
fn store_of_a_later_format_is_neither_used_nor_pruned() {
    let (rig, made) = (Rig::new(), Made::of(&[BASE]));
    rig.bring(&made).unwrap();
    fs::write(rig.directory.path().join("store/format"), "2\n").unwrap();
    let errors = [rig.bring(&made).unwrap_err(), prune(&rig.store(), &[]).unwrap_err()];
    for error in errors {
        assert!(error.to_string().contains("have format 2"), "{error}");
    }
}

#[test]
fn layer_that_was_lost_with_the_power_is_unpacked_again() {
    let (rig, made) = (Rig::new(), Made::of(&[BASE]));
    rig.bring(&made).unwrap();
    let store = rig.directory.path().join("store");
    let mut layers = fs::read_dir(store.join("layers")).unwrap();
    let layer = layers.next().unwrap().unwrap();
    let unsynced = store.join("unsynced").join(layer.file_name());
    let file = layer.path().join("etc/old");
    let brought = || {
        fs::write(&file, "").unwrap();
        rig.bring(&made).unwrap();
        fs::read_to_string(&file).unwrap()
    };
    assert_eq!(brought(), "", "the layer is used again in the same boot");
    fs::write(&unsynced, "an earlier boot").unwrap();
    rig.store().sync().unwrap();
    assert_eq!(brought(), "old");
    rig.store().sync().unwrap();
    assert!(!unsynced.exists());
    assert_eq!(brought(), "", "the layer is on disk");
}

#[test]
fn oci_layout_is_read_in_place() {
    let (rig, made) = (Rig::new(), Made::of(&[BASE]));
    let layout = rig.directory.path().join("b:1");
    let blobs = layout.join("blobs/sha256");
    fs::create_dir_all(&blobs).unwrap();
    let manifest = made.manifest().to_string().into_bytes();
    for blob in made.blobs().chain([&manifest]) {
        fs::write(blobs.join(images::Digest::of(blob).digits()), blob).unwrap();
    }
    let index = json!({"schemaVersion": 2, "manifests": [crate::rig::descriptor(&manifest)]});
    fs::write(layout.join("index.json"), index.to_string()).unwrap();
    let registry = rig.directory.path().display().to_string();
    let brought = provision(&rig.request("b:1", &registry), &Meter::default()).unwrap();
    assert_eq!(brought.image.command, ["a"]);
    let with_digest_of = |bytes: &[u8]| {
        let name = format!("b:1@{}", Digest::of(bytes));
        provision(&rig.request(&name, &registry), &Meter::default())
    };
    with_digest_of(&manifest).unwrap();
    let wrong = with_digest_of(b"another image");
    assert!(matches!(wrong, Err(ImageError::OtherImage { .. })));
}

#[test]
fn saved_image_with_another_digest_is_refused() {
    let (rig, made) = (Rig::new(), Made::of(&[BASE]));
    rig.bring(&made).unwrap();
    let registry = rig.directory.path().display().to_string();
    let with_digest_of = |bytes: &[u8]| {
        let name = format!("a@{}", Digest::of(bytes));
        provision(&rig.request(&name, &registry), &Meter::default())
    };
    let why = with_digest_of(b"another image").unwrap_err().to_string();
    assert!(why.contains(Digest::of(&made.config).digits()), "{why}");
    with_digest_of(&made.config).unwrap();
}

#[test]
fn compressed_archive_is_read() {
    let rig = Rig::new();
    let at = |name: &str| rig.directory.path().join(name);
    Made::of(&[BASE, TOP]).save(&at("plain"), "a:1");
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(&fs::read(at("plain")).unwrap()).unwrap();
    let packed = packed.finish().unwrap();
    let registry = rig.directory.path().display().to_string();
    let bring = |name: &str, extension: &str, content: &[u8]| {
        fs::write(at(&format!("{name}.{extension}")), content).unwrap();
        provision(&rig.request(name, &registry), &Meter::default())
    };
    assert_eq!(bring("a:1", "tar", &packed).unwrap().image.command, ["a"]);
    bring("a:2", "tar.gz", &packed).unwrap();
    let cut = bring("a:3", "tar", &packed[..packed.len() / 2]);
    assert!(matches!(cut, Err(ImageError::Read(_))), "{cut:?}");
    let other = bring("a:4", "tar", &[b'x'; 2_000]);
    assert!(matches!(other, Err(ImageError::NoArchive(_))), "{other:?}");
}

#[test]
fn containers_pull_the_same_image_at_once() {
    const CONTAINERS: usize = 8;
    let rig = Rig::new();
    Made::of(&[BASE]).save(&rig.directory.path().join("a:1.tar"), "a:1");
    let registry = rig.directory.path().display().to_string();
    for _ in 0..20 {
        let start = Barrier::new(CONTAINERS);
        thread::scope(|scope| {
            for number in 0..CONTAINERS {
                let mut request = rig.request("a:1", &registry);
                (request.container_id, request.cached) = (number.to_string(), false);
                let start = &start;
                scope.spawn(move || {
                    start.wait();
                    provision(&request, &Meter::default()).unwrap();
                });
            }
        });
    }
}
