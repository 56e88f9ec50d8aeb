//! Sends the requests of a framework to the master: after changes, and again from time to time. Pure.

use std::collections::HashMap;
use std::time::Duration;

use types::{Constraint, MAX_REQUESTS, Resources, TaskRequest};

use crate::task_spec::TaskSpec;

/// Minimum time between two readings of the list, in milliseconds. Changes in between are sent together.
const SPACING_MS: u64 = 50;
/// Interval at which the list is repeated while something waits, in milliseconds. It corrects numbers that the master
/// has counted differently.
const REPEAT_MS: u64 = 10_000;
/// Number of requests in a list for which the spacing grows by a millisecond. Reading a long list takes time.
const REQUESTS_PER_MS: usize = 5;
/// Numbers of requests at the beginning and at the end of a long list that are always sent. The end has the newest
/// ones.
const FIRST: usize = 40;
const LAST: usize = 10;
/// Number of the requests between them that are sent at a time.
const PAGE: usize = MAX_REQUESTS - FIRST - LAST;
/// Time for which a page is sent, in milliseconds. It is out of step with frameworks that change their list each
/// second.
const PAGE_MS: u64 = 1_300;

/// The requests that the master knows.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    /// `None`: the master knows none, or does not support them.
    state: Option<Sent>,
}

#[derive(Debug, Default)]
struct Sent {
    list: Option<Vec<TaskRequest>>,
    sent_ms: u64,
    /// When the list was read last.
    read_ms: Option<u64>,
    /// When it has to be read again.
    due_ms: Option<u64>,
    /// Time of the next timer.
    timer_ms: Option<u64>,
    /// True if the list has to be sent even if it has not changed.
    must_repeat: bool,
    /// Number of requests when the list was read last.
    length: usize,
    /// Counts the pages that have had their turn.
    page: usize,
    /// When the turn of the present page ends. `None`: the whole list is sent.
    page_ends_ms: Option<u64>,
}

impl Sent {
    fn spacing_ms(&self) -> u64 {
        SPACING_MS.max((self.length / REQUESTS_PER_MS) as u64)
    }

    /// Removes those of the `ready` requests whose turn it is not, if the master does not take all.
    fn keep_page(&mut self, ready: &mut Vec<TaskRequest>, now_ms: u64) {
        if ready.len() <= MAX_REQUESTS {
            self.page_ends_ms = None;
            return;
        }
        if self.page_ends_ms.take_if(|ends_ms| *ends_ms <= now_ms).is_some() {
            self.page += 1;
        }
        self.page_ends_ms.get_or_insert(now_ms + PAGE_MS.max(self.spacing_ms()));
        let last = ready.len() - LAST;
        let begin = FIRST + self.page % (last - FIRST).div_ceil(PAGE) * PAGE;
        ready.drain(last.min(begin + PAGE)..last);
        ready.drain(FIRST..begin);
    }
}

/// When to read the list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum When {
    Now,
    /// Look again after this time.
    After(Duration),
    /// Not before the next turn, or the timer that is set.
    Later,
}

impl Requests {
    /// Begins after a subscription. `taken`: the master supports requests.
    pub(crate) fn subscribed(&mut self, taken: bool) {
        self.state = taken.then(Sent::default);
    }

    /// Returns whether the master supports requests.
    pub(crate) fn are_taken(&self) -> bool {
        self.state.is_some()
    }

    /// Sends the next list even if it has not changed. The master may have counted a launched task for another request,
    /// and keeps the room of an ended task until it receives a list.
    pub(crate) fn repeat(&mut self) {
        if let Some(sent) = &mut self.state {
            sent.must_repeat = true;
        }
    }

    /// Returns when to read the list after a turn of the framework, which may have changed it.
    pub(crate) fn turned(&mut self, now_ms: u64) -> When {
        if let Some(sent) = &mut self.state {
            let due_ms = sent.read_ms.map_or(now_ms, |read_ms| read_ms + sent.spacing_ms());
            sent.due_ms = Some(sent.due_ms.map_or(due_ms, |before| before.min(due_ms)));
        }
        self.look(now_ms)
    }

    /// Returns when to read the list.
    pub(crate) fn look(&mut self, now_ms: u64) -> When {
        let Some(sent) = &mut self.state else {
            return When::Later;
        };
        sent.timer_ms = sent.timer_ms.filter(|timer_ms| *timer_ms > now_ms);
        match sent.due_ms {
            None => When::Later,
            Some(due_ms) if due_ms <= now_ms => When::Now,
            Some(due_ms) if sent.timer_ms.is_some_and(|timer_ms| timer_ms <= due_ms) => When::Later,
            Some(due_ms) => {
                sent.timer_ms = Some(due_ms);
                When::After(Duration::from_millis(due_ms - now_ms))
            }
        }
    }

    /// Compares the list with the one that was sent. Returns it if it has to be sent.
    pub(crate) fn read(&mut self, now_ms: u64, list: Vec<TaskRequest>) -> Option<Vec<TaskRequest>> {
        let sent = self.state.as_mut()?;
        let (without_tasks, list): (Vec<_>, _) = list.into_iter().partition(|it| it.count == 0);
        let mut list = merge_requests(list);
        sent.length = list.len();
        let held = list.split_off(list.partition_point(|it| it.waits_for.is_none()));
        sent.keep_page(&mut list, now_ms);
        list.extend(held);
        let is_delayed = |it: &TaskRequest| it.waits_for.is_some() && it.validate().is_ok();
        list.extend(without_tasks.into_iter().filter(is_delayed));
        list.truncate(MAX_REQUESTS);
        sent.read_ms = Some(now_ms);
        let is_late = !list.is_empty() && now_ms >= sent.sent_ms + REPEAT_MS;
        let is_new = sent.list.as_ref() != Some(&list);
        let send = is_new || is_late || sent.must_repeat;
        if send {
            (sent.sent_ms, sent.must_repeat) = (now_ms, false);
            sent.list = Some(list.clone());
        }
        sent.due_ms = sent.page_ends_ms.or((!list.is_empty()).then_some(sent.sent_ms + REPEAT_MS));
        send.then_some(list)
    }
}

/// Returns an entry for the [requests](crate::Framework::requests) that announces the request with this name. It has no
/// tasks. While it is listed, the master does not free the [kept room](crate::Task::keep_room_for) early. Set its role
/// if the framework has several.
pub fn delayed_replacement(name: impl Into<String>) -> TaskRequest {
    // Masters reject requests without resources.
    let request = TaskRequest::new(name, Resources::new().cpus(1.0), 0);
    TaskRequest { waits_for: Some("the delay before a restart".to_owned()), ..request }
}

/// Returns the list as it is sent: requests for equal tasks are merged under the name of the first one, unless their
/// places depend on each other, and those that can start come first. The master takes 100 requests at a time, so those
/// of a longer list take turns.
pub fn merge_requests(list: Vec<TaskRequest>) -> Vec<TaskRequest> {
    let mut merged: Vec<TaskRequest> = Vec::new();
    let mut by_name: HashMap<String, Vec<usize>> = HashMap::new();
    for request in list.into_iter().filter(|request| request.count > 0) {
        let mut constraints = request.constraints.iter();
        let is_alone = !request.spread && !request.gang;
        let is_alone = is_alone && !constraints.any(Constraint::is_of_siblings);
        let namesakes = by_name.entry(request.name.clone()).or_default();
        let place = if is_alone {
            merged.iter().position(|other| other.is_like(&request))
        } else {
            namesakes.iter().copied().find(|place| merged[*place].is_like(&request))
        };
        match place.map(|place| &mut merged[place]) {
            Some(same) => {
                same.count = same.count.saturating_add(request.count);
                same.since_ms = same.since_ms.into_iter().chain(request.since_ms).min();
            }
            None => {
                namesakes.push(merged.len());
                merged.push(request);
            }
        }
    }
    merged.sort_by_key(|request| request.waits_for.is_some());
    merged.truncate(merged.partition_point(|it| it.waits_for.is_none()).max(MAX_REQUESTS));
    merged
}

/// Default grace period of tasks, which the times of bookings do not include.
const USUAL_GRACE: Duration = Duration::from_secs(5);

impl TaskSpec {
    /// Returns a request for such tasks.
    pub fn request(&self, name: impl Into<String>, count: u32) -> TaskRequest {
        // A task keeps its resources until its grace period has passed.
        let longer = self.options.stop_timeout.unwrap_or_default().saturating_sub(USUAL_GRACE);
        // With a longer limit, the master would ignore all requests of the framework.
        let held = |limit: Duration| limit.saturating_add(longer).min(types::MAX_TASK_DURATION);
        TaskRequest {
            ports: self.offered_ports(),
            constraints: self.constraints().cloned().collect(),
            priority: self.urgency,
            time_limit: self.timeout.map(held),
            ..TaskRequest::new(name, self.need.clone(), count)
        }
    }
}

/// Returns the number of tasks that wait for offers.
pub(crate) fn demand_of(list: &[TaskRequest]) -> u64 {
    let startable = list.iter().filter(|request| request.waits_for.is_none());
    startable.map(|request| u64::from(request.count)).sum()
}

/// Describes requests for a master that does not support them.
pub(crate) fn lines(list: &[TaskRequest]) -> Vec<String> {
    let line = |request: &TaskRequest| {
        let name = &request.name;
        match (&request.waits_for, request.count) {
            (Some(other), _) => format!("{name} waits for {other}"),
            (None, 1) => format!("{name}: 1 task waits for an agent with {} free", request.need),
            (None, count) => {
                format!("{name}: {count} tasks wait for an agent with {} free", request.need)
            }
        }
    };
    list.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(name: &str, cpus: f64, count: u32) -> TaskRequest {
        TaskRequest::new(name, Resources::new().cpus(cpus), count)
    }

    #[test]
    fn delayed_replacements_are_sent_last_and_unmerged() {
        let mut requests = Requests::default();
        requests.subscribed(true);
        let [web, api] = ["app /web", "app /api"].map(delayed_replacement);
        let list = vec![web.clone(), request("done", 1.0, 0), api.clone(), request("job", 1.0, 1)];
        assert_eq!(requests.read(0, list), Some(vec![request("job", 1.0, 1), web, api]));
    }

    #[test]
    fn long_grace_period_extends_the_time_of_a_request() {
        for (grace, held) in [(None, 8), (Some(5), 8), (Some(50), 53)] {
            let timeout = Some(Duration::from_secs(8));
            let mut spec = TaskSpec { timeout, ..TaskSpec::default() };
            spec.options.stop_timeout = grace.map(Duration::from_secs);
            assert_eq!(spec.request("job 1", 1).time_limit, Some(Duration::from_secs(held)));
        }
    }

    #[test]
    fn changed_list_is_sent_at_most_every_50_ms() {
        let mut requests = Requests::default();
        assert_eq!(requests.turned(0), When::Later, "there is no master yet");
        requests.subscribed(true);
        assert_eq!(requests.turned(0), When::Now);
        assert_eq!(
            requests.read(0, Vec::new()),
            Some(Vec::new()),
            "the master has to know that nothing waits"
        );
        assert_eq!(requests.turned(10), When::After(Duration::from_millis(40)));
        assert_eq!(requests.turned(20), When::Later, "a timer is set");
        assert_eq!(requests.look(50), When::Now);
        let list = vec![request("job 1", 1.0, 2)];
        assert_eq!(requests.read(50, list.clone()), Some(list.clone()));
        assert_eq!(requests.turned(200), When::Now);
        assert_eq!(requests.read(200, list.clone()), None);
        requests.repeat();
        assert_eq!(
            requests.read(250, list.clone()),
            Some(list.clone()),
            "the master has counted the launch"
        );
        let When::After(wait) = requests.look(300) else { panic!("the list is repeated") };
        assert_eq!(wait.as_millis(), 9_950);
        assert_eq!(requests.look(10_250), When::Now);
        assert_eq!(requests.read(10_250, list.clone()), Some(list));
    }

    #[test]
    fn requests_for_equal_tasks_are_merged() {
        let waiting =
            TaskRequest { waits_for: Some("job 1 to end".into()), ..request("job 2", 1.0, 1) };
        let list = vec![
            waiting.clone(),
            request("job 3", 1.0, 2),
            request("job 4", 1.0, 3),
            request("job 5", 2.0, 1),
            request("job 6", 2.0, 0),
        ];
        let merged = merge_requests(list);
        assert_eq!(merged, [request("job 3", 1.0, 5), request("job 5", 2.0, 1), waiting]);
        assert_eq!(demand_of(&merged), 6);
        let spread = |name| TaskRequest { spread: true, ..request(name, 1.0, 1) };
        let apps = vec![spread("app /a"), spread("app /b"), spread("app /a")];
        assert_eq!(merge_requests(apps).len(), 2, "they are spread separately");
        let lines = lines(&merged);
        assert_eq!(lines[0], "job 3: 5 tasks wait for an agent with cpus:1 free");
        assert_eq!(lines[2], "job 2 waits for job 1 to end");
    }

    #[test]
    fn each_request_of_a_long_list_gets_its_turn() {
        for length in [101, 150, 151, 1_001] {
            let spread =
                |number| TaskRequest { spread: true, ..request(&format!("app {number}"), 1.0, 1) };
            let all = Vec::from_iter((0..length).map(spread));
            let (mut requests, mut now_ms) = (Requests::default(), 0);
            let mut seen = std::collections::BTreeSet::new();
            requests.subscribed(true);
            for _ in 0..length / PAGE {
                let sent = requests.read(now_ms, all.clone()).unwrap();
                assert!(sent.len() <= MAX_REQUESTS);
                assert_eq!((sent.first(), sent.last()), (all.first(), all.last()));
                seen.extend(sent.into_iter().map(|it| it.name));
                let When::After(wait) = requests.look(now_ms) else { panic!("no next page") };
                now_ms += wait.as_millis() as u64;
            }
            assert_eq!(seen.len(), length);
        }
    }
}
