//! Kills an agent with its tasks while accounts transfer money, and checks the total of each account.

use std::cell::Cell;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures_util::future::{try_join, try_join_all};
use local::Cluster;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use services::view::AppView;
use tokio::time::sleep;

use super::bank::Account;
use super::deployment::{Deployed, REPLICAS};
use crate::client::Client as Master;
use crate::output;

/// Number of accounts. Each has one caller.
const ACCOUNTS: usize = 24;
/// Money of each account at the start. Enough for all of its transfers.
const OPENING: u32 = 1_000_000;
/// Duration of the load before the agent is killed, and after all accounts have answered again.
const LOAD: Duration = Duration::from_millis(1_500);
/// Maximum time for the last transfers to arrive.
const SETTLING: Duration = Duration::from_secs(30);
/// Interval at which the callers and the totals are checked.
const INTERVAL: Duration = Duration::from_millis(50);

/// The OS process of an agent.
pub(super) struct Agent {
    name: String,
    pid: i32,
    address: Option<SocketAddr>,
}

impl Agent {
    /// Returns the agents of a started cluster.
    pub(super) fn all(cluster: &Cluster) -> Vec<Agent> {
        let members = cluster.members().iter().skip(cluster.masters());
        members
            .map(|member| Agent {
                name: member.name().to_owned(),
                pid: member.pid(),
                address: member.known_address(),
            })
            .collect()
    }
}

/// The state that the callers share.
#[derive(Default)]
struct Load {
    /// The total that each account must have after the confirmed transfers.
    expected: [Cell<u64>; ACCOUNTS],
    /// For each account, the time at which its latest confirmed call began. `None`: it has not answered yet.
    answered: [Cell<Option<Instant>>; ACCOUNTS],
    transfers: Cell<u64>,
    longest_call: Cell<Duration>,
    is_over: Cell<bool>,
}

/// Runs the load, and prints the results. Stores the id of the killed process in `killed`. Fails if a total is wrong.
pub(super) async fn show(
    master: &Master,
    bank: &Deployed,
    agents: &[Agent],
    killed: &Cell<Option<i32>>,
) -> Result<()> {
    let load = Load::default();
    let open = async |number: usize| bank.client.get::<Account>(key(number)).deposit(OPENING).await;
    try_join_all((0..ACCOUNTS).map(open))
        .await
        .map_err(|failure| anyhow!("a deposit failed: {failure}"))?;
    load.expected.iter().for_each(|total| total.set(OPENING.into()));
    let fail = async {
        sleep(LOAD).await;
        let so_far = format!("   {ACCOUNTS} accounts have made {} transfers", load.transfers.get());
        if agents.len() < REPLICAS.into() {
            output::line(&format!(
                "{so_far}. No agent is killed: that needs --agents={REPLICAS} or more"
            ))?;
        } else {
            let agent = victim(master, bank, agents).await?;
            killed.set(Some(agent.pid));
            kill_with_descendants(agent.pid)?;
            let since = Some(Instant::now());
            output::line(&format!(
                "{so_far}. Killing {} and its tasks with SIGKILL, under load",
                agent.name
            ))?;
            while load.answered.iter().any(|began| began.get() < since) {
                sleep(INTERVAL).await;
            }
            let gap = load.longest_call.get().as_secs_f64();
            output::line(&format!(
                "   all accounts answer again. The gap: no call waited longer than {gap:.1} s"
            ))?;
            sleep(LOAD).await;
        }
        load.is_over.set(true);
        anyhow::Ok(())
    };
    let callers = (0..ACCOUNTS).map(|from| call(&bank.client, from, &load));
    try_join(try_join_all(callers), fail).await?;
    let sum = check_totals(&bank.client, &load.expected.each_ref().map(Cell::get)).await?;
    output::line(&format!(
        "   ok: {} transfers, none failed, lost or repeated. Each total is right, and their sum is still {sum}",
        load.transfers.get()
    ))
}

fn key(number: usize) -> String {
    (number + 1).to_string()
}

/// Transfers money from one account to the others in turn, until the load is over.
async fn call(bank: &durable::Client, from: usize, load: &Load) -> Result<()> {
    // Each account has another amount, so that mistakes do not cancel each other out.
    let amount = from as u32 + 1;
    let others = (1..ACCOUNTS).map(|offset| (from + offset) % ACCOUNTS).cycle();
    for to in others.take_while(|_| !load.is_over.get()) {
        let began = Instant::now();
        let transferred = bank.get::<Account>(key(from)).transfer(key(to), amount).await;
        transferred.map_err(|failure| anyhow!("a transfer failed: {failure}"))?;
        load.longest_call.update(|longest| longest.max(began.elapsed()));
        load.answered[from].set(Some(began));
        load.transfers.update(|count| count + 1);
        load.expected[from].update(|total| total - u64::from(amount));
        load.expected[to].update(|total| total + u64::from(amount));
    }
    Ok(())
}

/// Returns an agent with one host, and if possible with a replica. A call fails if it sees two hosts fail.
async fn victim<'a>(master: &Master, bank: &Deployed, agents: &'a [Agent]) -> Result<&'a Agent> {
    let tasks =
        |app: &AppView, id: &str| app.tasks.iter().filter(|task| task.agent_id == id).count();
    let registered = master.agents().await?;
    let with_host =
        registered.iter().filter(|agent| tasks(&bank.hosts, agent.agent_id.as_str()) == 1);
    let chosen = with_host.max_by_key(|agent| tasks(&bank.store, agent.agent_id.as_str()));
    let address = chosen.context("no agent runs exactly one host")?.pid.upid().address();
    let agent = agents.iter().find(|agent| agent.address == Some(address));
    agent.with_context(|| format!("the agent at {address} does not belong to the demo"))
}

/// Ends an agent as a power failure would. Its tasks would survive the end of the agent alone.
fn kill_with_descendants(agent: i32) -> Result<()> {
    let (mut all, mut next) = (vec![agent], 0);
    while let Some(&pid) = all.get(next) {
        all.extend(local::children(pid));
        next += 1;
    }
    ensure!(
        all.len() > 1,
        "could not find the tasks of the agent in /proc/{agent}/task/*/children"
    );
    for pid in all {
        match kill(Pid::from_raw(pid), Signal::SIGKILL) {
            Ok(()) | Err(nix::errno::Errno::ESRCH) => {}
            Err(error) => bail!("could not kill process {pid}: {error}"),
        }
    }
    Ok(())
}

/// Waits until the transfers have arrived, and returns the sum of all totals. Fails if a total stays wrong.
async fn check_totals(bank: &durable::Client, expected: &[u64]) -> Result<u64> {
    let began = Instant::now();
    loop {
        let read = async |number: usize| bank.get::<Account>(key(number)).total().await;
        let totals = try_join_all((0..ACCOUNTS).map(read)).await;
        let totals = totals.map_err(|failure| anyhow!("could not read a total: {failure}"))?;
        match compare(&totals, expected) {
            Err(_) if began.elapsed() < SETTLING => sleep(INTERVAL).await,
            compared => return compared.map(|()| totals.iter().sum()),
        }
    }
}

/// Fails with the first account whose total differs.
fn compare(totals: &[u64], expected: &[u64]) -> Result<()> {
    for (number, (total, expected)) in totals.iter().zip(expected).enumerate() {
        ensure!(total == expected, "account {} has {total}: expected {expected}", key(number));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrong_totals_with_the_right_sum_are_an_error() {
        compare(&[5, 7, 9], &[5, 7, 9]).unwrap();
        let error = compare(&[5, 8, 8], &[5, 7, 9]).unwrap_err();
        assert_eq!(error.to_string(), "account 2 has 8: expected 7");
    }
}
