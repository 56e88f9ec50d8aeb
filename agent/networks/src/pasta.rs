//! Connects the network of a container to those that its machine reaches, with the program `pasta`. It needs no
//! privilege: it translates between a virtual interface of the container and ordinary sockets of its own.

use std::io::{self, Read as _};
use std::net::Ipv4Addr;
use std::os::unix::process::CommandExt as _;
use std::process::{ChildStderr, Command, Stdio};

use rustix::process::{Signal, set_parent_process_death_signal};

use crate::Subnet;
use crate::connection::INTERFACE;
use crate::programs::find;

/// Name of the program, which belongs to the package `passt`.
const PROGRAM: &str = "pasta";

/// Address of the container. Others never see it, so all containers have the same.
pub(crate) const ADDRESS: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 100);
/// Address at which a container can reach its machine.
pub(crate) const GATEWAY: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 2);
/// Address at which a container reaches the name servers of its machine.
pub(crate) const NAME_SERVER: Ipv4Addr = Ipv4Addr::new(10, 0, 2, 3);

/// Returns the addresses that the container reaches without a gateway.
pub(crate) fn subnet() -> Subnet {
    Subnet::of(ADDRESS, 24)
}

/// Starts `pasta` for the network of a process, and waits until the network is connected. `reaches_machine`: the
/// gateway leads to the loopback interface of the machine. `forwards_names`: [`NAME_SERVER`] leads to the name server
/// of the machine. `pasta` ends with the calling thread. Returns its standard error, which must be read: a full pipe
/// would block the program.
///
/// # Errors
/// The program is missing, or has failed. The text contains the reason.
pub(crate) fn connect(
    pid: i32,
    reaches_machine: bool,
    forwards_names: bool,
) -> Result<ChildStderr, String> {
    let program = find(PROGRAM).ok_or("the program pasta is missing: install the package passt")?;
    let mut command = Command::new(program);
    command
        .args(["--foreground", "--quiet", "--pid=/dev/stdout", "--config-net"])
        .args(["--tcp-ports=none", "--udp-ports=none", "--tcp-ns=none", "--udp-ns=none"])
        .arg(format!("--address={ADDRESS}"))
        .arg(format!("--netmask={}", subnet().bits()))
        .arg(format!("--gateway={GATEWAY}"))
        // With this option, the pasta of Debian 12 gives this sender to the answers of all name servers. Resolvers that
        // have asked another address ignore them.
        .args(forwards_names.then(|| format!("--dns-forward={NAME_SERVER}")))
        .arg(format!("--ns-ifname={INTERFACE}"))
        .arg(format!("--userns=/proc/{pid}/ns/user"))
        .arg(format!("--netns=/proc/{pid}/ns/net"))
        .args((!reaches_machine).then_some("--no-map-gw"))
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    end_with_parent(&mut command);
    let failed = |error: io::Error| format!("could not run {PROGRAM}: {error}");
    let mut child = command.spawn().map_err(failed)?;
    let (output, errors) = (child.stdout.take(), child.stderr.take());
    // It writes its process id when the network is connected.
    let mut first = [0];
    let is_ready =
        output.is_some_and(|mut output| output.read(&mut first).is_ok_and(|read| read > 0));
    let mut errors = errors.ok_or("the standard error of pasta is missing")?;
    if is_ready {
        return Ok(errors);
    }
    let mut text = String::new();
    let _ = errors.read_to_string(&mut text); // what was read is enough
    let _ = child.wait();
    let lines = text.lines().filter(|line| !line.contains("syslog"));
    let lines: Vec<&str> = lines.collect();
    Err(format!("{PROGRAM} has failed: {}", lines.join("; ")))
}

#[expect(unsafe_code, reason = "only unsafe code can run between fork and exec")]
fn end_with_parent(command: &mut Command) {
    let end = || Ok(set_parent_process_death_signal(Some(Signal::KILL))?);
    // SAFETY: the closure only makes a system call.
    unsafe { command.pre_exec(end) };
}
