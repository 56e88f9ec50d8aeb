//! A model of senders that wait for room in an outbox, checked exhaustively: in every order of their
//! steps, and whichever of them give up, no sender waits for ever.
//!
//! It has the steps of [`send_when_room`](super::send_when_room) between which another
//! thread can run, and the rules of tokio's `Notify`.

use std::collections::{HashSet, VecDeque};

/// Number of senders, and of messages that each of them sends.
const SENDERS: usize = 3;
const MESSAGES: u8 = 2;
/// Number of queued messages at which the outbox is full.
const ROOM: u8 = 1;

/// What a sender does next.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Step {
    /// Register for a notification, if it has found the outbox full before.
    Register {
        waits: bool,
    },
    /// Put the message into the outbox if there is room.
    Put {
        waits: bool,
    },
    /// Wait for the notification.
    Await,
    /// Wake the next sender.
    Pass,
    Done,
}

/// Registration of a sender at the `Notify`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Notified {
    No,
    Waiting,
    /// By `notify_one`. If the sender gives up, the next one gets the notification.
    Yes,
    /// By taking the stored permit.
    Permit,
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
struct State {
    queued: u8,
    /// Wake-ups that threads have decided on, and not carried out yet.
    wake_ups: u8,
    permit: bool,
    waiting: VecDeque<usize>,
    senders: [(Step, Notified, u8); SENDERS],
}

impl State {
    fn notify_one(&mut self) {
        match self.waiting.pop_front() {
            Some(first) => self.senders[first].1 = Notified::Yes,
            None => self.permit = true,
        }
    }

    /// Drops the registration of a sender.
    fn unregister(&mut self, sender: usize, received: bool) {
        self.waiting.retain(|other| *other != sender);
        let before = std::mem::replace(&mut self.senders[sender].1, Notified::No);
        if before == Notified::Yes && !received {
            self.notify_one();
        }
    }

    /// Returns the state after the next step of a sender. `None` if it waits or is done.
    fn after_step_of(&self, sender: usize) -> Option<State> {
        let mut next = self.clone();
        let (step, notified, left) = self.senders[sender];
        next.senders[sender].0 = match step {
            Step::Register { waits: false } => Step::Put { waits: false },
            Step::Register { waits: true } => {
                if std::mem::take(&mut next.permit) {
                    next.senders[sender].1 = Notified::Permit;
                } else {
                    next.senders[sender].1 = Notified::Waiting;
                    next.waiting.push_back(sender);
                }
                Step::Put { waits: true }
            }
            Step::Put { waits } if self.queued < ROOM => {
                next.queued += 1;
                next.senders[sender].2 = left - 1;
                match waits {
                    true => Step::Pass,
                    false => State::after_message(left - 1),
                }
            }
            Step::Put { waits: false } => Step::Register { waits: true },
            Step::Put { waits: true } => Step::Await,
            Step::Await if matches!(notified, Notified::Yes | Notified::Permit) => {
                next.unregister(sender, true);
                Step::Register { waits: true }
            }
            Step::Pass => {
                next.notify_one();
                next.unregister(sender, false);
                State::after_message(left)
            }
            Step::Await | Step::Done => return None,
        };
        Some(next)
    }

    fn after_message(left: u8) -> Step {
        match left {
            0 => Step::Done,
            _ => Step::Register { waits: false },
        }
    }

    /// Returns the states after one step of any thread.
    fn successors(&self, writer_notifies: bool) -> Vec<State> {
        let mut all: Vec<State> =
            (0..SENDERS).filter_map(|sender| self.after_step_of(sender)).collect();
        if self.queued > 0 {
            let mut written = self.clone();
            written.queued -= 1;
            written.wake_ups += u8::from(writer_notifies && self.queued == ROOM);
            all.push(written);
        }
        if self.wake_ups > 0 {
            let mut woken = self.clone();
            woken.wake_ups -= 1;
            woken.notify_one();
            all.push(woken);
        }
        all
    }

    /// Returns the states after a waiting sender has given up.
    fn cancellations(&self) -> impl Iterator<Item = State> {
        let waits = |sender: &usize| self.senders[*sender].0 == Step::Await;
        (0..SENDERS).filter(waits).map(|sender| {
            let mut next = self.clone();
            next.unregister(sender, false);
            next.senders[sender].0 = Step::Done;
            next
        })
    }
}

/// Returns a state in which a sender waits for ever, if one can be reached.
fn find_forgotten(writer_notifies: bool) -> Option<State> {
    let first = State {
        queued: 0,
        wake_ups: 0,
        permit: false,
        waiting: VecDeque::new(),
        senders: [(Step::Register { waits: false }, Notified::No, MESSAGES); SENDERS],
    };
    let (mut seen, mut open) = (HashSet::from([first.clone()]), vec![first]);
    while let Some(state) = open.pop() {
        let successors = state.successors(writer_notifies);
        if successors.is_empty() && state.senders.iter().any(|sender| sender.0 != Step::Done) {
            return Some(state);
        }
        for next in successors.into_iter().chain(state.cancellations()) {
            if seen.insert(next.clone()) {
                open.push(next);
            }
        }
    }
    None
}

#[test]
fn no_waiting_sender_is_forgotten() {
    assert_eq!(find_forgotten(true), None);
}

#[test]
fn model_finds_a_missing_notification() {
    assert!(find_forgotten(false).is_some());
}
