//! Registration with a master: when to try, when to retry, and when the master counts as lost.
//!
//! The first attempt is made at once, and quick failures are retried soon, so that a cluster that
//! starts together is ready quickly. Pauses double up to one minute. Each pause is random within
//! its upper half, so that a thousand agents do not reconnect at the same moment.
//!
//! A pause begins when the master has processed the registration. When a large cluster returns, that takes up to a
//! minute, and repeated registrations would only add to the master's work.

use std::time::Duration;

use rand::Rng as _;
use rand::rngs::StdRng;

/// Maximum pause between two attempts.
const PAUSE_MAX_MS: u64 = 60_000;
/// The first pause after a quick failure is the backoff factor divided by this.
const QUICK: u64 = 16;
/// Time after which a registration is repeated although the master has not processed it. A lost connection is
/// noticed much sooner.
const PROCESSED_MS: u64 = 600_000;

/// State of an agent's registration.
#[derive(Debug)]
pub(crate) struct Registration {
    phase: Phase,
    factor_ms: u64,
    rng: StdRng,
}

/// Phase of the registration.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// No master is known.
    Detached,
    /// Not yet registered with this master.
    Registering(Attempts),
    /// The master has registered the agent. Its last message was handled at `heard_ms`.
    Registered {
        silence_ms: u64,
        heard_ms: u64,
        /// True if the master was silent for too long. The agent first processes all pending
        /// messages before it gives up the master.
        doubted: bool,
    },
    /// Was registered, and has to register again.
    Disconnected(Attempts),
}

/// Consecutive attempts without success.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attempts {
    /// Number of attempts.
    made: u32,
    /// Number of attempts that failed before the end of their pause.
    failed: u32,
    /// Time of the next attempt.
    due_ms: u64,
}

/// Next action of the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Due {
    /// Nothing.
    Nothing,
    /// Link to the master and send a registration.
    Attempt,
    /// No message of the master was processed for too long, perhaps because the agent was busy.
    /// Call [`is_silent`](Registration::is_silent) after processing all pending messages.
    Doubt,
}

impl Registration {
    pub(crate) fn new(factor: Duration, rng: StdRng) -> Registration {
        let factor_ms = u64::try_from(factor.as_millis()).unwrap_or(PAUSE_MAX_MS);
        Registration { phase: Phase::Detached, factor_ms: factor_ms.clamp(1, PAUSE_MAX_MS), rng }
    }

    /// Starts the registration, because a master is known.
    pub(crate) fn attach(&mut self, now_ms: u64) {
        self.phase = Phase::Registering(Attempts { made: 0, failed: 0, due_ms: now_ms });
    }

    /// Starts a registration with another master, within milliseconds so that not all agents
    /// connect at once. Returns whether the agent was registered with the previous one.
    pub(crate) fn begin_anew(&mut self, now_ms: u64) -> bool {
        let was_registered = self.is_registered();
        let attempts =
            Attempts { made: 0, failed: 0, due_ms: now_ms + self.pause(self.factor_ms / QUICK) };
        self.phase = match self.phase {
            Phase::Detached | Phase::Registering(_) => Phase::Registering(attempts),
            Phase::Registered { .. } | Phase::Disconnected(_) => Phase::Disconnected(attempts),
        };
        was_registered
    }

    pub(crate) fn is_registered(&self) -> bool {
        matches!(self.phase, Phase::Registered { .. })
    }

    /// Returns the number of consecutive attempts, including the current one.
    pub(crate) fn attempts(&self) -> u32 {
        match self.phase {
            Phase::Registering(attempts) | Phase::Disconnected(attempts) => attempts.made,
            Phase::Detached | Phase::Registered { .. } => 0,
        }
    }

    /// Returns when to call [`due`](Registration::due).
    pub(crate) fn next_due_ms(&self) -> Option<u64> {
        match self.phase {
            Phase::Detached => None,
            Phase::Registering(attempts) | Phase::Disconnected(attempts) => Some(attempts.due_ms),
            Phase::Registered { doubted: true, .. } => None,
            Phase::Registered { silence_ms, heard_ms, doubted: false } => {
                Some(heard_ms.saturating_add(silence_ms))
            }
        }
    }

    /// Returns what to do at this time.
    pub(crate) fn due(&mut self, now_ms: u64) -> Due {
        if self.next_due_ms().is_none_or(|due_ms| due_ms > now_ms) {
            return Due::Nothing;
        }
        match self.phase {
            Phase::Detached => Due::Nothing,
            Phase::Registering(attempts) => {
                self.phase = Phase::Registering(attempts.next(now_ms));
                Due::Attempt
            }
            Phase::Disconnected(attempts) => {
                self.phase = Phase::Disconnected(attempts.next(now_ms));
                Due::Attempt
            }
            Phase::Registered { silence_ms, heard_ms, .. } => {
                self.phase = Phase::Registered { silence_ms, heard_ms, doubted: true };
                Due::Doubt
            }
        }
    }

    /// Gives up a [doubted](Due::Doubt) master if none of the pending messages came from it.
    /// Returns whether it did so.
    pub(crate) fn is_silent(&mut self, now_ms: u64) -> bool {
        matches!(self.phase, Phase::Registered { doubted: true, .. }) && self.lost(now_ms)
    }

    /// Handles a successful registration. The master is given up after a silence of `silence`.
    pub(crate) fn registered(&mut self, silence: Duration, now_ms: u64) {
        let silence_ms = u64::try_from(silence.as_millis()).unwrap_or(u64::MAX).max(1);
        self.phase = Phase::Registered { silence_ms, heard_ms: now_ms, doubted: false };
    }

    /// Handles that the master has processed the registration, or cannot be reached. The registration is repeated after
    /// a pause, unless the master confirms it before.
    pub(crate) fn processed(&mut self, now_ms: u64) {
        let made = self.attempts();
        let pause_ms = self.pause(doubled(self.factor_ms, made.saturating_sub(1)));
        if let Phase::Registering(attempts) | Phase::Disconnected(attempts) = &mut self.phase {
            attempts.due_ms = attempts.due_ms.min(now_ms + pause_ms);
        }
    }

    /// Notes that a message of the master was handled.
    pub(crate) fn heard(&mut self, now_ms: u64) {
        if let Phase::Registered { heard_ms, doubted, .. } = &mut self.phase {
            (*heard_ms, *doubted) = (now_ms, false);
        }
    }

    /// Handles a lost connection, or a master that does not know the agent. Returns whether the
    /// agent was registered.
    pub(crate) fn lost(&mut self, now_ms: u64) -> bool {
        match self.phase {
            Phase::Detached => false,
            Phase::Registered { .. } => {
                let due_ms = now_ms + self.pause(self.factor_ms / QUICK);
                self.phase = Phase::Disconnected(Attempts { made: 0, failed: 0, due_ms });
                true
            }
            Phase::Registering(attempts) => {
                self.phase = Phase::Registering(self.failed(attempts, now_ms));
                false
            }
            Phase::Disconnected(attempts) => {
                self.phase = Phase::Disconnected(self.failed(attempts, now_ms));
                false
            }
        }
    }

    fn failed(&mut self, attempts: Attempts, now_ms: u64) -> Attempts {
        let longest_ms = doubled(self.factor_ms.div_ceil(QUICK), attempts.failed);
        let due_ms = attempts.due_ms.min(now_ms + self.pause(longest_ms));
        Attempts { failed: attempts.failed.saturating_add(1), due_ms, ..attempts }
    }

    fn pause(&mut self, longest_ms: u64) -> u64 {
        self.rng.random_range(longest_ms / 2..=longest_ms)
    }
}

impl Attempts {
    /// Counts an attempt that begins now.
    fn next(self, now_ms: u64) -> Attempts {
        Attempts { made: self.made.saturating_add(1), due_ms: now_ms + PROCESSED_MS, ..self }
    }
}

/// Returns `pause_ms` doubled `times` times, up to the maximum.
fn doubled(pause_ms: u64, times: u32) -> u64 {
    pause_ms.saturating_mul(1 << times.min(32)).min(PAUSE_MAX_MS)
}

#[cfg(test)]
mod tests {
    use rand::SeedableRng as _;

    use super::*;

    fn registration() -> Registration {
        Registration::new(Duration::from_secs(1), StdRng::seed_from_u64(1))
    }

    const SILENCE: Duration = Duration::from_secs(75);

    #[test]
    fn registration_retries_back_off_exponentially() {
        let mut registration = registration();
        assert_eq!(registration.next_due_ms(), None);
        registration.attach(7);
        assert_eq!(registration.due(7), Due::Attempt);
        assert_eq!(registration.attempts(), 1);
        let mut now_ms = 7;
        for longest_ms in [1, 2, 4, 8, 16, 32, 60, 60].map(|s| s * 1_000) {
            now_ms += 40_000; // the master is busy
            assert_eq!(registration.due(now_ms), Due::Nothing);
            registration.processed(now_ms);
            let due_ms = registration.next_due_ms().unwrap();
            let pause_ms = due_ms - now_ms;
            assert!(longest_ms / 2 <= pause_ms && pause_ms <= longest_ms, "{pause_ms}");
            assert_eq!(registration.due(due_ms - 1), Due::Nothing);
            assert_eq!(registration.due(due_ms), Due::Attempt);
            now_ms = due_ms;
        }
    }

    #[test]
    fn first_registration_is_retried_within_milliseconds() {
        let mut registration = registration();
        registration.attach(0);
        let (mut now_ms, mut attempts) = (0, 0);
        while now_ms < 1_000 {
            assert_eq!(registration.due(now_ms), Due::Attempt);
            assert!(!registration.lost(now_ms));
            attempts += 1;
            now_ms = registration.next_due_ms().unwrap();
        }
        assert!((5..=8).contains(&attempts), "{attempts}");
        assert!(now_ms <= 2_000);
    }

    #[test]
    fn lost_master_is_retried_at_once() {
        let mut registration = registration();
        registration.attach(0);
        assert_eq!(registration.due(0), Due::Attempt);
        registration.registered(SILENCE, 1);
        assert!(registration.is_registered());
        assert!(registration.lost(1_000));
        assert!(!registration.is_registered());
        let due_ms = registration.next_due_ms().unwrap();
        assert!(due_ms <= 1_063, "{due_ms}");
        assert_eq!(registration.due(due_ms), Due::Attempt);
    }

    #[test]
    fn new_master_is_contacted_at_once() {
        let mut registration = registration();
        assert!(!registration.begin_anew(0));
        let due_ms = registration.next_due_ms().unwrap();
        assert!(due_ms <= 63, "{due_ms}");
        assert_eq!(registration.due(due_ms), Due::Attempt);
        registration.processed(1_000);
        assert_eq!(registration.due(60_000), Due::Attempt);
        registration.registered(SILENCE, 60_001);
        assert!(registration.begin_anew(70_000));
        assert!(!registration.is_registered());
        assert!(registration.next_due_ms().unwrap() <= 70_063);
    }

    #[test]
    fn confirmation_may_arrive_before_the_master_has_processed_everything() {
        let mut registration = registration();
        registration.attach(0);
        assert_eq!(registration.due(0), Due::Attempt);
        registration.registered(SILENCE, 5);
        registration.processed(6);
        assert!(registration.is_registered());
        assert_eq!(registration.next_due_ms(), Some(75_005));
    }

    #[test]
    fn silent_master_is_lost_after_the_timeout() {
        let mut registration = registration();
        registration.attach(0);
        registration.registered(SILENCE, 0);
        registration.heard(10_000);
        assert_eq!(registration.next_due_ms(), Some(85_000));
        assert_eq!(registration.due(84_999), Due::Nothing);
        assert_eq!(registration.due(85_000), Due::Doubt);
        assert!(registration.is_registered());
        assert!(registration.is_silent(85_100));
        assert!(!registration.is_registered());
        assert!(registration.next_due_ms().unwrap() <= 85_163);
    }

    #[test]
    fn busy_agent_keeps_the_master_whose_messages_wait() {
        let mut registration = registration();
        registration.attach(0);
        registration.registered(SILENCE, 0);
        assert_eq!(registration.due(80_000), Due::Doubt);
        assert_eq!(registration.next_due_ms(), None);
        registration.heard(90_000);
        assert!(!registration.is_silent(90_001));
        assert!(registration.is_registered());
        assert_eq!(registration.next_due_ms(), Some(165_000));
    }
}
