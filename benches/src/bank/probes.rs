//! Measures pauses, idle writes, timers, streams and the use of cores, each on a new system.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use futures_util::future::try_join_all;
use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::sys::resource::{Resource, getrlimit};
use nix::sys::signal::Signal;
use nix::unistd::Pid;
use tokio::time::{sleep, timeout};

use super::client::{Endpoint, TIMEOUT, idempotency_key, retry};
use super::server::{Server, signal};
use super::{Bench, System};
use crate::measure::reading::median;
use crate::tasks::cluster::children;

/// Number of entities that a probe calls. Every host gets some of them.
const ENTITIES: usize = 50;
/// Pause before a measurement, so that it excludes the start of the deployment.
const SETTLE: Duration = Duration::from_secs(3);
/// Time for which a deployment is observed. Longer than a lease.
const WINDOW: Duration = Duration::from_secs(10);
/// Maximum number of streams. Linux has 28,000 ephemeral ports by default.
const STREAMS_MAX: u64 = 16_000;

/// The names and values of one round.
pub(super) type Figures = Vec<(&'static str, f64)>;

/// Returns a process and all its descendants.
fn tree(pid: u32) -> Vec<u32> {
    let descendants = children(pid).unwrap_or_default().into_iter().flat_map(tree);
    [pid].into_iter().chain(descendants).collect()
}

/// Returns the processes of a system whose command line contains `words`.
fn processes(server: &Server, words: &str) -> Vec<u32> {
    let line = |pid| fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let all = server.processes.iter().flat_map(|(child, _)| tree(child.id()));
    all.filter(|&pid| line(pid).contains(words)).collect()
}

/// Returns the number after `label` in a file of `/proc`.
fn number(pid: u32, file: &str, label: &str) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{pid}/{file}"))?;
    let value =
        text.split(['\n', '\0']).find_map(|it| it.strip_prefix(label)?.split_whitespace().next());
    Ok(value.with_context(|| format!("/proc/{pid}/{file} lacks {label}"))?.parse()?)
}

/// Returns the process and the own HTTP port of each deployed host.
fn hosts(server: &Server) -> Vec<(u32, Endpoint)> {
    let replicas = processes(server, "\0store\0");
    let others = processes(server, "").into_iter().filter(|pid| !replicas.contains(pid));
    let port = |pid| number(pid, "environ", "PORT_HTTP=").ok();
    others.filter_map(|pid| Some((pid, Endpoint::local(port(pid)? as u16)))).collect()
}

/// Kills a host, or suspends all processes of its agent, and calls accounts through a host of another agent.
pub(super) async fn pause(server: Server, round: usize, is_machine: bool) -> Result<Figures> {
    let hosts = hosts(&server);
    let victim = hosts.iter().cycle().nth(round).context("no host is running")?.0;
    let mut machines = processes(&server, "\0agent\0").into_iter().map(tree);
    let machine = machines.find(|it| it.contains(&victim)).context("the host has no agent")?;
    let survivor = hosts.iter().find(|(pid, _)| !machine.contains(pid));
    let (_, endpoint) = survivor.context("no host would survive: raise --hosts")?;
    let began = Instant::now();
    let longest_call = async |key| {
        let (mut longest, mut expected) = (0.0_f64, 0);
        while began.elapsed() < SETTLE + WINDOW {
            let (since, id) = (Instant::now(), idempotency_key());
            let total =
                retry(async || endpoint.connect().await?.deposit(key, 1, &id).await).await?;
            expected += 1;
            ensure!(total == expected, "account {key} has {total} instead of {expected}");
            if began.elapsed() > SETTLE {
                longest = longest.max(since.elapsed().as_secs_f64());
            }
            sleep(Duration::from_millis(100)).await;
        }
        Ok(longest)
    };
    let fault = async {
        sleep(SETTLE).await;
        match is_machine {
            true => machine.iter().for_each(|&pid| signal(pid, Signal::SIGSTOP)),
            false => signal(victim, Signal::SIGKILL),
        }
    };
    let (calls, ()) = tokio::join!(try_join_all((0..ENTITIES).map(longest_call)), fault);
    if is_machine {
        machine.iter().for_each(|&pid| signal(pid, Signal::SIGCONT));
    }
    Ok(vec![("longest call, s", calls?.into_iter().fold(0.0, f64::max))])
}

/// Counts the pages that the replicas of an idle program make dirty.
pub(super) async fn idle(server: Server) -> Result<Figures> {
    let replicas = processes(&server, "\0store\0");
    let written =
        || replicas.iter().map(|&pid| number(pid, "io", "write_bytes:")).sum::<Result<u64>>();
    sleep(WINDOW).await;
    let before = written()?;
    ensure!(before > 0, "this file system does not count writes: choose a disk with --dir");
    sleep(WINDOW).await;
    let per_second = (written()? - before) as f64 / WINDOW.as_secs_f64();
    Ok(vec![("writes of all replicas, MB/h", per_second * 3600.0 / 1e6)])
}

/// Starts timers that are due long after their entities have left the memory.
pub(super) async fn timers(server: Server) -> Result<Figures> {
    let mut connection = server.endpoint.connect().await?;
    for key in 0..ENTITIES {
        let json = format!(r#"{{"millis":{}}}"#, WINDOW.as_millis() as usize + 100 * key);
        connection.post(&format!("/timer/{key}/start"), "", &json).await?;
    }
    // A call would load the entity, and thereby fire its timer.
    sleep(2 * WINDOW).await;
    let mut late = Vec::new();
    for key in 0..ENTITIES {
        let path = format!("/timer/{key}/late_us");
        let micros = retry(async || {
            let reply = connection.post(&path, "", "{}").await?;
            reply.trim().parse::<f64>().context("a timer has not fired")
        });
        late.push(micros.await? / 1e3);
    }
    let most = late.iter().copied().fold(0.0, f64::max);
    Ok(vec![("median lateness, ms", median(late)), ("maximum lateness, ms", most)])
}

/// Opens streams on one host until it refuses one. A call must then succeed, and its change must reach all streams.
pub(super) async fn streams(server: Server) -> Result<Figures> {
    let alone = server.processes.last().map(|(child, _)| (child.id(), server.endpoint.clone()));
    let (pid, endpoint) = hosts(&server).pop().or(alone).context("no host is running")?;
    let limit = STREAMS_MAX.min(getrlimit(Resource::RLIMIT_NOFILE)?.0.saturating_sub(64));
    let mut streams = Vec::new();
    for _ in 0..limit {
        let mut stream = endpoint.connect().await?;
        match stream.get("/totals").await? {
            200 => streams.push(stream),
            503 => break,
            status => bail!("GET /totals failed with {status}"),
        }
    }
    let (count, began) = (streams.len(), Instant::now());
    let total = endpoint.connect().await?.deposit(0, 1, "").await;
    let event = format!("data: {}", total.with_context(|| format!("{count} streams block calls"))?);
    let delivered = timeout(TIMEOUT, async {
        for stream in &mut streams {
            while stream.line().await? != event {}
        }
        anyhow::Ok(())
    });
    delivered.await.context("a stream has missed the change")??;
    Ok(vec![
        ("open streams", count as f64),
        ("limit of the client", limit as f64),
        ("until all have a change, ms", began.elapsed().as_secs_f64() * 1e3),
        ("peak memory of the host, MB", number(pid, "status", "VmHWM:")? as f64 / 1024.0),
    ])
}

/// Calls a method that computes, with one host, while the whole system is confined to one core and then to two.
pub(super) async fn cores(mut bench: Bench, system: System) -> Result<Figures> {
    bench.args.hosts = 1;
    let this_thread = Pid::from_raw(0);
    let (all, mut some, mut rates) = (sched_getaffinity(this_thread)?, CpuSet::new(), Vec::new());
    for core in (0..CpuSet::count()).filter(|&core| all.is_set(core) == Ok(true)).take(2) {
        some.set(core)?;
        sched_setaffinity(this_thread, &some)?;
        let server = Server::start(&bench, system).await?;
        sched_setaffinity(this_thread, &all)?;
        let began = Instant::now();
        let count_calls = async |key| {
            let (mut connection, mut calls) = (server.endpoint.connect().await?, 0_u32);
            let path = format!("/worker/{key}/compute");
            while calls == 0 || began.elapsed().as_secs() < bench.args.seconds {
                let counted = connection.post(&path, "", r#"{"steps":1000000}"#).await?;
                calls += 1;
                ensure!(
                    counted.trim().parse() == Ok(calls),
                    "{counted} of {calls} calls were counted"
                );
            }
            Ok(f64::from(calls))
        };
        let calls: f64 = try_join_all((0..ENTITIES).map(count_calls)).await?.iter().sum();
        rates.push(calls / began.elapsed().as_secs_f64());
    }
    let [one, two] = rates[..] else { bail!("this part needs two cores") };
    Ok(vec![("calls/s on one core", one), ("calls/s on two cores", two), ("ratio", two / one)])
}
