//! Installs the files that `package/make` has left in target/package, on machines with real systemd.

use std::fs;
use std::path::Path;

use test_rig::assert_contains;

use crate::cluster::Cluster;

/// Installs the file with this extension, runs a task, installs it again as an upgrade, and removes it.
fn install_and_remove(extension: &str, install: &str, remove: &str) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/package");
    let mut files = fs::read_dir(folder).into_iter().flatten().map(|file| file.unwrap().path());
    let file = files.find(|file| file.extension().is_some_and(|it| it == extension));
    let file = file.expect("the package is missing: run frameworks/tepui/package/make");
    let cluster = Cluster::boot_empty("package", 1).expect("a release needs this test");
    let machine = cluster.on(1);
    fs::copy(file, machine.path("package")).unwrap();
    machine.sh("test ! -e /usr/bin/tepui");
    for _ in 0..2 {
        machine.sh(install);
        assert_contains!(machine.sh("tepui --version"), env!("CARGO_PKG_VERSION"));
        cluster.await_agents(1, 1);
        machine.eventually("tepui run -- echo hello", |text| text.contains("hello"));
    }
    machine.sh("tepui-bench --help; test -s /usr/lib/libmesos.so");
    machine.sh("test -s /usr/share/doc/tepui/licences.txt");
    machine.sh(remove);
    machine.sh("test ! -e /usr/bin/tepui; test -d /var/lib/tepui");
    assert_ne!(machine.try_sh("systemctl is-active tepui-master tepui-agent").code, Some(0));
}

#[test]
#[ignore = "needs the package, which `.ci/run release` builds"]
fn debian_package_runs_a_task_and_is_removed() {
    // The machine has the libraries of this system, but not its list of installed packages.
    let install = "mkdir -p /var/lib/dpkg; dpkg --install --force-depends package";
    install_and_remove("deb", install, "dpkg --remove tepui");
}

#[test]
#[ignore = "needs the package, which `.ci/run release` builds"]
fn archive_runs_a_task_and_is_removed() {
    install_and_remove("zst", "tar -xf package; tepui-*/install", "tepui-*/install --remove");
}
