//! The options and variables by which commands name a scheduler.

use client::SchedulerOptions;

use crate::client::MasterFlag;

/// Options that name a scheduler.
pub(crate) trait SchedulerFlag {
    /// Returns the address: host:port, or the state by which several schedulers elect a leader.
    fn address(&self) -> Option<&str>;
    /// Returns the master that the scheduler belongs to.
    fn master(&self) -> &MasterFlag;
}

/// Returns the options for the client. `variable`: the one that can name the scheduler.
pub(crate) fn options(flag: &impl SchedulerFlag, variable: &str) -> SchedulerOptions {
    let set = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let (of_scheduler, of_master) = (set(variable), set("TEPUI_MASTER"));
    let scheduler = (flag.address(), of_scheduler.as_deref());
    let master = (flag.master().master.as_deref(), of_master.as_deref());
    SchedulerOptions::new(flag.master().into(), named(scheduler, master))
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
