//! The recipes of docs/RECIPES.md, typed as they are printed, do what people come for.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use test_rig::{Identity, assert_contains, ports};

use crate::support::{Cluster, finish, http};

/// Returns the command lines of the recipe whose paragraph begins with this text.
fn recipe(beginning: &str) -> Vec<String> {
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/RECIPES.md");
    let page = fs::read_to_string(page).unwrap();
    let (_, recipe) = page.split_once(beginning).expect("the recipe exists");
    let (_, block) = recipe.split_once("```sh\n").unwrap();
    let (block, _) = block.split_once("```").unwrap();
    let lines = block.replace("\\\n", "");
    let lines = lines.lines().map(|line| line.split(" #").next().unwrap());
    lines.map(|line| line.trim().to_owned()).collect()
}

/// Runs a line in a folder; returns what it prints.
fn typed(cluster: &Cluster, folder: &Path, line: &str) -> String {
    let done = finish(cluster.shell(folder, line));
    assert_eq!(done.code, Some(0), "{line}: {}{}", done.text(), done.stderr);
    done.text()
}

#[test]
fn web_service_answers_at_its_published_port() {
    serve_site(Identity::Root);
}

#[test]
fn web_service_of_a_member_answers_at_its_published_port() {
    serve_site(Identity::Token);
}

fn serve_site(identity: Identity) {
    // Other clusters on this machine offer the usual ports too.
    let [published, offered @ ..] = ports::free::<4>();
    let offered = offered.map(|port| format!("{port}-{port}")).join(",");
    let resources = format!("--agent-resources=cpus:4;mem:1024;ports:[{offered}]");
    let cluster = Cluster::typed_by(identity, &[&resources], &[]);
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("site")).unwrap();
    fs::write(folder.path().join("site/index.html"), "<h1>Welcome</h1>\n").unwrap();
    let mut printed = String::new();
    for line in recipe("**A web service") {
        let line = line.replace("-p 8001:", &format!("-p {published}:"));
        printed += &typed(&cluster, folder.path(), &line);
    }
    let address = format!("127.0.0.1:{published}");
    assert!(printed.contains(&format!("http://{address}")), "{printed}");
    let (status, page) = http(&address, "GET", "/", "");
    assert_eq!((status, page.as_str()), (200, "<h1>Welcome</h1>\n"));
    typed(&cluster, folder.path(), "tepui services remove --wait web");
}

#[test]
fn output_of_a_nightly_job_survives_a_restart_of_the_cluster() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("backup.sh"), "echo saved\n").unwrap();
    let work_dir = format!("--work-dir={}", folder.path().join("cluster").display());
    let lines = recipe("**A nightly job");
    let cluster = Cluster::up(&["--agents=1", &work_dir], &[]);
    let mut printed = String::new();
    for line in &lines {
        printed = typed(&cluster, folder.path(), line);
    }
    assert_eq!(printed, "saved\n");
    drop(cluster);
    let cluster = Cluster::up(&["--agents=1", &work_dir], &[]);
    let last = lines.last().unwrap();
    assert_eq!(typed(&cluster, folder.path(), last), "saved\n");
}

#[test]
fn python_script_finds_its_data_on_every_machine() {
    let cluster = Cluster::start(&[]);
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("data")).unwrap();
    fs::write(folder.path().join("data/words.txt"), "one two three\n").unwrap();
    let script = "import os\n\
                  words = open('data/words.txt').read().split()\n\
                  print(words[int(os.environ['TEPUI_INSTANCE']) - 1])\n";
    fs::write(folder.path().join("count.py"), script).unwrap();
    let lines = recipe("**A Python script with its data");
    let printed = typed(&cluster, folder.path(), &lines[0]);
    let lines: BTreeSet<&str> = printed.lines().collect();
    let expected = ["python3-1| one", "python3-2| two", "python3-3| three"];
    assert_eq!(lines, BTreeSet::from(expected));
    let tasks = cluster.run(&["ps", "--all", "--json"]).json();
    let agents = tasks.as_array().unwrap().iter().map(|task| task["agent_id"].to_string());
    assert_eq!(agents.collect::<BTreeSet<_>>().len(), 3, "{tasks}");
}

#[test]
fn failed_command_without_its_file_is_told_how_to_bring_it() {
    let cluster = Cluster::start(&["--agents=1"]);
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("count.py"), "print(1)\n").unwrap();
    let run = |line: &str| finish(cluster.shell(folder.path(), line));
    let failed = run("tepui run python3 count.py");
    assert_eq!(failed.code, Some(2), "{}", failed.stderr);
    let advice = "bring files with --file, such as --file=count.py";
    assert!(failed.stderr.contains(advice), "{}", failed.stderr);
    let brought = run("tepui run --instances 2 --file count.py python3 count.py");
    assert_eq!(brought.code, Some(0), "{}", brought.stderr);
    assert_eq!(brought.text().lines().count(), 2);
    let port = run("tepui run --ports=http 'test $PORT0 = $PORT_HTTP && test $PORT0 -gt 0'");
    assert_eq!((port.code, port.stderr.as_str()), (Some(0), ""));
    let portless = run("tepui run 'echo $PORT0'");
    assert_contains!(portless.stderr, "add --ports=1");
}
