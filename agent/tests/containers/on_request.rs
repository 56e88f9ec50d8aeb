//! Tests of agents that isolate only tasks that request it, which is the default.

use std::fs;

use agent::containerizer::{Isolation, LinuxOptions};
use types::{CommandInfo, Reason, ResourceLimits, ResourceName, Scalar, TaskInfo, TaskState};

use crate::images::{save, within};
use crate::limits::hog;
use crate::rig::{ISOLATION, assert_finished, options, shell, with_containers};

/// Returns the options of an agent without any.
pub(crate) fn default_options() -> LinuxOptions {
    LinuxOptions {
        isolation: Isolation::default(),
        on_request: true,
        pids_max: u64::MAX,
        ..options(ISOLATION)
    }
}

pub(crate) fn plain_task_runs_outside_of_containers() {
    with_containers(default_options(), async |cluster| {
        let line = format!(
            "readlink /proc/self/ns/mnt /proc/self/ns/pid; cat /proc/self/cgroup; {}",
            hog(100)
        );
        assert_finished(&cluster.end_of(shell("plain", &line)).await);
        let own = |file: &str| fs::read_link(format!("/proc/self/ns/{file}")).unwrap();
        let cgroup = fs::read_to_string("/proc/self/cgroup").unwrap();
        let (mounts, pids) = (own("mnt"), own("pid"));
        let expected = format!("{}\n{}\n{cgroup}104857600\n", mounts.display(), pids.display());
        assert_eq!(cluster.read("plain", "stdout"), expected);
    });
}

pub(crate) fn image_and_limits_need_no_option() {
    with_containers(default_options(), async |cluster| {
        let limits = ResourceLimits::new().with(ResourceName::MEM, Scalar::from_units(64));
        let limited = |id: &str, mib| TaskInfo { limits: limits.clone(), ..shell(id, &hog(mib)) };
        assert_finished(&cluster.end_of(limited("modest", 1)).await);
        let failed = cluster.end_of(limited("hog", 200)).await;
        assert_eq!(failed.state, TaskState::Failed);
        assert_eq!(failed.reason, Some(Reason::ContainerLimitationMemory));
        if !save(&cluster.archives()) {
            return;
        }
        let line = "cat /greeting; echo $$ >&2";
        assert_finished(&cluster.end_of(within("tools:1", shell("image", line))).await);
        assert_eq!(cluster.read("image", "stdout"), "hello from the image\n");
        let command = CommandInfo {
            user: Some("nobody".to_owned()),
            ..CommandInfo::shell("grep NoNewPrivs /proc/self/status")
        };
        let task = TaskInfo { command: Some(command), ..shell("nobody", "") };
        assert_finished(&cluster.end_of(within("tools:1", task)).await);
        assert_eq!(cluster.read("nobody", "stdout"), "NoNewPrivs:\t1\n");
        // The first process of a namespace has the id 1 and holds it.
        let pid: u32 = cluster.read("image", "stderr").lines().last().unwrap().parse().unwrap();
        assert!(pid < 10, "{pid}");
    });
}

pub(crate) fn group_is_isolated_if_one_of_its_tasks_has_an_image() {
    with_containers(default_options(), async |cluster| {
        if !save(&cluster.archives()) {
            return;
        }
        cluster.run_group("plain", vec![shell("one", "true"), shell("long", "sleep 1000")]);
        assert_finished(&cluster.ends(1).await["one"]);
        // Its executor cannot make containers any more.
        cluster.run_group("plain", vec![within("tools:1", shell("late", "true"))]);
        let refused = &cluster.ends(1).await["late"];
        assert_eq!(refused.state, TaskState::Error);
        let message = refused.message.clone().unwrap();
        assert!(message.contains("under another executor"), "{message}");
        cluster.kill_within("long", std::time::Duration::ZERO);
        cluster.ends(1).await;
        let tasks = vec![
            within("tools:1", shell("inside", "cat /greeting")),
            shell("outside", "ls /greeting || true"),
        ];
        cluster.run_group("mixed", tasks);
        let ends = cluster.ends(2).await;
        assert_finished(&ends["inside"]);
        assert_finished(&ends["outside"]);
        let said = cluster.read("mixed", "tasks/inside/stdout");
        assert_eq!(said, "hello from the image\n");
    });
}
