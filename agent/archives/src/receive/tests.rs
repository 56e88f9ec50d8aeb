use std::ffi::OsStr;
use std::fs::{File, Permissions};
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::os::unix::net::UnixListener;

use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use nix::unistd::mkfifo;

use super::*;
use crate::Packer;

/// Packs a file or directory. Returns the archive and the problems.
fn packed(from: &Path) -> (Vec<u8>, Vec<String>) {
    let mut packer = Packer::new(Vec::new()).sparse();
    packer.add(from, &name_of(from)).unwrap();
    let missing = std::mem::take(&mut packer.missing);
    (packer.finish().unwrap(), missing)
}

fn copy(from: &Path, to: &Path, missing: MissingDirectories) -> Result<(), ArchiveError> {
    receive(&packed(from).0[..], to, missing)
}

/// Returns all files below a directory, with their content.
fn files(directory: &Path) -> Vec<String> {
    let mut files = Vec::new();
    let mut left = vec![directory.to_owned()];
    while let Some(path) = left.pop() {
        if path.is_dir() {
            left.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let name = path.strip_prefix(directory).unwrap();
        files.push(format!("{}={}", Shown(name), fs::read_to_string(&path).unwrap()));
    }
    files.sort();
    files
}

#[test]
fn destinations_are_chosen_as_by_docker_cp() {
    let source = tempfile::tempdir().unwrap();
    let at = |name: &str| source.path().join(name);
    fs::create_dir_all(at("dir/sub")).unwrap();
    fs::write(at("dir/sub/a"), "1").unwrap();
    fs::write(at("file"), "2").unwrap();
    use MissingDirectories::{Created, CreatedForDirectories, Refused};
    for (from, to, missing, expected) in [
        // The destination does not exist.
        ("file", "new", Refused, Some("new=2")),
        ("file", "new/", Refused, None),
        ("file", "new/", Created, Some("new/file=2")),
        ("file", "new/name", CreatedForDirectories, None),
        ("file", "new/name", Created, Some("new/name=2")),
        ("dir", "new", Refused, Some("new/sub/a=1")),
        ("dir/", "new/", Refused, Some("new/sub/a=1")),
        ("dir/.", "new", Refused, Some("new/sub/a=1")),
        ("dir", "new/more", Refused, None),
        ("dir", "new/more", CreatedForDirectories, Some("new/more/sub/a=1")),
        // It is a file.
        ("file", "old", Refused, Some("old=2")),
        ("dir", "old", Created, None),
        ("dir/.", "old", Created, None),
        // It is a directory.
        ("file", "there", Refused, Some("there/file=2")),
        ("dir", "there", Refused, Some("there/dir/sub/a=1")),
        ("dir", "there/", Refused, Some("there/dir/sub/a=1")),
        ("dir/.", "there", Refused, Some("there/sub/a=1")),
        ("dir/sub/..", "there", Refused, Some("there/sub/a=1")),
        ("file", "with", Refused, None),
        ("dir", "with", Refused, None),
    ] {
        let place = tempfile::tempdir().unwrap();
        let to_path = place.path().join(to);
        fs::create_dir(place.path().join("there")).unwrap();
        // Here, the names of the source are taken by the other kind.
        fs::create_dir_all(place.path().join("with/file")).unwrap();
        fs::write(place.path().join("with/dir"), "old").unwrap();
        fs::write(place.path().join("old"), "old").unwrap();
        let before = files(place.path());
        let copied = copy(&at(from), &to_path, missing);
        let after = files(place.path());
        let new: Vec<&String> = after.iter().filter(|file| !before.contains(file)).collect();
        assert_eq!(new, Vec::from_iter(expected), "{from} {to} {missing:?}: {copied:?}");
        assert_eq!(copied.is_ok(), expected.is_some(), "{from} {to}: {copied:?}");
        assert!(
            expected == Some("old=2") || after.len() == before.len() + new.len(),
            "{from} {to}"
        );
    }
}

#[test]
fn all_names_links_and_modes_are_copied() {
    let (source, place) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let top = source.path().join("top");
    let long = "0123456789".repeat(25);
    let names: [&[u8]; 6] = [b"caf\xe9", b"new\nline", b"\x1b[31m", b"-rf", b" ", long.as_bytes()];
    for name in names {
        let directory = top.join(OsStr::from_bytes(name));
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join(OsStr::from_bytes(name)), name).unwrap();
    }
    symlink("caf/../-rf/-rf", top.join("relative")).unwrap();
    symlink("/no/such/file", top.join("absolute")).unwrap();
    symlink(&long, top.join("long")).unwrap();
    symlink("..", top.join("loop")).unwrap();
    fs::write(top.join("run"), "#!/bin/sh\n").unwrap();
    fs::create_dir(top.join("closed")).unwrap();
    fs::write(top.join("closed/inner"), "").unwrap();
    for (name, mode) in [("run", 0o750), ("closed", 0o555)] {
        fs::set_permissions(top.join(name), Permissions::from_mode(mode)).unwrap();
    }
    let to = place.path().join("copy");
    copy(&top, &to, MissingDirectories::Refused).unwrap();
    for name in names {
        let name = OsStr::from_bytes(name);
        assert_eq!(fs::read(to.join(name).join(name)).unwrap(), name.as_bytes());
    }
    for name in ["relative", "absolute", "long", "loop"] {
        let target = |directory: &Path| fs::read_link(directory.join(name)).unwrap();
        assert_eq!(target(&to), target(&top));
    }
    for name in ["run", "closed"] {
        let about = |directory: &Path| {
            let found = fs::metadata(directory.join(name)).unwrap();
            (found.mode(), found.mtime())
        };
        assert_eq!(about(&to), about(&top));
    }
    for top in [&top, &to] {
        fs::set_permissions(top.join("closed"), Permissions::from_mode(0o755)).unwrap();
    }
}

#[test]
fn links_that_lead_out_of_the_directory_are_reported() {
    let source = tempfile::tempdir().unwrap();
    let top = source.path().join("top");
    fs::create_dir_all(top.join("sub")).unwrap();
    for (name, target) in [
        ("absolute", "/etc/hosts"),
        ("beside", "../other"),
        ("inner", "sub/../sub"),
        ("sub/above", "../absolute"),
        ("sub/out", "../../top"),
    ] {
        symlink(target, top.join(name)).unwrap();
    }
    let mut packer = Packer::new(Vec::new());
    packer.add(&top, Path::new("top")).unwrap();
    let expected = ["absolute", "beside", "sub/out"].map(|name| top.join(name));
    assert_eq!(packer.leading_out, expected);
}

#[test]
fn named_link_is_followed() {
    let place = tempfile::tempdir().unwrap();
    let at = |name: &str| place.path().join(name);
    fs::create_dir(at("day")).unwrap();
    fs::write(at("day/a"), "1").unwrap();
    symlink("day", at("latest")).unwrap();
    symlink("day/a", at("a")).unwrap();
    fs::create_dir(at("to")).unwrap();
    for name in ["latest", "a"] {
        copy(&at(name), &at("to"), MissingDirectories::Refused).unwrap();
    }
    assert_eq!(files(&at("to")), ["a=1", "latest/a=1"]);
    assert!(!at("to/a").is_symlink() && !at("to/latest").is_symlink());
}

#[test]
fn cut_archive_changes_no_file() {
    let (source, place) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let from = source.path().join("dir");
    fs::create_dir(&from).unwrap();
    fs::write(from.join("data"), vec![b'x'; 100_000]).unwrap();
    let (directory, file) = (packed(&from).0, packed(&from.join("data")).0);
    let old = place.path().join("dir/data");
    fs::create_dir(place.path().join("dir")).unwrap();
    fs::write(&old, "old").unwrap();
    for (archive, to) in [(directory, place.path()), (file, &*old)] {
        for length in [0, 600, 2_000, 90_000] {
            let received = receive(&archive[..length], to, MissingDirectories::Refused);
            assert!(received.is_err(), "{length}");
            assert_eq!(files(place.path()), ["dir/data=old"], "{length}");
        }
        receive(&archive[..], to, MissingDirectories::Refused).unwrap();
        assert_eq!(fs::read(&old).unwrap().len(), 100_000);
        fs::write(&old, "old").unwrap();
    }
}

#[test]
fn full_disk_is_an_error() {
    let place = tempfile::tempdir().unwrap();
    let (from, full) = (place.path().join("data"), place.path().join("full"));
    fs::write(&from, "new").unwrap();
    let all = Mode::from_bits_truncate(0o666);
    let made = mknod(&full, SFlag::S_IFCHR, all, makedev(1, 7)); // as `/dev/full`
    if made.is_err() || File::options().write(true).open(&full).is_err() {
        return println!("NOT TRIED: only root can create devices");
    }
    let error = copy(&from, &full, MissingDirectories::Refused).unwrap_err();
    assert!(error.to_string().contains("No space"), "{error}");
}

#[test]
fn unreadable_and_special_files_are_reported() {
    let source = tempfile::tempdir().unwrap();
    let top = source.path().join("top");
    fs::create_dir(&top).unwrap();
    fs::write(top.join("data"), "1").unwrap();
    mkfifo(&top.join("pipe"), Mode::S_IRWXU).unwrap();
    let _listener = UnixListener::bind(top.join("socket")).unwrap();
    assert!(top.join("pipe").metadata().unwrap().file_type().is_fifo());
    let mut packer = Packer::new(Vec::new());
    packer.add(&top, Path::new("top")).unwrap();
    packer.add(&top.join("no\nsuch"), Path::new("x")).unwrap();
    assert_eq!(packer.skipped, [top.join("pipe"), top.join("socket")]);
    let [missing] = &packer.missing[..] else {
        panic!("{:?}", packer.missing);
    };
    assert!(missing.contains("no\\nsuch': No such file"), "{missing}");
}

#[test]
fn holes_of_large_files_stay_holes() {
    const SIZE: u64 = 1 << 40;
    let (source, place) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let top = source.path().join("top");
    fs::create_dir(&top).unwrap();
    let disk = File::create(top.join("disk")).unwrap();
    std::os::unix::fs::FileExt::write_all_at(&disk, b"end", SIZE - 3).unwrap();
    if disk.metadata().unwrap().blocks() > 1_000 {
        return println!("NOT TRIED: this file system has no sparse files");
    }
    let small = source.path().join("small");
    File::create(&small).unwrap().set_len(3_000_000).unwrap();
    copy(&small, place.path(), MissingDirectories::Refused).unwrap();
    let zeros = fs::read(place.path().join("small")).unwrap();
    assert!(zeros.len() == 3_000_000 && zeros.iter().all(|byte| *byte == 0));
    copy(&top, place.path(), MissingDirectories::Refused).unwrap();
    let copied = File::open(place.path().join("top/disk")).unwrap();
    let mut end = [0; 3];
    std::os::unix::fs::FileExt::read_exact_at(&copied, &mut end, SIZE - 3).unwrap();
    assert_eq!((copied.metadata().unwrap().len(), &end), (SIZE, b"end"));
}

#[test]
fn contents_of_directories_have_no_name() {
    for (path, name) in [
        ("out", "out"),
        ("a/out//", "out"),
        ("out/.", "."),
        ("out/./", "."),
        ("a/..", "."),
        (".", "."),
        ("", "."),
        ("/", "."),
        ("...", "..."),
    ] {
        assert_eq!(name_of(Path::new(path)), Path::new(name), "{path}");
    }
}

#[test]
fn stream_gets_the_content_of_a_file_or_the_archive_of_a_directory() {
    let source = tempfile::tempdir().unwrap();
    let top = source.path().join("top");
    fs::create_dir(&top).unwrap();
    fs::write(top.join("a"), "text").unwrap();
    let (directory, file) = (packed(&top).0, packed(&top.join("a")).0);
    for (archive, expected) in [(&directory, &directory[..]), (&file, b"text")] {
        let mut stream = Vec::new();
        receive_to_stream(&archive[..], &mut stream).unwrap();
        assert!(stream == expected);
    }
    for length in [0, 100, 514] {
        assert!(receive_to_stream(&file[..length], &mut Vec::new()).is_err());
    }
}
