//! The options and variables by which commands name a scheduler.

use client::{Options, SchedulerOptions};
use types::Role;

use crate::client::MasterFlag;
use crate::flags;

/// The role of a scheduler.
#[derive(Debug, Clone, Default, clap::Args)]
#[group(id = "scheduler_role")]
pub(crate) struct RoleFlag {
    /// Role whose scheduler is used, unless an address names one [default: $TEPUI_ROLE, or the role of your grant, or
    /// `*`]
    #[arg(long, value_parser = flags::value::<Role>)]
    pub(crate) role: Option<Role>,
}

/// Options that name a scheduler.
pub(crate) trait SchedulerFlag {
    /// Returns the address: host:port, or the state by which several schedulers elect a leader.
    fn address(&self) -> Option<&str>;
    /// Returns the master that the scheduler belongs to.
    fn master(&self) -> &MasterFlag;
    /// Returns the role that the scheduler must have. `None`: the client chooses.
    fn role(&self) -> Option<&Role> {
        None
    }
}

/// Returns the options for the client. `variable`: the one that can name the scheduler.
pub(crate) fn options(flag: &impl SchedulerFlag, variable: &str) -> SchedulerOptions {
    let set = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let (of_scheduler, of_master) = (set(variable), set("TEPUI_MASTER"));
    let scheduler = (flag.address(), of_scheduler.as_deref());
    let master = (flag.master().master.as_deref(), of_master.as_deref());
    let mut options = Options::from(flag.master());
    let mut address = named(scheduler, master);
    if let Some(role) = flag.role() {
        (options.role, options.requires_role) = (Some(role.to_string()), true);
        address = address.filter(|address| Some(address) != of_scheduler.as_ref());
    }
    SchedulerOptions::new(options, address)
}

/// Returns the scheduler that the user has named. `None`: it is the one that belongs to the master.
///
/// `scheduler` and `master` are the values of an option and of its variable. A master that is named on the command line
/// precedes a variable for the scheduler, which may be meant for another cluster.
fn named(
    (scheduler, scheduler_variable): (Option<&str>, Option<&str>),
    (master, master_variable): (Option<&str>, Option<&str>),
) -> Option<String> {
    let scheduler = scheduler.filter(|text| !text.is_empty())?;
    let is_typed = |value: Option<&str>, variable| value.is_some() && value != variable;
    let is_for_any_master = scheduler == "masters";
    let is_replaced = is_typed(master, master_variable)
        && !is_typed(Some(scheduler), scheduler_variable)
        && !is_for_any_master;
    (!is_replaced).then(|| scheduler.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn master_on_the_command_line_precedes_a_variable_for_the_scheduler() {
        let (prod, test) = (Some("prod:8080"), Some("test:5050"));
        let named = |scheduler, master| named(scheduler, master).as_deref() == prod;
        assert!(named((prod, prod), (None, None)) && named((prod, prod), (test, test)));
        assert!(named((prod, None), (test, None)) && named((prod, Some("x")), (test, None)));
        assert!(!named((prod, prod), (test, None)) && !named((prod, prod), (test, Some("x"))));
        assert!(!named((None, None), (test, None)) && !named((Some(""), None), (None, None)));
        let elected = super::named((Some("masters"), Some("masters")), (test, None));
        assert_eq!(elected.as_deref(), Some("masters"));
    }
}
