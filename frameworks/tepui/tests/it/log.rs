//! `tepui log`: three replicas as real processes, killed and stopped while clients append.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use libproc::{Node, Pid};
use nix::sys::signal::Signal;
use replog::{Log, Position};
use state::{LogStorage, LogStorageOptions};
use test_rig::{assert_contains, ports};

use crate::support::{Program, TestDir, eventually, repeat};

/// Timeout of one attempt to append, before the next replica is tried.
const PATIENCE: Duration = Duration::from_secs(3);
/// How long a stopped leader stays stopped: long enough to elect another one.
const STOPPED: Duration = Duration::from_secs(2);

/// Three replicas of a log.
struct Replicas {
    place: TestDir,
    ports: Vec<u16>,
    programs: Vec<Option<Program>>,
}

impl Replicas {
    fn start() -> Replicas {
        let mut replicas = Replicas {
            place: TestDir::new(),
            ports: ports::free::<3>().into(),
            programs: vec![None, None, None],
        };
        for index in 0..3 {
            replicas.revive(index);
        }
        replicas
    }

    fn directory(&self, index: usize) -> String {
        let directory = self.place.path().join(format!("replica-{index}"));
        directory.display().to_string()
    }

    fn list(&self) -> String {
        let one = |(index, port): (usize, &u16)| format!("{}=127.0.0.1:{port}", index + 1);
        let list: Vec<String> = self.ports.iter().enumerate().map(one).collect();
        list.join(",")
    }

    fn flag(&self) -> String {
        let one = |port: &u16| format!("127.0.0.1:{port}");
        let list: Vec<String> = self.ports.iter().map(one).collect();
        format!("--replica={}", list.join(","))
    }

    fn revive(&mut self, index: usize) {
        let directory = self.directory(index);
        let node = format!("--node={}", index + 1);
        let list = format!("--replicas={}", self.list());
        let words = ["log", "replica", &directory, &node, &list];
        let program = Program::start(self.place.tepui(&words));
        program.line(|line| line.starts_with("log@127.0.0.1:"));
        self.programs[index] = Some(program);
    }

    fn signal(&self, index: usize, signal: Signal) {
        self.programs[index].as_ref().unwrap().signal(signal);
    }

    fn kill(&mut self, index: usize) {
        let program = self.programs[index].take().unwrap();
        program.end_by(Signal::SIGKILL);
    }

    fn log(&self, node: &Node, index: usize) -> Log {
        let pid: Pid<replog::Replication> =
            format!("log@127.0.0.1:{}", self.ports[index]).parse().unwrap();
        Log::at(node, pid)
    }

    /// Returns the index of the leading replica, once there is one.
    async fn leader(&self, node: &Node) -> usize {
        for _ in 0..600 {
            for index in 0..3 {
                let log = self.log(node, index);
                let asked = tokio::time::timeout(PATIENCE, log.status());
                if let Ok(Ok(status)) = asked.await
                    && status.leadership.leading.is_some()
                {
                    return index;
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("nobody leads");
    }

    /// Asserts that every replica returns all acknowledged entries once it has caught up.
    async fn assert_all_keep(&self, node: &Node, acknowledged: &BTreeMap<Position, String>) {
        let last = *acknowledged.keys().next_back().unwrap();
        for index in 0..3 {
            let reader = self.log(node, index).reader();
            let mut read = Vec::new();
            for _ in 0..300 {
                let all = reader.read(Position::FIRST, Position::MAX).await;
                read = all.unwrap_or_default();
                if read.last().is_some_and(|one| one.position >= last) {
                    break;
                }
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            let there: BTreeMap<Position, &[u8]> =
                read.iter().map(|one| (one.position, &one.data[..])).collect();
            for (position, text) in acknowledged {
                let kept = there.get(position).copied();
                assert_eq!(kept, Some(text.as_bytes()), "{index}: {position}");
            }
        }
    }

    /// Waits until a replica votes again and has no missing entries.
    async fn await_repaired(&self, index: usize) {
        let at = format!("--replica=127.0.0.1:{}", self.ports[index]);
        for _ in 0..300 {
            let status = self.place.run(&["log", "status", &at, "--json"]);
            if status.code == Some(0) {
                let status = status.json();
                let ours = &status["replicas"][index];
                if ours["status"] == "voting" && ours["damaged"] == "" {
                    return;
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("replica {} is not repaired", index + 1);
    }
}

/// Appends numbers continuously to the leading replica, and records which were acknowledged.
async fn append_always(logs: Vec<Log>, journal: Rc<RefCell<BTreeMap<Position, String>>>) {
    let mut number = 0;
    for turn in 0.. {
        let mut writer = logs[turn % 3].writer();
        if !matches!(tokio::time::timeout(PATIENCE, writer.start()).await, Ok(Ok(_))) {
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        }
        loop {
            number += 1;
            let text = number.to_string();
            let append = writer.append(text.clone());
            let Ok(Ok(position)) = tokio::time::timeout(PATIENCE, append).await else {
                break;
            };
            let before = journal.borrow_mut().insert(position, text);
            assert_eq!(before, None, "{position} was acknowledged twice");
        }
    }
}

/// Waits until `count` further appends have been acknowledged.
async fn more(journal: &RefCell<BTreeMap<Position, String>>, count: usize) {
    let wanted = journal.borrow().len() + count;
    for _ in 0..6000 {
        if journal.borrow().len() >= wanted {
            return;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    panic!("appends stand still at {}", journal.borrow().len());
}

#[test]
fn acknowledged_appends_survive_killed_and_stopped_leaders() {
    libproc::run_alone(async {
        let mut replicas = Replicas::start();
        let node = Node::bind("127.0.0.1:0").await?;
        let logs = (0..3).map(|index| replicas.log(&node, index)).collect();
        let journal = Rc::new(RefCell::new(BTreeMap::new()));
        let client = tokio::task::spawn_local(append_always(logs, journal.clone()));
        more(&journal, 50).await;
        for round in 0..4 {
            let leader = replicas.leader(&node).await;
            if round % 2 == 0 {
                replicas.kill(leader);
                more(&journal, 50).await;
                replicas.revive(leader);
            } else {
                replicas.signal(leader, Signal::SIGSTOP);
                tokio::time::sleep(STOPPED).await;
                more(&journal, 50).await;
                replicas.signal(leader, Signal::SIGCONT);
            }
            more(&journal, 50).await;
        }
        client.abort();
        replicas.assert_all_keep(&node, &journal.take()).await;
        node.shutdown().await;
        Ok(())
    })
    .unwrap();
}

/// Damages the file of a stopped replica, as a faulty disk would.
fn spoil(file: &str, round: usize) {
    let mut bytes = std::fs::read(file).unwrap();
    let written = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    match round {
        // Bits flip all over the file.
        0 => (1..20).for_each(|part| bytes[written * part / 20] ^= 1 << (part % 8)),
        // A part of the file returns to its state before it was written.
        1 => bytes[written / 3..written * 2 / 3].fill(0),
        // The end of the file is missing.
        _ => bytes.truncate(written / 2),
    }
    std::fs::write(file, bytes).unwrap();
}

#[test]
fn damaged_replica_is_repaired_by_the_others() {
    libproc::run_alone(async {
        let mut replicas = Replicas::start();
        let node = Node::bind("127.0.0.1:0").await?;
        let logs = (0..3).map(|index| replicas.log(&node, index)).collect();
        let journal = Rc::new(RefCell::new(BTreeMap::new()));
        let client = tokio::task::spawn_local(append_always(logs, journal.clone()));
        more(&journal, 100).await;
        for round in 0..3 {
            replicas.kill(round);
            let directory = replicas.directory(round);
            spoil(&format!("{directory}/segment-0000000000000000.log"), round);
            let found = replicas.place.run(&["log", "check", &directory]);
            assert_eq!(found.code, Some(1), "round {round}: {}", found.text());
            more(&journal, 50).await;
            replicas.revive(round);
            replicas.await_repaired(round).await;
            more(&journal, 50).await;
        }
        client.abort();
        replicas.assert_all_keep(&node, &journal.take()).await;
        node.shutdown().await;
        Ok(())
    })
    .unwrap();
}

#[test]
fn log_commands_read_truncate_and_check() {
    let mut replicas = Replicas::start();
    let at = replicas.flag();
    let appended = replicas.place.run(&["log", "append", &at, "one", "two", "three"]);
    assert_eq!(appended.code, Some(0), "{}", appended.stderr);
    let read = replicas.place.run(&["log", "read", &at, "--json"]).json_lines();
    let data: Vec<&str> = read.iter().map(|line| line["data"].as_str().unwrap()).collect();
    assert_eq!(data, ["one", "two", "three"]);
    // Fails while there is no leader.
    let status = || repeat(|| replicas.place.tepui(&["log", "status", &at, "--json"])).json();
    assert_eq!(status()["replicas"].as_array().unwrap().len(), 3);
    let last = read[2]["position"].as_u64().unwrap();
    let keep = last.to_string();
    let truncated = replicas.place.run(&["log", "truncate", &at, &keep, "--json"]).json();
    assert_eq!(truncated["begin"].to_string(), keep);
    let read = replicas.place.run(&["log", "read", &at, "--json"]).json_lines();
    assert_eq!((read.len(), read[0]["data"].as_str()), (1, Some("three")));
    // A replica that is running is not checked. An intact one is reported as such, and a damaged
    // one by name.
    let directory = replicas.directory(0);
    let in_use = replicas.place.run(&["log", "check", &directory]);
    assert_eq!(in_use.code, Some(1));
    assert!(in_use.stderr.contains("in use"), "{}", in_use.stderr);
    eventually("the first replica has stored all entries", || {
        let first = &status()["replicas"][0];
        first["chosen"].as_u64() >= Some(last) && first["unwritten"] == 0
    });
    replicas.kill(0);
    let sound = replicas.place.run(&["log", "check", &directory, "--json"]).json();
    assert_eq!(sound["sound"], true);
    let file = format!("{directory}/segment-0000000000000000.log");
    let mut bytes = std::fs::read(&file).unwrap();
    let place = bytes.windows(5).position(|window| window == b"three").unwrap();
    bytes[place] ^= 4;
    std::fs::write(&file, bytes).unwrap();
    let damaged = replicas.place.run(&["log", "check", &directory]);
    assert_eq!(damaged.code, Some(1));
    assert_contains!(damaged.text(), &format!("they held slot {keep}"));
    // Replaces voting replicas, given by their addresses.
    let removed = replicas.place.run(&["log", "remove", "1", &at, "--json"]);
    let listed = replicas.place.run(&["log", "replicas", &at, "--json"]);
    assert_eq!(removed.json(), listed.json());
    assert_eq!(removed.json()["replicas"].as_array().unwrap().len(), 2);
    let fresh = replicas.place.path().join("fresh").display().to_string();
    let made = replicas.place.run(&["log", "init", &fresh, "--node=7", "--json"]).json();
    assert_eq!((&made["node"], &made["name"]), (&7.into(), &"log".into()));
    // A directory of another replica, and one without a log.
    let list = format!("--replicas={}", replicas.list());
    let other = replicas.place.run(&["log", "replica", &directory, "--node=2", &list]);
    assert_eq!(other.code, Some(1));
    let strange = replicas.place.path().join("strange");
    std::fs::create_dir(&strange).unwrap();
    std::fs::write(strange.join("shopping.txt"), "eggs").unwrap();
    let strange = strange.display().to_string();
    let refused = replicas.place.run(&["log", "init", &strange, "--node=1"]);
    assert_eq!(refused.code, Some(1));
    assert_contains!(refused.stderr, "shopping.txt");
}

#[test]
fn log_commands_refuse_to_write_to_a_state_log() {
    let replicas = Replicas::start();
    libproc::run_alone(async {
        let node = Node::bind("127.0.0.1:0").await?;
        let log = replicas.log(&node, 0);
        let storage = LogStorage::new(&node, log, LogStorageOptions::default());
        storage.start().await.unwrap();
        node.shutdown().await;
        Ok(())
    })
    .unwrap();
    let at = replicas.flag();
    for words in [["log", "append", &at, "hello"], ["log", "truncate", &at, "1"]] {
        let refused = replicas.place.run(&words);
        assert_eq!(refused.code, Some(1), "{words:?}");
        assert_contains!(refused.stderr, "this log contains variables");
    }
}

#[test]
fn added_replica_can_be_read_immediately() {
    let (place, ports) = (TestDir::new(), ports::free::<2>());
    let replica = |count: usize| {
        let one = |number: usize| format!("{number}=127.0.0.1:{}", ports[number - 1]);
        let list: Vec<String> = (1..=count).map(one).collect();
        let directory = place.path().join(count.to_string()).display().to_string();
        let node = format!("--node={count}");
        let list = format!("--replicas={}", list.join(","));
        let program = Program::start(place.tepui(&["log", "replica", &directory, &node, &list]));
        program.line(|line| line.starts_with("log@127.0.0.1:"));
        program
    };
    let at = |index: usize| format!("--replica=127.0.0.1:{}", ports[index]);
    let _first = replica(1);
    let appended = place.run(&["log", "append", &at(0), "one", "two"]);
    assert_eq!(appended.code, Some(0), "{}", appended.stderr);
    let _second = replica(2);
    let added = format!("2=127.0.0.1:{}", ports[1]);
    let added = place.run(&["log", "add", &added, &at(0)]);
    assert_eq!(
        (added.text().trim(), added.code),
        ("replicas 1, 2 vote", Some(0)),
        "{}",
        added.stderr
    );
    let read = place.run(&["log", "read", &at(1)]);
    assert_eq!(read.text().lines().count(), 2, "{}", read.stderr);
}
