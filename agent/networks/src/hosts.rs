//! Names of services in `/etc/hosts`.
//!
//! Each of their lines ends with a mark. All other lines belong to people: they stay as they are, and come first.
//!
//! Several agents can share the file of a machine. They have different addresses for the same services, and each one
//! replaces only its own lines.

use std::collections::HashSet;
use std::fs::{File, TryLockError};
use std::io::{self, Read as _, Seek as _, Write as _};
use std::net::Ipv4Addr;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use crate::ServiceRange;

/// End of each line that belongs to a service.
const MARK: &str = " # service of tepui";
/// Maximum time to wait for another agent that writes the same file.
const TURN: Duration = Duration::from_secs(1);
/// Pause before the file is tried again.
const PAUSE: Duration = Duration::from_millis(10);

/// Replaces the services in the content of `/etc/hosts`. Names that have another address there keep it.
pub fn with_services(text: &[u8], services: &str) -> Vec<u8> {
    replaced(text, services, |_| false)
}

/// Replaces the services of one agent. `is_of_other`: returns whether an address belongs to a service of another agent.
fn replaced(text: &[u8], services: &str, is_of_other: impl Fn(Ipv4Addr) -> bool) -> Vec<u8> {
    let lines = text.split_inclusive(|byte| *byte == b'\n');
    let (marked, others): (Vec<&[u8]>, Vec<&[u8]>) =
        lines.partition(|line| line.trim_ascii_end().ends_with(MARK.as_bytes()));
    let mut text = others.concat();
    let known = names(&text);
    let mut added: Vec<(Option<Ipv4Addr>, Vec<u8>)> = Vec::new();
    for line in marked {
        if let Some(address) = address(line).filter(|address| is_of_other(*address)) {
            let line = [line.trim_ascii_end(), b"\n"].concat();
            added.push((Some(address), line));
        }
    }
    for line in services.lines() {
        let mut words = line.split_whitespace();
        let address = words.next().unwrap_or_default();
        let names = words.filter(|name| !known.contains(&name.to_ascii_lowercase().into_bytes()));
        let names: Vec<&str> = names.collect();
        if !names.is_empty() {
            let line = format!("{address}\t{}{MARK}\n", names.join(" "));
            added.push((address.parse().ok(), line.into_bytes()));
        }
    }
    if !added.is_empty() && !text.is_empty() && !text.ends_with(b"\n") {
        text.push(b'\n');
    }
    added.sort(); // so that the order does not depend on the agent that writes last
    text.extend(added.into_iter().flat_map(|(_, line)| line));
    text
}

/// Returns the address at the beginning of a line.
fn address(line: &[u8]) -> Option<Ipv4Addr> {
    let word = line.split(u8::is_ascii_whitespace).next()?;
    str::from_utf8(word).ok()?.parse().ok()
}

/// Returns the names in the content of `/etc/hosts`, in lower case: lookups ignore the case.
fn names(text: &[u8]) -> HashSet<Vec<u8>> {
    let lines = text.split(|byte| *byte == b'\n');
    let entries = lines.filter_map(|line| line.split(|byte| *byte == b'#').next());
    let words = entries.flat_map(|entry| {
        let words = entry.split(u8::is_ascii_whitespace);
        words.filter(|word| !word.is_empty()).skip(1)
    });
    words.map(<[u8]>::to_ascii_lowercase).collect()
}

/// Replaces the services in the file of a container. It is written in place, because containers have mounted it.
///
/// # Errors
/// The file does not exist, or cannot be written.
pub fn update_services(path: &Path, services: &str) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    update(file, |text| with_services(text, services))
}

/// Replaces the services of one agent in the file of a machine. `own`: the addresses of its services. Lines of agents
/// that do not exist anymore are removed.
///
/// # Errors
/// The file does not exist, or cannot be written.
pub fn update_machine(path: &Path, services: &str, own: ServiceRange) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let until = Instant::now() + TURN;
    // Another program may keep the file locked.
    while matches!(file.try_lock(), Err(TryLockError::WouldBlock)) && Instant::now() < until {
        thread::sleep(PAUSE);
    }
    let used = ServiceRange::used();
    let is_of_other =
        |address| !own.contains(address) && used.iter().any(|range| range.contains(address));
    update(file, |text| replaced(text, services, is_of_other))
}

fn update(mut file: File, change: impl FnOnce(&[u8]) -> Vec<u8>) -> io::Result<()> {
    let mut text = Vec::new();
    file.read_to_end(&mut text)?;
    let updated = change(&text);
    if updated == text {
        return Ok(());
    }
    file.rewind()?;
    file.write_all(&updated)?; // at once, so that readers rarely see a part
    file.set_len(updated.len() as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(text: &str, services: &str) -> String {
        String::from_utf8(with_services(text.as_bytes(), services)).unwrap()
    }

    #[test]
    fn lines_of_people_are_kept() {
        let with_one = with("127.0.0.1 localhost", "198.18.0.1\ta\n");
        let expected = "127.0.0.1 localhost\n198.18.0.1\ta # service of tepui\n";
        assert_eq!(with_one, expected);
        // People add lines before and after those of services, and remove some of them.
        for edited in [
            format!("{with_one}10.0.0.1 own"),
            format!("10.0.0.1 own\n{with_one}"),
            "10.0.0.1 own # of tepui\r\n198.18.0.1\ta # service of tepui\r\n".to_owned(),
            "# service of tepui: next line\n10.0.0.1 own".to_owned(),
        ] {
            let updated = with(&edited, "198.18.0.2\tb\n");
            let updated = with(&updated, "198.18.0.2\tb\n198.18.0.3\tc\n");
            assert!(updated.contains("10.0.0.1 own"), "{updated}");
            assert_eq!(updated.matches("198.18.0.").count(), 2, "{updated}");
            let without = with(&updated, "");
            let expected = edited.split_inclusive('\n').filter(|line| !line.starts_with("198"));
            assert_eq!(without.trim_end(), expected.collect::<String>().trim_end());
        }
        let latin = b"10.0.0.1 own # caf\xe9\n";
        assert!(with_services(latin, "198.18.0.1\ta\n").starts_with(latin));
    }

    #[test]
    fn agents_on_a_machine_keep_the_lines_of_each_other() {
        let known = "::1 localhost\n127.40.0.1\told.tepui # service of tepui\n";
        let update = |text: &str, own: u8, services: &str| {
            // The agent with the addresses 127.40.0.0/16 does not exist anymore.
            let is_of_other = |address: Ipv4Addr| ![own, 40].contains(&address.octets()[1]);
            String::from_utf8(replaced(text.as_bytes(), services, is_of_other)).unwrap()
        };
        let first = update(known, 42, "127.42.0.1\ta.tepui\n127.42.0.2\tb.tepui\n");
        let both = update(&first, 41, "127.41.0.1\ta.tepui\n");
        let lines = "127.41.0.1\ta.tepui # service of tepui\n\
                     127.42.0.1\ta.tepui # service of tepui\n\
                     127.42.0.2\tb.tepui # service of tepui\n";
        assert_eq!(both, format!("::1 localhost\n{lines}"));
        let again = update(&both, 42, "127.42.0.1\ta.tepui\n127.42.0.2\tb.tepui\n");
        assert_eq!(again, both);
        let only_first = update(&both, 41, "");
        assert_eq!(only_first, first);
        assert_eq!(update(&only_first, 42, ""), "::1 localhost\n");
    }

    #[test]
    fn names_of_other_lines_keep_their_address() {
        let known = "127.0.0.1 localhost N1 # db\n10.0.0.1\n";
        let services =
            "198.18.0.1\tlocalhost LocalHost n1 n1.tepui\n198.18.0.2\tdb\n198.18.0.3\tN1\n";
        let expected =
            "198.18.0.1\tn1.tepui # service of tepui\n198.18.0.2\tdb # service of tepui\n";
        assert_eq!(with(known, services), format!("{known}{expected}"));
    }
}
