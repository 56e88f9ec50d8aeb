//! Panics of actors, with the place in the source code that their payload lacks.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Once;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use crate::output::{terminal, turns};

/// Maximum number of panics that a host remembers.
pub(crate) const KEPT: usize = 1_024;
/// Maximum length of the text of a panic, in characters.
const TEXT_MAX: usize = 2_000;

/// The latest panics of this process. The actor is empty for those outside of a turn.
static RECORDED: Mutex<VecDeque<Panic>> = Mutex::new(VecDeque::new());

/// The panic of a spawned actor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Panic {
    /// Id of the actor, such as `trainer-7`.
    pub actor: String,
    /// The first 2,000 characters of the message.
    pub text: String,
    /// File, line and column. `None`: the program has replaced the panic hook, or the message is not a string.
    pub location: Option<String>,
}

impl Panic {
    /// Describes the last panic of an actor of this process.
    pub(crate) fn of(actor: &str, text: &str) -> Panic {
        let (text, recorded) = (shortened(text), RECORDED.lock());
        let is_same = |it: &&Panic| it.text == text && (it.actor == actor || it.actor.is_empty());
        let location = recorded.iter().rfind(is_same).and_then(|it| it.location.clone());
        Panic { actor: actor.to_owned(), text, location }
    }

    /// Returns the text, followed by the location.
    pub(crate) fn located_text(&self) -> String {
        match &self.location {
            Some(location) => format!("{} (at {location})", self.text),
            None => self.text.clone(),
        }
    }
}

impl fmt::Display for Panic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Panic { actor, text, location } = self;
        let actor = if actor.is_empty() { "a thread" } else { actor };
        match location {
            Some(location) => write!(f, "{actor} panicked at {location}: {text}"),
            None => write!(f, "{actor} panicked: {text}"),
        }
    }
}

fn shortened(text: &str) -> String {
    text.chars().take(TEXT_MAX).collect()
}

/// Returns true for the lines of the default log in which libproc repeats what the panic hook has printed.
pub(crate) fn is_repetition(line: &[u8]) -> bool {
    let line = String::from_utf8_lossy(line);
    let mut after_time = line.split_whitespace().skip(1);
    let level_and_target = after_time.next().zip(after_time.next());
    matches!(
        level_and_target,
        Some(("ERROR", "libproc::node::ending:") | ("WARN", "libproc::panicked:"))
    )
}

/// Records the places of panics from now on. The previous panic hook still runs, unless it would make an actor wait for
/// the terminal.
pub(crate) fn record_places() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            let panic = Panic {
                actor: turns::current().unwrap_or_default(),
                text: shortened(info.payload_as_str().unwrap_or_default()),
                location: info.location().map(ToString::to_string),
            };
            if !terminal::is_main() && terminal::is_behind() {
                terminal::notify(&panic.to_string());
            } else {
                previous(info);
            }
            let mut recorded = RECORDED.lock();
            if recorded.len() == KEPT {
                recorded.pop_front();
            }
            recorded.push_back(panic);
        }));
    });
}
