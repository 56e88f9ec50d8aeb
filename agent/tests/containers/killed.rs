//! Containers that are killed at any stage of their lives: nothing of them may be left on the
//! machine.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use api::agent::GetAgent;
use containers::{Cgroup, Controller, Hierarchies};
use types::{CommandInfo, Resources, TaskInfo, TaskState, Uri};

use crate::images::{save, with_image, within};
use crate::machine::ControlGroups;
use crate::rig::{Cluster, ISOLATION, shell, with_agent};

/// Maximum time in which the remains of a container are removed.
const PATIENCE: Duration = Duration::from_secs(60);

/// When a container is killed.
#[derive(Debug, Clone, Copy)]
enum Moment {
    /// Its task was sent to the agent.
    Sent,
    /// It has a sandbox.
    Prepared,
    /// Its first process was started.
    Launched,
    /// Its task is running.
    Running,
}

fn directories(path: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(path).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths.filter(|path| path.is_dir()).collect()
}

/// Returns the control groups of all containers.
fn groups() -> Vec<PathBuf> {
    let hierarchies = Hierarchies::detect().unwrap();
    let ours = Cgroup::new(&hierarchies, &Controller::ALL, &ControlGroups::name());
    let agents = ours.seats.values().map(|seat| directories(&seat.directory));
    agents.flatten().flat_map(|agent| directories(&agent)).collect()
}

impl Cluster {
    async fn reach(&mut self, moment: Moment, id: &str) {
        let sandbox = format!("slaves/S1/frameworks/F1/executors/{id}/runs/latest");
        let sandbox = self.work_dir.join(sandbox);
        match moment {
            Moment::Sent => {}
            Moment::Prepared => wait_until(|| sandbox.exists()).await,
            Moment::Launched => wait_until(|| !groups().is_empty()).await,
            Moment::Running => assert_eq!(self.next_update().await.state, TaskState::Running),
        }
    }
}

async fn wait_until(reached: impl Fn() -> bool) {
    let started = Instant::now();
    while !reached() {
        assert!(started.elapsed() < PATIENCE, "it did not happen");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn plain(task: TaskInfo) -> TaskInfo {
    task
}

fn fetching_in_image(task: TaskInfo) -> TaskInfo {
    within("tools:1", fetching(task))
}

fn fetching(task: TaskInfo) -> TaskInfo {
    let uri = Uri { value: "/etc/hostname".to_owned(), cache: true, ..Uri::default() };
    let command = CommandInfo { uris: vec![uri], ..task.command.clone().unwrap() };
    TaskInfo { command: Some(command), ..task }
}

pub(crate) fn containers_killed_at_any_stage_leave_no_processes_groups_or_images() {
    with_agent(ISOLATION, async |cluster: &mut Cluster| {
        let mut changes = vec![plain as fn(TaskInfo) -> TaskInfo, fetching];
        if save(&cluster.archives()) {
            changes.push(fetching_in_image);
        }
        for (number, change) in changes.into_iter().enumerate() {
            for moment in [Moment::Sent, Moment::Prepared, Moment::Launched, Moment::Running] {
                let id = format!("{number}-{moment:?}");
                cluster.run(change(shell(&id, "sleep 1000")));
                cluster.reach(moment, &id).await;
                cluster.kill_within(&id, Duration::ZERO);
                let end = &cluster.ends(1).await[&id];
                assert_eq!(end.state, TaskState::Killed, "{id}: {end:?}");
                let images = cluster.work_dir.join("images/containers");
                wait_until(|| groups().is_empty() && directories(&images).is_empty()).await;
                let report = cluster.node.ask(&cluster.agent, GetAgent {}).await.unwrap();
                assert_eq!((report.used, report.tasks), (Resources::new(), vec![]));
            }
        }
    });
}

/// A pull that is killed or fails can leave the container's directory without the description of its image.
pub(crate) fn files_of_an_incomplete_image_are_removed_with_their_container() {
    with_image(async |cluster: &mut Cluster| {
        cluster.run(within("tools:1", shell("task", "sleep 1000")));
        cluster.reach(Moment::Running, "task").await;
        let images = cluster.work_dir.join("images/containers");
        fs::remove_file(directories(&images)[0].join("image.json")).unwrap();
        cluster.kill_within("task", Duration::ZERO);
        assert_eq!(cluster.ends(1).await["task"].state, TaskState::Killed);
        wait_until(|| directories(&images).is_empty()).await;
    });
}
