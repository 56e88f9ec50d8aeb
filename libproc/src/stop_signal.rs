//! Waits for the signals that end a program.

use std::future::{pending, poll_fn};
use std::io;
use std::task::Poll;

use parking_lot::Mutex;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals of the last [`stop_signal`] that has ended. They have received what has arrived since
/// then.
static LISTENING: Mutex<Option<Signals>> = Mutex::new(None);

struct Signals {
    terminate: Signal,
    interrupt: Signal,
}

impl Signals {
    fn listen() -> io::Result<Signals> {
        Ok(Signals {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
        })
    }
}

/// Keeps the signals for the next call when a [`stop_signal`] ends or is dropped.
struct Listener(Option<Signals>);

impl Drop for Listener {
    fn drop(&mut self) {
        let mut listening = LISTENING.lock();
        if listening.is_none() {
            *listening = self.0.take();
        }
    }
}

/// Completes when the program receives SIGTERM, as from systemd and Kubernetes, or SIGINT, as from
/// Ctrl-C. From the first poll on, these signals no longer end the program by themselves.
///
/// It can be called repeatedly, for example in a loop with `tokio::select!`: a signal that arrives
/// between two calls completes the second one.
///
/// ```no_run
/// # async fn example(node: libproc::Node) {
/// libproc::stop_signal().await;
/// node.drain(std::time::Duration::from_secs(10)).await;
/// # }
/// ```
pub async fn stop_signal() {
    let last = LISTENING.lock().take();
    let signals = match last.map_or_else(Signals::listen, Ok) {
        Ok(signals) => signals,
        Err(error) => {
            tracing::error!(%error, "cannot listen for signals, so they end the program at once");
            return pending().await;
        }
    };
    let mut listener = Listener(Some(signals));
    poll_fn(|cx| {
        let Some(Signals { terminate, interrupt }) = &mut listener.0 else {
            return Poll::Pending;
        };
        let is_ready = terminate.poll_recv(cx).is_ready() || interrupt.poll_recv(cx).is_ready();
        if is_ready { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Returns true if a stop signal completes at once.
    async fn has_arrived() -> bool {
        let mut waits = std::pin::pin!(stop_signal());
        poll_fn(|cx| Poll::Ready(waits.as_mut().poll(cx).is_ready())).await
    }

    #[test]
    fn signal_between_two_calls_is_not_lost() {
        crate::run_alone(async {
            assert!(!has_arrived().await);
            let mut other = signal(SignalKind::terminate())?;
            let kill = format!("kill -TERM {}", std::process::id());
            std::process::Command::new("sh").args(["-c", &kill]).status()?;
            other.recv().await;
            // Tokio wakes the listeners of a signal one after the other.
            tokio::time::timeout(Duration::from_secs(60), stop_signal()).await?;
            assert!(!has_arrived().await);
            Ok(())
        })
        .expect("the signal arrives");
    }
}
