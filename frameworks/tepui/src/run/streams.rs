//! Reads the output of a running task from its agent until its end.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use anyhow::Result;
use api::agent::FileError;
use client::ErrorKind;
use client::{Part, Sandbox};
use libproc::env::Instant;
use tokio::sync::watch;

use crate::output;
use crate::output::Stream;
use crate::run::printer::Printer;

/// First pause between two reads.
const LOOK_MIN: Duration = Duration::from_millis(5);
/// Longest pause between two reads of files that do not grow, for few instances.
const LOOK_MAX: Duration = Duration::from_millis(200);
/// Longest pause per instance, for many instances. Limits the load on agents with thousands of
/// tasks.
const LOOK_MAX_EACH: Duration = Duration::from_millis(2);
/// Number of reads without a pause after a task has ended. The last output usually arrives sooner
/// than a timer could fire.
const ASK_AT_ONCE: u32 = 8;
/// Pause between the reads after those.
const LOOK_ENDED: Duration = Duration::from_millis(1);
/// Maximum time to retry an agent that does not answer, and to wait for the last output.
const REST: Duration = Duration::from_secs(10);

/// Interval at which a reader tells the agent that it still needs the rest of the output.
pub(crate) const RENEWAL: Duration = Duration::from_secs(5);

/// The stage of a task, for the reader of its output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// Sent to the agent.
    Launched,
    /// Running.
    Running,
    /// Ended.
    Ended,
}

/// Prints both outputs of an instance until they end. `many`: the number of instances.
///
/// # Errors
/// Fails if our stdout is closed.
pub(crate) async fn follow(
    mut sandbox: Sandbox,
    (instance, many): (usize, usize),
    stage: watch::Receiver<Stage>,
    printer: Rc<RefCell<Printer>>,
) -> Result<()> {
    let _queue = output::Queue::begin();
    sandbox.holds_output = true;
    let follower = |stream| Follower {
        sandbox: &sandbox,
        instance,
        stream,
        printer: &printer,
        offset: Cell::new(0),
    };
    let (stdout, stderr) = (follower(Stream::Stdout), follower(Stream::Stderr));
    let followed = tokio::select! {
        biased;
        followed = follow_both(&sandbox, &stdout, &stderr, many, stage) => followed,
        never = renew([&stdout, &stderr]) => match never {},
    };
    if let Err(Stopped::Agent(error)) = &followed {
        let task = &sandbox.task_id;
        output::note(&format!("tepui: could not read the rest of the output of {task}: {error:#}"));
        output::record_gap();
    }
    stdout.finish()?;
    stderr.finish()?;
    output::written(Stream::Stdout).await?;
    match followed {
        Err(Stopped::Output(error)) => Err(error),
        Ok(()) | Err(Stopped::Agent(_)) => Ok(()),
    }
}

/// Makes the agent keep the unread output while our own reader pauses.
async fn renew(followers: [&Follower<'_>; 2]) -> Infallible {
    loop {
        tokio::time::sleep(RENEWAL).await;
        for Follower { sandbox, stream, offset, .. } in followers {
            drop(sandbox.read(stream.file(), offset.get(), 0).await); // `catch_up` reports errors
        }
    }
}

/// Why reading has stopped before the end.
enum Stopped {
    /// Our stdout is closed.
    Output(anyhow::Error),
    /// The agent does not answer, or refuses.
    Agent(client::Error),
}

/// Result of reading the new output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Seen {
    /// There may be more later.
    SoFar,
    /// There will be no more.
    All,
}

async fn follow_both(
    sandbox: &Sandbox,
    stdout: &Follower<'_>,
    stderr: &Follower<'_>,
    many: usize,
    mut stage: watch::Receiver<Stage>,
) -> Result<(), Stopped> {
    // The answer is ignored. This connects to the agent while it starts the task.
    let connect = sandbox.read(Stream::Stdout.file(), 0, 0);
    // The result of `wait_for` holds a lock on the stage, so it must be dropped before the next
    // await.
    let started = async { stage.wait_for(|stage| *stage > Stage::Launched).await.is_ok() };
    let (_, started) = tokio::join!(connect, started);
    if !started {
        return Ok(()); // the session has ended
    }
    let mut patience = Patience::default();
    let mut missed = false;
    let mut wait = LOOK_MIN;
    let each = u32::try_from(many).unwrap_or(u32::MAX);
    let longest = LOOK_MAX.max(LOOK_MAX_EACH.saturating_mul(each));
    while *stage.borrow_and_update() != Stage::Ended {
        let before = (stdout.offset.get(), stderr.offset.get());
        let (out, err) = tokio::join!(stdout.catch_up(), stderr.catch_up());
        match patience.judge(out.and(err)) {
            // The agent may come back until the master reports the end of the task.
            Err(Stopped::Agent(error)) if error.is_transient() => {
                if !std::mem::replace(&mut missed, true) {
                    let task = &sandbox.task_id;
                    output::note(&format!("tepui: {task} is unreachable, trying again: {error:#}"));
                }
            }
            judged => missed &= judged?.is_none(),
        }
        wait = if before == (stdout.offset.get(), stderr.offset.get()) { wait } else { LOOK_MIN };
        // Wait for the pause, or for the next stage.
        let _ = tokio::time::timeout(wait, stage.changed()).await;
        wait = (wait * 2).min(longest);
    }
    let since = Instant::now();
    let mut asked = 0;
    loop {
        // Both files are complete at the same time.
        let seen = match patience.judge(stdout.catch_up().await) {
            Err(Stopped::Agent(_)) if missed => return Ok(()), // the error has been printed
            judged => judged?,
        };
        if seen == Some(Seen::All) || since.elapsed() > REST {
            patience.judge(stderr.catch_up().await)?;
            return Ok(());
        }
        asked += 1;
        if asked > ASK_AT_ONCE {
            tokio::time::sleep(LOOK_ENDED).await;
        }
    }
}

/// Tolerates an agent that does not answer for [`REST`].
#[derive(Default)]
struct Patience {
    until: Option<Instant>,
}

impl Patience {
    /// Returns a result. Errors of the agent become `None` until the time is up.
    fn judge<T>(&mut self, read: Result<T, Stopped>) -> Result<Option<T>, Stopped> {
        match read {
            Ok(read) => {
                self.until = None;
                Ok(Some(read))
            }
            Err(Stopped::Agent(_))
                if *self.until.get_or_insert_with(|| Instant::now() + REST) > Instant::now() =>
            {
                Ok(None)
            }
            Err(stopped) => Err(stopped),
        }
    }
}

struct Follower<'a> {
    sandbox: &'a Sandbox,
    instance: usize,
    stream: Stream,
    printer: &'a RefCell<Printer>,
    offset: Cell<u64>,
}

impl Follower<'_> {
    /// Prints the output that is new since the last call.
    async fn catch_up(&self) -> Result<Seen, Stopped> {
        loop {
            let offset = self.offset.get();
            match self.sandbox.next(self.stream.file(), offset).await {
                Ok(Part::Bytes(bytes, at)) => {
                    if at > offset {
                        self.sandbox.missed(self.stream.file(), offset, at);
                        output::record_gap();
                    }
                    self.offset.set(at + bytes.len() as u64);
                    let printed =
                        self.printer.borrow_mut().write(self.instance, self.stream, &bytes);
                    let target = printed.map_err(Stopped::Output)?;
                    output::written(target).await.map_err(|error| Stopped::Output(error.into()))?;
                }
                // Agents create both files before the task starts, so a missing file stays missing.
                Ok(Part::NoFile | Part::End) => return Ok(Seen::All),
                Ok(_) => return Ok(Seen::SoFar),
                // The agent does not know the task, so there is no output.
                Err(error) if error.kind() == &ErrorKind::File(FileError::UnknownTask) => {
                    return Ok(Seen::All);
                }
                Err(error) => return Err(Stopped::Agent(error)),
            }
        }
    }

    fn finish(&self) -> Result<()> {
        self.printer.borrow_mut().finish(self.instance, self.stream)
    }
}

#[cfg(test)]
mod tests {
    use std::future::Future;

    use api::agent::{Agenting, Chunk, ReadFile};
    use libproc::{Node, Probe};
    use types::{FrameworkId, TaskId};

    use super::*;
    use crate::run::printer::Style;

    /// A task on a simulated agent.
    struct Played {
        agent: Probe<Agenting>,
        stage: watch::Sender<Stage>,
        followed: tokio::task::JoinHandle<Result<()>>,
    }

    async fn played() -> Played {
        let node = Node::bind("127.0.0.1:0").await.unwrap();
        let agent = node.probe::<Agenting>(api::AGENT);
        let (stage, receiver) = watch::channel(Stage::Launched);
        let (here, ids) = (node.address(), (FrameworkId::new("f"), TaskId::new("t")));
        let client = client::ClusterClient::on_node(node, here);
        let sandbox = client.sandbox(here, ids.0.unwrap(), ids.1.unwrap());
        let printer = Rc::new(RefCell::new(Printer::new(Style::Plain, "t".into())));
        let followed = tokio::task::spawn_local(follow(sandbox, (0, 1), receiver, printer));
        Played { agent, stage, followed }
    }

    /// Answers the next read request, which must be for `file` at `offset`.
    async fn answer(
        agent: &mut Probe<Agenting>,
        file: &str,
        offset: u64,
        data: &[u8],
        ended: bool,
    ) {
        let asked = agent.await_one::<ReadFile>().await;
        assert_eq!((asked.message.path.as_str(), asked.message.offset), (file, offset));
        let size = offset + data.len() as u64;
        asked.answer(Ok(Chunk { data: data.to_vec(), offset, size, ended }));
    }

    fn run(test: impl Future<Output = ()>) {
        let ran = libproc::run_alone(async {
            test.await;
            Ok(())
        });
        ran.unwrap();
    }

    #[test]
    fn output_is_read_if_task_ends_while_connecting() {
        run(async {
            let Played { mut agent, stage, followed } = played().await;
            let connecting = agent.await_one::<ReadFile>().await;
            stage.send_replace(Stage::Running);
            tokio::task::yield_now().await;
            stage.send_replace(Stage::Ended);
            connecting.answer(Err(FileError::UnknownTask));
            answer(&mut agent, "stdout", 0, b"", true).await;
            answer(&mut agent, "stderr", 0, b"", true).await;
            followed.await.unwrap().unwrap();
        });
    }

    #[test]
    fn output_is_read_to_its_end() {
        run(async {
            let Played { mut agent, stage, followed } = played().await;
            answer(&mut agent, "stdout", 0, b"", false).await;
            stage.send_replace(Stage::Ended);
            answer(&mut agent, "stdout", 0, b"", false).await;
            for _ in 0..2 * ASK_AT_ONCE {
                answer(&mut agent, "stdout", 0, b"", false).await;
            }
            answer(&mut agent, "stdout", 0, b"", true).await;
            answer(&mut agent, "stderr", 0, b"\n", true).await;
            answer(&mut agent, "stderr", 1, b"", true).await;
            followed.await.unwrap().unwrap();
        });
    }
}
