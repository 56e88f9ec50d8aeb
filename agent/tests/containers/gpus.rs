//! Tests of tasks with devices. The GPUs of these tests have the numbers of `/dev/zero` and
//! `/dev/full`.

use std::fs;
use std::path::Path;

use agent::DeviceOptions;
use devices::{Registry, offer};
use types::{Resources, TaskInfo, TaskState};

use crate::images::{save, within};
use crate::rig::{Cluster, ISOLATION, assert_finished, options, shell, with_devices};

/// Prints the devices that the task can open, and the variable with its GPUs.
const CHECK: &str = "for file in zero full; do (exec 3< /dev/$file) 2> /dev/null && echo $file; \
                     done; echo gpus=$NVIDIA_VISIBLE_DEVICES";

/// Defines two GPUs. Each has the files in `more`, which is YAML.
fn gpus(more: &str) -> DeviceOptions {
    let folder = tempfile::tempdir().unwrap();
    let text = format!(
        "cdiVersion: 0.6.0\nkind: nvidia.com/gpu\ncontainerEdits: {{{more}}}\ndevices:\n\
         - {{name: '0', containerEdits: {{deviceNodes: [{{path: /dev/zero, type: c, major: 1, minor: 5}}]}}}}\n\
         - {{name: '1', containerEdits: {{deviceNodes: [{{path: /dev/full}}]}}}}\n"
    );
    fs::write(folder.path().join("gpus.yaml"), text).unwrap();
    let registry = Registry::read(&[folder.path().to_owned()], folder.path());
    assert_eq!(registry.problems(), [""; 0]);
    let offered = offer(&registry, &[], true).unwrap();
    DeviceOptions { registry, offered, found_gpus: true }
}

fn with_gpus(count: u64, task: TaskInfo) -> TaskInfo {
    let resources = task.resources.clone() + Resources::new().gpus(count);
    TaskInfo { resources, ..task }
}

/// Runs a task with the first GPU that waits, a task with the other one, and a task without GPUs.
async fn run_neighbours(cluster: &mut Cluster) {
    let waits = format!("{CHECK}; echo > ready; while ! [ -e done ]; do sleep 0.02; done");
    cluster.run(with_gpus(1, shell("first", &waits)));
    assert_eq!(cluster.next_update().await.state, TaskState::Running);
    assert_finished(&cluster.end_of(with_gpus(1, shell("second", CHECK))).await);
    assert_finished(&cluster.end_of(shell("third", CHECK)).await);
    cluster.write("first", "done");
    assert_finished(&cluster.ends(1).await["first"]);
    assert_eq!(cluster.read("first", "stdout"), "zero\ngpus=0\n");
    assert_eq!(cluster.read("second", "stdout"), "full\ngpus=1\n");
    assert_eq!(cluster.read("third", "stdout"), "gpus=\n");
    let both = with_gpus(2, shell("both", CHECK));
    assert_finished(&cluster.end_of(both).await);
    assert_eq!(cluster.read("both", "stdout"), "zero\nfull\ngpus=0,1\n");
}

pub(crate) fn task_opens_its_own_gpu_and_no_other() {
    for isolation in [ISOLATION.to_owned(), format!("{ISOLATION},cgroups/devices")] {
        with_devices(options(&isolation), gpus(""), async |cluster| {
            run_neighbours(cluster).await;
        });
    }
}

pub(crate) fn image_task_has_the_files_and_hooks_of_its_gpu() {
    let hook = tempfile::tempdir().unwrap();
    let program = hook.path().join("hook");
    // As NVIDIA's hooks, it finds the files of the container through its configuration.
    let script = "#!/bin/sh\nread -r state\nbundle=${state#*\\\"bundle\\\":\\\"}; bundle=${bundle%%\\\"*}\n\
                  config=$(cat \"$bundle/config.json\"); root=${config#*\\\"path\\\":\\\"}; root=${root%%\\\"*}\n\
                  cat \"$root/srv/driver\" > \"$root/from-hook\"; echo \"$1\" >> \"$root/from-hook\"\n";
    fs::write(&program, script).unwrap();
    fs::set_permissions(&program, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let driver = hook.path().join("driver");
    fs::write(&driver, "library\n").unwrap();
    let more = format!(
        "env: [DRIVER=yes], mounts: [{{hostPath: {driver}, containerPath: /srv/driver, options: [ro, bind]}}], \
         hooks: [{{hookName: createContainer, path: {program}, args: [hook, linked]}}]",
        driver = driver.display(),
        program = program.display()
    );
    with_devices(options(ISOLATION), gpus(&more), async |cluster| {
        if !save(&cluster.archives()) {
            return;
        }
        let line = format!("cd $MESOS_SANDBOX; cat /from-hook; echo $DRIVER; {CHECK}");
        let task = with_gpus(1, within("tools:1", shell("image", &line)));
        let end = cluster.end_of(task).await;
        assert_finished(&end);
        assert_eq!(cluster.read("image", "stdout"), "library\nlinked\nyes\nzero\ngpus=0\n");
        // The hook ran outside of the container, and changed no other files.
        assert!(!Path::new("/from-hook").exists());
        let neighbour = within("tools:1", shell("plain", &format!("cd $MESOS_SANDBOX; {CHECK}")));
        assert_finished(&cluster.end_of(neighbour).await);
        assert_eq!(cluster.read("plain", "stdout"), "gpus=\n");
    });
}

pub(crate) fn tasks_of_a_group_have_their_own_gpus() {
    with_devices(options(ISOLATION), gpus(""), async |cluster| {
        let line = |id: &str| format!("echo gpus=$NVIDIA_VISIBLE_DEVICES > {id}");
        let tasks = ["a", "b"].map(|id| with_gpus(1, shell(id, &line(id))));
        cluster.run_group("pair", tasks.to_vec());
        let ends = cluster.ends(2).await;
        ends.values().for_each(assert_finished);
        assert_eq!(cluster.read("pair", "a"), "gpus=0\n");
        assert_eq!(cluster.read("pair", "b"), "gpus=1\n");
    });
}
