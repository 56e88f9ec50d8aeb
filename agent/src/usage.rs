//! Resource usage of containers, as read from the process table.
//!
//! A container consists of the session of its executor and all descendants.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::PathBuf;

use nix::unistd::{SysconfVar, sysconf};
use small_code::SortedMap;

/// Resource usage of a container.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Usage {
    pub(crate) processes: u32,
    pub(crate) threads: u32,
    /// User time in seconds, including exited children.
    pub(crate) user_time: f64,
    /// System time in seconds, including exited children.
    pub(crate) system_time: f64,
    /// Resident memory in bytes. Shared memory counts for each process.
    pub(crate) rss_bytes: u64,
    /// Bytes read from disks by running processes.
    pub(crate) read_bytes: u64,
    /// Bytes written to disks by running processes.
    pub(crate) written_bytes: u64,
    /// Traffic of its network. `None`: it shares that of the machine.
    pub(crate) traffic: Option<Traffic>,
}

/// Traffic of all network interfaces except loopback, since the network was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) received: Direction,
    pub(crate) sent: Direction,
}

/// Traffic in one direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Direction {
    pub(crate) bytes: u64,
    pub(crate) packets: u64,
    pub(crate) errors: u64,
    pub(crate) dropped: u64,
}

/// An entry of the process table.
#[derive(Debug, Clone, Copy, PartialEq)]
struct Line {
    parent: u32,
    session: u32,
    /// User time in clock ticks.
    user: u64,
    system: u64,
    threads: u32,
    rss_pages: u64,
}

/// Measures the containers with these first processes. Reads the whole process table, which takes
/// milliseconds on a busy machine. Exited containers are missing in the result.
///
/// # Errors
/// The process table cannot be read.
pub(crate) fn measure(leaders: &BTreeSet<u32>) -> io::Result<SortedMap<u32, Usage>> {
    let constant = |variable| match sysconf(variable) {
        Ok(Some(value)) => u64::try_from(value).unwrap_or(1),
        Ok(None) | Err(_) => 1,
    };
    let (page_bytes, ticks) = (constant(SysconfVar::PAGE_SIZE), constant(SysconfVar::CLK_TCK));
    let table = scan()?;
    let own_network = network("self");
    let mut usage = SortedMap::<u32, Usage>::new();
    for (pid, line) in &table {
        let Some(leader) = leader_of(*pid, &table, leaders) else {
            continue;
        };
        let usage = usage.entry(leader).or_default();
        usage.processes += 1;
        usage.threads += line.threads;
        usage.user_time += line.user as f64 / ticks as f64;
        usage.system_time += line.system as f64 / ticks as f64;
        usage.rss_bytes += line.rss_pages * page_bytes;
        let (read, written) = disk(*pid);
        usage.read_bytes += read;
        usage.written_bytes += written;
        // Executors can be outside of the network of their tasks, so all processes are checked.
        if usage.traffic.is_none()
            && network(&pid.to_string()).is_some_and(|it| Some(it) != own_network)
        {
            usage.traffic = traffic(*pid);
        }
    }
    Ok(usage)
}

/// Returns the bytes that a process has read from and written to disks. Zero if the system does not
/// allow access.
fn disk(pid: u32) -> (u64, u64) {
    let text = fs::read_to_string(format!("/proc/{pid}/io")).unwrap_or_default();
    let number = |name| {
        let line = text.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|number| number.trim().parse().ok()).unwrap_or(0)
    };
    (number("read_bytes:"), number("write_bytes:"))
}

/// Returns the network namespace of a process. `None`: it has exited, or access is denied.
fn network(pid: &str) -> Option<PathBuf> {
    fs::read_link(format!("/proc/{pid}/ns/net")).ok()
}

fn traffic(pid: u32) -> Option<Traffic> {
    let text = fs::read_to_string(format!("/proc/{pid}/net/dev")).ok()?;
    Some(sum_of_interfaces(&text))
}

/// Parses `/proc/<pid>/net/dev`: two lines with headers, then one line for each interface, with eight
/// numbers for each direction.
fn sum_of_interfaces(text: &str) -> Traffic {
    let mut sum = Traffic::default();
    for line in text.lines().skip(2) {
        let Some((name, numbers)) = line.split_once(':') else {
            continue;
        };
        let numbers: Vec<u64> =
            numbers.split_whitespace().map_while(|number| number.parse().ok()).collect();
        if name.trim() == "lo" || numbers.len() < 16 {
            continue;
        }
        for (direction, numbers) in
            [(&mut sum.received, &numbers[..8]), (&mut sum.sent, &numbers[8..])]
        {
            direction.bytes += numbers[0];
            direction.packets += numbers[1];
            direction.errors += numbers[2];
            direction.dropped += numbers[3];
        }
    }
    sum
}

/// Returns the first process of the container to which a process belongs.
fn leader_of(pid: u32, table: &SortedMap<u32, Line>, leaders: &BTreeSet<u32>) -> Option<u32> {
    let mut pid = pid;
    // Limited because parents may have changed while the table was read.
    for _ in 0..table.len() {
        let line = table.get(&pid)?;
        if let Some(leader) = [pid, line.session].iter().find(|pid| leaders.contains(pid)) {
            return Some(*leader);
        }
        pid = line.parent;
    }
    None
}

fn scan() -> io::Result<SortedMap<u32, Line>> {
    let lines = crate::process_table::read(|pid, stat| Some((pid, parse(stat)?)))?;
    Ok(lines.into_iter().collect::<SortedMap<_, _>>())
}

/// Parses `/proc/<pid>/stat`, see proc(5). The name of the program in parentheses may contain any
/// characters.
fn parse(stat: &str) -> Option<Line> {
    let (_, rest) = stat.rsplit_once(')')?;
    let fields: Vec<&str> = rest.split_whitespace().collect();
    // The first field after the name is number 3 in proc(5).
    let number = |number: usize| fields.get(number - 3)?.parse::<u64>().ok();
    Some(Line {
        parent: u32::try_from(number(4)?).ok()?,
        session: u32::try_from(number(6)?).ok()?,
        user: number(14)? + number(16)?,
        system: number(15)? + number(17)?,
        threads: u32::try_from(number(20)?).ok()?,
        rss_pages: number(24)?,
    })
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn process_name_may_contain_any_character() {
        let stat = "42 (a) S 7 (b) R 1 41 40 0 -1 4194304 9 8 7 6 100 50 20 10 20 0 3 0 999 \
                    123456 77 18446744073709551615";
        let expected =
            Line { parent: 1, session: 40, user: 120, system: 60, threads: 3, rss_pages: 77 };
        assert_eq!(parse(stat), Some(expected));
        for bad in ["", "42 (a", "42 (a) S", "42 (a) S x 41 40"] {
            assert_eq!(parse(bad), None);
        }
    }

    #[test]
    fn process_belongs_to_the_container_of_its_session_or_ancestor() {
        let line = |parent, session| Line {
            parent,
            session,
            user: 0,
            system: 0,
            threads: 1,
            rss_pages: 0,
        };
        let table = SortedMap::from([
            (1, line(0, 1)),
            (10, line(1, 10)),
            (11, line(1, 10)),
            (12, line(11, 12)),
            (20, line(1, 20)),
            (30, line(31, 30)),
            (31, line(30, 31)),
        ]);
        let leaders = BTreeSet::from([10, 99]);
        let of = |pid| leader_of(pid, &table, &leaders);
        assert_eq!([10, 11, 12].map(of), [Some(10); 3]);
        assert_eq!([1, 20, 30, 99].map(of), [None; 4]);
    }

    #[test]
    fn traffic_is_the_sum_of_all_interfaces_except_loopback() {
        let text = "Inter-|   Receive                                                |  Transmit\n \
            face |bytes    packets errs drop fifo frame compressed multicast|bytes    packets errs drop fifo colls carrier compressed\n    \
                lo: 900 9 9 9 0 0 0 0 900 9 9 9 0 0 0 0\n  \
              eth0: 100 10 3 4 0 0 0 0 200 20 5 6 0 0 0 0\n  \
              eth1:1 1 0 0 0 0 0 0 2 2 0 0 0 0 0 0\n";
        let direction =
            |bytes, packets, errors, dropped| Direction { bytes, packets, errors, dropped };
        let expected =
            Traffic { received: direction(101, 11, 3, 4), sent: direction(202, 22, 5, 6) };
        assert_eq!(sum_of_interfaces(text), expected);
        assert_eq!(sum_of_interfaces(""), Traffic::default());
    }

    #[test]
    fn usage_of_this_process_is_not_zero() {
        let pid = std::process::id();
        let usage = measure(&BTreeSet::from([pid])).unwrap()[&pid];
        assert!(usage.processes >= 1 && usage.threads >= 1 && usage.rss_bytes > 0);
    }
}
