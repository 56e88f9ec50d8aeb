//! The endpoint `/monitor/metrics`: resource usage of containers in the OpenMetrics format.

use std::fmt::Write as _;

use ::containers::Usage;
use libproc::http::{Answer, Request, Respond as _, Response, StatusCode};
use libproc::metrics::TextFormat;
use libproc::prelude::*;
use mesos_api::ResourceStatistics;

use super::containers::{ContainerFilter, DescribedContainer};
use super::files::later;
use crate::agent::Agent;

/// A metric of containers.
struct MetricFamily {
    name: &'static str,
    kind: Kind,
    help: &'static str,
    value: fn(&ResourceStatistics, &Usage) -> Option<f64>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Gauge,
    Counter,
}

const fn gauge(
    name: &'static str,
    help: &'static str,
    value: fn(&ResourceStatistics, &Usage) -> Option<f64>,
) -> MetricFamily {
    let kind = Kind::Gauge;
    MetricFamily { name, kind, help, value }
}

const fn counter(
    name: &'static str,
    help: &'static str,
    value: fn(&ResourceStatistics, &Usage) -> Option<f64>,
) -> MetricFamily {
    let kind = Kind::Counter;
    MetricFamily { name, kind, help, value }
}

fn number(value: Option<u64>) -> Option<f64> {
    value.map(|value| value as f64)
}

fn seconds(microseconds: Option<u64>) -> Option<f64> {
    microseconds.map(|us| us as f64 / 1e6)
}

const FAMILIES: &[MetricFamily] = &[
    counter("cpu_user_seconds", "CPU time in user mode.", |s, _| s.cpus_user_time_secs),
    counter("cpu_system_seconds", "CPU time in the kernel.", |s, _| s.cpus_system_time_secs),
    gauge("cpus", "CPUs requested by the tasks.", |s, _| s.cpus_soft_limit),
    gauge("cpus_limit", "CPU limit.", |s, _| s.cpus_limit),
    counter("cpu_periods", "Scheduling periods in which the container was runnable.", |s, _| {
        number(s.cpus_nr_periods.map(u64::from))
    }),
    counter(
        "cpu_throttled_periods",
        "Scheduling periods in which the container reached its CPU limit.",
        |s, _| number(s.cpus_nr_throttled.map(u64::from)),
    ),
    counter(
        "cpu_throttled_seconds",
        "Time that the container was throttled by its CPU limit.",
        |s, _| s.cpus_throttled_time_secs,
    ),
    gauge("memory_rss_bytes", "Memory used by processes.", |s, _| number(s.mem_rss_bytes)),
    gauge("memory_total_bytes", "Memory used by processes and the page cache.", |s, _| {
        number(s.mem_total_bytes)
    }),
    gauge("memory_limit_bytes", "Memory limit.", |s, _| number(s.mem_limit_bytes)),
    gauge("memory_swap_bytes", "Swap space in use.", |s, _| number(s.mem_swap_bytes)),
    counter(
        "memory_oom_kills",
        "Processes killed because the container was out of memory.",
        |_, counted| number(counted.memory.map(|memory| memory.oom_kills)),
    ),
    counter(
        "memory_limit_met",
        "Number of times that the memory limit was reached and memory had to be reclaimed.",
        |_, counted| number(counted.details?.limit_met),
    ),
    counter(
        "memory_pressure_low",
        "Number of events of low memory pressure: the kernel reclaims memory.",
        |s, _| number(s.mem_low_pressure_counter),
    ),
    counter(
        "memory_pressure_medium",
        "Number of events of medium memory pressure: the kernel swaps or drops active file caches.",
        |s, _| number(s.mem_medium_pressure_counter),
    ),
    counter(
        "memory_pressure_critical",
        "Number of events of critical memory pressure: the container is about to run out of memory.",
        |s, _| number(s.mem_critical_pressure_counter),
    ),
    counter("cpu_stalled_seconds", "Time that processes waited for a CPU.", |_, counted| {
        seconds(counted.stalls.cpu_us)
    }),
    counter("memory_stalled_seconds", "Time that processes waited for memory.", |_, counted| {
        seconds(counted.stalls.memory_us)
    }),
    counter("io_stalled_seconds", "Time that processes waited for I/O.", |_, counted| {
        seconds(counted.stalls.io_us)
    }),
    gauge("disk_used_bytes", "Disk space used by the sandbox.", |s, _| number(s.disk_used_bytes)),
    gauge("disk_limit_bytes", "Disk limit of the sandbox.", |s, _| number(s.disk_limit_bytes)),
    gauge("processes", "Number of processes.", |s, _| number(s.processes.map(u64::from))),
    gauge("threads", "Number of threads.", |s, _| number(s.threads.map(u64::from))),
    counter("network_receive_bytes", "Bytes received by the network of the container.", |s, _| {
        number(s.net_rx_bytes)
    }),
    counter("network_transmit_bytes", "Bytes sent by the network of the container.", |s, _| {
        number(s.net_tx_bytes)
    }),
    counter("io_read_bytes", "Bytes read from disks.", |s, _| {
        io(s, mesos_api::BlkioOperation::Read)
    }),
    counter("io_written_bytes", "Bytes written to disks.", |s, _| {
        io(s, mesos_api::BlkioOperation::Write)
    }),
];

/// Returns the total of an operation over all disks.
fn io(statistics: &ResourceStatistics, operation: mesos_api::BlkioOperation) -> Option<f64> {
    let throttling = &statistics.blkio_statistics.as_ref()?.throttling;
    let values = throttling.iter().flat_map(|device| &device.io_service_bytes);
    let fitting = values.filter(|value| value.op == Some(operation));
    number(Some(fitting.filter_map(|value| value.value).sum()))
}

pub(super) fn serve(agent: &mut Agent, request: Request, ctx: &mut Context<Agent>) -> Answer {
    let described = agent.described_containers(ContainerFilter::default(), &agent.client(&request));
    let format = TextFormat::preferred(request.headers());
    later(agent, ctx, move || {
        let measured = super::containers::with_statistics(described)?;
        let text = text(&measured, format);
        Ok(Response::with(StatusCode::OK, format.content_type(), text))
    })
}

fn text(containers: &[DescribedContainer], format: TextFormat) -> String {
    let labelled: Vec<(String, &ResourceStatistics, &Usage)> = containers
        .iter()
        .filter_map(|one| {
            let statistics = one.container.resource_statistics.as_deref()?;
            Some((labels(one), statistics, &one.counted))
        })
        .collect();
    let mut text = String::new();
    for family in FAMILIES {
        let mut lines = String::new();
        let (name, suffix) = match family.kind {
            Kind::Gauge => (family.name, ""),
            Kind::Counter => (family.name, "_total"),
        };
        for (labels, statistics, counted) in &labelled {
            if let Some(value) = (family.value)(statistics, counted) {
                let _ = writeln!(lines, "container_{name}{suffix}{{{labels}}} {value}");
            }
        }
        if lines.is_empty() {
            continue; // not measured on this machine
        }
        let kind = match family.kind {
            Kind::Gauge => "gauge",
            Kind::Counter => "counter",
        };
        let declared = if format.is_openmetrics() { "" } else { suffix };
        let _ = writeln!(text, "# TYPE container_{name}{declared} {kind}");
        if let Some(unit) = ["bytes", "seconds"]
            .iter()
            .find(|unit| format.is_openmetrics() && name.ends_with(*unit))
        {
            let _ = writeln!(text, "# UNIT container_{name} {unit}");
        }
        let _ = writeln!(text, "# HELP container_{name}{declared} {}", family.help);
        text.push_str(&lines);
    }
    if format.is_openmetrics() {
        text.push_str("# EOF\n");
    }
    text
}

fn labels(DescribedContainer { container, .. }: &DescribedContainer) -> String {
    let framework = container.framework_id.as_ref().map(|id| id.value.as_str());
    let executor = container.executor_id.as_ref().map(|id| id.value.as_str());
    let labels = [
        ("framework", framework.unwrap_or_default()),
        ("executor", executor.unwrap_or_default()),
        ("container", container.container_id.value.as_str()),
    ];
    let labels = labels.map(|(name, value)| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        format!("{name}=\"{value}\"")
    });
    labels.join(",")
}

#[cfg(test)]
mod tests {
    use libproc::http::{HeaderMap, header};
    use mesos_api::agent::response::Container;

    use super::*;

    #[test]
    fn unmeasured_statistics_are_omitted() {
        let container = Container {
            container_id: mesos_api::ContainerId { value: "c".into(), parent: None },
            executor_id: Some(mesos_api::ExecutorId { value: "a \"b\"".into() }),
            resource_statistics: Some(Box::new(ResourceStatistics {
                cpus_user_time_secs: Some(1.5),
                threads: Some(3),
                ..Default::default()
            })),
            ..Default::default()
        };
        let described = DescribedContainer::new(container);
        let labels = "framework=\"\",executor=\"a \\\"b\\\"\",container=\"c\"";
        let expected = format!(
            "# TYPE container_cpu_user_seconds counter\n\
             # UNIT container_cpu_user_seconds seconds\n\
             # HELP container_cpu_user_seconds CPU time in user mode.\n\
             container_cpu_user_seconds_total{{{labels}}} 1.5\n\
             # TYPE container_threads gauge\n\
             # HELP container_threads Number of threads.\n\
             container_threads{{{labels}}} 3\n\
             # EOF\n"
        );
        let all = [described];
        let mut headers = HeaderMap::new();
        assert_eq!(text(&all, TextFormat::preferred(&headers)), expected);
        headers.insert(header::ACCEPT, header::HeaderValue::from_static("text/plain"));
        let expected = format!(
            "# TYPE container_cpu_user_seconds_total counter\n\
             # HELP container_cpu_user_seconds_total CPU time in user mode.\n\
             container_cpu_user_seconds_total{{{labels}}} 1.5\n\
             # TYPE container_threads gauge\n\
             # HELP container_threads Number of threads.\n\
             container_threads{{{labels}}} 3\n"
        );
        assert_eq!(text(&all, TextFormat::preferred(&headers)), expected);
    }
}
