//! Requests: tasks that a framework wants to run.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::constraint::{Constraint, known_constraints};
use crate::executor::MAX_NAME_BYTES;
use crate::task::validate_duration;
use crate::{InvalidInfo, Priority, Resource, ResourceName, Resources, Role, Scalar, Value};

/// Maximum number of requests of a framework.
pub const MAX_REQUESTS: usize = 100;

/// Maximum length of the reason why a request waits, in bytes.
const MAX_REASON_BYTES: usize = 4_096;

/// Label of a task with the name of the request that it belongs to.
pub const REQUEST_LABEL: &str = "tepui.request";

/// Label of a task with the [account](TaskRequest::account) whose share it counts for.
pub const ACCOUNT_LABEL: &str = "tepui.account";

/// Label of a task with the name of its gang. Tasks of a framework with the same value lose their work together if one
/// of them is stopped.
pub const GANG_LABEL: &str = "tepui.gang";

/// Tasks of one kind that a framework wants to run: what each needs, how many, and where. The allocator offers
/// resources for them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskRequest {
    /// Name that users search for, such as `job 42` or `app /web`. Unique in the framework.
    pub name: String,
    /// Role to which the resources are allocated.
    #[serde(default = "Role::any")]
    pub role: Role,
    /// Resources of one task. Add ports by number only if the task needs just these.
    pub need: Resources,
    /// Number of further ports of one task, with any numbers.
    #[serde(default)]
    pub ports: u32,
    /// Number of tasks that are not launched yet.
    pub count: u32,
    /// Rules for the agents. Constraints that the master does not know are left out: the framework checks them when it
    /// gets an offer.
    #[serde(default, deserialize_with = "known_constraints")]
    pub constraints: Vec<Constraint>,
    /// Priority of the tasks. Give them the [label](crate::PRIORITY_LABEL), too.
    #[serde(default, skip_serializing_if = "Priority::is_normal")]
    pub priority: Priority,
    /// Maximum duration of each task. Set it as their [`max_completion_time`](crate::TaskInfo::max_completion_time),
    /// too. Such tasks can use agents until these are needed for others. `None`: unlimited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_limit: Option<Duration>,
    /// Spread the tasks over the agents, so that the loss of an agent affects few of them.
    #[serde(default)]
    pub spread: bool,
    /// The tasks start together. They are offered room for all of them in one message, or nothing.
    #[serde(default)]
    pub gang: bool,
    /// Reason outside the cluster why the tasks cannot start yet, such as `job 41 to end`. No resources are offered for
    /// them. `None`: they can start.
    #[serde(default)]
    pub waits_for: Option<String>,
    /// Time since which the tasks wait, in milliseconds since 1970. `None`: since the master received the request.
    #[serde(default)]
    pub since_ms: Option<u64>,
    /// User for whom the tasks run. The accounts of a framework get equal shares of what it gets in a role. Give the
    /// tasks the [label](ACCOUNT_LABEL), too. `None`: the default account of the framework.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
}

/// Tasks of a request for which an offer has room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferedTasks {
    /// Name of the request.
    pub request: String,
    /// Number of tasks.
    pub count: u32,
    /// Constraints of the request on tasks of other kinds (WITH and WITHOUT), which the master has checked.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "known_constraints"
    )]
    pub checked: Vec<Constraint>,
    /// True if the resources are guaranteed to other roles, which do not need them now. Only tasks with a low priority
    /// can use them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lent: bool,
    /// Maximum time limit of tasks that can use the resources, because others need them later. `None`: any task can.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_limit: Option<Duration>,
}

impl OfferedTasks {
    /// Returns whether a task with this priority and time limit can use the offered resources.
    pub fn allow(&self, priority: Priority, time_limit: Option<Duration>) -> bool {
        let ends_in = |most| time_limit.is_some_and(|limit| limit <= most);
        (!self.lent || priority == Priority::Low) && self.time_limit.is_none_or(ends_in)
    }
}

/// Returns whether a text names a request: `42` and `job 42` name `job 42`, and `web`, `/web` and `app /web` name
/// `app /web`. An app with persistent volumes has a request for each instance, such as `app /db 1`, and `app /db` names
/// all of them.
pub fn is_request_named(request: &str, text: &str) -> bool {
    let is_named = |request: &str| {
        let rest = request.split_once(' ').map_or(request, |(_, rest)| rest);
        request == text || rest == text || rest.strip_prefix('/') == Some(text)
    };
    let app = request.find(" /").and_then(|at| {
        let length = request[at + 1..].find(' ')?;
        Some(&request[..at + 1 + length])
    });
    is_named(request) || app.is_some_and(is_named)
}

impl TaskRequest {
    /// Creates a request for tasks that can run on every agent, in the role `*`.
    pub fn new(name: impl Into<String>, need: Resources, count: u32) -> Self {
        Self {
            name: name.into(),
            role: Role::any(),
            need,
            ports: 0,
            count,
            constraints: Vec::new(),
            priority: Priority::Normal,
            time_limit: None,
            spread: false,
            gang: false,
            waits_for: None,
            since_ms: None,
            account: None,
        }
    }

    /// Returns whether the tasks of two requests are equal for the allocator. Their number, name and age may differ.
    pub fn is_like(&self, other: &Self) -> bool {
        let Self {
            name: _,
            count: _,
            since_ms: _,
            role,
            need,
            ports,
            constraints,
            priority,
            time_limit,
            spread,
            gang,
            waits_for,
            account,
        } = self;
        (role, need, ports, spread, gang, priority)
            == (&other.role, &other.need, &other.ports, &other.spread, &other.gang, &other.priority)
            && (constraints, time_limit, waits_for, account)
                == (&other.constraints, &other.time_limit, &other.waits_for, &other.account)
    }

    /// Checks the lengths of texts, the time limit and the resources.
    ///
    /// # Errors
    ///
    /// Fails when a text or the time limit is too long, or the resources are invalid or missing.
    pub fn validate(&self) -> Result<(), InvalidInfo> {
        InvalidInfo::limit("the name of the request", self.name.len(), MAX_NAME_BYTES)?;
        let account = self.account.as_ref().map_or(0, String::len);
        InvalidInfo::limit("the account of the request", account, MAX_NAME_BYTES)?;
        let reason = self.waits_for.as_ref().map_or(0, String::len);
        InvalidInfo::limit("the reason of the request", reason, MAX_REASON_BYTES)?;
        validate_duration("the time limit of the request", self.time_limit)?;
        self.need.validate()?;
        if self.need.is_empty() { Err(InvalidInfo::NoResources) } else { Ok(()) }
    }

    /// Returns how many of the tasks fit into resources of one agent, at most `most`, and what they use.
    pub fn fit(&self, free: &Resources, most: u32) -> (u32, Resources) {
        let (mut fits, mut used) = (0, Resources::new());
        let mut limit = self.bound(free).min(most);
        // The bound is exact if the resources can be divided, as cpus and memory.
        let mut next = limit;
        while fits < limit {
            match self.take(free, next) {
                Some(taken) => (fits, used) = (next, taken),
                None => limit = next - 1,
            }
            next = fits + (limit - fits).div_ceil(2);
        }
        (fits, used)
    }

    /// Returns an upper bound for the number of tasks that fit.
    fn bound(&self, free: &Resources) -> u32 {
        let of = |wanted: &Resource| match &wanted.value {
            Value::Scalar(amount) => {
                let sum = |sum: Scalar, r: &Resource| sum + r.value.as_scalar().unwrap_or_default();
                let named = free.iter().filter(|r| r.name == wanted.name);
                let usable = named.filter(|r| r.is_allocatable_to(&self.role));
                let sum = usable.fold(Scalar::ZERO, sum);
                sum.thousandths() / amount.thousandths().max(1)
            }
            // Each port or item can be used by one task.
            Value::Ranges(_) | Value::Set(_) => 1,
        };
        let of_ports = || free.total_ports().len() / u64::from(self.ports);
        let ports = (self.ports > 0).then(of_ports);
        let bounds = self.need.iter().map(of).chain(ports);
        bounds.min().unwrap_or(0).min(u64::from(u32::MAX)) as u32
    }

    /// Returns the resources that some tasks need together, without ports of any number.
    pub fn need_of(&self, count: u32) -> Resources {
        let times = |resource: &Resource| {
            let mut all = resource.clone();
            if let Value::Scalar(amount) = &mut all.value {
                *amount = amount.times(count.into());
            }
            all
        };
        let all = self.need.iter().filter(|_| count > 0).map(times);
        Resources(all.collect())
    }

    /// Returns the resources that some tasks would use. `None`: they do not fit.
    fn take(&self, free: &Resources, count: u32) -> Option<Resources> {
        let found = free.find(&self.need_of(count), &self.role)?;
        if self.ports == 0 {
            return Some(found);
        }
        let ports = u64::from(self.ports) * u64::from(count);
        let ports = (free - &found).take_ports(ports)?;
        Some(found + ports)
    }

    /// Returns the amounts that one task needs, with its ports as a number.
    pub fn amounts(&self) -> crate::ResourceQuantities {
        let by_number = self.need.total_ports().len();
        let ports = Scalar::from_units(u64::from(self.ports) + by_number);
        crate::ResourceQuantities::from(&self.need).with(ResourceName::PORTS, ports)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resources(text: &str) -> Resources {
        text.parse().unwrap()
    }

    fn request(need: &str, ports: u32) -> TaskRequest {
        TaskRequest {
            ports,
            role: Role::new("a").unwrap(),
            ..TaskRequest::new("job 1", resources(need), 10)
        }
    }

    #[test]
    fn as_many_tasks_fit_as_the_scarcest_resource_allows() {
        let free = resources("cpus:4;cpus(a):1;cpus(b):9;mem:1000;ports:[1-5]");
        let fit = |need: &str, ports, most| {
            let (count, used) = request(need, ports).fit(&free, most);
            (count, used.to_string())
        };
        assert_eq!(fit("cpus:2;mem:10", 0, 9), (2, "cpus:4; mem:20".into()));
        assert_eq!(fit("cpus:1;mem:10", 0, 9), (5, "cpus:4; cpus(a):1; mem:50".into()));
        assert_eq!(fit("cpus:1", 0, 3), (3, "cpus:3".into()));
        assert_eq!(fit("cpus:1", 2, 9), (2, "cpus:2; ports:[1-4]".into()));
        assert_eq!(fit("cpus:1;ports:[3-3]", 1, 9), (1, "cpus:1; ports:[1-1, 3-3]".into()));
        assert_eq!(fit("cpus:6", 0, 9), (0, "{}".into()));
        assert_eq!(fit("gpus:1", 0, 9).0, 0);
        assert_eq!(fit("{}", 0, 9).0, 0, "a task without resources would fit without limit");
    }

    #[test]
    fn offer_can_be_for_certain_tasks_only() {
        let seconds = |seconds| Some(Duration::from_secs(seconds));
        let mut offered = OfferedTasks {
            request: "job 1".into(),
            count: 1,
            checked: Vec::new(),
            lent: false,
            time_limit: None,
        };
        assert!(offered.allow(Priority::Normal, None));
        offered.time_limit = seconds(60);
        assert!(offered.allow(Priority::Normal, seconds(60)));
        assert!(!offered.allow(Priority::High, seconds(61)));
        assert!(!offered.allow(Priority::Normal, None));
        offered.lent = true;
        assert!(offered.allow(Priority::Low, seconds(9)));
        assert!(!offered.allow(Priority::Normal, seconds(9)));
    }

    #[test]
    fn resources_that_cannot_be_divided_do_not_count() {
        let free = resources("disk:100;ports:[1-2];ports(a):[8-9]");
        let two = request("disk:10", 2);
        assert_eq!(two.fit(&free, 9).0, 1, "the ports of a task have the same reservation");
    }

    #[test]
    fn constraints_of_later_versions_are_left_out() {
        let mut sent = serde_json::to_value(request("cpus:1", 0)).unwrap();
        sent["constraints"] = serde_json::json!(["rack:IS:r1", "zone:BESIDE:cache"]);
        let received: TaskRequest = serde_json::from_value(sent).unwrap();
        assert_eq!(received.constraints, ["rack:IS:r1".parse().unwrap()]);
    }

    #[test]
    fn request_is_found_by_the_name_that_users_know() {
        for name in ["app /web", "/web", "web"] {
            assert!(is_request_named("app /web", name), "{name}");
        }
        for name in ["app /db 1", "app /db", "/db", "db"] {
            assert!(is_request_named("app /db 1", name), "{name}");
        }
        assert!(!is_request_named("app /db 1", "1") && !is_request_named("app /db 1", "app"));
        assert!(is_request_named("job 42", "42") && is_request_named("ranks", "ranks"));
        assert!(!is_request_named("app /web", "app") && !is_request_named("app /shop/web", "web"));
    }

    #[test]
    fn requests_are_alike_if_their_tasks_are() {
        let (one, mut other) = (request("cpus:1", 0), request("cpus:1", 0));
        (other.name, other.count, other.since_ms) = ("job 2".into(), 3, Some(1));
        assert!(one.is_like(&other));
        other.waits_for = Some("job 1 to end".into());
        assert!(!one.is_like(&other));
        assert!(!one.is_like(&TaskRequest { account: Some("ann".into()), ..one.clone() }));
        let limited = |time| TaskRequest { time_limit: Some(time), ..one.clone() };
        assert!(!one.is_like(&limited(Duration::from_secs(9))));
        assert!(limited(Duration::MAX).validate().is_err());
        assert!(request("{}", 1).validate().is_err());
    }
}
