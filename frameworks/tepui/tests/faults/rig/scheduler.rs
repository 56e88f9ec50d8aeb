//! Runs a framework in an OS process of its own, so that it can be killed and restarted.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use test_rig::{Killed, Scratch};

use super::cluster::Cluster;
use super::eventually;
use super::journal::{Line, Reader};
use super::retrying::Orders;

/// Environment variable with the settings of the framework. Makes the test program run it.
pub(crate) const ORDERS: &str = "TEPUI_TEST_ORDERS";
/// Name of the test that runs the framework.
const TEST: &str = "chaos::a_framework_in_a_process_of_its_own";

/// A framework in a process of its own.
pub(crate) struct Scheduler {
    pub(crate) orders: Orders,
    log: PathBuf,
    child: Killed,
    /// Number of lines in the journal when the process was started.
    journaled: usize,
}

impl Scheduler {
    pub(crate) fn start(place: &Scratch, cluster: &Cluster, works: usize) -> Scheduler {
        let orders = Orders {
            master: cluster.master.address().to_string(),
            works,
            marker: place.marker.clone(),
            journal: place.path().join("journal"),
            starts: place.make("starts"),
        };
        let log = place.path().join("framework.log");
        let child = spawn(&orders, &log);
        Scheduler { orders, log, child, journaled: 0 }
    }

    pub(crate) fn journal(&self) -> Reader {
        Reader(self.orders.journal.clone())
    }

    pub(crate) fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    pub(crate) fn start_again(&mut self) {
        self.journaled = self.journal().lines().len();
        self.child = spawn(&self.orders, &self.log);
    }

    pub(crate) fn assert_alive(&mut self) {
        let ended = self.child.try_wait().unwrap();
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        assert!(ended.is_none(), "the framework has ended: {ended:?}; its log: {log}");
    }

    /// Sends SIGTERM and waits for the framework to exit. Its tasks end with it.
    pub(crate) async fn stop(&mut self) {
        // It may have been started a moment ago, and must handle the signal.
        let (journal, journaled) = (self.journal(), self.journaled);
        eventually("the framework has subscribed", || async {
            let lines = journal.lines();
            let mut new = lines[journaled..].iter();
            match new.any(|line| matches!(line, Line::Subscribed(_))) {
                true => Ok(()),
                false => Err(lines.len()),
            }
        })
        .await;
        kill(Pid::from_raw(self.child.id().cast_signed()), Signal::SIGTERM).unwrap();
        let status = self.child.wait().unwrap();
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        assert!(status.success(), "{status}; its log: {log}");
    }
}

fn spawn(orders: &Orders, log: &Path) -> Killed {
    let log = File::options().create(true).append(true).open(log).unwrap();
    let child = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", TEST, "--nocapture"])
        .env(ORDERS, serde_json::to_string(orders).unwrap())
        .stdin(Stdio::null())
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn();
    Killed(child.unwrap())
}
