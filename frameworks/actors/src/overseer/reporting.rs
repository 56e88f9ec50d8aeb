//! Passes the output of hosts and the losses of actors to the terminal.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use libproc::prelude::*;

use super::Overseer;
use crate::fleet::{HostNumber, Loss, Output};
use crate::output::terminal;
use crate::protocol::{FlushOutput, Hosting, Print, id_of};
use crate::scheduler::task_of;

/// Maximum time for which a run that ends waits for the last output of its hosts.
const FLUSH: Duration = Duration::from_secs(3);
/// Maximum number of actors that one notice names.
const NAMED_MAX: usize = 12;

impl Overseer {
    pub(super) fn report_silence(&self, host: HostNumber) {
        if let Some(machine) = self.fleet.hostname_if_used(host) {
            terminal::notify(&format!("lost contact with {} on {machine}", task_of(host)));
        }
    }

    /// Prints why a host has ended, if the loss of its actors was reported without that reason.
    pub(super) fn report_late_reason(&mut self, host: HostNumber, why: &str) {
        if let Some(machine) = self.unexplained.remove(&host) {
            terminal::notify(&format!("{} on {machine} was lost: {why}", task_of(host)));
        }
    }

    /// Returns the hosts that are connected.
    pub(crate) fn connected_hosts(&self) -> Vec<(HostNumber, Pid<Hosting>)> {
        let hosts = self.hosts.iter().filter(|(_, pid)| self.numbers.contains_key(pid.upid()));
        hosts.map(|(number, pid)| (*number, pid.clone())).collect()
    }
}

impl Handler<Print> for Overseer {
    type Result = ();
    fn handle(&mut self, Print { host, batch }: Print, _: &mut Context<Self>) {
        terminal::print(task_of(host).as_str(), self.fleet.hostname(host), batch);
    }
}

/// Returns when the output that hosts have written so far is queued for the terminal.
pub(crate) async fn flush_output(node: &Node, overseer: &Local<Overseer>) {
    let hosts = overseer.with(|overseer, _| overseer.connected_hosts()).await.unwrap_or_default();
    let answers =
        join_all(hosts.iter().map(|(_, pid)| node.ask_within(pid, FlushOutput {}, FLUSH))).await;
    for ((host, _), answer) in hosts.iter().zip(answers) {
        if answer == Err(AskError::Timeout) {
            let task = task_of(*host);
            terminal::notify(&format!(
                "{task} has not sent its last output in time: see `tepui logs`"
            ));
        }
    }
}

pub(super) fn report_losses(outputs: &[Output]) {
    notices(outputs).iter().for_each(|notice| terminal::notify(notice));
}

/// Describes lost actors. Those with the same reason, such as the loss of their host, share a notice.
fn notices(outputs: &[Output]) -> Vec<String> {
    let mut groups: BTreeMap<(&str, bool), Vec<&Loss>> = BTreeMap::new();
    for output in outputs {
        if let Output::Lost(loss) = output {
            groups.entry((&loss.why, loss.is_final)).or_default().push(loss);
        }
    }
    let notice = |((why, is_final), losses): ((&str, bool), Vec<&Loss>)| {
        let named = losses.iter().take(NAMED_MAX).map(|loss| id_of(&loss.kind, loss.actor));
        let mut actors = named.collect::<Vec<_>>().join(", ");
        if losses.len() > NAMED_MAX {
            actors += &format!(" and {} more", losses.len() - NAMED_MAX);
        }
        match is_final {
            true => format!("not restarting {actors} after too many failures, state lost: {why}"),
            false => format!("restarting {actors}, state lost: {why}"),
        }
    };
    groups.into_iter().map(notice).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn actors_of_a_lost_host_share_one_notice() {
        let lost = |actor, why: &str, is_final| {
            Output::Lost(Loss {
                kind: "w".to_owned(),
                actor,
                restarts: 1,
                is_final,
                why: why.to_owned(),
            })
        };
        let mut outputs: Vec<_> = (0..100).map(|actor| lost(actor, "no host", false)).collect();
        outputs.push(lost(100, "panicked", true));
        let [many, one]: [String; 2] = notices(&outputs).try_into().unwrap();
        assert!(many.ends_with("w-11 and 88 more, state lost: no host"), "{many}");
        assert_eq!(one, "not restarting w-100 after too many failures, state lost: panicked");
    }
}
