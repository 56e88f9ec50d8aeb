//! `tepui status`: problems, and a summary of the cluster.

use std::process::ExitCode;

use anyhow::Result;
use api::master::{GetMaster, MasterSummary};
use api::problems::{self, Instances, ProgramSummary};
use election::MasterState;
use libproc::env::unix_ms;
use types::ResourceName;

use crate::client::{Client, MasterFlag};
use crate::views::MasterView;
use crate::{exit, format, output, table};

/// Shows what is out of order in the cluster and what to do about it, the masters, the resources, and the deployed
/// programs.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui status
  tepui status --master=10.0.0.1:5050 --json
  tepui status --json | jq -r '.problems[].code'
  until tepui status; do sleep 1; done         # waits for a cluster without problems

Exit codes: 0 all is well, 3 something has failed (lines with `!`), 1 no master answers.
Lines with `-` are notices, such as a draining agent or a failed job, and do not count.
")]
pub(crate) struct Args {
    /// Print JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    master: MasterFlag,
}

/// Asks the master for the state of the cluster, and prints it.
///
/// # Errors
/// Fails if no master answers, or stdout is closed.
pub(crate) fn run(args: &Args) -> Result<ExitCode> {
    super::alone(async {
        let client = Client::new(&args.master).await?;
        let master = client.ask(GetMaster {}).await?;
        let list = client.problems().await?;
        let (mut problems, masters, now_ms) = (list.problems, list.masters, unix_ms());
        problems.extend(problems::other_version(&master.info));
        let code = match problems::any_failed(&problems) {
            true => ExitCode::from(exit::OUT_OF_ORDER),
            false => ExitCode::SUCCESS,
        };
        if args.json {
            let view = MasterView::from(&master).among(&masters);
            output::json(&view.with_problems(problems).with_programs(list.programs))?;
            return Ok(code);
        }
        let lines = problems::lines(&problems);
        if !lines.is_empty() {
            let lines: Vec<_> = lines.iter().map(|line| table::plain(line)).collect();
            output::line(&format!("{}\n", lines.join("\n")))?;
        }
        output::line(&described(&master, &masters, now_ms))?;
        if !list.programs.is_empty() {
            output::line(&format!("\n{}", programs(&list.programs)))?;
        }
        Ok(code)
    })
}

fn described(master: &MasterSummary, masters: &[MasterState], now_ms: u64) -> String {
    let info = &master.info;
    let used = |name| format!("{} used", format::share(&master.used, &master.total, name));
    let mut rows = vec![
        ("master", format!("{} on {}", info.address, info.hostname)),
        ("id", info.id.clone()),
        ("version", info.version.clone()),
        ("started", format::ago(now_ms, master.started_ms)),
        ("agents", master.agents.to_string()),
        ("frameworks", master.frameworks.to_string()),
        ("tasks", master.tasks.to_string()),
        ("cpus", used(&ResourceName::CPUS)),
        ("mem MB", used(&ResourceName::MEM)),
        ("disk MB", used(&ResourceName::DISK)),
    ];
    if !masters.is_empty() {
        rows.insert(1, ("masters", described_masters(masters)));
    }
    table::pairs(&rows)
}

/// Returns a table of the deployed programs.
fn programs(programs: &[ProgramSummary]) -> String {
    let mut table = table::new(&["PROGRAM", "ROLE", "HEALTH", "HOSTS", "REPLICAS", "STORE"]);
    let ready = |it: Instances| format!("{}/{}", it.ready, it.wanted);
    let or_nothing = |text: Option<String>| text.unwrap_or_else(|| format::NOTHING.to_owned());
    for program in programs {
        table.add_row(vec![
            program.name.clone(),
            program.role.to_string(),
            program.health.to_string(),
            or_nothing(program.hosts.map(ready)),
            or_nothing((!program.has_database).then(|| ready(program.replicas))),
            match program.has_database {
                true => "PostgreSQL".to_owned(),
                false => or_nothing(program.usage()),
            },
        ]);
    }
    table::text(&table)
}

/// Describes all masters in one line, with the required majority.
fn described_masters(masters: &[MasterState]) -> String {
    let each = masters.iter().map(|master| format!("{} {}", master.name(), master.role.word()));
    let each: Vec<String> = each.collect();
    let (count, quorum) = (masters.len(), masters.len() / 2 + 1);
    format!("{}; {quorum} of {count} are required", each.join(", "))
}

#[cfg(test)]
mod tests {
    use types::{MasterInfo, Resources};

    use super::*;

    #[test]
    fn status_has_a_few_lines() {
        let master = MasterSummary {
            info: MasterInfo {
                id: "m".into(),
                hostname: "box".into(),
                address: "127.0.0.1:5050".into(),
                version: "0.1.0".into(),
                takes_requests: false,
            },
            started_ms: 0,
            agents: 3,
            frameworks: 1,
            tasks: 2,
            total: Resources::new().cpus(6.0),
            used: Resources::new().cpus(0.2),
            certificate_expires: None,
            masters: Vec::new(),
            awaited_agents: 0,
            is_settling: false,
        };
        let text = described(&master, &[], 5_000);
        assert!(text.starts_with("master      127.0.0.1:5050 on box\n"), "{text}");
        assert!(text.contains("\nstarted     5s ago\n"), "{text}");
        assert!(text.contains("\ncpus        0.2/6 used\n"), "{text}");
    }

    #[test]
    fn masters_are_described_with_their_quorum() {
        use election::MasterRole;
        let one = |port, role| MasterState::new(([127, 0, 0, 1], port).into(), role);
        let masters =
            [one(1, MasterRole::Follows), one(2, MasterRole::Leads), one(3, MasterRole::Missing)];
        assert_eq!(
            described_masters(&masters),
            "127.0.0.1:1 follows, 127.0.0.1:2 leads, 127.0.0.1:3 does not answer; \
             2 of 3 are required"
        );
    }
}
