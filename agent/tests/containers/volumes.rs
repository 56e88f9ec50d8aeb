//! Tests of persistent volumes in containers.

use api::agent::KillTask;
use serde_json::json;
use test_rig::assert_contains;
use types::{Operation, Resources, TaskInfo, TaskState};

use crate::images::{contained, within};
use crate::mastered::framework_id;
use crate::rig::{ISOLATION, assert_finished, pause, shell, with_agent};
use crate::saved;

/// Returns a task that uses a volume.
fn using(volume: &Resources, id: &str, line: &str) -> TaskInfo {
    let plain = shell(id, line);
    TaskInfo { resources: &plain.resources + volume, ..plain }
}

pub(crate) fn volume_keeps_its_files_and_is_hidden_from_others() {
    with_agent(ISOLATION, async |cluster| {
        let volume = cluster.create_volume("data", "data").await;
        let directory = cluster.work_dir.join("volumes/roles/db/data");
        let write = using(&volume, "first", "echo kept > data/file");
        assert_finished(&cluster.end_of(write).await);
        let all = cluster.work_dir.join("volumes").display().to_string();
        let read = format!("cat data/file; ls {all} | wc -l");
        assert_finished(&cluster.end_of(using(&volume, "second", &read)).await);
        assert_eq!(cluster.read("second", "stdout"), "kept\n0\n");
        let other = shell("other", &format!("ls {all} | wc -l"));
        assert_finished(&cluster.end_of(other).await);
        assert_eq!(cluster.read("other", "stdout"), "0\n");
        // One task at a time, and none without the data.
        cluster.run(using(&volume, "long", "sleep 1000"));
        assert_eq!(cluster.next_update().await.state, TaskState::Running);
        let refused = cluster.end_of(using(&volume, "late", "true")).await;
        assert_eq!(refused.state, TaskState::Dropped);
        let volumes = volume.clone();
        let destroy = Operation::Destroy { volumes };
        assert!(cluster.convert(destroy.clone()).await.error.is_some());
        let kill = KillTask {
            framework_id: framework_id(),
            task_id: "long".parse().unwrap(),
            kill_policy: None,
        };
        cluster.node.tell(&cluster.agent, kill);
        cluster.ends(1).await;
        let elsewhere = cluster.work_dir.join("elsewhere");
        std::fs::rename(&directory, &elsewhere).unwrap();
        let missing = cluster.end_of(using(&volume, "empty", "true")).await;
        let message = missing.message.unwrap();
        assert_contains!(message, "the files of the volume 'data' are missing");
        assert!(!directory.exists());
        std::fs::rename(&elsewhere, &directory).unwrap();
        assert_eq!(cluster.convert(destroy).await.error, None);
        assert!(!directory.exists());
        let trash = cluster.work_dir.join("volumes/trash");
        while std::fs::read_dir(&trash)
            .unwrap()
            .flatten()
            .any(|it| it.path().join("db/data").exists())
        {
            pause().await;
        }
    });
}

pub(crate) fn volume_gets_the_first_content_of_an_image() {
    with_agent(ISOLATION, async |cluster| {
        let Some(base) = saved::base() else {
            return;
        };
        let files = saved::layer(&[("var/lib/db/seed", 0o644, 7, "from the image\n")]);
        let config = json!({"Env": ["PATH=/bin"]});
        saved::save(&cluster.archives(), "db", &config, &[&base, &files]);
        let volume = cluster.create_volume("data", "/var/lib/db").await;
        let line = "cat /var/lib/db/seed; stat -c %u /var/lib/db/seed; echo new > /var/lib/db/seed";
        assert_finished(&cluster.end_of(within("db:1", using(&volume, "first", line))).await);
        assert_eq!(cluster.read("first", "stdout"), "from the image\n7\n");
        let again = within("db:1", using(&volume, "second", "cat /var/lib/db/seed"));
        assert_finished(&cluster.end_of(again).await);
        assert_eq!(cluster.read("second", "stdout"), "new\n");
    });
}

pub(crate) fn volume_inside_another_one_is_visible_with_the_files_of_the_image() {
    with_agent(ISOLATION, async |cluster| {
        let Some(base) = saved::base() else {
            return;
        };
        let files = saved::layer(&[("app/modules/seed", 0o644, 0, "from the image\n")]);
        let config = json!({"Env": ["PATH=/bin"]});
        saved::save(&cluster.archives(), "app", &config, &[&base, &files]);
        let volume = cluster.create_volume("modules", "/app/modules").await;
        let of_sandbox = |source: &str, target: &str| json!({"mode": "RW", "host_path": source, "container_path": target});
        let volumes = [of_sandbox("inner", "/app/logs"), of_sandbox("outer", "/app")];
        let image = json!({"image": {"type": "DOCKER", "docker": {"name": "app:1"}}});
        let container = json!({"type": "MESOS", "mesos": image, "volumes": volumes});
        let line = "cat /app/modules/seed; echo a > /app/logs/file; echo b > /app/file";
        let task = contained(using(&volume, "nested", line), container);
        assert_finished(&cluster.end_of(task).await);
        assert_eq!(cluster.read("nested", "stdout"), "from the image\n");
        assert_eq!(cluster.read("nested", "inner/file"), "a\n");
        assert_eq!(cluster.read("nested", "outer/file"), "b\n");
    });
}
