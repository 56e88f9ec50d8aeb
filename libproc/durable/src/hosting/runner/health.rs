//! The health checks of tasks without a cluster.

use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::guard::Launch;
use super::{disk, process};
use crate::methods::tasks::{Health, Phase, Task};

/// Pause between two checks, and the time limit of each. They are those of a cluster.
pub(super) const INTERVAL: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);
/// Number of failed checks in a row that fail an attempt.
const FAILURES_MAX: u32 = 3;

/// The results of the checks of an attempt so far.
#[derive(Default)]
pub(super) struct Checks {
    has_passed: bool,
    failures: u32,
}

impl Checks {
    /// Adds a result, and returns the new phase. `None`: the attempt has failed.
    pub(super) fn add(&mut self, has_passed: bool, is_in_grace: bool) -> Option<Phase> {
        if has_passed {
            *self = Checks { has_passed, failures: 0 };
            return Some(Phase::Ready);
        }
        if is_in_grace && !self.has_passed {
            return Some(Phase::Starting);
        }
        self.failures += 1;
        (self.failures < FAILURES_MAX).then_some(Phase::Unhealthy)
    }
}

/// Returns true if a server answers a GET request with a status from 200 to 399.
async fn get(mut stream: TcpStream, path: &str) -> io::Result<bool> {
    let host = stream.peer_addr()?;
    let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut start = [0; "HTTP/1.1 2".len()];
    stream.read_exact(&mut start).await?;
    // Servers log an error if their response is not read.
    let _ = timeout(INTERVAL, tokio::io::copy(&mut stream, &mut tokio::io::sink())).await;
    Ok(start.starts_with(b"HTTP/1.") && matches!(start, [.., b'2' | b'3']))
}

/// Checks the process of a task, which has these ports and this directory.
pub(super) async fn passes(task: &Task, ports: &[u16], directory: &Path) -> bool {
    let connect = || TcpStream::connect((Ipv4Addr::LOCALHOST, ports[0]));
    let check = async {
        match &task.options.health {
            None => Ok(true),
            Some(Health::Tcp) => connect().await.map(|_| true),
            Some(Health::Http(path)) => get(connect().await?, path).await,
            Some(Health::Command(line)) => {
                // The guard of the check must not remove the directory of the task.
                let own = disk::new_directory()?;
                let launch = Launch {
                    argv: Task::shell(line).argv,
                    directory: own.path().into(),
                    current_dir: directory.into(),
                    ..Launch::new(task, directory)
                };
                Ok(process::run(launch, None, std::future::pending::<()>()).await?.is_success())
            }
        }
    };
    matches!(timeout(TIMEOUT, check).await, Ok(Ok(true)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn http_check_passes_with_a_success_or_a_redirect() {
        let server = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (task, ports) =
            (Task::shell("").health_http("/up"), [server.local_addr().unwrap().port()]);
        for (response, expected) in
            [("HTTP/1.1 200", true), ("HTTP/1.0 302", true), ("HTTP/1.1 503", false), ("", false)]
        {
            let served = async {
                let ((mut stream, _), mut request) =
                    (server.accept().await.unwrap(), Vec::with_capacity(1024));
                stream.read_buf(&mut request).await.unwrap();
                assert!(request.starts_with(b"GET /up "));
                stream.write_all(response.as_bytes()).await.unwrap();
            };
            assert_eq!(tokio::join!(passes(&task, &ports, Path::new("")), served).0, expected);
        }
    }
}
