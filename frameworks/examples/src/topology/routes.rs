//! Determines which tasks receive a tuple.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use serde_json::Value;

use super::definition::{Grouping, Topology};

/// The subscriptions to the streams of one component, with the state of one sending task.
pub(super) struct Routes(Vec<Route>);

struct Route {
    stream: String,
    grouping: Grouping,
    /// The first task of the subscriber, and the number of its tasks.
    first: u32,
    count: u32,
    /// The next recipient, relative to `first`.
    next: u32,
}

impl Routes {
    /// Returns the subscriptions to the component of `task`.
    pub(super) fn of(topology: &Topology, task: u32) -> Routes {
        let from = topology.component_of(task);
        let edges = topology.edges.iter().filter(|edge| edge.from == from);
        let routes = edges.map(|edge| {
            let to = &topology.components[edge.to];
            Route {
                stream: edge.stream.clone(),
                grouping: edge.grouping.clone(),
                first: to.first,
                count: to.count,
                next: task % to.count, // so that the tasks of a component do not all start with the same recipient
            }
        });
        Routes(routes.collect())
    }

    /// Returns the recipients of a tuple. `direct` is the task chosen by the sender, if any;
    /// `is_near` returns whether a task is on the same host.
    pub(super) fn targets(
        &mut self,
        stream: &str,
        values: &[Value],
        direct: Option<u32>,
        is_near: impl Fn(u32) -> bool,
    ) -> Vec<u32> {
        let mut targets = Vec::new();
        for route in self.0.iter_mut().filter(|route| route.stream == stream) {
            let tasks = route.first..route.first + route.count;
            match (&route.grouping, direct) {
                (Grouping::Direct, Some(task)) if tasks.contains(&task) => targets.push(task),
                (Grouping::Direct, _) | (_, Some(_)) => {}
                (Grouping::All, None) => targets.extend(tasks),
                (Grouping::Global, None) => targets.push(route.first),
                (Grouping::Fields(fields), None) => {
                    targets
                        .push(route.first + (hash(fields, values) % u64::from(route.count)) as u32);
                }
                (Grouping::Shuffle, None) => targets.push(route.turn(|_| true)),
                (Grouping::LocalOrShuffle, None) => targets.push(route.turn(&is_near)),
            }
        }
        targets
    }
}

impl Route {
    /// Returns the next task for which `is_fit` is true, or the next one if there is none.
    fn turn(&mut self, is_fit: impl Fn(u32) -> bool) -> u32 {
        let (first, count, next) = (self.first, self.count, self.next);
        let order = (0..count).map(|step| (next + step) % count);
        let fit = order.into_iter().find(|place| is_fit(first + place));
        let place = fit.unwrap_or(next);
        self.next = (place + 1) % count;
        first + place
    }
}

/// Hashes the values of these fields. All hosts run the same program, so the result is the same
/// everywhere.
fn hash(fields: &[usize], values: &[Value]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for field in fields {
        let value = values.get(*field).map(Value::to_string);
        value.hash(&mut hasher);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::path::Path;

    use serde_json::json;

    use super::super::definition::tests::WORDS;
    use super::*;

    fn routes(grouping: Grouping) -> Routes {
        let mut topology = Topology::parse(WORDS, Path::new("/")).unwrap();
        topology.edges[0].grouping = grouping;
        Routes::of(&topology, 1)
    }

    #[test]
    fn fields_grouping_sends_equal_values_to_one_task() {
        let mut routes = routes(Grouping::Fields(vec![0]));
        let mut used = BTreeSet::new();
        for number in 0..100 {
            let values = [json!(format!("word {number}"))];
            let targets = routes.targets("default", &values, None, |_| true);
            assert_eq!(targets, routes.targets("default", &values, None, |_| true));
            used.extend(targets);
        }
        assert_eq!(used, BTreeSet::from([2, 3]));
    }

    #[test]
    fn each_grouping_selects_the_expected_tasks() {
        let expected = [
            (Grouping::Shuffle, None, vec![vec![3], vec![2], vec![3]]),
            (Grouping::LocalOrShuffle, None, vec![vec![2], vec![2], vec![2]]),
            (Grouping::All, None, vec![vec![2, 3]]),
            (Grouping::Global, None, vec![vec![2], vec![2]]),
            (Grouping::Direct, Some(3), vec![vec![3]]),
            (Grouping::Direct, None, vec![vec![]]),
            (Grouping::Shuffle, Some(3), vec![vec![]]),
        ];
        for (grouping, direct, expected) in expected {
            let mut routes = routes(grouping.clone());
            for expected in expected {
                let targets = routes.targets("default", &[], direct, |task| task == 2);
                assert_eq!(targets, expected, "{grouping:?}");
            }
            assert!(routes.targets("errors", &[], direct, |_| true).is_empty());
        }
    }
}
