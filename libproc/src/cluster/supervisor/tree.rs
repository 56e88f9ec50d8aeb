//! The decisions of a supervisor: which child to start or stop, and when. Pure logic without
//! processes or a clock.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::Instant;

use super::spec::{Backoff, Restart};

/// Which other children are restarted together with one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Strategy {
    /// None.
    One,
    /// All of them.
    All,
    /// Those that were started after it.
    Rest,
}

/// Maximum restarts within a period. Beyond it, the supervisor gives up.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) restarts: u32,
    pub(crate) within: Duration,
}

/// An action for the process part, to be carried out in order.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// Start a child. Followed by [`Tree::started`], [`Tree::not_started`] or [`Tree::postponed`].
    Start(usize),
    /// Stop a child. Followed by [`Tree::exited`].
    Stop(usize),
    /// Call [`Tree::waited`] after this time.
    Wait(usize, Duration),
    /// End the supervisor. `Some`: why it gave up.
    End(Option<String>),
}

/// Why a child ended or could not be started.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fault {
    /// Regular exit.
    None,
    /// The child failed.
    Own,
    /// The node is unreachable or full. Does not count as a restart.
    Node,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Phase {
    /// To be started after the children before it.
    Ready,
    /// Waiting for its restart delay, or for the end of its previous instance.
    Waiting,
    Starting,
    Running(Instant),
    Stopping,
    /// Will not be started.
    Stopped,
}

#[derive(Debug)]
pub(crate) struct Child {
    pub(crate) restart: Restart,
    pub(crate) backoff: Backoff,
    pub(crate) phase: Phase,
    /// Must be stopped after the children behind it.
    must_stop: bool,
    /// To be started again after it has stopped.
    wanted: bool,
    /// Number of failures in a row.
    failures: u32,
    pub(crate) restarts: u64,
    /// False while the children behind it must wait for its first start, whatever the strategy.
    was_started: bool,
    /// The node whose end may have ended the last instance. `None`: the instance is running, or has ended by itself.
    lost_with: Option<SocketAddr>,
}

impl Child {
    fn lives(&self) -> bool {
        matches!(self.phase, Phase::Starting | Phase::Running(_) | Phase::Stopping)
    }
}

pub(crate) struct Tree {
    strategy: Strategy,
    limit: Limit,
    /// Children in the order in which they were added. Their numbers are not reused, so that late
    /// events for a removed child are ignored.
    pub(crate) children: BTreeMap<usize, Child>,
    next: usize,
    /// Times of the last restarts, at most as many as the limit allows, each with the lost node that caused it.
    restarts: VecDeque<(Instant, Option<SocketAddr>)>,
    ending: Option<Option<String>>,
    outputs: Vec<Output>,
}

impl Tree {
    pub(crate) fn new(strategy: Strategy, limit: Limit) -> Tree {
        Tree {
            strategy,
            limit,
            children: BTreeMap::new(),
            next: 0,
            restarts: VecDeque::new(),
            ending: None,
            outputs: Vec::new(),
        }
    }

    pub(crate) fn set_limit(&mut self, limit: Limit) {
        self.limit = limit;
    }

    /// Adds a child and returns its number.
    pub(crate) fn add(&mut self, restart: Restart, backoff: Backoff) -> usize {
        self.insert(restart, backoff, false)
    }

    /// Like [`add`](Tree::add), for a child that does not wait for those before it.
    pub(crate) fn add_late(&mut self, restart: Restart, backoff: Backoff) -> usize {
        self.insert(restart, backoff, true)
    }

    fn insert(&mut self, restart: Restart, backoff: Backoff, late: bool) -> usize {
        let number = self.next;
        self.next += 1;
        let child = Child {
            restart,
            backoff,
            phase: Phase::Ready,
            must_stop: false,
            wanted: true,
            failures: 0,
            restarts: 0,
            was_started: late,
            lost_with: None,
        };
        self.children.insert(number, child);
        number
    }

    /// Removes a child that will not be started again. Returns false if it is still active.
    pub(crate) fn remove(&mut self, index: usize) -> bool {
        let stopped = |child: &Child| child.phase == Phase::Stopped;
        self.children.get(&index).is_some_and(stopped) && self.children.remove(&index).is_some()
    }

    fn child(&mut self, index: usize) -> &mut Child {
        let child = self.children.get_mut(&index);
        child.expect("a child is removed only when it is inactive")
    }

    /// Starts the first children.
    pub(crate) fn begin(&mut self) -> Vec<Output> {
        self.advance()
    }

    pub(crate) fn started(&mut self, index: usize, now: Instant) -> Vec<Output> {
        let child = self.child(index);
        (child.phase, child.was_started) = (Phase::Running(now), true);
        child.lost_with = None;
        self.advance()
    }

    /// Handles a start that must wait until [`waited`](Tree::waited) is called.
    pub(crate) fn postponed(&mut self, index: usize) -> Vec<Output> {
        let child = self.child(index);
        child.must_stop = false; // nothing was started
        child.phase = match child.wanted {
            true => Phase::Waiting,
            false => Phase::Stopped,
        };
        self.advance()
    }

    /// Handles a failed start.
    pub(crate) fn not_started(
        &mut self,
        index: usize,
        fault: Fault,
        why: &str,
        (now, chance): (Instant, f64),
    ) -> Vec<Output> {
        // One unavailable node must not keep independent children from starting on other nodes.
        self.child(index).was_started |= fault == Fault::Node;
        self.over(index, fault, why, (now, chance));
        self.advance()
    }

    /// Attributes the next exit of a child to the end of its node. All children that ran there count as one restart.
    pub(crate) fn lost_with(&mut self, index: usize, node: SocketAddr) {
        self.child(index).lost_with = Some(node);
    }

    /// Handles the exit of a child.
    pub(crate) fn exited(
        &mut self,
        index: usize,
        fault: Fault,
        why: &str,
        (now, chance): (Instant, f64),
    ) -> Vec<Output> {
        let child = self.child(index);
        let again = match child.restart {
            Restart::Permanent => true,
            Restart::Transient => fault != Fault::None,
            Restart::Temporary => false,
        };
        if child.must_stop || again {
            let fault = if fault == Fault::None { Fault::Own } else { fault };
            self.over(index, fault, why, (now, chance));
        } else {
            child.phase = Phase::Stopped;
        }
        self.advance()
    }

    /// Handles a child that has stopped running, whether it was asked to or not.
    fn over(&mut self, index: usize, fault: Fault, why: &str, (now, chance): (Instant, f64)) {
        let child = self.child(index);
        if child.must_stop {
            child.must_stop = false;
            let again = child.wanted && child.restart != Restart::Temporary;
            child.phase = if again { Phase::Ready } else { Phase::Stopped };
            return;
        }
        if let Phase::Running(since) = child.phase
            && now.duration_since(since) >= child.backoff.healthy
        {
            child.failures = 0;
        }
        let wait = child.backoff.wait(child.failures, chance);
        child.failures = child.failures.saturating_add(1);
        let ran = matches!(child.phase, Phase::Running(_));
        let loss = match child.phase {
            Phase::Running(since) => child.lost_with.map(|node| (node, since)),
            _ => None,
        };
        child.phase = Phase::Waiting;
        if (ran || fault == Fault::Own) && !self.may_restart(now, loss) {
            let Limit { restarts, within } = self.limit;
            let why = format!("more than {restarts} restarts in {within:?}, the last: {why}");
            return self.end(Some(why));
        }
        self.child(index).restarts += u64::from(ran);
        self.outputs.push(Output::Wait(index, wait));
        if ran {
            self.stop_dependents(index);
        }
    }

    /// Counts a restart. Returns false if the limit is exceeded. `loss`: the lost node, and since when the child ran
    /// there.
    fn may_restart(&mut self, now: Instant, loss: Option<(SocketAddr, Instant)>) -> bool {
        if let Some((node, since)) = loss
            && self.restarts.iter().any(|(at, lost)| *lost == Some(node) && *at > since)
        {
            return true;
        }
        let within = self.limit.within;
        let old = |(at, _): &(Instant, Option<SocketAddr>)| now.duration_since(*at) > within;
        while self.restarts.front().is_some_and(old) {
            self.restarts.pop_front();
        }
        self.restarts.push_back((now, loss.map(|(node, _)| node)));
        self.restarts.len() <= self.limit.restarts as usize
    }

    /// Stops the children that must be restarted together with the one at `index`.
    fn stop_dependents(&mut self, index: usize) {
        let first = match self.strategy {
            Strategy::One => return,
            Strategy::All => 0,
            Strategy::Rest => index + 1,
        };
        for (at, child) in self.children.range_mut(first..) {
            if *at == index {
                continue;
            }
            child.must_stop = child.lives();
            if child.phase == Phase::Stopped && child.wanted && child.restart != Restart::Temporary
            {
                child.phase = Phase::Ready;
            }
        }
    }

    /// Handles the end of a restart delay.
    pub(crate) fn waited(&mut self, index: usize) -> Vec<Output> {
        if let Some(child) = self.children.get_mut(&index)
            && child.phase == Phase::Waiting
        {
            child.phase = Phase::Ready;
        }
        self.advance()
    }

    /// Stops a child until [`start_child`](Tree::start_child).
    pub(crate) fn stop_child(&mut self, index: usize) -> Vec<Output> {
        let child = self.child(index);
        child.wanted = false;
        child.must_stop = child.lives();
        if !child.must_stop {
            child.phase = Phase::Stopped;
        }
        self.advance()
    }

    /// Starts a child that was stopped on request or has ended permanently.
    pub(crate) fn start_child(&mut self, index: usize) -> Vec<Output> {
        let child = self.child(index);
        child.wanted = true;
        if child.phase == Phase::Stopped {
            child.phase = Phase::Ready;
        }
        self.advance()
    }

    /// Stops all children in reverse order, then the supervisor.
    pub(crate) fn shut_down(&mut self) -> Vec<Output> {
        self.end(None);
        self.advance()
    }

    pub(crate) fn is_ending(&self) -> bool {
        self.ending.is_some()
    }

    fn end(&mut self, why: Option<String>) {
        if self.ending.is_some() {
            return;
        }
        self.ending = Some(why);
        for child in self.children.values_mut() {
            child.wanted = false;
            child.must_stop = child.lives();
            if !child.must_stop {
                child.phase = Phase::Stopped;
            }
        }
    }

    /// Returns the actions that are possible now: stops in reverse order, otherwise starts in
    /// order.
    fn advance(&mut self) -> Vec<Output> {
        let mut last_first = self.children.iter_mut().rev();
        if let Some((index, child)) = last_first.find(|(_, child)| child.must_stop) {
            // A child that is being started can be stopped only after that.
            if matches!(child.phase, Phase::Running(_)) {
                child.phase = Phase::Stopping;
                self.outputs.push(Output::Stop(*index));
            }
        } else if let Some(why) = &mut self.ending {
            self.outputs.push(Output::End(why.take()));
        } else {
            self.start_some();
        }
        std::mem::take(&mut self.outputs)
    }

    fn start_some(&mut self) {
        let ordered = self.strategy != Strategy::One;
        let mut behind = false;
        for (index, child) in &mut self.children {
            match child.phase {
                // A restarted child no longer waits for those before it.
                Phase::Ready if !behind || (!ordered && child.was_started) => {
                    child.phase = Phase::Starting;
                    self.outputs.push(Output::Start(*index));
                    behind = true;
                }
                Phase::Starting => behind = true,
                Phase::Waiting => behind |= ordered || !child.was_started,
                Phase::Ready | Phase::Running(_) | Phase::Stopping | Phase::Stopped => {}
            }
        }
    }
}
