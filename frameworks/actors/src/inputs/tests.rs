//! Packs inputs, and unpacks them as an agent does.

use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::{PermissionsExt as _, symlink};
use std::os::unix::net::UnixListener;
use std::process::Command;

use tempfile::tempdir;

use super::*;

#[test]
fn files_keep_their_paths_and_modes_and_are_sent_once() {
    let (home, sandbox) = (tempdir().unwrap(), tempdir().unwrap());
    let (here, there) = (|it| home.path().join(it), |it| sandbox.path().join(it));
    fs::create_dir_all(here("data/empty")).unwrap();
    fs::create_dir(here("bin")).unwrap();
    for name in ["bin/tool", "bin/other", "data/words"] {
        fs::write(here(name), name).unwrap();
    }
    fs::set_permissions(here("bin/tool"), Permissions::from_mode(0o755)).unwrap();
    symlink(here("bin/other"), here("data/link")).unwrap();
    let paths = ["data/words", "./bin/tool", "data/", "data"].map(PathBuf::from);
    let trees = files::list(home.path(), &paths).unwrap();
    assert_eq!(trees.len(), 2);
    for tree in &trees {
        let mut archive = Vec::new();
        tree.write(&mut archive).unwrap();
        tar::Archive::new(&archive[..]).unpack(sandbox.path()).unwrap();
    }
    let runs = |name| fs::metadata(there(name)).unwrap().permissions().mode() & 0o100 != 0;
    assert!(runs("bin/tool") && !runs("data/words"));
    assert!(there("data/empty").is_dir() && !there("bin/other").exists());
    assert!(!there("data/link").is_symlink());
    assert_eq!(fs::read(there("data/link")).unwrap(), b"bin/other");

    let before = trees[1].pack().unwrap().digest();
    File::open(here("data/words")).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(trees[1].pack().unwrap().digest(), before);
    let sent = SentInputs { names: trees[0].first_components().collect(), ..Default::default() };
    assert_eq!([sent.unused_name("bin"), sent.unused_name("tool")], ["bin_", "tool"]);
}

#[test]
fn unusable_inputs_are_refused_with_the_reason() {
    let home = tempdir().unwrap();
    let here = |name| home.path().join(name);
    File::create(here("huge")).unwrap().set_len(5 << 30).unwrap();
    UnixListener::bind(here("socket")).unwrap();
    fs::create_dir(here("loop")).unwrap();
    symlink(".", here("loop/again")).unwrap();
    for (path, reason) in [
        ("missing", "does not exist"),
        ("", "not a relative path"),
        ("/data", "not a relative path"),
        ("a/../../b", "not a relative path"),
        ("stdout", "rename it"),
        ("huge", "exceeds 4 GB"),
        ("socket", "neither a file nor a directory"),
        ("loop", "loop/again/again"),
    ] {
        let error = files::list(home.path(), &[path.into()]).err().unwrap().to_string();
        assert!(error.contains(reason), "{error}");
    }
    for name in ["", "A=b", "1A", "A;b", crate::launcher::VARIABLE] {
        assert!(variables::check(&[name.to_owned()].into()).is_err(), "{name}");
    }
}

#[test]
fn variables_arrive_unchanged_and_leave_no_file() {
    let value = b"it's \"$HOME\" `a` \\\n\xff";
    let all =
        [("A", Some(OsString::from_vec(value.to_vec()))), ("B", Some("".into())), ("C", None)];
    let [archive, again] = [(); 2].map(|()| variables::pack(all.iter().cloned()).unwrap());
    assert_ne!(archive, again, "the digest must not depend on the values alone");
    let sandbox = tempdir().unwrap();
    tar::Archive::new(&archive[..]).unpack(sandbox.path()).unwrap();
    let print = ["sh", "-c", r#"printf %s "$A,${B-unset},${C-unset}""#];
    let words = variables::wrap(print.map(str::to_owned).to_vec());
    let mut host = Command::new(&words[0]);
    let output = host.args(&words[1..]).env("C", "agent").current_dir(&sandbox).output().unwrap();
    assert_eq!(output.stdout, [&value[..], b",,unset"].concat());
    assert_eq!(fs::read_dir(&sandbox).unwrap().count(), 0);
}
