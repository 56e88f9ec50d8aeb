//! Decides whether the effects of a method can be stored. Performs no I/O.

use std::collections::BTreeSet;

use bytes::Bytes;
use libproc::AskError;
use small_code::SortedMap;

use crate::forms::key::is_valid_key;
use crate::forms::level::Level;
use crate::forms::pending::INLINE_MAX;
use crate::forms::work::{Amount, WorkKind, name};
use crate::instance::method::{Effect, Message, Outgoing, OutgoingKind};
use crate::instance::posts::sending::check_limits;

/// Maximum size of the arguments of a post or a step, and of a published event, in bytes. The margin is for the
/// encoding, so that a method can pass on the largest argument that it can receive.
const VALUE_MAX: usize = (1 << 20) + (4 << 10);
/// Maximum size of the events and outcomes of one method, in bytes. They are stored in one commit, with its posts.
const OUTPUT_MAX: usize = 4 << 20;
/// Size of the further copies of an outcome above which it is stored once, in bytes.
const COPIES_MAX: usize = 256 << 10;
/// Maximum number of the posts and steps of one method, and their size in bytes.
const POSTS_MAX: usize = 20_000;
const POST_BYTES_MAX: usize = 16 << 20;
/// Size of a post, a timer or an event without its keys and values, in bytes.
const FIXED_BYTES: usize = 132;
/// The kinds of work that methods add, each with its name and the maximum number that an entity can have from level 4
/// on. One commit deletes all of them.
const KINDS: [(WorkKind, &str, usize); 5] = [
    (WorkKind::Timer, "timers", 20_000),
    (WorkKind::Step, "steps", 20_000),
    (WorkKind::Task, "tasks", 20_000),
    (WorkKind::Promise, "promises", 2000),
    (WorkKind::DisconnectPost, "disconnect posts", 40_000),
];
/// Maximum size of the work of one kind from level 4 on, in bytes. A running entity has all of it in memory.
const KIND_BYTES_MAX: usize = 16 << 20;
/// Maximum size of the work of all kinds below level 4 or with small commits, in bytes. Each commit contains all of it.
const TIMERS_MAX: usize = 256 << 10;
/// Maximum size of the work outside the record, in bytes. A running entity has all of it in memory.
const PENDING_MAX: usize = 16 << 20;

fn exceeded(text: std::fmt::Arguments<'_>) -> AskError {
    AskError::LimitExceeded(Box::new(text.to_string()))
}

/// The work that a method adds to its entity.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Growth {
    /// The kind of each new item, and its size in bytes without large arguments.
    items: Vec<(WorkKind, usize)>,
    /// Size of the large arguments in bytes. Below level 4, it includes the disconnect posts.
    outside: usize,
    /// Names of the timers that the method replaces or removes.
    pub(crate) replaced: BTreeSet<String>,
}

impl Growth {
    fn add(&mut self, kind: WorkKind, mut bytes: usize, level: Level) {
        if bytes > INLINE_MAX && level >= Level::Three {
            self.outside += std::mem::replace(&mut bytes, 2 * FIXED_BYTES);
        }
        self.items.push((kind, bytes));
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty() && self.outside == 0
    }

    /// Fails if the entity has no room. `kept` returns its remaining work of a kind, and `pending` is the remaining
    /// size of the work that [`outside`](Growth::outside) counts. See
    /// [`limits_commits`](state::Storage::limits_commits).
    pub(crate) fn admit(
        &self,
        level: Level,
        limits_commits: bool,
        kept: impl Fn(WorkKind) -> Amount,
        pending: usize,
    ) -> Result<(), AskError> {
        let (mut all_bytes, mut total_grows) = (0, false);
        for (kind, plural, count_max) in KINDS {
            let added = self.items.iter().filter(|(own, _)| *own == kind).map(|(_, bytes)| bytes);
            let mut amount = Amount { count: added.clone().count(), bytes: added.sum() };
            let grows = amount.count > 0;
            amount += kept(kind);
            if level < Level::Four || kind != WorkKind::DisconnectPost {
                all_bytes += amount.bytes;
                total_grows |= grows;
            }
            if level >= Level::Four
                && grows
                && (amount.count > count_max || amount.bytes > KIND_BYTES_MAX)
            {
                return Err(exceeded(format_args!(
                    "the entity would exceed {count_max} {plural}, or 16 MiB of them: wait until some have ended, or \
                     split it into several entities"
                )));
            }
        }
        let exceeds_total = total_grows && all_bytes > TIMERS_MAX;
        if exceeds_total && limits_commits {
            return Err(exceeded(format_args!(
                "the entity would exceed 256 KiB of delayed posts and steps, including its tasks and promises, which \
                 is the limit in a store with small commits, such as ZooKeeper: wait until some have ended, or split \
                 it into several entities"
            )));
        }
        if exceeds_total && level < Level::Four {
            return Err(exceeded(format_args!(
                "the entity would exceed 256 KiB of delayed posts and steps, including its tasks and promises, which \
                 is the limit in a store of level {level}: run `tepui actors raise-level NAME` or the program with \
                 `--raise-level`, or split it into several entities"
            )));
        }
        if self.outside > 0 && self.outside + pending > PENDING_MAX {
            let (subject, advice) = match level >= Level::Four {
                true => ("steps, timers and tasks", ""),
                false => (
                    "steps, timers and disconnect posts",
                    ". After `tepui actors raise-level NAME` or `--raise-level`, disconnect posts have their own limit",
                ),
            };
            return Err(exceeded(format_args!(
                "the entity would exceed 16 MiB of pending {subject}: wait until some have ended, or pass smaller \
                 arguments{advice}"
            )));
        }
        Ok(())
    }
}

fn messages(outgoing: &Outgoing) -> impl Iterator<Item = &Message> {
    let (on_start, on_change) = match &outgoing.kind {
        OutgoingKind::Task(task) => (task.on_start.as_ref(), task.on_change.as_ref()),
        OutgoingKind::Post(_) | OutgoingKind::Step(_) => (None, None),
    };
    let receivers = outgoing.then.iter().chain(on_start).chain(on_change);
    std::iter::once(&outgoing.message).chain(receivers.map(|(message, _)| message))
}

/// Fails if one of these effects cannot be stored at this level.
pub(crate) fn check_values(level: Level, effects: &[Effect]) -> Result<(), AskError> {
    effects.iter().try_for_each(|effect| match effect {
        Effect::Refuse(error) => Err(error.clone()),
        Effect::Keep(event) => level.admit(&"an event", event),
        Effect::Send(outgoing) => {
            let subject = format_args!("the post or step `{}`", outgoing.message.name);
            let is_large = messages(outgoing).any(|it| check_limits(it.body.len(), 0).is_err());
            if let OutgoingKind::Task(task) = &outgoing.kind {
                if task.has_options {
                    level.require(
                        Level::Four,
                        &"a task with ports, volumes or another of the `tasks::Options`",
                    )?;
                } else if task.on_change.is_some() {
                    level.require(Level::Four, &"`on_change`")?;
                }
                level.require(Level::Three, &"a task")?;
            } else if outgoing.awaits_disconnect() || is_large && outgoing.needs_timer() {
                level.require(Level::Three, &subject)?;
            } else if outgoing.needs_timer() || outgoing.then.is_some() {
                level.require(Level::Two, &subject)?;
            }
            messages(outgoing).try_for_each(|message| level.admit(&subject, &message.body))
        }
        Effect::Publish { is_stored: true, .. } => {
            level.require(Level::Three, &"a published event")
        }
        Effect::Promise { .. } => level.require(Level::Three, &"a promise"),
        Effect::Stop(_) => level.require(Level::Four, &"`cx.stop`"),
        Effect::Publish { .. }
        | Effect::Resolve { .. }
        | Effect::Cancel(_)
        | Effect::Release(_)
        | Effect::Delete => Ok(()),
    })
}

/// Returns the outcomes that a store of level 4 [shares](crate::forms::outcome), each with the bytes that this saves.
pub(crate) fn shared_outcomes(effects: &[Effect]) -> SortedMap<&Bytes, usize> {
    let mut saved = SortedMap::new();
    for effect in effects {
        if let Effect::Resolve { reply, .. } = effect {
            saved.entry(reply).and_modify(|bytes| *bytes += reply.len()).or_insert(0);
        }
    }
    saved.retain(|_, bytes| *bytes > COPIES_MAX);
    saved
}

/// Checks events and outcomes whose copies have more than [`OUTPUT_MAX`] `bytes`.
#[cold]
fn check_large_output(level: Level, effects: &[Effect], bytes: usize) -> Result<(), AskError> {
    let fits_shared = bytes - shared_outcomes(effects).values().sum::<usize>() <= OUTPUT_MAX;
    let advice = match fits_shared {
        true if level >= Level::Four => return Ok(()),
        true => {
            ", or run `tepui actors raise-level NAME` or the program with `--raise-level`, so that equal outcomes \
                 count once"
        }
        false => "",
    };
    Err(exceeded(format_args!(
        "the events and outcomes of promises of one method exceed 4 MiB, and nothing was stored: leave the rest to a \
         later method{advice}"
    )))
}

/// Checks the limits of one method.
///
/// # Panics
/// If the effects contradict each other.
pub(crate) fn check_effects(level: Level, effects: &[Effect]) -> Result<Growth, AskError> {
    let deletes = effects.iter().any(|effect| matches!(effect, Effect::Delete));
    let (mut growth, mut posts) = (Growth::default(), 0);
    // Release 0.1.6 allows 1,000 posts of 64 KiB, whatever their sum.
    let (mut post_bytes, mut other_bytes, mut has_few_small_posts) = (0, 0, true);
    for effect in effects {
        match effect {
            Effect::Send(outgoing) => {
                let mut bytes = FIXED_BYTES;
                for Message { kind, key, name, body } in messages(outgoing) {
                    if !is_valid_key(kind, key) {
                        return Err(AskError::InvalidReceiver);
                    }
                    if body.len() > VALUE_MAX {
                        return Err(exceeded(format_args!(
                            "the arguments of `{name}` exceed 1 MiB: split them into several messages"
                        )));
                    }
                    has_few_small_posts &= check_limits(body.len(), posts).is_ok();
                    bytes += key.len() + name.len() + body.len();
                }
                (posts, post_bytes) = (posts + 1, post_bytes + bytes);
                assert!(
                    !(deletes && outgoing.needs_timer()),
                    "`{}` would be deleted with its entity before it runs: delete the entity in a later method, such as that of `.then`",
                    outgoing.message.name
                );
                if outgoing.awaits_disconnect() && level >= Level::Four {
                    growth.items.push((WorkKind::DisconnectPost, bytes));
                } else if outgoing.awaits_disconnect() {
                    growth.outside += bytes;
                } else if outgoing.needs_timer() {
                    let (kind, unstored) = match outgoing.kind {
                        OutgoingKind::Post(_) => (WorkKind::Timer, 32),
                        OutgoingKind::Step(_) => (WorkKind::Step, outgoing.message.key.len()),
                        OutgoingKind::Task(_) => (WorkKind::Task, 32),
                    };
                    growth.add(kind, bytes - unstored, level);
                }
                growth.replaced.extend(outgoing.name.as_deref().map(name::of_given));
            }
            Effect::Cancel(name) => _ = growth.replaced.insert(name::of_given(name)),
            Effect::Publish { event, .. } if event.len() > VALUE_MAX => {
                return Err(exceeded(format_args!(
                    "an event exceeds 1 MiB: split it into several events"
                )));
            }
            Effect::Publish { event, .. } => other_bytes += FIXED_BYTES + event.len(),
            Effect::Resolve { reply, .. } => other_bytes += FIXED_BYTES + reply.len(),
            Effect::Promise { reply, .. } => {
                growth.add(WorkKind::Promise, FIXED_BYTES + reply.len(), level)
            }
            Effect::Keep(_)
            | Effect::Stop(_)
            | Effect::Release(_)
            | Effect::Delete
            | Effect::Refuse(_) => {}
        }
    }
    if !has_few_small_posts && (posts > POSTS_MAX || post_bytes > POST_BYTES_MAX) {
        return Err(exceeded(format_args!(
            "one method has made more than 20,000 posts and steps, or more than 16 MiB of them with {FIXED_BYTES} \
             bytes and the key added to each, and nothing was stored: leave the rest to a later method"
        )));
    }
    if other_bytes > OUTPUT_MAX {
        check_large_output(level, effects, other_bytes)?;
    }
    Ok(growth)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::instance::method::Start;

    fn post(bytes: usize, is_step: bool) -> Effect {
        let message =
            Message { kind: "cart", key: "a".to_owned(), name: "Add", body: vec![0; bytes] };
        let kind = if is_step { OutgoingKind::Step } else { OutgoingKind::Post };
        Effect::Send(Outgoing { kind: kind(Start::Now), message, then: None, name: None })
    }

    fn fits(count: usize, effect: impl Fn() -> Effect) -> bool {
        let effects: Vec<Effect> = (0..count).map(|_| effect()).collect();
        check_effects(Level::Three, &effects)
            .and_then(|growth| growth.admit(Level::Three, false, |_| Amount::default(), 0))
            .is_ok()
    }

    #[test]
    fn posts_may_be_many_or_large_and_keep_their_released_limit() {
        let posts = |count, bytes| fits(count, || post(bytes, false));
        assert!(posts(1000, 64 << 10) && posts(20_000, 600) && posts(15, 1 << 20));
        assert!(
            !posts(1001, 64 << 10)
                && !posts(20_001, 20)
                && !posts(16, 1 << 20)
                && !posts(1, 2 << 20)
        );
    }

    #[test]
    fn each_kind_has_its_own_limit_from_level_four() {
        let error = |level, full: WorkKind, count, bytes| {
            let kept =
                |kind| if kind == full { Amount { count, bytes } } else { Amount::default() };
            let growth = check_effects(level, &[post(10, true)]).unwrap();
            growth.admit(level, false, kept, 0).err().map(|error| error.to_string())
        };
        assert_eq!(error(Level::Four, WorkKind::Task, 30_000, 20 << 20), None);
        assert_eq!(error(Level::Four, WorkKind::Step, 19_999, 15 << 20), None);
        assert!(error(Level::Four, WorkKind::Step, 20_000, 0).unwrap().contains("20000 steps"));
        assert!(error(Level::Four, WorkKind::Step, 1, 16 << 20).is_some());
        assert!(
            error(Level::Three, WorkKind::Task, 500, 256 << 10).unwrap().contains("raise-level")
        );
    }

    #[test]
    fn large_steps_count_outside_the_record() {
        assert!(fits(3, || post(1 << 20, true)) && !fits(100, || post(3000, true)));
        let growth = check_effects(Level::Three, &[post(1 << 20, true)]).unwrap();
        assert!(
            growth.admit(Level::Three, false, |_| Amount::default(), 14 << 20).is_ok()
                && growth.admit(Level::Three, false, |_| Amount::default(), 15 << 20).is_err()
        );
        assert!(check_values(Level::Two, &[post(1 << 20, true)]).is_err());
    }

    #[test]
    fn equal_outcomes_count_once_from_level_four() {
        let check = |level, distinct: u8| {
            let values = Vec::from_iter((0..distinct).map(|it| Bytes::from(vec![it; 500_000])));
            let replies = (0..1000).zip(values.iter().cycle().cloned());
            let effects = Vec::from_iter(replies.map(|(id, reply)| Effect::Resolve { id, reply }));
            check_effects(level, &effects).err().map(|it| it.to_string().contains("raise-level"))
        };
        assert_eq!([1, 8, 9].map(|count| check(Level::Four, count)), [None, None, Some(false)]);
        assert_eq!([1, 9].map(|count| check(Level::Three, count)), [Some(true), Some(false)]);
    }

    #[test]
    fn events_are_limited_alone_and_together() {
        let events = |count, bytes| {
            fits(count, || Effect::Publish { event: vec![0; bytes], is_stored: false })
        };
        assert!(
            events(3, 1 << 20) && !events(4, 1 << 20) && !events(1, 2 << 20) && !events(40_000, 0)
        );
    }

    #[test]
    fn small_commits_keep_the_total_limit_at_every_level() {
        for level in [Level::Three, Level::Four] {
            let growth = check_effects(level, &[post(10, true)]).unwrap();
            let admit = |bytes| growth.admit(level, true, |_| Amount { count: 1, bytes }, 0);
            assert!(admit(50 << 10).is_ok());
            assert!(admit(64 << 10).unwrap_err().to_string().contains("ZooKeeper"));
        }
    }
}
