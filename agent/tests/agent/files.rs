//! Tests of sandbox files and pages over HTTP.

use std::time::Duration;

use agent::Options;
use agent::launcher::ExitStatus;
use api::agent::{Chunk, FileError, ListFiles, ReadFile};
use types::{TaskId, TaskState};

use crate::mastered::framework_id;
use crate::rig::{Rig, command, paused};

async fn read(rig: &Rig, task: &str, path: &str) -> Result<Chunk, FileError> {
    let (framework_id, task_id) = (framework_id(), TaskId::new(task).unwrap());
    let message =
        ReadFile { framework_id, task_id, path: path.into(), offset: 1, length: 3, holds: false };
    rig.node.ask(&rig.agent, message).await.unwrap()
}

#[test]
fn task_files_are_readable_during_and_after_the_task() {
    paused(async {
        let mut rig = Rig::registered().await;
        rig.run(command("t"));
        let mut executor = rig.executor().await;
        std::fs::write(executor.sandbox.join("stdout"), "hello").unwrap();
        let chunk = |ended| Chunk { data: b"ell".to_vec(), offset: 1, size: 5, ended };
        assert_eq!(read(&rig, "t", "stdout").await, Ok(chunk(false)));
        rig.tells(&mut executor, "t", TaskState::Finished).await;
        assert_eq!(read(&rig, "t", "/stdout").await, Ok(chunk(false)));
        rig.exited(&executor, ExitStatus::Exited(0));
        rig.settle().await;
        let finished = rig.update().await;
        assert_eq!(read(&rig, "t", "stdout").await, Ok(chunk(true)));
        rig.acknowledge(&finished);
        assert_eq!(read(&rig, "t", "stdout").await, Ok(chunk(true)));
        assert_eq!(read(&rig, "t", "nothing").await, Err(FileError::NotFound));
        assert_eq!(read(&rig, "t", "../../latest").await, Err(FileError::NotFound));
        assert_eq!(read(&rig, "u", "stdout").await, Err(FileError::UnknownTask));
        let (framework_id, task_id) = (framework_id(), TaskId::new("t").unwrap());
        let list = ListFiles { framework_id, task_id, path: String::new() };
        let files = rig.node.ask(&rig.agent, list).await.unwrap().unwrap();
        let names: Vec<_> = files.iter().map(|f| (f.name.as_str(), f.size, f.directory)).collect();
        assert_eq!(names, [("stdout", 5, false)]);
    });
}

/// Sandbox retention time, in virtual time.
const GC_DELAY: Duration = Duration::from_secs(3_600);

#[test]
fn old_sandbox_is_removed() {
    paused(async {
        let mut rig = Rig::registered_with(|options| Options {
            gc_delay: GC_DELAY,
            gc_disk_headroom_ppm: 0, // the disk of the machine may be nearly full
            ..options
        })
        .await;
        rig.run(command("t"));
        let mut executor = rig.executor().await;
        rig.run(command("u"));
        let running = rig.executor().await;
        rig.tells(&mut executor, "t", TaskState::Finished).await;
        rig.exited(&executor, ExitStatus::Exited(0));
        rig.settle().await;
        tokio::time::sleep(Duration::from_secs(50)).await;
        assert!(executor.sandbox.is_dir());
        // The sandbox is removed earlier the less free space the disk has.
        tokio::time::sleep(GC_DELAY).await;
        while executor.sandbox.exists() {
            rig.settle().await; // a separate thread removes the directory
        }
        assert!(running.sandbox.is_dir());
    });
}
