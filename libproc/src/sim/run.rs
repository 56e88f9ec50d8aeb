//! Runs a simulation: advances the time, carries out the orders of the script, and reports
//! failures.

use std::cell::RefCell;
use std::fmt::Write as _;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use super::check::replay;
use super::simulation_in_steps;
use super::world::{Order, SCRIPT, World};

/// Default limit of simulated time.
const LIMIT: Duration = Duration::from_secs(60 * 60);
/// Default interval at which the network advances.
const STEP: Duration = Duration::from_millis(1);

/// The script of a simulation. The simulation ends when it returns.
type Script = Pin<Box<dyn Future<Output = turmoil::Result>>>;

/// Runs `script` in a simulation determined by `seed`, until it returns.
///
/// # Panics
/// If the script or a host panics, or after one hour of simulated time. The message contains the
/// seed, the list of faults, and the command that repeats the run.
pub fn run<T, Fut>(seed: u64, script: impl FnOnce(World) -> Fut) -> T
where
    T: 'static,
    Fut: Future<Output = T> + 'static,
{
    Simulation::new(seed).run(script)
}

/// Options for a simulation. Start it with [`Simulation::run`].
#[derive(Debug, Clone)]
#[must_use = "run a script in it"]
pub struct Simulation {
    seed: u64,
    limit: Duration,
    step: Duration,
}

impl Simulation {
    /// Creates a simulation determined by `seed`.
    pub fn new(seed: u64) -> Simulation {
        Simulation { seed, limit: LIMIT, step: STEP }
    }

    /// Sets the maximum simulated time, after which the simulation fails (default: 1 h).
    pub fn limit(mut self, limit: Duration) -> Simulation {
        self.limit = limit;
        self
    }

    /// Sets the interval at which the network advances (default and minimum: 1 ms). Packets arrive
    /// at multiples of it. Each step costs a few microseconds per host, even if nothing happens.
    pub fn step(mut self, step: Duration) -> Simulation {
        self.step = step.max(STEP);
        self
    }

    /// Runs `script` until it returns.
    ///
    /// # Panics
    /// As for [`run`].
    pub fn run<T, Fut>(self, script: impl FnOnce(World) -> Fut) -> T
    where
        T: 'static,
        Fut: Future<Output = T> + 'static,
    {
        let world = World::new(self.seed, self.step);
        let sim = simulation_in_steps(self.seed, self.limit, self.step);
        let outcome = Rc::new(RefCell::new(None));
        let (script, slot) = (script(world.clone()), outcome.clone());
        let script: Script = Box::pin(async move {
            let returned = script.await;
            slot.replace(Some(returned));
            Ok(())
        });
        self.play(sim, &world, script);
        let returned = outcome.take();
        returned.expect("the script has returned")
    }

    /// Separate from [`run`](Simulation::run), so that it is not compiled for every script.
    fn play(&self, mut sim: turmoil::Sim<'_>, world: &World, script: Script) {
        sim.client(SCRIPT, script);
        let ended = drive(&mut sim, world);
        let elapsed = sim.elapsed();
        world.end();
        drop(sim);
        crate::env::unseed();
        if let Err(failures) = ended {
            fail(self.seed, elapsed, &failures, &world.actions());
        }
    }
}

/// Advances the simulation until the script has returned. Returns the failures, if any.
fn drive(sim: &mut turmoil::Sim<'_>, world: &World) -> Result<(), Vec<String>> {
    loop {
        let stepped = sim.step();
        let mut failures = world.failures();
        failures.extend(stepped.as_ref().err().map(ToString::to_string));
        if !failures.is_empty() {
            return Err(failures);
        }
        if matches!(stepped, Ok(true)) {
            return Ok(());
        }
        for (order, done) in world.take_orders() {
            apply(order, sim);
            // The script may have stopped waiting.
            let _ = done.send(());
        }
    }
}

fn apply(order: Order, sim: &mut turmoil::Sim<'_>) {
    match order {
        Order::Start(host, software) => sim.host(host, software),
        Order::Crash(host) => sim.crash(host),
        Order::Bounce(host) => sim.bounce(host),
        Order::Latency(a, b, longest) => sim.set_link_max_message_latency(a, b, longest),
        Order::Loss(a, b, rate) => sim.set_link_fail_rate(a, b, rate),
    }
}

fn fail(seed: u64, elapsed: Duration, failures: &[String], actions: &[String]) -> ! {
    let mut text = format!("seed {seed} fails after {:.6} s:\n", elapsed.as_secs_f64());
    for line in failures {
        let _ = writeln!(text, "  {line}");
    }
    text.push_str("actions and faults:\n");
    for deed in actions {
        let _ = writeln!(text, "{deed}");
    }
    panic!("{text}run it again with\n  {}\n", replay(seed));
}
