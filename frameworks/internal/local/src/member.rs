//! A process of a local cluster.

use std::fmt;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{ChildStdin, Command, Stdio};

use anyhow::{Context as _, Result};
use libproc::Upid;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::unix::pipe;

use crate::Plan;

/// Maximum length of the line in which a process prints its address, in bytes.
const ADDRESS_MAX: u64 = 1024;
/// Bytes at the end of a log to search for its last lines.
const TAIL_BYTES: u64 = 8 << 10;
/// Number of last lines to show.
const TAIL_LINES: usize = 12;

/// How a process has exited.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Exit {
    /// By itself, with this exit code.
    Code(i32),
    /// By this signal.
    Signal(i32),
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Exit::Code(code) => write!(f, "exit code {code}"),
            Exit::Signal(signal) => write!(f, "signal {signal}"),
        }
    }
}

/// A process of a local cluster.
#[derive(Debug)]
pub struct Member {
    name: String,
    pid: i32,
    ended: bool,
    log: PathBuf,
    /// Standard output, until it is read for the address.
    stdout: Option<OwnedFd>,
    /// Reader of standard output, with the bytes read so far.
    reader: Option<(BufReader<pipe::Receiver>, Vec<u8>)>,
    address: Option<SocketAddr>,
    /// Standard input of the process. It exits when this is closed, because this program has
    /// exited.
    _lifeline: Option<ChildStdin>,
}

impl Member {
    /// Starts a command of `tepui`.
    ///
    /// # Errors
    /// Fails if the process cannot be started, or its log cannot be opened.
    pub(crate) fn start(
        plan: &Plan,
        name: &str,
        command: &str,
        flags: &[String],
        variables: &[(&'static str, String)],
        log: &Path,
    ) -> Result<Member> {
        let file = File::options().create(true).append(true).open(log);
        let file = file.with_context(|| format!("could not open {}", log.display()))?;
        let child = Command::new(&plan.program)
            .arg0("tepui")
            .arg(command)
            .args(flags)
            .envs(variables.iter().cloned())
            .envs(plan.security.variables())
            .envs(plan.variables.iter().cloned())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(file)
            .process_group(0) // this program handles Ctrl-C and stops the others in order
            .spawn();
        let mut child = child.with_context(|| format!("could not start {name}"))?;
        Ok(Member {
            name: name.to_owned(),
            pid: child.id().cast_signed(),
            ended: false,
            log: log.to_owned(),
            stdout: child.stdout.take().map(OwnedFd::from),
            reader: None,
            address: None,
            _lifeline: child.stdin.take(),
        })
    }

    /// Waits until the process has printed its address, and returns it.
    ///
    /// Never returns if the process exits before: the caller notices that by other means. Can be
    /// cancelled and called again.
    ///
    /// # Errors
    /// Fails if the printed text is not an address.
    pub async fn address(&mut self) -> Result<SocketAddr> {
        if let Some(address) = self.address {
            return Ok(address);
        }
        if let Some(stdout) = self.stdout.take() {
            let stdout = BufReader::new(pipe::Receiver::from_owned_fd(stdout)?);
            self.reader = Some((stdout, Vec::new()));
        }
        if let Some((stdout, line)) = &mut self.reader {
            let left = ADDRESS_MAX.saturating_sub(line.len() as u64);
            stdout.take(left).read_until(b'\n', line).await?;
        }
        let Some((_, line)) = self.reader.take().filter(|(_, line)| !line.is_empty()) else {
            return std::future::pending().await;
        };
        let upid: Upid = String::from_utf8_lossy(&line)
            .trim()
            .parse()
            .with_context(|| format!("{} failed", self.name))?;
        self.address = Some(upid.address());
        Ok(upid.address())
    }

    /// Returns the address, if it has been printed.
    pub fn known_address(&self) -> Option<SocketAddr> {
        self.address
    }

    /// Returns the name of the process in the cluster.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the process id.
    pub fn pid(&self) -> i32 {
        self.pid
    }

    /// Returns the path of the log.
    pub fn log(&self) -> &Path {
        &self.log
    }

    /// Records that the process has exited. Its process id may be reused.
    pub fn has_ended(&mut self) {
        self.ended = true;
    }

    /// Returns whether the process runs, as far as known.
    pub fn is_running(&self) -> bool {
        !self.ended
    }

    /// Sends a signal, unless the process has exited.
    pub fn signal(&self, signal: Signal) {
        if !self.ended {
            // The process id cannot be reused yet: nobody has waited for this process.
            let _ = kill(Pid::from_raw(self.pid), signal);
        }
    }

    /// Returns the last lines of the log.
    pub fn log_tail(&self) -> String {
        tail(&self.log).unwrap_or_default()
    }
}

/// Returns the last lines of a file.
fn tail(path: &Path) -> std::io::Result<String> {
    let mut file = File::open(path)?;
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(size.saturating_sub(TAIL_BYTES)))?;
    let mut bytes = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut bytes)?;
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    let last = &lines[lines.len().saturating_sub(TAIL_LINES)..];
    Ok(last.iter().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_end_has_the_last_lines() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lines: Vec<String> = (1..=2_000).map(|number| format!("line {number}")).collect();
        std::fs::write(file.path(), lines.join("\n")).unwrap();
        let text = tail(file.path()).unwrap();
        assert_eq!(text.lines().count(), TAIL_LINES);
        assert!(text.starts_with("  line 1989\n") && text.ends_with("\n  line 2000"), "{text}");
    }
}
