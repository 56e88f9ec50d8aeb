//! Waits for the process of a task to end, and kills it on request.

use std::future::pending;
use std::io;
use std::time::Duration;

use nix::sys::signal::Signal;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, sleep_until};

use crate::task_process::{Ended, TaskProcess};

/// Waits for `process` to end. The first grace period received from `kills` asks the process to end. When the shortest
/// one is over, its process group is killed. The process is asked only once, since many programs exit at once if they
/// are asked again.
pub(crate) async fn watch(
    mut process: TaskProcess,
    mut kills: UnboundedReceiver<Duration>,
) -> io::Result<Ended> {
    let mut deadline: Option<Instant> = None;
    let (mut killable, mut asked) = (true, false);
    loop {
        let overdue = async {
            match deadline {
                Some(deadline) => sleep_until(deadline).await,
                None => pending().await,
            }
        };
        let end = async {
            match asked {
                true => process.wait_for_all().await,
                false => process.wait().await,
            }
        };
        tokio::select! {
            biased;
            ended = end => return ended,
            kill = kills.recv(), if killable => match kill {
                Some(grace) => {
                    if !std::mem::replace(&mut asked, true) {
                        process.ask_to_end();
                    }
                    // `None`: the grace period exceeds the range of the clock and does not limit
                    // the others.
                    let until = Instant::now().checked_add(grace);
                    deadline = deadline.into_iter().chain(until).min();
                }
                // All senders are gone: no more kill requests can arrive.
                None => killable = false,
            },
            () = overdue => {
                process.signal(Signal::SIGKILL);
                return process.wait().await;
            }
        }
    }
}
