//! Runs hydra, the launcher of MPICH. It says which proxy to run on each agent, waits for the
//! proxies to connect, and has them start the ranks.

use std::io::{self, BufRead as _, BufReader, Read};
use std::net::IpAddr;
use std::process::{Child, Command, ExitStatus};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use tokio::sync::mpsc::{self, UnboundedReceiver, UnboundedSender};

use crate::scripts;

/// Marks a line with the command of a proxy.
const LAUNCH: &str = "HYDRA_LAUNCH: ";
/// The line after the last proxy.
const LAUNCH_END: &str = "HYDRA_LAUNCH_END";
/// Maximum length of a line of the launcher, in bytes.
const LINE_MAX: u64 = 64 << 10;
/// Maximum size of its other output that is kept, in bytes. The beginning has the cause of an
/// error.
const SAID_MAX: usize = 4 << 10;
/// Interval at which the launcher is polled for its end, once it has closed its output.
const LOOK: Duration = Duration::from_millis(5);

/// A running launcher. It is killed when this is dropped, and its proxies end with it.
#[derive(Debug)]
pub struct Mpiexec {
    child: Arc<Mutex<Child>>,
    told: UnboundedReceiver<Launching>,
}

/// An event of the launcher.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Launching {
    /// The launcher waits for these commands to run, one on each agent, in the order of the agents.
    Proxies(Vec<String>),
    /// The launcher has ended.
    Ended {
        /// Exit code. `None`: a signal ended it.
        code: Option<i32>,
        /// Its output.
        said: String,
    },
}

/// The launcher could not be started.
#[derive(Debug, thiserror::Error)]
#[error("could not start {program}")]
pub struct MpiexecError {
    /// The program.
    pub program: String,
    /// The error.
    pub source: io::Error,
}

impl Mpiexec {
    /// Starts `command`, a hydra of MPICH 3 or 4, for a number of ranks on each agent. The agents
    /// connect to it at `here`.
    ///
    /// # Errors
    /// Fails when the program does not exist, or cannot be started.
    pub fn start(
        mut command: Command,
        here: IpAddr,
        ranks: &[u32],
    ) -> Result<Mpiexec, MpiexecError> {
        command.args(arguments(here, ranks));
        let program = command.get_program().to_string_lossy().into_owned();
        let start = move || {
            let (output, writer) = io::pipe()?;
            command.stdout(writer.try_clone()?).stderr(writer);
            let child = Arc::new(Mutex::new(command.spawn()?));
            // Closes its copies of the pipe, so that the output ends when the launcher does.
            drop(command);
            let (tell, told) = mpsc::unbounded_channel();
            let watched = child.clone();
            let watch = move || watch(output, &watched, &tell);
            thread::Builder::new().name("mpiexec".to_owned()).spawn(watch)?;
            Ok(Mpiexec { child, told })
        };
        start().map_err(|source| MpiexecError { program, source })
    }

    /// Returns the next event. Waits for ever after the end of the launcher.
    pub async fn next(&mut self) -> Launching {
        match self.told.recv().await {
            Some(told) => told,
            None => std::future::pending().await,
        }
    }

    /// Kills the launcher. With SIGTERM it would wait for its proxies.
    pub fn kill(&self) {
        // Fails if it has ended already.
        let _ = lock(&self.child).kill();
    }
}

impl Drop for Mpiexec {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns the arguments of hydra. It gets made-up hostnames: it does not look them up, and several
/// agents can have the same real one.
pub(crate) fn arguments(here: IpAddr, ranks: &[u32]) -> Vec<String> {
    let hosts = ranks.iter().enumerate();
    let hosts = hosts.map(|(number, ranks)| format!("agent{}:{ranks}", number + 1));
    let hosts: Vec<String> = hosts.collect();
    let all: u32 = ranks.iter().sum();
    let (here, hosts, all) = (here.to_string(), hosts.join(","), all.to_string());
    // The directory has to exist everywhere, and the ranks change to their own. They get the
    // environment of the task, not that of this program.
    let words = [
        "-launcher",
        "manual",
        "-localhost",
        &here,
        "-disable-hostname-propagation",
        "-wdir",
        "/",
        "-genvnone",
        "-hosts",
        &hosts,
        "-n",
        &all,
        "sh",
        "-c",
        scripts::RANK,
    ];
    words.map(str::to_owned).to_vec()
}

fn lock(child: &Mutex<Child>) -> std::sync::MutexGuard<'_, Child> {
    child.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Reads the output of a launcher, and waits for its end.
fn watch(output: impl Read, child: &Mutex<Child>, tell: &UnboundedSender<Launching>) {
    let said = read(output, tell);
    let ended = loop {
        let ended = lock(child).try_wait();
        match ended {
            Ok(None) => thread::sleep(LOOK),
            Ok(Some(status)) => break Some(status),
            Err(_) => break None,
        }
    };
    let code = ended.as_ref().and_then(ExitStatus::code);
    let said = said.trim().to_owned();
    // Fails if the receiver was dropped.
    let _ = tell.send(Launching::Ended { code, said });
}

fn read(output: impl Read, tell: &UnboundedSender<Launching>) -> String {
    let mut output = BufReader::new(output);
    let (mut proxies, mut said, mut line) = (Vec::new(), String::new(), Vec::new());
    loop {
        line.clear();
        match output.by_ref().take(LINE_MAX).read_until(b'\n', &mut line) {
            Ok(0) | Err(_) => return said,
            Ok(_) => {}
        }
        let text = String::from_utf8_lossy(&line);
        if let Some(command) = text.strip_prefix(LAUNCH) {
            proxies.push(command.trim().to_owned());
        } else if text.trim_end() == LAUNCH_END {
            let _ = tell.send(Launching::Proxies(std::mem::take(&mut proxies)));
        } else if said.len() + text.len() <= SAID_MAX {
            said.push_str(&text);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    /// Starts a shell script as the launcher.
    fn start(script: &str) -> Mpiexec {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        Mpiexec::start(command, Ipv4Addr::LOCALHOST.into(), &[2, 1]).unwrap()
    }

    #[tokio::test]
    async fn launcher_names_its_proxies_and_its_exit_code() {
        let script = "echo HYDRA_LAUNCH: proxy 0; echo HYDRA_LAUNCH: proxy 1; \
                      echo HYDRA_LAUNCH_END; echo alas >&2; exit 5";
        let mut mpiexec = start(script);
        let proxies = Launching::Proxies(vec!["proxy 0".into(), "proxy 1".into()]);
        assert_eq!(mpiexec.next().await, proxies);
        let (code, said) = (Some(5), "alas".to_owned());
        assert_eq!(mpiexec.next().await, Launching::Ended { code, said });
    }

    #[tokio::test]
    async fn dropped_launcher_is_killed() {
        let mut mpiexec = start("exec sleep 1000");
        mpiexec.kill();
        let (code, said) = (None, String::new());
        assert_eq!(mpiexec.next().await, Launching::Ended { code, said });
    }

    #[test]
    fn arguments_name_each_agent_with_its_ranks() {
        let words = arguments(Ipv4Addr::LOCALHOST.into(), &[2, 1]).join(" ");
        assert!(words.contains("-hosts agent1:2,agent2:1 -n 3 "), "{words}");
    }
}
