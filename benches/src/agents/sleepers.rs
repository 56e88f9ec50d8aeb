//! A framework that runs sleeping tasks and causes no other load on the agent.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use sdk::prelude::*;

/// Interval at which the framework checks whether it should end.
const LOOK: Duration = Duration::from_millis(100);

/// A running framework, whose tasks end with it. It does not read their output, because each reader
/// would be another client of the measured agent.
pub(super) struct Sleepers {
    over: Arc<AtomicBool>,
    framework: Option<JoinHandle<()>>,
}

impl Sleepers {
    /// Starts a framework with `tasks` tasks.
    pub(super) fn start(master: &str, tasks: usize) -> Sleepers {
        let over = Arc::new(AtomicBool::new(false));
        let sleeping = Sleeping { left: tasks, over: Arc::clone(&over) };
        let options = sdk::Options::from_env().master(master);
        let mut info = FrameworkInfo::new("sleepers");
        info.checkpoint = true;
        let framework = std::thread::spawn(move || {
            if let Err(error) = sdk::run_with(sleeping, info, options) {
                eprintln!("sleepers: {error}"); // the number of running tasks will show this too
            }
        });
        Sleepers { over, framework: Some(framework) }
    }
}

impl Drop for Sleepers {
    fn drop(&mut self) {
        self.over.store(true, Ordering::Relaxed);
        if let Some(framework) = self.framework.take() {
            let _ = framework.join(); // the thread has already printed its panic
        }
    }
}

struct Sleeping {
    left: usize,
    over: Arc<AtomicBool>,
}

impl Framework for Sleeping {
    fn on_subscribed(&mut self, _: Subscribed, calls: &mut Calls) {
        calls.after(LOOK, 0);
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        let need = Resources::new().cpus(0.01).mem_mib(1);
        for offer in offers {
            let tasks = (0..std::mem::take(&mut self.left))
                .map(|_| Task::command("exec sleep 1000000", &need));
            calls.accept(&offer, tasks); // declines the offer if there are no tasks
        }
        calls.suppress();
    }

    fn on_update(&mut self, _: TaskUpdate, _: &mut Calls) {}

    fn on_timer(&mut self, _: u64, calls: &mut Calls) {
        match self.over.load(Ordering::Relaxed) {
            true => calls.stop(),
            false => calls.after(LOOK, 0),
        }
    }
}
