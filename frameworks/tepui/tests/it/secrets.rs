//! Secrets: from `tepui secrets set` to the task, and into no file on the way.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use nix::unistd::geteuid;
use test_rig::{assert_contains, not_tried};

use crate::support::{Cluster, Done, http};

/// Value of the secret. It must not be in any command line, since those are stored.
const VALUE: &str = "correct-horse-battery-staple";

/// Sets a secret.
fn set(cluster: &Cluster, directory: &Path, name: &str) -> Done {
    let file = directory.join("value");
    fs::write(&file, VALUE).unwrap();
    let done = cluster.run(&["secrets", "set", name, "--file", file.to_str().unwrap()]);
    fs::remove_file(file).unwrap();
    done
}

/// Returns the files below a directory that contain the value.
fn files_with_value(directory: &Path, searched: &mut usize) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let (path, kind) = (entry.path(), entry.file_type().unwrap());
        if kind.is_dir() {
            found.extend(files_with_value(&path, searched));
        } else if kind.is_file() {
            *searched += 1;
            let content = fs::read(&path).unwrap_or_default();
            let value = VALUE.as_bytes();
            if content.windows(value.len()).any(|part| part == value) {
                found.push(path);
            }
        }
    }
    found
}

#[test]
fn status_names_a_master_that_lacks_the_key_of_a_secret() {
    let work = tempfile::tempdir().unwrap();
    let file = work.path().join("keys");
    let (first, second) = ("a".repeat(64), "b".repeat(64));
    fs::write(&file, &first).unwrap();
    let variables = [("TEPUI_SECRETS_KEY_FILE", file.as_os_str())];
    let cluster = Cluster::start_with(&["--agents=1"], &variables);
    assert_eq!(set(&cluster, work.path(), "password").code, Some(0));
    for (keys, is_reported) in [(second.clone(), true), (format!("{second}\n{first}"), false)] {
        fs::write(&file, keys).unwrap();
        let status = cluster.run(&["status"]).text();
        assert_eq!(status.contains("! the master lacks the key"), is_reported, "{status}");
    }
}

#[test]
fn secret_reaches_the_task_and_no_file() {
    let work = tempfile::tempdir().unwrap();
    let directory = format!("--work-dir={}", work.path().display());
    let verbose = [("RUST_LOG", "debug".as_ref())];
    let cluster = Cluster::start_with(&["--agents=1", &directory], &verbose);
    let done = set(&cluster, work.path(), "db-password");
    assert_eq!(done.code, Some(0), "{}", done.stderr);

    let digest = "printf %s \"$PASSWORD\" | sha256sum | cut -c1-64";
    let flags = ["--secret=PASSWORD=db-password", "--checkpoint"];
    let ran = cluster.run(&[&["run"], &flags[..], &[digest]].concat());
    assert_eq!(ran.text().trim(), digest_of_value(), "{}", ran.stderr);

    let (_program, task) = cluster.sleeper(&flags);
    let listed = cluster.run(&["secrets", "--json"]).json();
    assert_eq!(listed[0]["name"], "db-password");
    assert_eq!(listed[0]["used_by"][0], task.as_str());
    for path in ["/state", "/tasks", "/secrets", "/metrics/snapshot"] {
        let (status, page) = http(&cluster.master, "GET", path, "");
        assert!(status == 200 && !page.contains(VALUE), "{path}");
    }
    let mut searched = 0;
    let found = files_with_value(work.path(), &mut searched);
    assert_eq!(found, Vec::<PathBuf>::new(), "of {searched} files");
    assert!(work.path().join("master/registry").exists() && searched > 5);
}

/// Returns the digest of the value, by the same program as the tasks.
fn digest_of_value() -> String {
    let place = crate::support::TestDir::new();
    let mut command = place.command("sh");
    command.args(["-c", &format!("printf %s {VALUE} | sha256sum | cut -c1-64")]);
    crate::support::finish(command).text().trim().to_owned()
}

#[test]
fn task_with_unknown_or_forbidden_secret_fails_with_advice() {
    let cluster = Cluster::start(&["--agents=1"]);
    let directory = tempfile::tempdir().unwrap();
    let run = |flags: &[&str]| cluster.run(&[&["run"], flags, &["--", "true"]].concat());
    let unknown = run(&["--secret=A=shop/key", "--role=shop"]);
    assert_eq!(unknown.code, Some(125), "{}", unknown.stderr);
    let advice = "create it with `tepui secrets set shop/key`";
    assert!(unknown.stderr.contains(advice), "{}", unknown.stderr);
    let failed = cluster.run(&["ps", "--json", "--state=failed"]).json();
    let printed = cluster.run(&["logs", "--stderr", failed[0]["id"].as_str().unwrap()]);
    assert!(printed.text().contains(advice), "{}", printed.stderr);
    assert_eq!(set(&cluster, directory.path(), "shop/key").code, Some(0));
    assert_eq!(run(&["--secret=A=shop/key", "--role=shop"]).code, Some(0));
    let forbidden = run(&["--secret=A=shop/key", "--role=ads"]);
    assert_eq!(forbidden.code, Some(125));
    let advice = "run the task in the role shop";
    assert!(forbidden.stderr.contains(advice), "{}", forbidden.stderr);

    assert_eq!(cluster.run(&["secrets", "remove", "shop/key"]).code, Some(0));
    let again = cluster.run(&["secrets", "remove", "shop/key"]);
    assert!(again.stderr.contains("does not exist"), "{}", again.stderr);
}

#[test]
fn secrets_are_changed_over_http() {
    let cluster = Cluster::start(&["--agents=1"]);
    let ask = |method: &str, path: &str, body: &str| http(&cluster.master, method, path, body);
    assert_eq!(ask("PUT", "/secrets/shop/key", VALUE).0, 200);
    let (status, list) = ask("GET", "/secrets", "");
    assert!(status == 200 && list.contains("shop/key") && !list.contains(VALUE));
    assert_eq!(ask("PUT", "/secrets/not%20a%20name", VALUE).0, 400);
    assert_eq!(ask("POST", "/secrets/shop/key", VALUE).0, 405);
    assert_eq!(ask("DELETE", "/secrets/shop/key", "").0, 200);
    assert_eq!(ask("DELETE", "/secrets/shop/key", "").0, 404);
    let (_, help) = ask("GET", "/help/master", "");
    assert!(help.contains("PUT /secrets/NAME"), "{help}");
}

#[test]
fn files_with_secrets_are_readable_for_the_task_only() {
    if !geteuid().is_root() {
        return not_tried("Linux containers need root");
    }
    let variables = [
        ("MESOS_CONTAINERIZER", "linux".as_ref()),
        ("MESOS_ISOLATION", "filesystem/linux,namespaces/pid".as_ref()),
    ];
    let cluster = Cluster::start_with(&["--agents=1"], &variables);
    let open = fs::Permissions::from_mode(0o711);
    fs::set_permissions(cluster.place.path(), open).unwrap();
    let directory = tempfile::tempdir().unwrap();
    assert_eq!(set(&cluster, directory.path(), "key").code, Some(0));
    let script = "for f in /run/secrets/key own/key; do stat -c '%a %U' $f; sha256sum < $f | cut -c1-64; done; \
                  stat -f -c %T /run/secrets/key; ! touch /run/secrets/key";
    let done = cluster.run(&[
        "run",
        "--run-as=nobody",
        "--secret=/run/secrets/key=key",
        "--secret=own/key=key",
        script,
    ]);
    let digest = digest_of_value();
    let expected = format!("400 nobody\n{digest}\n400 nobody\n{digest}\ntmpfs\n");
    assert_eq!(done.text(), expected, "{}", done.stderr);
    assert_eq!(done.code, Some(0));
    assert!(!Path::new("/run/secrets/key").exists(), "only the container has it");
    let refused = cluster.run(&["run", "--secret=/no/such/file=key", "true"]);
    assert_contains!(refused.stderr, "/run/secrets");
}

#[test]
fn files_with_secrets_need_linux_containers() {
    let variables = [("MESOS_CONTAINERIZER", "posix".as_ref())];
    let cluster = Cluster::start_with(&["--agents=1"], &variables);
    let refused = cluster.run(&["run", "--secret=/run/secrets/key=key", "true"]);
    assert_ne!(refused.code, Some(0));
    let advice = "files with secrets";
    assert!(refused.stderr.contains(advice), "{}", refused.stderr);
}
