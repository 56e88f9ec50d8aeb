//! Measures the CPU time that the master needs for the console, or for a subscriber to operator
//! events.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use serde::Serialize;

use super::client::request;
use super::crowd::Crowd;
use super::master::Master;

/// Time for a new watcher to receive the initial state.
const WARM_UP: Duration = Duration::from_secs(2);

/// The master's CPU time for one cycle of offer, accept and TASK_RUNNING, with this watcher.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Watched {
    pub(super) by: &'static str,
    pub(super) cpu_us_per_cycle: f64,
}

/// Measures for `time` each: without a watcher, with a subscriber, and with the console.
pub(super) fn measure(
    master: &Master,
    crowd: &Crowd,
    time: Duration,
) -> anyhow::Result<Vec<Watched>> {
    let headers = [("Content-Type", "application/json")];
    let subscribe = request("POST /api/v1", &headers, br#"{"type": "SUBSCRIBE"}"#);
    let console = request("GET /console/events", &[], b"");
    let all = [("none", None), ("SUBSCRIBE", Some(subscribe)), ("the console", Some(console))];
    let watched = all.into_iter().map(|(by, request)| {
        let watcher = request.map(|request| Watcher::start(master.address(), &request));
        let _watcher = watcher.transpose()?;
        thread::sleep(WARM_UP);
        let before = master.cpu_seconds()?;
        let cycles = crowd.cycles(time)?.len();
        let spent = master.cpu_seconds()? - before;
        Ok(Watched { by, cpu_us_per_cycle: 1e6 * spent / cycles as f64 })
    });
    watched.collect()
}

/// Reads an event stream until it is dropped.
struct Watcher {
    stream: TcpStream,
    thread: Option<JoinHandle<()>>,
}

impl Watcher {
    fn start(address: SocketAddr, request: &[u8]) -> anyhow::Result<Watcher> {
        let mut stream = TcpStream::connect(address)?;
        stream.write_all(request)?;
        let mut reading = stream.try_clone()?;
        let thread = thread::spawn(move || {
            let mut bytes = vec![0; 256 << 10];
            while reading.read(&mut bytes).is_ok_and(|read| read > 0) {}
        });
        Ok(Watcher { stream, thread: Some(thread) })
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        let _ = self.stream.shutdown(Shutdown::Both);
        drop(self.thread.take().map(JoinHandle::join));
    }
}
