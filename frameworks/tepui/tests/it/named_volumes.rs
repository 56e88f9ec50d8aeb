//! Named volumes keep their data when disks are copied or set back, and when the registry is lost.

use std::collections::BTreeMap;
use std::fs;
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;
use test_rig::ports;

use crate::support::{Done, Program, TestDir, eventually, finish};

/// A master, and agents whose host name is that of their work directory.
struct Machines {
    place: TestDir,
    master: String,
    running: BTreeMap<&'static str, Program>,
}

impl Machines {
    fn start(&mut self, name: &'static str) {
        let work_dir = format!("--work-dir={}", self.place.path().join(name).display());
        let (kind, options) = match name {
            "master" => ("master", format!("--port={}", self.master.rsplit(':').next().unwrap())),
            _ => (
                "agent",
                format!(
                    "--port=0 --master={} --hostname={name} --resources=cpus:2;mem:1024;disk:4096",
                    self.master
                ),
            ),
        };
        let words = [kind, "--ip=127.0.0.1", &work_dir].into_iter().chain(options.split(' '));
        let program = Program::start(self.place.tepui(&Vec::from_iter(words)));
        program.line(|line| line.starts_with(&format!("{kind}@127.0.0.1:")));
        self.running.insert(name, program);
    }

    fn stop(&mut self, name: &str) {
        self.running.remove(name).unwrap().end_by(Signal::SIGTERM);
    }

    /// Replaces the work directory `to` by a copy of `from`.
    fn copy(&self, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| self.place.path().join(name));
        let _ = fs::remove_dir_all(&to);
        assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
    }

    fn tepui(&self, words: &[&str]) -> Done {
        let mut command = self.place.tepui(words);
        command.env("TEPUI_MASTER", &self.master);
        finish(command)
    }

    fn succeed(&self, words: &[&str]) -> String {
        let done = self.tepui(words);
        assert_eq!(done.code, Some(0), "{words:?}: {}", done.stderr);
        done.text()
    }

    /// Adds a word to the volume, and returns all words in it.
    fn add(&self, word: &str) -> String {
        self.succeed(&["run", "--volume=data:d", &format!("printf {word} >> d/words; cat d/words")])
    }

    fn refusal(&self) -> String {
        let done = self.tepui(&["run", "--volume=data:d", "true"]);
        assert_ne!(done.code, Some(0));
        done.stderr
    }

    /// Waits until the volumes with the name `data` have these states.
    fn await_states(&self, states: &[&str]) {
        eventually(&format!("the volume is {states:?}"), || {
            let listed = self.tepui(&["volumes", "data", "--json"]);
            let volumes: Vec<Value> = serde_json::from_slice(&listed.stdout).unwrap_or_default();
            volumes.iter().map(|it| it["state"].as_str().unwrap_or("")).eq(states.iter().copied())
        });
    }
}

#[test]
fn no_task_starts_on_an_older_or_a_second_copy_until_the_user_chooses() {
    let (place, master) = (TestDir::new(), ports::silent_address());
    let mut machines = Machines { place, master, running: BTreeMap::new() };
    machines.start("master");
    machines.start("n1");
    eventually("the volume is created", || {
        machines.tepui(&["volumes", "first", "--create"]).code == Some(0)
    });
    machines.succeed(&["volumes", "first", "--rename=data"]);
    assert_eq!(machines.add("a").trim(), "a");
    machines.stop("n1");
    machines.copy("n1", "backup");

    // The label on the disk replaces a lost registry.
    machines.stop("master");
    fs::remove_dir_all(machines.place.path().join("master")).unwrap();
    machines.start("master");
    machines.start("n1");
    machines.await_states(&["ready"]);
    assert_eq!(machines.add("b").trim(), "ab");
    eventually("the master knows of both starts", || {
        machines.tepui(&["volumes", "--json"]).json()[0]["starts"] == 2
    });

    machines.stop("n1");
    machines.copy("backup", "n1");
    machines.start("n1");
    machines.await_states(&["stale"]);
    assert!(machines.refusal().contains("`tepui volumes data --use=n1`"));
    machines.succeed(&["volumes", "data", "--use=n1"]);
    assert_eq!(machines.add("c").trim(), "ac");

    // An agent without checkpoints finds the copy by its label.
    fs::create_dir(machines.place.path().join("n2")).unwrap();
    machines.copy("backup/volumes", "n2/volumes");
    machines.start("n2");
    machines.await_states(&["duplicate", "duplicate"]);
    assert!(machines.refusal().contains("several machines"));
    assert_eq!(machines.tepui(&["status"]).code, Some(3));
    machines.succeed(&["volumes", "data", "--use=n2"]);
    assert_eq!(machines.add("d").trim(), "ad");
    eventually("the volume is deleted", || {
        machines.tepui(&["volumes", "data", "--destroy"]).code == Some(0)
    });
    let left = machines.succeed(&["volumes"]);
    assert!(left.contains("data.abandoned-") && !left.contains("n2"), "{left}");
}
