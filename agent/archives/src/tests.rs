use std::fs::{self, File};
use std::io::{Cursor, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::Path;
use std::process::Command;

use tar::{Builder, EntryType, Header};
use tempfile::TempDir;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use super::*;

/// Names and values of a pax header.
type Extensions<'a> = &'a [(&'a str, &'a [u8])];

/// Adds an entry, whose name may be wrong. `content` is the target of a link.
fn add(tar: &mut Builder<Vec<u8>>, name: &str, kind: EntryType, mode: u32, content: &[u8]) {
    let mut header = Header::new_gnu();
    header.set_entry_type(kind);
    header.set_mode(mode);
    header.set_mtime(1_000_000_000);
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    let is_link = matches!(kind, EntryType::Symlink | EntryType::Link);
    if is_link {
        header.set_link_name_literal(content).unwrap();
    }
    let content = if is_link { &[] } else { content };
    header.set_size(content.len() as u64);
    header.set_cksum();
    tar.append(&header, content).unwrap();
}

fn unpack(tar: Builder<Vec<u8>>) -> (TempDir, Result<(), ArchiveError>) {
    let directory = tempfile::tempdir().unwrap();
    let tar = tar.into_inner().unwrap();
    let settings = Settings { replace_directories: true, ..Settings::default() };
    let mut tree = Tree::new(directory.path(), settings).unwrap();
    let result = untar(&tar[..], &mut tree).and_then(|()| tree.finish());
    (directory, result)
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap().permissions().mode() & 0o7777
}

#[test]
fn hard_link_to_an_absolute_name_is_a_link_within_the_archive() {
    let mut tar = Builder::new(Vec::new());
    add(&mut tar, "/bin/run", EntryType::Regular, 0o755, b"hello");
    add(&mut tar, "/bin/same", EntryType::Link, 0o755, b"/bin/run");
    let (root, result) = unpack(tar);
    result.unwrap();
    let inode = |name: &str| fs::metadata(root.path().join(name)).unwrap().ino();
    assert_eq!(inode("bin/run"), inode("bin/same"));
}

#[test]
fn missing_target_of_a_hard_link_is_named() {
    let mut tar = Builder::new(Vec::new());
    add(&mut tar, "bin/sh", EntryType::Link, 0o755, b"bin/busybox");
    let error = unpack(tar).1.unwrap_err().to_string();
    assert!(error.starts_with("'bin/sh' is a hard link to 'bin/busybox'"), "{error}");
}

#[test]
fn sparse_files_of_all_pax_formats_are_whole() {
    let map = b"2\n1\n2\n5\n1\n";
    let mut packed = vec![0; 512];
    packed[..map.len()].copy_from_slice(map);
    packed.extend_from_slice(b"abc");
    let formats: [(Extensions<'_>, &[u8]); 3] = [
        (
            &[
                ("GNU.sparse.major", b"1"),
                ("GNU.sparse.minor", b"0"),
                ("GNU.sparse.name", b"disk.img"),
                ("GNU.sparse.realsize", b"8"),
            ],
            &packed,
        ),
        (
            &[
                ("GNU.sparse.size", b"8"),
                ("GNU.sparse.numblocks", b"2"),
                ("GNU.sparse.name", b"disk.img"),
                ("GNU.sparse.map", b"1,2,5,1"),
            ],
            b"abc",
        ),
        (
            &[
                ("GNU.sparse.size", b"8"),
                ("GNU.sparse.numblocks", b"2"),
                ("GNU.sparse.offset", b"1"),
                ("GNU.sparse.numbytes", b"2"),
                ("GNU.sparse.offset", b"5"),
                ("GNU.sparse.numbytes", b"1"),
                ("path", b"disk.img"),
            ],
            b"abc",
        ),
    ];
    for (extensions, content) in formats {
        let mut tar = Builder::new(Vec::new());
        let extensions = extensions.iter().copied();
        tar.append_pax_extensions(extensions).unwrap();
        let name = "GNUSparseFile.1/disk.img";
        add(&mut tar, name, EntryType::Regular, 0o644, content);
        let (root, result) = unpack(tar);
        result.unwrap();
        let files: Vec<_> = fs::read_dir(root.path()).unwrap().flatten().collect();
        assert_eq!(files.len(), 1);
        let whole = fs::read(root.path().join("disk.img")).unwrap();
        assert_eq!(whole, b"\0ab\0\0c\0\0");
    }
}

#[test]
fn archives_of_gnu_tar_are_unpacked_as_by_tar() {
    const HOLE: u64 = 4 << 20;
    let source = tempfile::tempdir().unwrap();
    let path = |name: &str| source.path().join(name);
    let disk = File::create(path("disk.img")).unwrap();
    for (offset, text) in [(0, b"start"), (HOLE, b"inner"), (3 * HOLE, b"end!!")] {
        disk.write_all_at(text, offset).unwrap();
    }
    disk.set_len(4 * HOLE).unwrap();
    fs::create_dir(path("ü-ñ")).unwrap();
    fs::hard_link(path("disk.img"), path("ü-ñ/same")).unwrap();
    let long = "long/".repeat(40);
    fs::create_dir_all(path(&long)).unwrap();
    fs::write(path(&long).join("file"), "text").unwrap();
    for flags in [
        &["--format=posix", "-S"][..],
        &["--format=gnu", "-S"],
        &["--format=posix", "-S", "--sparse-version=0.0"],
        &["--format=posix", "-S", "--sparse-version=0.1"],
        &["--format=posix"],
    ] {
        let mut tar = Command::new("tar");
        tar.args(flags).arg("-cf-").arg("-C").arg(source.path());
        let Ok(packed) = tar.arg(".").output() else {
            return println!("NOT TRIED: this machine has no tar");
        };
        let root = tempfile::tempdir().unwrap();
        let mut tree = Tree::new(root.path(), Settings::default()).unwrap();
        untar(&packed.stdout[..], &mut tree).unwrap();
        tree.finish().unwrap();
        let name = format!("{long}file");
        for name in ["disk.img", "ü-ñ/same", &name] {
            let unpacked = fs::read(root.path().join(name)).unwrap();
            assert!(unpacked == fs::read(path(name)).unwrap(), "{flags:?}: {name}");
        }
        let inode = |name: &str| fs::metadata(root.path().join(name)).unwrap().ino();
        assert_eq!(inode("disk.img"), inode("ü-ñ/same"));
    }
}

#[test]
fn damaged_map_of_a_sparse_file_is_an_error() {
    for map in [&b"x"[..], b"1,2,5", b"5,1,1,2", b"1,99"] {
        let mut tar = Builder::new(Vec::new());
        let extensions = [("GNU.sparse.size", &b"8"[..]), ("GNU.sparse.map", map)];
        tar.append_pax_extensions(extensions).unwrap();
        add(&mut tar, "a", EntryType::Regular, 0o644, b"abc");
        let error = unpack(tar).1.unwrap_err().to_string();
        assert!(error.contains("sparse"), "{error}");
    }
}

#[test]
fn directories_without_write_permission_are_filled_first() {
    let mut tar = Builder::new(Vec::new());
    add(&mut tar, "mod/", EntryType::Directory, 0o555, b"");
    add(&mut tar, "mod/cache/", EntryType::Directory, 0o500, b"");
    add(&mut tar, "mod/cache/go.mod", EntryType::Regular, 0o444, b"module a");
    let (root, result) = unpack(tar);
    result.unwrap();
    let path = |name: &str| root.path().join(name);
    assert_eq!(
        ["mod", "mod/cache", "mod/cache/go.mod"].map(|name| mode(&path(name))),
        [0o555, 0o500, 0o444]
    );
    assert_eq!(fs::metadata(path("mod")).unwrap().mtime(), 1_000_000_000);
    for name in ["mod/cache", "mod"] {
        fs::set_permissions(path(name), fs::Permissions::from_mode(0o755)).unwrap();
    }
}

#[test]
fn later_entry_replaces_an_earlier_one_of_another_kind() {
    let mut tar = Builder::new(Vec::new());
    for (name, kind, content) in [
        ("a", EntryType::Regular, "old"),
        ("a/", EntryType::Directory, ""),
        ("a/new", EntryType::Regular, "new"),
        ("b/", EntryType::Directory, ""),
        ("b/old", EntryType::Regular, "old"),
        ("b", EntryType::Regular, "new"),
        ("c", EntryType::Regular, "old"),
        ("c/new", EntryType::Regular, "new"),
        ("d", EntryType::Symlink, "a"),
        ("d", EntryType::Regular, "new"),
    ] {
        add(&mut tar, name, kind, 0o755, content.as_bytes());
    }
    let (root, result) = unpack(tar);
    result.unwrap();
    for name in ["a/new", "b", "c/new", "d"] {
        let content = fs::read_to_string(root.path().join(name)).unwrap();
        assert_eq!(content, "new", "{name}");
    }
}

#[test]
fn nothing_leads_outside() {
    for entries in [
        &[("../out", EntryType::Regular, "x")][..],
        &[("up", EntryType::Symlink, ".."), ("up/out", EntryType::Regular, "x")],
        // A directory that is known is looked up again after it was replaced.
        &[
            ("up/in", EntryType::Regular, "x"),
            ("up", EntryType::Symlink, ".."),
            ("up/out", EntryType::Regular, "x"),
        ],
        &[("out", EntryType::Link, "../out")],
    ] {
        let mut tar = Builder::new(Vec::new());
        for (name, kind, content) in entries {
            add(&mut tar, name, *kind, 0o755, content.as_bytes());
        }
        let (root, result) = unpack(tar);
        let error = result.unwrap_err().to_string();
        assert!(error.contains("leads outside"), "{entries:?}: {error}");
        assert!(!root.path().with_file_name("out").exists());
    }
}

#[test]
fn names_in_a_zip_are_utf_8_if_they_can_be() {
    let mut zip = ZipWriter::new(Cursor::new(Vec::new()));
    let options = SimpleFileOptions::default().unix_permissions(0o600);
    for name in ["d/ü-ñ.txt", "d/x.txt"] {
        zip.start_file(name, options).unwrap();
        zip.write_all(b"hello").unwrap();
    }
    let mut bytes = zip.finish().unwrap().into_inner();
    // Clears the flag that the name is UTF-8, as Info-ZIP and Python leave it; and writes x in code page 437.
    for i in 0..bytes.len() - 30 {
        let flags = match &bytes[i..i + 4] {
            b"PK\x03\x04" => i + 6,
            b"PK\x01\x02" => i + 8,
            _ => continue,
        };
        bytes[flags + 1] &= !0x08;
    }
    let name = b"d/x.txt";
    while let Some(at) = bytes.windows(name.len()).position(|part| part == name) {
        bytes[at + 2] = 0x81; // ü
    }
    let root = tempfile::tempdir().unwrap();
    let mut tree = Tree::new(root.path(), Settings::default()).unwrap();
    unzip(Cursor::new(bytes), &mut tree).unwrap();
    tree.finish().unwrap();
    let entries = fs::read_dir(root.path().join("d")).unwrap().flatten();
    let mut names: Vec<_> = entries.map(|entry| entry.file_name()).collect();
    names.sort();
    assert_eq!(names, ["ü-ñ.txt", "ü.txt"]);
    assert_eq!(mode(&root.path().join("d/ü.txt")), 0o600);
}
