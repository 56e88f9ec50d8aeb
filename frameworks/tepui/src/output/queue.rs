//! Writes our stdout and stderr on a thread of its own. A command whose reader pauses then still serves its
//! connections, so the cluster does not end its tasks.

use std::cell::RefCell;
use std::io::{self, Write as _};
use std::rc::{Rc, Weak};
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use tokio::sync::oneshot;

use super::{OutputError, Stream};

thread_local! {
    static QUEUE: RefCell<Weak<Queue>> = const { RefCell::new(Weak::new()) };
}

enum Job {
    Write(Stream, Vec<u8>),
    /// Requests the error of a stream, once everything before is written.
    Report(Stream, oneshot::Sender<Option<io::Error>>),
}

/// While one exists, the output of this thread is queued in order. Dropping the last one waits until all is written.
pub(crate) struct Queue(Option<(mpsc::Sender<Job>, JoinHandle<()>)>);

impl Queue {
    pub(crate) fn begin() -> Rc<Queue> {
        QUEUE.with_borrow(Weak::upgrade).unwrap_or_else(|| {
            let (sender, jobs) = mpsc::channel();
            let queue = Rc::new(Queue(Some((sender, thread::spawn(move || serve(&jobs))))));
            QUEUE.set(Rc::downgrade(&queue));
            queue
        })
    }

    fn send(&self, job: Job) {
        if let Some((sender, _)) = &self.0 {
            drop(sender.send(job)); // the thread ends only after the sender
        }
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        if let Some((sender, thread)) = self.0.take() {
            drop(sender);
            drop(thread.join());
        }
    }
}

/// Writes to a stream, or queues the bytes if there is a [`Queue`].
pub(super) fn write(stream: Stream, bytes: &[u8]) -> Result<(), OutputError> {
    match QUEUE.with_borrow(Weak::upgrade) {
        Some(queue) => {
            queue.send(Job::Write(stream, bytes.to_vec()));
            Ok(())
        }
        None => write_now(stream, bytes).map_err(OutputError),
    }
}

/// Waits until the queued output is written.
///
/// # Errors
/// Fails if a write to this stream has failed.
pub(crate) async fn written(stream: Stream) -> Result<(), OutputError> {
    let Some(queue) = QUEUE.with_borrow(Weak::upgrade) else { return Ok(()) };
    let (sender, error) = oneshot::channel();
    queue.send(Job::Report(stream, sender));
    error.await.ok().flatten().map_or(Ok(()), |error| Err(OutputError(error)))
}

fn write_now(stream: Stream, bytes: &[u8]) -> io::Result<()> {
    match stream {
        Stream::Stdout => io::stdout().write_all(bytes).and_then(|()| io::stdout().flush()),
        Stream::Stderr => io::stderr().write_all(bytes),
    }
}

fn serve(jobs: &mpsc::Receiver<Job>) {
    let mut errors: [Option<io::Error>; 2] = [None, None];
    for job in jobs {
        match job {
            Job::Write(stream, bytes) if errors[stream as usize].is_none() => {
                errors[stream as usize] = write_now(stream, &bytes).err();
            }
            Job::Write(..) => {}
            Job::Report(stream, sender) => {
                let copy = |error: &io::Error| io::Error::new(error.kind(), error.to_string());
                drop(sender.send(errors[stream as usize].as_ref().map(copy)));
            }
        }
    }
}
