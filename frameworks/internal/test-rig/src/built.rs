//! Builds the executables that tests start. Cargo does that only for the binaries of the tested package.

use std::env;
use std::path::PathBuf;
use std::process::Command;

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

/// Builds targets with the profile and the features of the tests, so that no library is compiled twice. Returns the
/// directory of the profile.
fn build(targets: &[&str]) -> PathBuf {
    let test = env::current_exe().unwrap();
    let directory = test.ancestors().nth(2).expect("tests are in TARGET/PROFILE/deps");
    if env::var_os(ALL_BUILT).is_some() {
        return directory.to_owned();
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
    directory.to_owned()
}
