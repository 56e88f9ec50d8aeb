//! Explains to users why actors are not running.

use std::time::Duration;

use small_code::SortedMap;

use super::actor::{Class, ClassNumber, State};
use super::{ActorNumber, Fleet, Impossible};

/// How long actors wait before this is reported. Starting a host takes less time.
const WORTH_TELLING: Duration = Duration::from_secs(4);
/// Number of waiting actors per class that are checked for the longest wait.
const LOOKED_AT: usize = 64;

/// Actors of one kind that are waiting for the same reason.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shortage {
    /// Kind of the actors.
    pub kind: String,
    /// Number of actors.
    pub actors: usize,
    /// Why they are waiting.
    pub why: String,
}

impl Fleet {
    /// Returns the reasons why actors are waiting that are worth reporting: immediately if no
    /// active agent could run them, otherwise after 4 seconds.
    pub fn shortages(&self, now: Duration) -> Vec<Shortage> {
        let waiting = self.classes.values().filter(|c| !c.waiting.is_empty());
        let short = waiting.filter(|class| {
            self.check_active(class).is_err() || self.waited(class, now) >= WORTH_TELLING
        });
        let shortage = |class: &Class| Shortage {
            kind: class.kind().to_owned(),
            actors: class.waiting.len(),
            why: self.in_the_way(class),
        };
        short.map(shortage).collect()
    }

    /// Returns how long an actor of this class has been waiting.
    pub(super) fn waited(&self, class: &Class, now: Duration) -> Duration {
        let first = class.waiting.iter().take(LOOKED_AT);
        let since = first.filter_map(|number| Some(self.actors.get(number)?.since));
        since.min().map_or(Duration::ZERO, |since| now.saturating_sub(since))
    }

    /// Returns those of the given actors that have waited longer than
    /// [`Limits::patience`](super::Limits::patience) although no active agent could run them, with
    /// the reason. They keep waiting for a suitable agent.
    pub fn hopeless(
        &self,
        actors: impl IntoIterator<Item = ActorNumber>,
        now: Duration,
    ) -> Vec<(ActorNumber, Impossible)> {
        let mut classes: SortedMap<ClassNumber, Option<Impossible>> = SortedMap::new();
        let mut hopeless = Vec::new();
        for number in actors {
            let Some(actor) = self.actors.get(&number) else {
                continue;
            };
            let waited = now.saturating_sub(actor.since);
            if actor.state != State::Waits || waited < self.limits.patience {
                continue;
            }
            let why = classes.entry(actor.class).or_insert_with(|| {
                let class = self.classes.get(&actor.class)?;
                self.check_active(class).err()
            });
            hopeless.extend(why.clone().map(|why| (number, why)));
        }
        hopeless
    }

    /// Returns why an actor is not running, or `None` if it is. `classes` caches reasons that many
    /// actors share.
    pub(super) fn waits_for(
        &self,
        number: ActorNumber,
        classes: &mut SortedMap<ClassNumber, String>,
    ) -> Option<String> {
        let actor = self.actors.get(&number)?;
        match actor.state {
            State::Runs(_) => None,
            State::Placed(host) => Some(format!("host {host} is starting it")),
            State::Reserved(_) => Some("the hosts of its team are starting".to_owned()),
            State::Rests => {
                let why = actor.failure.as_deref().unwrap_or("unknown reason");
                Some(format!("it failed and will be restarted: {why}"))
            }
            State::Waits => {
                let class = self.classes.get(&actor.class)?;
                let why = classes.entry(actor.class);
                Some(why.or_insert_with(|| self.in_the_way(class)).clone())
            }
        }
    }
}
