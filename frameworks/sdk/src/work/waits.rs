//! Why items wait.

use types::Resources;

/// Maximum number of different reasons.
const KINDS_MAX: usize = 20;

/// Items that were not launched on the last offer, grouped by what they need.
#[derive(Debug, Default)]
pub(super) struct Unplaced(Vec<UnplacedGroup>);

#[derive(Debug)]
struct UnplacedGroup {
    /// `None`: the framework had no task for the offer.
    need: Option<Resources>,
    /// Id of the oldest item.
    first: String,
    count: usize,
}

impl Unplaced {
    pub(super) fn add(&mut self, id: &str, need: Option<&Resources>) {
        let known = self.0.iter_mut().find(|kind| kind.need.as_ref() == need);
        if let Some(kind) = known {
            kind.count += 1;
        } else if self.0.len() < KINDS_MAX {
            self.0.push(UnplacedGroup { need: need.cloned(), first: id.to_owned(), count: 1 });
        }
    }

    /// Returns a line for each reason.
    pub(super) fn lines(&self) -> Vec<String> {
        let line = |kind: &UnplacedGroup| {
            let who = match kind.count {
                1 => format!("{} waits", kind.first),
                2 => format!("{} and another one wait", kind.first),
                count => format!("{} and {} others wait", kind.first, count - 1),
            };
            match &kind.need {
                Some(need) => format!("{who} for an agent with {need} free"),
                None => format!("{who} for a suitable agent"),
            }
        };
        self.0.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_with_the_same_need_share_a_line() {
        let mut unplaced = Unplaced::default();
        let big = Resources::new().cpus(64.0);
        for id in ["a", "b", "c"] {
            unplaced.add(id, Some(&big));
        }
        unplaced.add("d", None);
        let lines =
            ["a and 2 others wait for an agent with cpus:64 free", "d waits for a suitable agent"];
        assert_eq!(unplaced.lines(), lines);
    }
}
