//! Test fixture: an agent that runs real commands, with a simulated master.

use std::path::Path;

use agent::Options;
use agent::launcher::Launcher;
use api::agent::{Chunk, FileError, ReadFile};
use api::master::Mastering;
use libproc::Node;
use test_rig::http::{Message, get};
use types::{CommandInfo, Resources, TaskId, TaskInfo};

pub(crate) use crate::mastered::Mastered as Cluster;
use crate::mastered::{self, REGISTRATION_BACKOFF, framework_id};

/// Runs `test` with a registered agent that has four CPUs.
pub(crate) fn with_agent<F: Future<Output = Cluster>>(test: impl FnOnce(Cluster) -> F) {
    let run = async {
        let (ours, theirs) = (Node::bind("127.0.0.1:0").await?, Node::bind("127.0.0.1:0").await?);
        let master = ours.probe::<Mastering>("master");
        let work_dir = tempfile::tempdir()?;
        let options = Options {
            resources: Some(Resources::new().cpus(4.0).mem_mib(1024).disk_mib(100)),
            hostname: Some("host".to_owned()),
            registration_backoff_factor: REGISTRATION_BACKOFF,
            health_interval: None,
            ..Options::new(master.pid(), work_dir.path())
        };
        let executable = std::env::current_exe()?;
        let (launcher, events) = Launcher::start(Path::new(&executable), &["zygote"])?;
        let agent = agent::start(&theirs, options, Box::new(launcher), events).unwrap();
        let mut cluster = Cluster { node: ours, master, agent };
        cluster.admit().await;
        let cluster = test(cluster).await;
        agent::stop(&theirs, &cluster.agent, false).await;
        theirs.shutdown().await;
        cluster.node.shutdown().await;
        Ok(())
    };
    libproc::run_alone(run).unwrap();
}

/// Returns a task with this command and these resources.
pub(crate) fn task(id: &str, command: CommandInfo) -> TaskInfo {
    mastered::task(id, command, Resources::new().cpus(0.1).mem_mib(16))
}

impl Cluster {
    pub(crate) async fn read(&self, task: &str, path: &str) -> Result<Chunk, FileError> {
        let (framework_id, task_id) = (framework_id(), TaskId::new(task).unwrap());
        let path = path.to_owned();
        let message =
            ReadFile { framework_id, task_id, path, offset: 0, length: 100, holds: false };
        self.node.ask(&self.agent, message).await.unwrap()
    }

    /// Requests a page of the agent.
    pub(crate) async fn get(&self, page: &str) -> Message {
        get(self.agent.upid().address(), &format!("/agent/{page}")).await
    }

    /// Reads a file in the sandbox of a task that is about to end.
    pub(crate) async fn read_all(&self, task: &str, path: &str) -> String {
        loop {
            let chunk = self.read(task, path).await.unwrap();
            if chunk.ended {
                return String::from_utf8(chunk.data).unwrap();
            }
        }
    }
}
