//! `tepui admin rules`: the rules for the tasks of roles.

use std::time::Duration;

use anyhow::{Result, anyhow};
use api::master::{CheckRoleRules, GetRoleRules, SetRoleRules};
use api::role_rules::{RoleRules, RulesByRole};
use sdk::TaskSpec;
use serde_json::{Value, json};
use types::{Role, format_duration};

use crate::client::Client;
use crate::{flags, output, table};

/// Maximum time for the masters to store a change.
const STORING: Duration = Duration::from_secs(30);

/// Show the rules for the tasks of all roles, or set those of a role
///
/// Rules bind all schedulers. Each command replaces all rules of its role. A role inherits each rule that it does not
/// set from the roles above it, and finally from `*`. Running tasks keep their time limits. In roles with rules, `tepui
/// jobs usage --all` includes all tasks.
#[derive(Debug, clap::Args)]
#[command(group(clap::ArgGroup::new("rule").multiple(true).requires("role")))]
#[command(after_help = "\
Examples:
  tepui admin rules                          # shows all rules
  tepui admin rules '*' --default-timeout=1h --max-timeout=2days --allow-services --scavenge
  tepui admin rules physics --max-timeout=1week --allow-urgent=ann,group:leads
  tepui admin rules web --default-timeout=none --max-timeout=none
  tepui admin rules physics --remove
")]
pub(super) struct Args {
    /// Role to show or set, or * for the whole cluster
    role: Option<Role>,
    /// Time limit of tasks that set none, except for services and hosts of actors, or `none` [default: --max-timeout]
    #[arg(long, group = "rule", value_name = "DURATION", value_parser = time_limit)]
    default_timeout: Option<Duration>,
    /// Maximum time limit, or `none`. Tasks with a longer one are refused, and so are services and hosts of actors
    #[arg(long, group = "rule", value_name = "DURATION", value_parser = time_limit)]
    max_timeout: Option<Duration>,
    /// Let services and hosts of actors run without a time limit despite --max-timeout
    #[arg(long, group = "rule", requires = "max_timeout")]
    allow_services: bool,
    /// Users and groups who may start urgent tasks besides operators and managers of the role: * for all, or '' for no
    /// others. Replaces the list of the job queue
    #[arg(long, group = "rule", value_name = "USERS", value_delimiter = ',')]
    allow_urgent: Option<Vec<String>>,
    /// Stop the preemptible tasks of this top-level role for all tasks that are not preemptible
    #[arg(long, group = "rule")]
    scavenge: bool,
    /// Remove the rules of the role
    #[arg(long, requires = "role", conflicts_with = "rule")]
    remove: bool,
    /// Change the rules even if they refuse or limit existing work
    #[arg(long, requires = "role")]
    force: bool,
    /// Print the rules as JSON
    #[arg(long, conflicts_with_all = ["rule", "remove", "force"])]
    json: bool,
}

/// Parses a time limit. Zero stands for `none`.
fn time_limit(text: &str) -> Result<Duration, String> {
    if text == "none" {
        return Ok(Duration::ZERO);
    }
    let limit = Some(flags::duration(text)?).filter(|it| !it.is_zero());
    limit.ok_or_else(|| "expected a duration above zero, or `none`".to_owned())
}

pub(super) async fn run(args: Args, client: &Client) -> Result<()> {
    let all = client.ask(GetRoleRules {}).await.map_err(|error| match error.is_unsupported() {
        true => anyhow!("the master has an earlier version, without rules for roles: upgrade it"),
        false => error.into(),
    })?;
    let mut rules = RoleRules::default();
    (rules.default_timeout, rules.max_timeout) = (args.default_timeout, args.max_timeout);
    (rules.allow_services, rules.scavenge) = (args.allow_services, args.scavenge);
    let names = |names: Vec<String>| names.into_iter().filter(|it| !it.is_empty()).collect();
    rules.allow_urgent = args.allow_urgent.map(names);
    let is_change = args.remove || rules != RoleRules::default();
    let Some(role) = args.role.clone().filter(|_| is_change) else {
        if args.force {
            let why = "--force changes nothing by itself: add a rule, or --remove";
            return Err(crate::exit::error(crate::exit::USAGE, why));
        }
        return show(&all, args.role, args.json);
    };
    let inherited = all.of(&role.ancestors().next().unwrap_or_default()).allow_urgent;
    let is_urgent_open = rules.allow_urgent.is_none() && (role.is_any() || inherited.is_none());
    let set = SetRoleRules { role: role.clone(), rules, force: args.force };
    client.ask_within(set, STORING).await?.map_err(|error| anyhow!(error))?;
    if is_urgent_open && !args.remove {
        output::note(
            "tepui: all members can still start urgent tasks with `tepui run`, cron and services. To prevent that, \
             add --allow-urgent=''",
        );
    }
    let done = if args.remove { "removed" } else { "set" };
    output::line(&match all.iter().find(|(it, _)| **it == role) {
        Some((_, before)) => format!(
            "the rules of {role} are {done}. To restore the earlier ones:\n  tepui admin rules '{role}' {before}"
        ),
        None if args.remove => format!("{role} has no rules"),
        None => format!("the rules of {role} are set"),
    })
}

/// Prints the rules as they were set, or all that apply to one role.
fn show(all: &RulesByRole, role: Option<Role>, is_json: bool) -> Result<()> {
    let rows: Vec<(Role, RoleRules)> = match role {
        Some(role) => vec![(role.clone(), all.of(&role))],
        None => all.iter().map(|(role, rules)| (role.clone(), rules.clone())).collect(),
    };
    if is_json {
        return output::json(&rows.iter().map(json_of).collect::<Vec<_>>());
    }
    let mut table = table::new(&["ROLE", "RULES"]);
    for (role, rules) in rows {
        table.add_row(vec![role.to_string(), rules.to_string()]);
    }
    output::line(&table::text(&table))
}

fn json_of((role, rules): &(Role, RoleRules)) -> Value {
    json!({
        "role": role,
        "default_timeout_seconds": rules.default_timeout.map(|it| it.as_secs_f64()),
        "max_timeout_seconds": rules.max_timeout.map(|it| it.as_secs_f64()),
        "allow_services": rules.allow_services,
        "allow_urgent": rules.allow_urgent,
        "scavenge": rules.scavenge,
    })
}

/// Checks tasks against the rules of their role before they wait for resources, and gives them its default time limit.
/// If the master does not answer, it checks them at their launch.
///
/// # Errors
/// The tasks break a rule.
pub(super) async fn apply(client: &Client, role: &Role, spec: &mut TaskSpec) -> Result<()> {
    let check = CheckRoleRules { role: role.clone(), task: spec.terms() };
    let Ok(checked) = client.ask(check).await else {
        return Ok(());
    };
    if let (None, Some(limit)) = (spec.timeout, checked.map_err(|error| anyhow!(error))?) {
        let time = format_duration(limit);
        output::note(&format!("tepui: the time limit is {time}, the default of the role {role}"));
        spec.timeout = Some(limit);
    }
    Ok(())
}
