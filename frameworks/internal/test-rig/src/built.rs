//! Gives tests the executables and libraries of the workspace. Cargo only names the binaries of the tested package.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs};

/// Variable that `.ci/test.py` sets when it has just built the whole workspace. Tests then need not wait for the locks
/// of Cargo, which other checks hold.
const ALL_BUILT: &str = "TEPUI_TEST_BUILT";
/// Prefixes of variables that Cargo sets for a test. The build script of `ring` would run again if it saw them.
const PACKAGE_VARIABLES: [&str; 3] = ["CARGO_PKG_", "CARGO_MANIFEST_", "OUT_DIR"];

/// Builds an example of any crate of the workspace, and returns its path.
pub fn example(name: &str) -> PathBuf {
    build(&["--example", name]).join("examples").join(name)
}

/// Builds a binary of any crate of the workspace, and returns its path.
pub fn binary(name: &str) -> PathBuf {
    // Cargo enables the features of dev-dependencies only if it also builds a test or an example. This one is small.
    build(&["--bin", name, "--example", "hello"]).join(name)
}

/// Returns the files that were compiled for a library, such as `libserde-HASH.rlib`, the latest first. Earlier builds
/// leave several.
pub fn libraries(name: &str, extension: &str) -> Vec<PathBuf> {
    let is_wanted = |file: &PathBuf| {
        let stem = file.file_stem().unwrap().to_string_lossy();
        stem.split('-').next().unwrap().strip_prefix("lib") == Some(name)
            && file.extension().is_some_and(|it| it == extension)
    };
    let mut files: Vec<PathBuf> = outputs().flat_map(entries).filter(is_wanted).collect();
    files.sort_by_key(|file| Reverse(file.metadata().unwrap().modified().unwrap()));
    files
}

/// Returns a command for the compiler, which finds the dependencies of all [`libraries`].
pub fn rustc() -> Command {
    let mut rustc = Command::new(env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    rustc.args(outputs().map(|folder| format!("-Ldependency={}", folder.display())));
    rustc
}

/// Returns the directory of the profile with which this test was built.
fn profile_directory() -> PathBuf {
    let test = env::current_exe().unwrap();
    test.ancestors().nth(5).expect("tests are in PROFILE/build/PACKAGE/HASH/out").to_owned()
}

/// Returns the output directory of each compilation.
fn outputs() -> impl Iterator<Item = PathBuf> {
    entries(profile_directory().join("build")).flat_map(entries).map(|it| it.join("out"))
}

fn entries(directory: impl AsRef<Path>) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path())
}

/// Builds targets with the profile and the features of the tests, so that no library is compiled twice. Returns the
/// directory of the profile.
fn build(targets: &[&str]) -> PathBuf {
    let directory = profile_directory();
    if env::var_os(ALL_BUILT).is_some() {
        return directory;
    }
    let profile = directory.file_name().filter(|name| *name != "debug").unwrap_or("test".as_ref());
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.args(["build", "--locked", "--workspace"]).args(targets);
    cargo.arg("--profile").arg(profile).arg("--target-dir").arg(directory.parent().unwrap());
    for (name, _) in env::vars_os() {
        if PACKAGE_VARIABLES.iter().any(|prefix| name.to_string_lossy().starts_with(prefix)) {
            cargo.env_remove(name);
        }
    }
    let done = cargo.output().expect("Cargo is installed");
    eprint!("{}", String::from_utf8_lossy(&done.stderr));
    assert!(done.status.success(), "could not build {}", targets.join(" "));
    directory
}
