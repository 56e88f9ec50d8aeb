//! Tests of tasks with images.

use std::path::Path;

use api::access::{Grant, Level, Rules};
use api::agent::{Exec, RunTask, SetAccess};
use api::session::{Attending, Window};
use libproc::Probe;
use mesos_api::convert::in_image;
use mesos_api::{self as v1, Message as _};
use serde_json::{Value, json};
use types::{CommandInfo, Reason, TaskId, TaskInfo, TaskState};

use crate::mastered::{framework, framework_id};
use crate::rig::{Cluster, ISOLATION, assert_finished, pause, shell, with_agent};
use crate::saved;

/// Writes an image with a shell and a greeting. Returns false if this machine has no busybox.
pub(crate) fn save(archives: &Path) -> bool {
    let Some(base) = saved::base() else {
        return false;
    };
    let files = saved::layer(&[
        ("greeting", 0o644, 0, "hello from the image\n"),
        // A user name with user id 0.
        ("etc/passwd", 0o644, 0, "nobody:x:0:0::/:/bin/sh\n"),
    ]);
    let config = json!({
        "Env": ["PATH=/bin", "GREETING=hi", "USER=git"], "WorkingDir": "/srv/app", "StopSignal": "SIGINT",
        "Entrypoint": ["/bin/echo", "its"], "Cmd": ["own", "words"],
    });
    saved::save(archives, "tools", &config, &[&base, &files]);
    true
}

/// Runs `test` with an agent that has the image `tools:1`, if this machine can build it.
pub(crate) fn with_image(test: impl AsyncFnOnce(&mut Cluster)) {
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        if save(&cluster.archives()) {
            test(cluster).await;
        }
    });
}

pub(crate) fn within(image: &str, task: TaskInfo) -> TaskInfo {
    let opaque = in_image(image);
    TaskInfo { opaque, ..task }
}

pub(crate) fn task_gets_files_and_program_of_its_image() {
    with_image(async |cluster: &mut Cluster| {
        let line = "cat /greeting; pwd; echo $GREETING $PATH; echo kept > $MESOS_SANDBOX/file";
        assert_finished(&cluster.end_of(within("tools:1", shell("a", line))).await);
        let said = cluster.read("a", "stdout");
        assert_eq!(said, "hello from the image\n/srv/app\nhi /bin\n");
        assert_eq!(cluster.read("a", "file"), "kept\n");
        let silent = TaskInfo { command: Some(CommandInfo::default()), ..shell("b", "") };
        assert_finished(&cluster.end_of(within("tools:1", silent)).await);
        assert_eq!(cluster.read("b", "stdout"), "its own words\n");
        let command = Some(CommandInfo {
            user: Some("nobody".to_owned()),
            ..CommandInfo::shell("echo $USER $LOGNAME")
        });
        assert_finished(
            &cluster.end_of(within("tools:1", TaskInfo { command, ..shell("c", "") })).await,
        );
        assert_eq!(cluster.read("c", "stdout"), "git nobody\n");
    });
}

/// Adds container settings to a task.
pub(crate) fn contained(task: TaskInfo, container: Value) -> TaskInfo {
    let mut message = v1::TaskInfo::from(&task);
    let container = v1::ContainerInfo::from_json(container.to_string().as_bytes());
    message.container = Some(Box::new(container.unwrap()));
    message.try_into().unwrap()
}

/// Returns a task with these arguments that uses the image's own program.
pub(crate) fn words(id: &str, shell: bool, arguments: &[&str]) -> TaskInfo {
    let command = CommandInfo {
        shell,
        arguments: arguments.iter().map(|word| (*word).to_owned()).collect(),
        ..CommandInfo::default()
    };
    TaskInfo { command: Some(command), ..self::shell(id, "") }
}

pub(crate) fn arguments_follow_the_entrypoint_of_an_image() {
    with_image(async |cluster: &mut Cluster| {
        let mesos = json!({"type": "MESOS", "docker": {"image": "tools:1"}});
        let docker = json!({"type": "DOCKER", "docker": {"image": "tools:1"}});
        for (id, container, task, said) in [
            ("a", &mesos, words("a", true, &[]), "its own words\n"),
            ("b", &mesos, words("b", false, &["new", "words"]), "its new words\n"),
            ("c", &docker, words("c", false, &["new", "words"]), "its new words\n"),
        ] {
            let task = contained(task, container.clone());
            assert_finished(&cluster.end_of(task).await);
            assert_eq!(cluster.read(id, "stdout"), said);
        }
    });
}

pub(crate) fn tasks_of_a_group_have_their_own_images_and_volumes() {
    with_image(async |cluster: &mut Cluster| {
        let shared = |image: Value| {
            let source = json!({"type": "SANDBOX_PATH", "sandbox_path": {"type": "PARENT", "path": "common"}});
            let volume = json!({"mode": "RW", "container_path": "/mnt/common", "source": source});
            json!({"type": "MESOS", "mesos": image, "volumes": [volume]})
        };
        let image = json!({"image": {"type": "DOCKER", "docker": {"name": "tools:1"}}});
        let line = "cat /greeting; echo $GREETING $HOME; echo word > /mnt/common/file";
        let patient =
            "until [ -s common/file ]; do sleep 0.01; done; cat common/file; ls /greeting";
        let tasks = vec![
            contained(shell("inside", line), shared(image.clone())),
            contained(words("silent", true, &[]), shared(image)),
            shell("outside", &format!("{patient} || true")),
        ];
        cluster.run_group("pod", tasks);
        let ends = cluster.ends(3).await;
        for task in ["inside", "silent", "outside"] {
            assert_finished(&ends[task]);
        }
        let said = |task: &str| cluster.read("pod", &format!("tasks/{task}/stdout"));
        assert_eq!(said("inside"), "hello from the image\nhi /\n");
        assert_eq!(said("silent"), "its own words\n");
        assert_eq!(said("outside"), "word\n");

        let tasks =
            vec![shell("first", "sleep 1000"), within("nothing:1", shell("second", "true"))];
        cluster.run_group("nowhere", tasks);
        let ends = cluster.ends(2).await;
        for task in ["first", "second"] {
            assert_eq!(ends[task].reason, Some(Reason::ContainerLaunchFailed));
            let message = ends[task].message.clone().unwrap();
            assert!(message.contains("nothing:1.tar"), "{message}");
        }
    });
}

pub(crate) fn image_cannot_redefine_users_of_the_host() {
    with_image(async |cluster: &mut Cluster| {
        let as_nobody = |id: &str| {
            let command = CommandInfo {
                user: Some("nobody".to_owned()),
                ..CommandInfo::shell("cat /proc/self/status")
            };
            let task = TaskInfo { command: Some(command), ..shell(id, "") };
            within("tools:1", task)
        };
        assert_finished(&cluster.end_of(as_nobody("alone")).await);
        cluster.run_group("pod", vec![as_nobody("member")]);
        assert_finished(&cluster.ends(1).await["member"]);
        for (sandbox, file) in [("alone", "stdout"), ("pod", "tasks/member/stdout")] {
            let said = cluster.read(sandbox, file);
            assert!(said.contains("Uid:") && !said.contains("Uid:\t0\t"), "{said}");
        }
    });
}

pub(crate) fn nobody_of_a_team_has_its_id_and_name_in_containers() {
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        let Some(base) = saved::base() else { return };
        let users = saved::layer(&[
            ("etc/passwd", 0o644, 0, "nobody:x:65534:65534::/:/bin/sh\n"),
            ("of-nobody", 0o600, 65_534, ""),
            ("of-another", 0o600, 999, ""),
        ]);
        saved::save(&cluster.archives(), "users", &json!({"Env": ["PATH=/bin"]}), &[&base, &users]);
        let role: types::Role = "shop".parse().unwrap();
        let grant =
            Grant { who: "ci".to_owned(), role: role.clone(), level: Level::Run, users: [].into() };
        let rules = Rules { grants: vec![grant], ..Rules::default() };
        cluster.node.tell(&cluster.agent, SetAccess { rules, changes: None });
        let line = CommandInfo::shell(
            "cat /etc/passwd /proc/self/status; [ ! -e /of-nobody ] || { echo >> /of-nobody && ! cat /of-another; }",
        );
        let command = Some(CommandInfo { user: Some("nobody".to_owned()), ..line });
        let task = |id| TaskInfo { command: command.clone(), ..shell(id, "") };
        for (id, task) in [("plain", task("plain")), ("image", within("users:1", task("image")))] {
            cluster
                .node
                .tell(&cluster.agent, RunTask { framework: framework(), task, role: role.clone() });
            assert_finished(&cluster.ends(1).await[id]);
            let output = cluster.read(id, "stdout");
            let uid = output.strip_prefix("nobody:x:").expect(&output).split(':').next().unwrap();
            assert!(uid != "65534" && output.contains(&format!("Uid:\t{uid}\t")), "{output}");
        }
    });
}

/// Runs a shell command beside a task, in the same container. It ends when the returned client is dropped.
async fn exec(cluster: &Cluster, task: &str, line: &str) -> Probe<Attending> {
    let command = CommandInfo::argv(["sh", "-c", line]);
    exec_on(cluster, task, command, None).await
}

/// [`exec`] with a user and a terminal.
async fn exec_on(
    cluster: &Cluster,
    task: &str,
    command: CommandInfo,
    terminal: Option<Window>,
) -> Probe<Attending> {
    let client = cluster.node.probe::<Attending>("client");
    let exec = Exec {
        framework_id: framework_id(),
        task_id: TaskId::new(task).unwrap(),
        command,
        terminal,
        client: client.pid(),
        copy: None,
    };
    let started = cluster.node.ask(&cluster.agent, exec).await;
    started.unwrap().unwrap();
    client
}

pub(crate) fn nested_command_runs_in_the_image_of_its_task() {
    with_image(async |cluster: &mut Cluster| {
        nested_command_runs_in("tools:1", cluster).await;
        let endless = "while :; do sleep 1; done";
        let tasks = vec![shell("outside", endless), within("tools:1", shell("inside", endless))];
        cluster.run_group("pod", tasks);
        let mut running = 0;
        while running < 2 {
            let state = cluster.next_update().await.state;
            running += usize::from(state == TaskState::Running);
        }
        let output = "tasks/outside/stdout";
        let line = format!("cat /greeting >> $MESOS_SANDBOX/{output}");
        let _client = exec(cluster, "inside", &line).await;
        while cluster.read("pod", output) != "hello from the image\n" {
            pause().await;
        }
        cluster.kill_within("inside", std::time::Duration::ZERO);
        cluster.ends(2).await;
    });
}

/// Runs a task in an image, and another command in the container of the task.
pub(crate) async fn nested_command_runs_in(image: &str, cluster: &mut Cluster) {
    let task = shell("host", "while :; do sleep 1; done");
    cluster.run(within(image, task));
    assert_eq!(cluster.next_update().await.state, TaskState::Running);
    let _client = exec(cluster, "host", "cat /greeting >> $MESOS_SANDBOX/stdout").await;
    while cluster.read("host", "stdout") != "hello from the image\n" {
        pause().await;
    }
    cluster.kill_within("host", std::time::Duration::ZERO);
    cluster.ends(1).await;
}

pub(crate) fn nested_command_has_a_user_and_a_terminal_of_the_image() {
    with_image(async |cluster: &mut Cluster| {
        let endless = shell("host", "while :; do sleep 1; done");
        cluster.run(within("tools:1", endless));
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        // `tty` fails if the terminal has no name in the container.
        let line = "/bin/busybox tty | grep /dev/pts/ && id -u >> $MESOS_SANDBOX/stdout";
        let command =
            CommandInfo { user: Some("0:0".to_owned()), ..CommandInfo::argv(["sh", "-c", line]) };
        let _client = exec_on(cluster, "host", command, Some(Window::USUAL)).await;
        while cluster.read("host", "stdout") != "0\n" {
            pause().await;
        }
        cluster.kill_within("host", std::time::Duration::ZERO);
        cluster.ends(1).await;
    });
}

pub(crate) fn stop_signal_of_the_image_ends_its_task() {
    with_image(async |cluster: &mut Cluster| {
        let line = "trap 'echo interrupted; exit 0' INT; echo ready; while :; do sleep 0.1; done";
        cluster.run(within("tools:1", shell("a", line)));
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        while !cluster.read("a", "stdout").contains("ready") {
            pause().await;
        }
        let images = "/metrics/snapshot?prefix=containerizer/mesos/filesystem";
        let running =
            |count: f64| json!({"containerizer/mesos/filesystem/containers_new_rootfs": count});
        assert_eq!(cluster.page(images).await, running(1.0));
        cluster.kill_within("a", std::time::Duration::from_secs(60));
        assert_eq!(cluster.ends(1).await["a"].state, TaskState::Killed);
        assert_eq!(cluster.read("a", "stdout"), "ready\ninterrupted\n");
        assert_eq!(cluster.page(images).await, running(0.0));
    });
}

pub(crate) fn missing_image_fails_the_task_with_the_reason() {
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        let failed = cluster.end_of(within("nothing:1", shell("a", "true"))).await;
        assert_eq!(failed.state, TaskState::Failed);
        assert_eq!(failed.reason, Some(Reason::ContainerLaunchFailed));
        let message = failed.message.unwrap();
        assert!(message.contains("nothing:1.tar"), "{message}");
    });
}
