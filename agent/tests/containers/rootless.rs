//! Containers of an agent that runs as an ordinary user. The tests run in another process of this
//! program, which belongs to that user.

use std::fs;
use std::os::unix::fs::chown;

use mesos_api as v1;
use nix::unistd::{User, geteuid};
use serde_json::json;
use types::{CommandInfo, TaskInfo, TaskState};

use crate::first::{save_shell, scripted};
use crate::images::{nested_command_runs_in, save, within};
use crate::on_request::default_options;
use crate::own_networks;
use crate::rig::{assert_finished, host_volume, shell, with_containers, with_volumes};
use crate::saved;

/// The argument with which this program runs the tests of an ordinary user.
pub(crate) const AS_USER: &str = "as-ordinary-user";

pub(crate) fn ordinary_users_have_containers() {
    let subordinate = fs::read_to_string("/etc/subuid").unwrap_or_default();
    let with_others = subordinate.lines().filter_map(|line| line.split(':').next());
    let users = ["nobody"].into_iter().chain(with_others.take(1));
    for user in users.filter_map(|name| User::from_name(name).unwrap()) {
        let program = std::env::current_exe().unwrap();
        let mut command = own_networks::as_user(&program, &user, AS_USER);
        command.current_dir("/");
        // Only root can remove everything that containers leave there.
        let directory = tempfile::tempdir().unwrap();
        chown(directory.path(), Some(user.uid.as_raw()), None).unwrap();
        command.env("TMPDIR", directory.path());
        match command.status() {
            // The exit codes of `setpriv` if it cannot execute a program.
            Ok(status) if matches!(status.code(), Some(126 | 127)) => {
                println!("NOT TRIED: {} cannot run this program", user.name);
            }
            Ok(status) => assert!(status.success(), "as {}", user.name),
            Err(error) => println!("NOT TRIED: {} cannot run this program: {error}", user.name),
        }
    }
}

/// Runs the tests as the current user.
pub(crate) fn run_as_user() {
    if let Err(error) = containers::UserNamespace::detect() {
        return println!("NOT TRIED: {error}");
    }
    with_containers(default_options(), async |cluster| {
        let me = geteuid();
        let outside = tempfile::tempdir().unwrap();
        fs::write(outside.path().join("word"), "hello\n").unwrap();
        let volume = |container_path: &str, mode| {
            host_volume(container_path, outside.path().display().to_string(), mode)
        };
        let volumes = vec![volume("data", v1::VolumeMode::Rw), volume("fixed", v1::VolumeMode::Ro)];
        let line = "id -u; cat data/word; echo no 2>&- > fixed/word || echo refused; echo $$ > pid";
        let task = with_volumes(shell("volumes", line), volumes);
        assert_finished(&cluster.end_of(task).await);
        let expected = format!("{me}\nhello\nrefused\n");
        assert_eq!(cluster.read("volumes", "stdout"), expected);
        assert!(cluster.read("volumes", "pid").trim().len() < 3, "its own process ids");

        if !save(&cluster.archives()) {
            return;
        }
        let line =
            "/bin/busybox id -u; cat /greeting; echo new > /greeting; echo x > /dev/null; exit 7";
        let ended = cluster.end_of(within("tools:1", shell("image", line))).await;
        assert_eq!(ended.exit_code, Some(7), "{ended:?}");
        assert_eq!(cluster.read("image", "stdout"), "0\nhello from the image\n");
        let command = CommandInfo::shell("kill -TERM $$");
        let task = TaskInfo { command: Some(command), ..shell("killed", "") };
        let ended = cluster.end_of(within("tools:1", task)).await;
        assert_eq!((ended.state, ended.signal), (TaskState::Failed, Some(15)));
        nested_command_runs_in("tools:1", cluster).await;

        assert!(save_shell(&cluster.archives()));
        let ended = cluster.end_of(scripted("first", "echo $$; exit 6")).await;
        assert_eq!(ended.exit_code, Some(6), "{ended:?}");
        assert_eq!(cluster.read("first", "stdout"), "1\n");
        cluster.run(scripted("stopped", "sleep 1000; echo next command"));
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        cluster.kill_within("stopped", std::time::Duration::from_secs(100_000));
        let ended = &cluster.ends(1).await["stopped"];
        assert_eq!((ended.state, ended.signal), (TaskState::Killed, Some(15)));
        assert_eq!(cluster.read("stopped", "stdout"), "");
        own_networks::containers_have_networks_of_their_own(cluster).await;
        own_networks::containers_reach_other_machines(cluster).await;
        own_networks::containers_know_their_clients(cluster).await;
        own_networks::isolated_container_is_checked_in_its_network(cluster).await;

        let (base, own) = (saved::base().unwrap(), saved::layer(&[("data/", 0o700, 999, "")]));
        let config = json!({"Env": ["PATH=/bin"], "User": "999:999"});
        saved::save(&cluster.archives(), "database", &config, &[&base, &own]);
        let line = "id -u; touch /data/file $MESOS_SANDBOX/file && echo written";
        let task = within("database:1", shell("database", line));
        assert_finished(&cluster.end_of(task).await);
        assert_eq!(cluster.read("database", "stdout"), "999\nwritten\n");
    });
}
