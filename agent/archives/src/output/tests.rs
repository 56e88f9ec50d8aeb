use std::io::Read as _;
use std::os::unix::fs::{FileTypeExt as _, symlink};

use nix::sys::stat::{Mode, SFlag, makedev, mknod};
use nix::unistd::{geteuid, mkfifo};
use tempfile::TempDir;

use super::*;

fn place() -> TempDir {
    tempfile::tempdir().unwrap()
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().mode() & 0o7777
}

/// Returns the names in a directory.
fn names(directory: &Path) -> Vec<String> {
    let entries = fs::read_dir(directory).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<String> = names.collect();
    names.sort();
    names
}

#[test]
fn links_are_followed_even_if_their_target_is_missing() {
    let place = place();
    let at = |name: &str| place.path().join(name);
    fs::create_dir(at("day")).unwrap();
    fs::write(at("day/real"), "old").unwrap();
    symlink("day/real", at("link")).unwrap();
    symlink("link", at("chain")).unwrap();
    symlink(at("day/missing"), at("dangling")).unwrap();
    symlink("loop", at("loop")).unwrap();
    for (link, target) in [("link", "day/real"), ("chain", "day/real"), ("dangling", "day/missing")]
    {
        write_file(&at(link), Access::Shared, link.as_bytes()).unwrap();
        assert!(at(link).is_symlink(), "{link}");
        assert_eq!(fs::read_to_string(at(target)).unwrap(), link);
    }
    assert!(write_file(&at("loop"), Access::Shared, b"").is_err());
    assert_eq!(names(&at("day")), ["missing", "real"]);
}

#[test]
fn pipes_and_devices_are_written_to_and_stay() {
    let place = place();
    let pipe = place.path().join("pipe");
    mkfifo(&pipe, Mode::S_IRWXU).unwrap();
    for create in [OutputFile::create, OutputFile::create_new] {
        let path = pipe.clone();
        let reader = std::thread::spawn(move || fs::read_to_string(path).unwrap());
        let mut file = create(&pipe, Access::Private).unwrap();
        file.write_all(b"text").unwrap();
        file.finish().unwrap();
        assert_eq!(reader.join().unwrap(), "text");
        assert!(pipe.metadata().unwrap().file_type().is_fifo());
    }
    let device = place.path().join("null");
    let all = Mode::from_bits_truncate(0o666);
    if !geteuid().is_root() || mknod(&device, SFlag::S_IFCHR, all, makedev(1, 3)).is_err() {
        return println!("NOT TRIED: only root can create devices");
    }
    // Fails on file systems that are mounted with `nodev`.
    let _ = write_file(&device, Access::Private, b"text");
    assert!(device.metadata().unwrap().file_type().is_char_device());
}

#[test]
fn open_files_are_written_where_they_are() {
    let (mut reader, writer) = io::pipe().unwrap();
    let number = std::os::fd::AsRawFd::as_raw_fd(&writer);
    for path in [format!("/dev/fd/{number}"), format!("/proc/self/fd/{number}")] {
        write_file(Path::new(&path), Access::Shared, b"x").unwrap();
    }
    drop(writer);
    let mut text = String::new();
    reader.read_to_string(&mut text).unwrap();
    assert_eq!(text, "xx");
    for path in ["-", "/dev/stdout", "/dev/fd/1"] {
        let file = OutputFile::create(Path::new(path), Access::Shared).unwrap();
        assert!(file.is_stdout(), "{path}");
    }
}

#[test]
fn file_has_its_old_content_until_the_new_one_is_complete() {
    let place = place();
    let path = place.path().join("file");
    fs::write(&path, "old").unwrap();
    let mut file = OutputFile::create(&path, Access::Shared).unwrap();
    file.write_all(b"half").unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap(), "old");
    drop(file);
    assert_eq!(fs::read_to_string(&path).unwrap(), "old");
    assert_eq!(names(place.path()), ["file"]);
    write_file(&path, Access::Shared, b"new").unwrap();
    assert_eq!(fs::read_to_string(&path).unwrap(), "new");
    assert_eq!(names(place.path()), ["file"]);
    let exists = OutputFile::create_new(&path, Access::Shared).unwrap_err();
    assert_eq!(exists.kind(), io::ErrorKind::AlreadyExists);
}

#[test]
fn replaced_file_keeps_its_attributes() {
    let place = place();
    let path = place.path().join("file");
    let set = |mode| fs::set_permissions(&path, Permissions::from_mode(mode)).unwrap();
    write_file(&path, Access::Private, b"").unwrap();
    assert_eq!(mode(&path), 0o600);
    for (before, access, after) in [
        (0o640, Access::Private, 0o640),
        (0o400, Access::Private, 0o400),
        (0o644, Access::Private, 0o600),
        (0o664, Access::Shared, 0o664),
        (0o755, Access::Shared, 0o755),
    ] {
        set(before);
        write_file(&path, access, b"new").unwrap();
        assert_eq!(mode(&path), after, "{before:o}");
    }
    let name = "user.origin";
    let labelled = rustix::fs::setxattr(&path, name, b"here", XattrFlags::empty()).is_ok();
    if geteuid().is_root() {
        std::os::unix::fs::chown(&path, Some(65_534), Some(65_533)).unwrap();
    }
    write_file(&path, Access::Private, b"newer").unwrap();
    let found = path.metadata().unwrap();
    if geteuid().is_root() {
        assert_eq!((found.uid(), found.gid()), (65_534, 65_533));
    }
    let mut value = [0; 9];
    if labelled {
        assert_eq!(rustix::fs::getxattr(&path, name, &mut value[..]), Ok(4));
    }
}

#[test]
fn hard_links_lead_to_the_new_content() {
    let place = place();
    let (path, other) = (place.path().join("file"), place.path().join("other"));
    fs::write(&path, "a longer text").unwrap();
    fs::hard_link(&path, &other).unwrap();
    for text in ["short", "a text that is longer"] {
        write_file(&path, Access::Shared, text.as_bytes()).unwrap();
        assert_eq!(fs::read_to_string(&other).unwrap(), text);
    }
}

#[test]
fn directories_are_refused() {
    let place = place();
    let missing = place.path().join("missing/");
    for path in [place.path(), &missing, Path::new("")] {
        assert!(write_file(path, Access::Shared, b"x").is_err(), "{path:?}");
    }
    assert!(names(place.path()).is_empty());
}
