//! One round, for actors and raw sockets alike: when requests are sent, and the result.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::plan::Plan;
use crate::measure::latency::Latency;
use crate::measure::pace;
use crate::measure::reading::Reading;

/// Time after the end of a schedule in which late requests are still sent.
const CATCH_UP: Duration = Duration::from_secs(1);
/// Number of responses that a sender collects before it locks the shared result.
const ANSWERS_MAX: usize = 16;

/// The result of a round.
#[derive(Default)]
pub(super) struct Outcome {
    /// Number of confirmed messages.
    pub(super) count: u64,
    /// Time until the last confirmation.
    pub(super) elapsed: Duration,
    /// Latencies from when requests were sent.
    sent: Latency,
    /// Latencies from when requests were due.
    due: Latency,
    /// CPU time of both sides.
    pub(super) cpu: Duration,
}

impl Outcome {
    /// Returns the result of one-way messages whose last has just been confirmed.
    pub(super) fn since(began: Instant, count: u64) -> Outcome {
        Outcome { count, elapsed: began.elapsed(), ..Outcome::default() }
    }

    /// Adds the result of another sender.
    pub(super) fn merge(&mut self, other: &Outcome) {
        self.count += other.count;
        self.elapsed = self.elapsed.max(other.elapsed);
        self.sent.merge(&other.sent);
        self.due.merge(&other.due);
    }

    /// Adds a request whose response arrived at `time`.
    #[inline]
    fn record(&mut self, request: Request, time: Duration, rate: Option<u64>) {
        self.count += 1;
        self.elapsed = self.elapsed.max(time);
        self.sent.record(time.as_nanos() as u64 - request.sent);
        if let Some(rate) = rate {
            self.due.record((time - pace::due(request.number, rate)).as_nanos() as u64);
        }
    }

    /// Returns the latencies, which at a fixed rate count from when requests were due. `None`: one-way messages.
    pub(super) fn latency(&self) -> Option<&Latency> {
        [&self.due, &self.sent].into_iter().find(|it| it.count() > 0)
    }

    pub(super) fn per_second(&self, plan: &Plan) -> f64 {
        // A constant latency shifts a schedule without lowering its rate.
        let shifted = self.elapsed.saturating_sub(Duration::from_nanos(self.due.at(0.0)));
        self.count as f64
            / plan.rate().map_or(self.elapsed, |_| shifted.max(plan.time)).as_secs_f64()
    }

    pub(super) fn readings(self, plan: &Plan, by: &str) -> Vec<Reading> {
        let each = |time: Duration| time.as_nanos() as f64 / self.count as f64;
        let reading = Reading::time(plan.case.name, plan.case.of, each(self.elapsed));
        let readings = match plan.rate() {
            Some(_) => pace::readings(plan.case.name, self.due, self.sent),
            None if self.sent.count() > 0 => vec![reading.with_latency(self.sent)],
            None => vec![reading],
        };
        readings.into_iter().map(|it| Reading { cpu: Some(each(self.cpu)), ..it.by(by) }).collect()
    }
}

/// A request in flight: its place in the schedule, and the nanoseconds from the start of the round until it was sent.
#[derive(Clone, Copy)]
pub(super) struct Request {
    number: u64,
    sent: u64,
}

/// The requests of one sender. All times count from the start of the round.
pub(super) struct Requests {
    plan: Plan,
    /// Number of the next request. The senders take turns.
    number: u64,
    window: u64,
    unanswered: u64,
    deadline: Duration,
    /// The result of the only sender, which needs no lock. `None`: there are several.
    own: Option<Outcome>,
    /// Requests with the times of their responses, which are not in `shared` yet.
    answers: Vec<(Request, Duration)>,
    /// The result of all senders, because a histogram for each would slow them down. `None`: this sender has finished.
    shared: Option<Arc<Mutex<Outcome>>>,
}

impl Requests {
    /// Returns the requests of each sender.
    pub(super) fn of_senders(plan: Plan) -> Vec<Requests> {
        let deadline = plan.rate().map_or(plan.time, |_| plan.time.saturating_add(CATCH_UP));
        let (window, shared) = (plan.window(), Some(Arc::default()));
        let new = |number| {
            let (answers, shared) = (Vec::with_capacity(ANSWERS_MAX), shared.clone());
            let own = (plan.senders == 1).then(Outcome::default);
            Requests { plan, number, window, unanswered: 0, deadline, own, answers, shared }
        };
        (0..plan.senders).map(new).collect()
    }

    fn has_more(&self, now: Duration) -> bool {
        self.number < self.plan.case.count && (now < self.deadline || self.number == 0)
    }

    /// Returns the next request, if it may be sent now.
    #[inline]
    pub(super) fn next(&mut self, now: Duration) -> Option<Request> {
        let number = self.number;
        let is_due = || self.plan.rate().is_none_or(|rate| pace::due(number, rate) <= now);
        (self.unanswered < self.window && is_due() && self.has_more(now)).then(|| {
            self.number += self.plan.senders;
            self.unanswered += 1;
            Request { number, sent: now.as_nanos() as u64 }
        })
    }

    #[inline]
    pub(super) fn answered(&mut self, request: Request, now: Duration) {
        self.unanswered -= 1;
        if let Some(outcome) = &mut self.own {
            return outcome.record(request, now, self.plan.rate());
        }
        self.answers.push((request, now));
        if self.answers.len() == ANSWERS_MAX {
            self.record();
        }
    }

    fn record(&mut self) {
        let Some(shared) = &self.shared else { return };
        let mut outcome = shared.lock().unwrap_or_else(PoisonError::into_inner);
        for (request, time) in self.answers.drain(..) {
            outcome.record(request, time, self.plan.rate());
        }
    }

    /// Returns a result once, at the end of this sender: that of all senders if it is the last, or an empty one.
    #[inline]
    pub(super) fn finish(&mut self, now: Duration) -> Option<Outcome> {
        if self.unanswered > 0 || self.has_more(now) {
            return None;
        }
        self.record();
        let all = Arc::into_inner(self.shared.take()?).unwrap_or_default();
        self.own.take().or(Some(all.into_inner().unwrap_or_else(PoisonError::into_inner)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::remote::plan::tests::plans;

    #[test]
    fn overloaded_schedule_ends_on_time_and_counts_the_wait_as_latency() {
        let plan = plans("--rate=1000 --in-flight=1").expect("the options are valid")[0];
        let (mut requests, mut now) = (Requests::of_senders(plan).remove(0), Duration::ZERO);
        while let Some(request) = requests.next(now) {
            assert!(requests.next(now).is_none());
            now += Duration::from_millis(100);
            requests.answered(request, now);
        }
        let outcome = requests.finish(now).expect("the round has ended");
        assert_eq!((outcome.count, now.as_secs()), (20, 2));
        assert!(outcome.due.at(1.0) > 19 * outcome.sent.at(1.0));
        assert!(outcome.per_second(&plan) < 11.0);
    }
}
