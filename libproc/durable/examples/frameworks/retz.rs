//! Retz: a queue of jobs with priorities, GPUs, and files that outlast their machines.

use axum::extract::{Path, State};
use durable::prelude::*;
use durable::tasks::{Exit, File, Task};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Job {
    pub command: String,
    pub cpus: f64,
    pub gpus: u32,
    pub numa: bool,
    /// Jobs with lower numbers start first.
    pub priority: i8,
    /// URLs to download first, or addresses of files that earlier jobs have kept.
    pub inputs: Vec<String>,
    /// Paths of the files to store when the command has ended.
    pub keep: Vec<String>,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Retz {
    job: Option<Job>,
    exit: Option<Exit>,
}

#[entity]
impl Retz {
    pub fn submit(&mut self, cx: &Cx<Self>, job: Job) -> Result<(), Failure> {
        if self.job.is_some() {
            return Err(Failure::conflict("this job exists: choose another key"));
        }
        let task = Task::shell(&job.command).cpus(job.cpus).gpus(job.gpus).priority(job.priority);
        let task = job.inputs.iter().fold(task, Task::file);
        let task = job.keep.iter().fold(task, Task::keep);
        cx.run(if job.numa { task.numa() } else { task }).named("run").then(cx.me().ended());
        self.job = Some(job);
        Ok(())
    }

    pub fn kill(&self, cx: &Cx<Self>) {
        cx.stop("run");
    }

    pub fn exit(&self) -> Option<Exit> {
        self.exit.clone()
    }

    fn ended(&mut self, #[reply] exit: Exit) {
        self.exit = Some(exit);
    }
}

/// Serves the kept files without a token. A real queue checks the user's login here.
pub fn router() -> axum::Router<Client> {
    axum::Router::new().route("/files/{key}/{*path}", axum::routing::get(download))
}

async fn download(
    State(client): State<Client>,
    Path((key, path)): Path<(String, String)>,
) -> durable::Result<File> {
    let exit = client.get::<Retz>(key).exit().await?;
    let address = exit.and_then(|mut exit| exit.files.remove(&path));
    client.read_file(address.ok_or(Failure::not_found("the job has not kept this file"))?).await
}
