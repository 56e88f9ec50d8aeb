use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use ruzstd::encoding::{CompressionLevel, compress_to_vec};

use super::*;
use tar::EntryType;

fn tar_of(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (name, kind, content) in entries {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(*kind);
        header.set_mode(0o755);
        let raw = &mut header.as_old_mut().name;
        raw[..name.len()].copy_from_slice(name.as_bytes());
        if matches!(*kind, EntryType::Symlink | EntryType::Link) {
            header.set_link_name_literal(content).unwrap();
            header.set_size(0);
            header.set_cksum();
            builder.append(&header, io::empty()).unwrap();
        } else {
            header.set_size(content.len() as u64);
            header.set_cksum();
            builder.append(&header, content.as_bytes()).unwrap();
        }
    }
    builder.into_inner().unwrap()
}

fn unpacked(name: &str, bytes: &[u8]) -> (tempfile::TempDir, Result<(), FetchError>) {
    let directory = tempfile::tempdir().unwrap();
    let into = directory.path().join("sandbox");
    fs::create_dir(&into).unwrap();
    let file = into.join(name);
    fs::write(&file, bytes).unwrap();
    let archive = Archive::of(&file).unwrap();
    let result = archive.unpack(&file, Path::new(name), &into, &Meter::default());
    (directory, result)
}

#[test]
fn archives_are_recognized_by_name() {
    let of = |name: &str| Archive::of(Path::new(name));
    assert_eq!(of("a/b.tar.gz"), Some(Archive::Files));
    assert_eq!(of("b.TGZ"), Some(Archive::Files));
    assert_eq!(of("b.txt.gz"), Some(Archive::Gz));
    assert_eq!(of("b.zip"), Some(Archive::Files));
    // As Apache Mesos leaves them.
    assert_eq!(of("b.jar"), None);
    assert_eq!(of("b.xz"), None);
}

#[test]
fn compressed_tar_is_unpacked() {
    let tar = tar_of(&[
        ("d/run", EntryType::Regular, "hello"),
        ("d/link", EntryType::Symlink, "run"),
        ("d/same", EntryType::Link, "d/run"),
    ]);
    let mut gz = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gz.write_all(&tar).unwrap();
    let mut bz2 = bzip2::write::BzEncoder::new(Vec::new(), bzip2::Compression::fast());
    bz2.write_all(&tar).unwrap();
    let zstd = compress_to_vec(tar.as_slice(), CompressionLevel::Fastest);
    for (name, bytes) in [
        ("a.tar", tar.clone()),
        ("a.tgz", gz.finish().unwrap()),
        ("a.tar.bz2", bz2.finish().unwrap()),
        // The content decides, not the name.
        ("plain.tgz", tar),
        ("txz.tar", include_bytes!("hello.txz").to_vec()),
        ("a.tar.zst", zstd),
        ("a.txz", include_bytes!("hello.txz").to_vec()),
    ] {
        let (directory, result) = unpacked(name, &bytes);
        result.unwrap();
        for file in ["link", "same"] {
            let file = directory.path().join("sandbox/d").join(file);
            assert_eq!(fs::read_to_string(file).unwrap(), "hello", "{name}");
        }
    }
}

#[test]
fn archive_entries_stay_in_the_directory() {
    for (entries, said) in [
        (vec![("../out", EntryType::Regular, "x")], "leads out"),
        (vec![("up", EntryType::Symlink, ".."), ("up/out", EntryType::Regular, "x")], "outside"),
        (vec![("out", EntryType::Link, "/etc/passwd")], ""),
        (vec![("pipe", EntryType::Fifo, "")], "'pipe' is of the kind"),
        (vec![("disk", EntryType::Block, "")], "'disk' is of the kind"),
    ] {
        let (directory, result) = unpacked("a.tar", &tar_of(&entries));
        let text = result.unwrap_err().to_string();
        assert!(text.contains(said), "{entries:?}: {text}");
        assert!(!directory.path().join("out").exists());
    }
}

#[test]
fn zip_keeps_modes_and_links() {
    let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
    let options = zip::write::SimpleFileOptions::default().unix_permissions(0o755);
    zip.start_file("bin/run", options).unwrap();
    zip.write_all(b"hello").unwrap();
    zip.add_symlink("link", "bin/run", options).unwrap();
    let (directory, result) = unpacked("a.zip", &zip.finish().unwrap().into_inner());
    result.unwrap();
    let run = directory.path().join("sandbox/link");
    assert_eq!(fs::read_to_string(&run).unwrap(), "hello");
    let mode = fs::metadata(&run).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o755);
    assert!(unpacked("a.zip", b"no zip").1.is_err());
    assert!(unpacked("a.tar.xz", b"no xz").1.is_err());
}

#[test]
fn zip_entries_are_not_written_through_links() {
    let mut zip = zip::ZipWriter::new(io::Cursor::new(Vec::new()));
    let options = zip::write::SimpleFileOptions::default();
    zip.add_symlink("up", "..", options).unwrap();
    zip.start_file("up/out", options).unwrap();
    let (directory, result) = unpacked("a.zip", &zip.finish().unwrap().into_inner());
    assert!(result.unwrap_err().to_string().contains("leads out"));
    assert!(!directory.path().join("out").exists());
}
