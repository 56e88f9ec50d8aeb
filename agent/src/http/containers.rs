//! The endpoints `/containers`, `/containerizer/debug`, `/monitor/statistics` and GET_CONTAINERS: containers,
//! their pending operations, and their resource usage.

use std::sync::Arc;

use ::containers::DeviceIo;
use api::access::Permission;
use api::authority::Requester;
use libproc::env;
use libproc::http::{Answer, Request};
use libproc::prelude::*;
use mesos_api::agent::response::Container;
use mesos_api::{BlkioOperation, BlkioStatistics, BlkioValue, ContainerStatus, DeviceNumber};
use mesos_api::{ResourceStatistics, ThrottlingStatistics};
use serde_json::{Value, json};
use small_code::Collect as _;
use types::{FrameworkId, Scalar};

use super::files::later;
use super::nested::id_of;
use super::{ApiError, Query, page};
use crate::agent::Agent;
use crate::agent_state::{Executor, Phase};
use crate::containerizer::Containerizer;
use crate::usage::{Traffic, Usage, measure};

/// A container, with its ids and statistics.
#[derive(Debug, Clone)]
pub(super) struct DescribedContainer {
    pub(super) container: Container,
    source: String,
    /// Statistics of its control groups, if it has any.
    pub(super) counted: ::containers::Usage,
    /// Reads these statistics. `None`: there are no control groups.
    containerizer: Option<Arc<dyn Containerizer>>,
}

impl DescribedContainer {
    pub(super) fn new(container: Container) -> DescribedContainer {
        DescribedContainer {
            container,
            source: String::new(),
            counted: ::containers::Usage::default(),
            containerizer: None,
        }
    }
}

/// Which nested containers are included.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ContainerFilter {
    pub(super) nested: bool,
    pub(super) standalone: bool,
}

impl ContainerFilter {
    fn asked(query: &Query) -> ContainerFilter {
        let yes = |name| query.get(name).is_some_and(|value| value == "true");
        ContainerFilter { nested: yes("show_nested"), standalone: yes("show_standalone") }
    }
}

pub(super) fn containers(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let query = Query::of(&request);
    let client = &agent.client(&request);
    let described = agent.described_containers(ContainerFilter::asked(&query), client);
    later(agent, ctx, move || {
        let page = |container: &DescribedContainer| {
            let mut page = statistics_of(container);
            let Container { container_id, container_status, .. } = &container.container;
            page["container_id"] = json!(container_id.value);
            page["status"] = container_status.as_ref().map(mesos_api::Message::to_value).into();
            page
        };
        query.json(&with_statistics(described)?.iter().map(page).collect::<Value>())
    })
}

pub(super) fn statistics(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let query = Query::of(&request);
    let client = &agent.client(&request);
    let described = agent.described_containers(ContainerFilter::asked(&query), client);
    later(agent, ctx, move || {
        let pages = with_statistics(described)?;
        query.json(&pages.iter().map(statistics_of).collect::<Value>())
    })
}

/// Returns the operations on containers that have not completed, as Apache Mesos does for its isolators.
pub(super) fn pending(agent: &mut Agent, request: Request, _: &mut Context<Agent>) -> Answer {
    let client = &agent.client(&request);
    let executors = agent.visible_containers(client);
    let pending = executors.filter_map(|(_, executor)| {
        let id = executor.container_id.to_string();
        let operation = executor.life.pending()?;
        Some(json!({"operation": operation, "args": {"containerId": id}}))
    });
    page(&request, &json!({"pending": pending.collect::<Vec<Value>>()}))
}

fn statistics_of(described: &DescribedContainer) -> Value {
    let Container { framework_id, executor_id, executor_name, resource_statistics, .. } =
        &described.container;
    json!({
        "executor_id": executor_id.as_ref().map(|id| &id.value),
        "executor_name": executor_name,
        "framework_id": framework_id.as_ref().map(|id| &id.value),
        "source": described.source,
        "statistics": resource_statistics.as_deref().map(mesos_api::Message::to_value),
    })
}

impl Agent {
    /// Returns the executors whose containers a client may see, with the ids of their frameworks.
    fn visible_containers<'a>(
        &'a self,
        client: &'a Requester,
    ) -> impl Iterator<Item = (&'a FrameworkId, &'a Executor)> {
        self.state.frameworks().flat_map(move |(id, framework)| {
            let executors = self.state.executors_of(framework);
            let seen = executors.filter(move |executor| {
                let of = (&executor.info, &executor.role());
                client.sees_executor(Permission::ViewContainers, &framework.info, of)
            });
            seen.map(move |executor| (id, executor))
        })
    }

    /// Returns all running containers that a client may see, with their limits.
    pub(super) fn described_containers(
        &self,
        shown: ContainerFilter,
        client: &Requester,
    ) -> Vec<DescribedContainer> {
        let executors = self.visible_containers(client);
        let living = executors.filter(|(_, executor)| executor.phase() != Phase::Gone);
        let described = living.map(|(framework_id, executor)| {
            let mut allocated = executor.info.resources.clone();
            for task in executor.tasks.values().filter(|task| !task.state.is_terminal()) {
                allocated += &task.resources;
            }
            let bytes = |mib: Scalar| (mib.as_f64() * f64::from(1 << 20)) as u64;
            let (demand, memory) = (executor.demand(), bytes(allocated.total_mem_mib()));
            let container = self.state.container(&executor.container_id);
            let disk = Some(demand.disk_mib).filter(|disk| *disk > Scalar::ZERO);
            let container_id = mesos_api::ContainerId::from(&executor.container_id);
            let containerizer = Some(Arc::clone(&self.options.containerizer));
            DescribedContainer {
                source: executor.info.source.clone(),
                counted: ::containers::Usage::default(),
                containerizer,
                container: Container {
                    framework_id: Some(framework_id.into()),
                    executor_id: Some((&executor.info.executor_id).into()),
                    executor_name: Some(executor.info.name.clone()),
                    container_id: container_id.clone(),
                    container_status: Some(ContainerStatus {
                        container_id: Some(container_id),
                        executor_pid: executor.os_pid,
                        ..ContainerStatus::default()
                    }),
                    resource_statistics: Some(Box::new(ResourceStatistics {
                        timestamp: env::unix_ms() as f64 / 1_000.0,
                        cpus_soft_limit: Some(allocated.total_cpus().as_f64()),
                        cpus_limit: demand
                            .cpus_max
                            .filter(|_| demand.cpus_limited)
                            .map(Scalar::as_f64),
                        mem_limit_bytes: demand.mem_mib_max.map(bytes),
                        mem_soft_limit_bytes: Some(memory),
                        disk_limit_bytes: disk.map(bytes),
                        disk_used_bytes: container.and_then(|it| it.activity.disk_used),
                        ..ResourceStatistics::default()
                    })),
                },
            }
        });
        described.chain(self.described_nested(shown, client)).collect()
    }

    /// Returns nested containers and those that operators have started.
    fn described_nested(
        &self,
        shown: ContainerFilter,
        client: &Requester,
    ) -> impl Iterator<Item = DescribedContainer> {
        let running = self.all_nested().into_iter();
        let running =
            running.filter(|(name, record)| !record.has_ended() && self.shows_nested(name, client));
        let wanted = running.filter(move |(name, _)| match name.parent() {
            Some(_) => shown.nested,
            None => shown.standalone,
        });
        wanted.map(|(name, record)| {
            let container_id = id_of(name);
            DescribedContainer::new(Container {
                container_id: container_id.clone(),
                container_status: Some(ContainerStatus {
                    container_id: Some(container_id),
                    executor_pid: record.pid,
                    ..ContainerStatus::default()
                }),
                resource_statistics: Some(Box::new(ResourceStatistics {
                    timestamp: env::unix_ms() as f64 / 1_000.0,
                    ..ResourceStatistics::default()
                })),
                ..Container::default()
            })
        })
    }
}

/// Adds resource usage. Reads the process table of the machine.
pub(super) fn with_statistics(
    described: Vec<DescribedContainer>,
) -> Result<Vec<DescribedContainer>, ApiError> {
    let pid = |described: &DescribedContainer| {
        let status = described.container.container_status.as_ref();
        status.and_then(|status| status.executor_pid)
    };
    let leaders = described.iter().filter_map(pid).collect_set();
    let usage = measure(&leaders).map_err(|error| ApiError::failed(&error))?;
    let mut described = described;
    for container in &mut described {
        let usage = pid(container).and_then(|pid| usage.get(&pid));
        let statistics = container.container.resource_statistics.as_mut();
        if let (Some(usage), Some(statistics)) = (usage, statistics) {
            add(usage, statistics);
        }
        let id = &container.container.container_id.value;
        let counted = container.containerizer.as_ref();
        let counted = counted.and_then(|containerizer| containerizer.usage(id));
        let statistics = container.container.resource_statistics.as_mut();
        if let (Some(counted), Some(statistics)) = (counted, statistics) {
            add_counted(&counted, statistics);
            container.counted = counted;
        }
    }
    Ok(described)
}

/// Returns the containers in the format of the operator API.
pub(super) fn measured(described: Vec<DescribedContainer>) -> Result<Vec<Container>, ApiError> {
    let described = with_statistics(described)?.into_iter();
    Ok(described.map(|described| described.container).collect())
}

/// Replaces values by those of control groups, which also include exited processes.
fn add_counted(counted: &::containers::Usage, statistics: &mut ResourceStatistics) {
    let seconds = |microseconds: u64| Some(microseconds as f64 / 1e6);
    let short = |count: u64| Some(u32::try_from(count).unwrap_or(u32::MAX));
    if let Some(cpu) = &counted.cpu {
        statistics.cpus_user_time_secs = seconds(cpu.user_us);
        statistics.cpus_system_time_secs = seconds(cpu.system_us);
        statistics.cpus_nr_periods = short(cpu.periods);
        statistics.cpus_nr_throttled = short(cpu.throttled);
        statistics.cpus_throttled_time_secs = seconds(cpu.throttled_us);
    }
    if let Some(memory) = &counted.memory {
        statistics.mem_total_bytes = Some(memory.used);
        statistics.mem_rss_bytes = Some(memory.anonymous);
        statistics.mem_anon_bytes = Some(memory.anonymous);
        statistics.mem_cache_bytes = Some(memory.files);
        statistics.mem_file_bytes = Some(memory.files);
    }
    if let Some(details) = &counted.details {
        statistics.mem_limit_bytes = details.limit.or(statistics.mem_limit_bytes);
        statistics.mem_swap_bytes = details.swap;
        statistics.mem_total_memsw_bytes = details.with_swap;
        statistics.mem_mapped_file_bytes = details.mapped;
        statistics.mem_unevictable_bytes = details.unevictable;
        statistics.mem_kmem_usage_bytes = counted.memory.map(|memory| memory.kernel);
        statistics.mem_kmem_tcp_usage_bytes = details.tcp;
    }
    if let Some(shortage) = &counted.shortage {
        statistics.mem_low_pressure_counter = Some(shortage.low);
        statistics.mem_medium_pressure_counter = Some(shortage.medium);
        statistics.mem_critical_pressure_counter = Some(shortage.critical);
    }
    if !counted.io.is_empty() {
        statistics.blkio_statistics = Some(BlkioStatistics {
            throttling: counted.io.iter().map(on_device).collect(),
            ..BlkioStatistics::default()
        });
    }
}

fn on_device(io: &DeviceIo) -> ThrottlingStatistics {
    let (major_number, minor_number) = io.device;
    ThrottlingStatistics {
        device: Some(DeviceNumber { major_number, minor_number }),
        io_serviced: both(io.reads, io.writes),
        io_service_bytes: both(io.read_bytes, io.written_bytes),
    }
}

fn both(read: u64, written: u64) -> Vec<BlkioValue> {
    let value = |op, value| BlkioValue { op: Some(op), value: Some(value) };
    vec![value(BlkioOperation::Read, read), value(BlkioOperation::Write, written)]
}

fn add(usage: &Usage, statistics: &mut ResourceStatistics) {
    statistics.processes = Some(usage.processes);
    statistics.threads = Some(usage.threads);
    statistics.cpus_user_time_secs = Some(usage.user_time);
    statistics.cpus_system_time_secs = Some(usage.system_time);
    statistics.mem_rss_bytes = Some(usage.rss_bytes);
    if let Some(Traffic { received, sent }) = usage.traffic {
        statistics.net_rx_bytes = Some(received.bytes);
        statistics.net_rx_packets = Some(received.packets);
        statistics.net_rx_errors = Some(received.errors);
        statistics.net_rx_dropped = Some(received.dropped);
        statistics.net_tx_bytes = Some(sent.bytes);
        statistics.net_tx_packets = Some(sent.packets);
        statistics.net_tx_errors = Some(sent.errors);
        statistics.net_tx_dropped = Some(sent.dropped);
    }
    statistics.blkio_statistics = Some(BlkioStatistics {
        throttling: vec![ThrottlingStatistics {
            io_service_bytes: both(usage.read_bytes, usage.written_bytes),
            ..ThrottlingStatistics::default()
        }],
        ..BlkioStatistics::default()
    });
}
