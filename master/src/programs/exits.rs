//! Notifies the hosts of a program when one of its processes has exited, so that they take over its entities at once.
//! A lost notification is not repeated: the lease of the process then expires.

use std::net::SocketAddr;
use std::time::Duration;

use api::master::UpdateStatus;
use libproc::prelude::*;
use tokio::time::timeout;
use types::TaskStatus;

use crate::process::MasterProcess;
use crate::programs::health::ask_host;
use crate::programs::keys::programs_of;

/// Timeout of a notification. The lease expires after about this time.
const NOTIFY: Duration = Duration::from_secs(5);

/// Returns the id that a host writes into its leases, if `status` proves that its process has crashed.
///
/// Only a reaped process has an exit status: a task that is lost, or whose executor has failed, may still run. A host
/// that exits with 0 removes its lease itself.
fn crashed_process(status: &TaskStatus) -> Option<String> {
    status.signal.or(status.exit_code).filter(|code| *code != 0 && status.state.is_terminal())?;
    let container = status.container.as_ref()?.container_id.as_ref()?;
    Some(format!("{container}/{}", status.task_id))
}

impl MasterProcess {
    /// Notifies the other hosts if an update reports the crash of a program's task.
    pub(crate) fn announce_exit(&self, update: &UpdateStatus, ctx: &mut Context<Self>) {
        let Some(process) = crashed_process(&update.status) else { return };
        let Some(framework) = self.cluster.framework(&update.framework_id) else { return };
        let task = framework.task(&update.status.task_id);
        let Some(task) = task.filter(|task| task.agent_id == update.agent_id) else { return };
        let is_tls = ctx.node().security().is_tls();
        for program in programs_of(self.registrar.registry(), framework, task) {
            let tasks = self.tasks_of_program(program).into_iter();
            for host in tasks.filter(|host| !host.has_volume && host.task_id != task.task_id) {
                let node = SocketAddr::new(host.ip, host.ports[0]);
                let (key, body) = (program.key.clone(), Some(process.clone()));
                let sent = async move { ask_host::<()>(&key, is_tls, node, "exited", body).await };
                ctx.defer(timeout(NOTIFY, Box::pin(sent)), |_, _, _| {});
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use types::{ContainerStatus, Source, TaskState};

    use super::*;

    #[test]
    fn only_an_exit_status_proves_a_crash() {
        for (state, exit_code, signal, expected) in [
            (TaskState::Failed, None, Some(9), Some("c/t")),
            (TaskState::Killed, Some(1), None, Some("c/t")),
            (TaskState::Killed, Some(0), None, None),
            (TaskState::Running, Some(1), None, None),
            (TaskState::Failed, None, None, None),
            (TaskState::Lost, None, None, None),
            (TaskState::Gone, None, None, None),
        ] {
            let container = Some(ContainerStatus { container_id: "c".parse().ok(), pid: None });
            let status = TaskStatus::new("t".parse().unwrap(), state, Source::Executor, 0);
            let status = TaskStatus { exit_code, signal, container, ..status };
            assert_eq!(crashed_process(&status).as_deref(), expected, "{status:?}");
        }
    }
}
