//! Offers and filters.

use crate::codec::macros::message;
use crate::{AgentId, AllocationInfo, Attribute, DomainInfo, DurationInfo, ExecutorId};
use crate::{FrameworkId, OfferId, Resource, Unavailability, Url};

message! {
    /// Resources of one agent, offered to a framework for one of its roles.
    pub struct Offer {
        1 id: OfferId,
        /// Framework that receives the offer.
        2 framework_id: FrameworkId,
        3 agent_id: AgentId,
        /// Hostname of the agent.
        4 hostname: String,
        /// URL of the agent's API.
        8 url: Option<Box<Url>>,
        11 domain: Option<DomainInfo>,
        /// The offered resources, all allocated to the same role.
        5 resources: Vec<Resource>,
        7 attributes: Vec<Attribute>,
        /// Executors of the framework that are running on the agent.
        6 executor_ids: Vec<ExecutorId>,
        /// Planned maintenance of the machine.
        9 unavailability: Option<Unavailability>,
        /// Role to which the resources are allocated.
        10 allocation_info: Option<AllocationInfo>,
        /// Requested tasks that the offer has room for. Only for frameworks that have sent `REQUEST` with a `count`.
        1000 request: Option<OfferedTasks>,
    }

    /// Requested tasks that an offer has room for.
    pub struct OfferedTasks {
        /// Name of the request.
        1 name: String,
        /// Number of tasks.
        2 count: u32,
        /// Constraints of the request with WITH and WITHOUT, which the master has checked.
        3 checked: Vec<String>,
        /// Set if the resources are guaranteed to other roles: only tasks with the label `tepui.priority` = `low` can
        /// use them.
        4 lent: Option<bool>,
        /// Maximum duration of tasks that can use the resources, because others need them later. By default, any task
        /// can.
        5 max_completion_time: Option<DurationInfo>,
    }

    /// Asks a framework to leave an agent.
    pub struct InverseOffer {
        /// Unique among offers and inverse offers.
        1 id: OfferId,
        2 url: Option<Box<Url>>,
        /// Framework that is asked.
        3 framework_id: FrameworkId,
        /// Agent to leave.
        4 agent_id: Option<AgentId>,
        /// When the machine will be unavailable.
        5 unavailability: Unavailability,
        /// Resources to release. Empty: all.
        6 resources: Vec<Resource>,
    }

    /// How long declined resources are not offered again.
    pub struct Filters {
        /// Negative values are replaced by five seconds. The maximum is a year.
        1 refuse_seconds: f64 = 5.0,
    }

    /// A request for certain resources. Without `count`, it has no effect.
    pub struct Request {
        /// Agent that should provide the resources.
        1 agent_id: Option<AgentId>,
        /// Requested resources of one task.
        2 resources: Vec<Resource>,
        /// Name that users search for, such as `job 42`. Unique in the framework.
        1000 name: Option<String>,
        /// Role to which the resources are allocated. By default, it is the first one of the framework.
        1001 role: Option<String>,
        /// Number of tasks that are not launched yet.
        1002 count: Option<u32>,
        /// Number of ports of one task, with any numbers.
        1003 ports: Option<u32>,
        /// Rules for the agents, such as `rack:IS:r1`.
        1004 constraints: Vec<String>,
        /// Spread the tasks over the agents.
        1005 spread: Option<bool>,
        /// All tasks start together.
        1006 gang: Option<bool>,
        /// Reason outside the cluster why the tasks cannot start yet.
        1007 waits_for: Option<String>,
        /// Priority of the tasks: `low`, `normal` or `high`.
        1008 priority: Option<String>,
        /// Maximum duration of each task. By default, it is unlimited.
        1009 max_completion_time: Option<DurationInfo>,
        /// User for whom the tasks run. The accounts of a framework get equal shares.
        1010 account: Option<String>,
    }
}
