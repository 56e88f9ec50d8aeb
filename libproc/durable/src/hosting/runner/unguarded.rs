//! Ends a task as a process group, for programs that cannot start a [guard](super::guard).

use std::io;
use std::process::{Child, ExitStatus};
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group, test_kill_process_group};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

/// Interval at which a terminated group is checked.
const LOOK: Duration = Duration::from_millis(20);

/// A process group that is killed when this is dropped.
struct Group(Pid);

impl Drop for Group {
    fn drop(&mut self) {
        let _ = kill_process_group(self.0, Signal::KILL); // the group may be empty
    }
}

/// Waits until the leader of a group exits, or has been stopped after `stop`. Dropping the future kills the group.
pub(super) async fn wait(
    mut leader: Child,
    grace: Duration,
    stop: impl Future,
) -> io::Result<ExitStatus> {
    let (group, (ended, mut end)) = (Group(Pid::from_child(&leader)), oneshot::channel());
    std::thread::Builder::new().spawn(move || drop(ended.send(leader.wait())))?;
    tokio::select! {
        biased;
        status = &mut end => return status.map_err(io::Error::other)?,
        _ = stop => {}
    }
    let (began, mut signalled) = (Instant::now(), kill_process_group(group.0, Signal::TERM));
    while signalled.is_ok() && began.elapsed() < grace {
        sleep(LOOK).await;
        signalled = test_kill_process_group(group.0);
    }
    drop(group);
    end.await.map_err(io::Error::other)?
}
