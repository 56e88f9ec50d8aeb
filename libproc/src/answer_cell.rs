//! The place where a task receives the answer to an ask.
//!
//! Unlike a channel of tokio, a cell is reused together with the waker of its task. A task that asks repeatedly then
//! needs three atomic operations for each answer instead of eight, and no allocation.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker, ready};

use spin::mutex::SpinMutex;
use spin::relax::Yield;
use triomphe::Arc;

use crate::ask::{AskError, unbox};
use crate::asker::Outcome;

thread_local! {
    /// The last cell that was emptied on this thread.
    static SPARE: Cell<Option<Arc<AnswerCell>>> = const { Cell::new(None) };
}

#[derive(Default)]
struct AnswerCell {
    /// The task that received the previous answer. Only changed while the cell is not shared.
    previous: Option<Waker>,
    /// True if `state` is not empty, so that the receiver has to lock it.
    is_used: AtomicBool,
    state: SpinMutex<State, Yield>,
}

// A cell never pins its answer. Unlike the `Arc` of the standard library, that of triomphe is only `Unpin` if its
// content is, and public types contain senders.
impl Unpin for AnswerCell {}

#[derive(Default)]
struct State {
    outcome: Option<Outcome>,
    /// The task to wake. `None`: the task in `AnswerCell::previous`.
    waker: Option<Waker>,
}

/// Fills a cell. If it is dropped before, the ask fails with [`AskError::Lost`].
pub(crate) struct AnswerSender(Option<Arc<AnswerCell>>);

/// Empties a cell.
pub(crate) struct AnswerReceiver(Option<Arc<AnswerCell>>);

#[inline]
pub(crate) fn answer_cell() -> (AnswerSender, AnswerReceiver) {
    let cell = SPARE.try_with(Cell::take).ok().flatten().unwrap_or_else(new_cell);
    (AnswerSender(Some(cell.clone())), AnswerReceiver(Some(cell)))
}

#[inline(never)]
fn new_cell() -> Arc<AnswerCell> {
    Arc::default()
}

/// Drops the spare cell of this thread, whose waker would keep the files of an ended runtime open.
pub(crate) fn forget_spare() {
    drop(SPARE.try_with(Cell::take));
}

#[cold]
#[inline(never)]
fn lost() -> Outcome {
    Err(AskError::Lost)
}

impl AnswerSender {
    #[inline]
    pub(crate) fn send(&mut self, outcome: Outcome) {
        let Some(cell) = self.0.take() else { return };
        let mut state = cell.state.lock();
        debug_assert!(state.outcome.is_none());
        std::mem::forget(state.outcome.replace(outcome)); // the old value is `None`: skip its drop check
        cell.is_used.store(true, Ordering::Release);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake_by_ref();
        } else if let Some(previous) = &cell.previous {
            previous.wake_by_ref();
        }
    }
}

impl Drop for AnswerSender {
    #[inline]
    fn drop(&mut self) {
        if self.0.is_some() {
            self.send(lost());
        }
    }
}

impl AnswerReceiver {
    /// Returns the answer once it has arrived.
    #[inline]
    pub(crate) fn poll<T: 'static>(&mut self, cx: &mut Context<'_>) -> Poll<Result<T, AskError>> {
        let cell = self.0.as_ref().expect("a future is not polled after its end");
        let is_previous = cell.previous.as_ref().is_some_and(|it| it.will_wake(cx.waker()));
        if is_previous && !cell.is_used.load(Ordering::Acquire) {
            return Poll::Pending;
        }
        self.poll_outcome(cx, is_previous).map(|mut outcome| unbox(&mut outcome))
    }

    /// `is_previous` is true if the current task has received the previous answer of the cell.
    fn poll_outcome(&mut self, cx: &mut Context<'_>, is_previous: bool) -> Poll<Outcome> {
        let cell = self.0.as_mut().expect("checked by `poll`");
        // Other tasks must run also if each ask of this one fails at once.
        let budget = ready!(tokio::task::coop::poll_proceed(cx));
        let outcome = if let Some(own) = Arc::get_mut(cell) {
            let outcome = own.state.get_mut().outcome.take();
            *own.is_used.get_mut() = false;
            if !is_previous {
                own.previous = Some(cx.waker().clone());
            }
            let cell = self.0.take();
            drop(SPARE.try_with(|spare| spare.replace(cell)));
            outcome.unwrap_or_else(lost)
        } else {
            // Wakers are cloned and dropped outside the lock, because they can run any code.
            let mut waker = Some(cx.waker().clone());
            let mut state = cell.state.lock();
            let Some(outcome) = state.outcome.take() else {
                std::mem::swap(&mut state.waker, &mut waker);
                cell.is_used.store(true, Ordering::Release);
                return Poll::Pending;
            };
            outcome
        };
        budget.made_progress();
        Poll::Ready(outcome)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::pin::pin;
    use std::task::Wake;
    use std::time::Duration;

    use super::*;
    use crate::asker::answer;

    #[derive(Default)]
    struct Task(AtomicBool);

    impl Wake for Task {
        fn wake(self: std::sync::Arc<Self>) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    #[test]
    fn task_that_has_polled_last_is_woken_and_gets_its_own_answer() {
        let tasks = [(); 2].map(|()| std::sync::Arc::<Task>::default());
        let wakers = tasks.clone().map(Waker::from);
        let mut random = fastrand::Rng::with_seed(1);
        for number in 0..1000_u32 {
            let (mut sender, mut receiver) = answer_cell();
            let mut poll =
                |task: usize| receiver.poll::<u32>(&mut Context::from_waker(&wakers[task]));
            let polls = Vec::from_iter((0..random.usize(..4)).map(|_| random.usize(..2)));
            assert!(polls.iter().all(|task| poll(*task).is_pending()));
            tasks.iter().for_each(|task| task.0.store(false, Ordering::Relaxed));
            let expected = random.bool().then(|| sender.send(Ok(answer(number)))).map(|()| number);
            drop(sender);
            assert!(
                polls.last().is_none_or(|last| tasks[*last].0.load(Ordering::Relaxed)),
                "{polls:?}"
            );
            if random.u8(..8) > 0 {
                assert_eq!(poll(random.usize(..2)), Poll::Ready(expected.ok_or(AskError::Lost)));
            }
        }
    }

    #[test]
    fn no_answer_from_another_thread_is_missed() {
        let (to, asks) = std::sync::mpsc::channel::<(u32, AnswerSender)>();
        std::thread::spawn(move || {
            asks.iter().for_each(|(number, mut it)| it.send(Ok(answer(number))))
        });
        let asking = async {
            for number in 0..5000 {
                let (sender, mut receiver) = answer_cell();
                to.send((number, sender)).expect("the thread runs");
                assert_eq!(poll_fn(|cx| receiver.poll(cx)).await, Ok(number));
            }
        };
        assert!(crate::blocking::wait_for(pin!(asking), Duration::from_secs(120)).is_some());
    }
}
