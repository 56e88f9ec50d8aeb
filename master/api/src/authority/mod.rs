//! Authorization of callers for messages, HTTP requests, sessions and files.
//!
//! This module assigns a [right](Right) to each message of every protocol of the cluster, so that
//! no message can be added without deciding who may send it. [`Grants`] define as which users of
//! the operating system a caller may run commands and write files. [`Requester::authorize`] decides.

mod requester;
mod users;

use crate::agent::Agenting;
use crate::executor::Executing;
use crate::master::Mastering;
use crate::scheduler::Scheduling;
use crate::session::{Attending, Sessioning};

pub use requester::{HIDDEN, NotAllowed, Requester, Rights, SeveralRoles, UserRule, owner_of};
pub use requester::{without_arguments, without_cron_arguments};
pub use users::{
    APPLIES_GRANT_CHANGES, APPLIES_RULES, CHECKS_CLIENTS, CLIENT, Grants, InvalidGrants,
};

/// The right required to send a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Right {
    /// Run tasks. For schedulers, limited to their own framework.
    Schedule,
    /// Offer a machine. For agents, limited to themselves.
    Serve,
    /// Control an agent or scheduler: only for the master, and for the program that runs the agent. Control an
    /// executor: only for its agent.
    Command,
    /// Report on tasks. For executors, limited to their own tasks.
    Execute,
    /// Read information. For operators.
    Read,
    /// Make changes. For operators. In a session: for the client that opened it.
    Write,
    /// Send the output of a session. For the agent that runs it.
    Show,
}

/// Declares the right for each message of a protocol as a constant: `rights! { BELL of Ringing {
/// Read: GetRings; Write: Ring; } }`. Fails to compile if a message is missing.
#[macro_export]
macro_rules! rights {
    ($(#[$about:meta])* $name:ident of $protocol:ty { $($right:ident: $($message:ident),+;)+ }) => {
        $(#[$about])*
        pub const $name: &[(&str, $crate::authority::Right)] =
            &[$($((stringify!($message), $crate::authority::Right::$right)),+),+];

        const _: () = {
            type Messages = <$protocol as libproc::MessageTable>::Messages;
            const _: fn(&Messages) -> $crate::authority::Right = |message| match message {
                $($(Messages::$message(_))|+ => $crate::authority::Right::$right,)+
            };
        };
    };
}

rights! {
    /// Rights for messages to a master.
    MASTER of Mastering {
        Schedule: SetUploads;
        Serve: FetchUpload, ReportUploads;
        Read: GetUploads, LocateUpload, ReadUpload;
        Write: FindUploads, SendUpload, RemoveUpload;
        Read: GetVolumes;
        Write: Claim, ChangeVolume, LendSecret;
        Serve: FetchLentSecret;
        Schedule: Subscribe, Teardown, Accept, Decline, AnswerInverseOffers, Revive, Suppress, SetRequests, Wait,
            Kill, ShutdownExecutor, Acknowledge, Reconcile, ReconcileOperations, ToExecutor, SetServices, WatchPorts,
            GetLimitsLeft;
        Serve: Register, Reregister, Unregister, UpdateStatus, ExecutorExited, ReportHealth, ReportRoutes, Converted,
            ReportHoldings, ToFramework, FetchSecrets, ReportChanges;
        Read: GetMaster, GetProblems, GetAgents, GetAgentPage, GetFrameworks, GetFrameworkPage, GetTasks, GetHoldings,
            GetHoldingsPage, GetServices, GetSecrets, GetChanges, Explain, PlanTasks, GetAccess, CheckAccess;
        Write: OpenProgram, RemoveProgram,
            KillTask, TeardownFramework, GetPublicKey, SetSecret, RemoveSecret, ReencryptSecrets, ChangeAccess,
            IssueToken, ShareSecret;
        Read: GetRoleRules, CheckRoleRules, GetRoleUsage;
        Write: SetRoleRules, SetTimeLimit;
        Read: ReadRun;
        Write: ScaleRun, ServeRun;
    }
}

rights! {
    /// Rights for messages to an agent.
    AGENT of Agenting {
        Command: Registered, Reregistered, Refused, Ping, RunTask, RunGroup, Convert, LabelVolume, Drain, KillTask,
            AcknowledgeUpdate, TellAgain, SetAccess, SetRoutes, ChangeRoutes, GetEnded, ShutdownFramework, ShutdownExecutor, ToExecutor;
        Execute: RegisterExecutor, ExecutorUpdate, ToFramework;
        Schedule: InspectImage, CheckTasks;
        Read: ReadFile, ListFiles, GetAgent;
        Write: WriteFile, MakeDirectory;
        // Only the program that runs the agent may stop it, so HTTP clients cannot send this message.
        Command: Stop;
        Write: Exec, Attach, RenewSessions;
        Command: SetTimeLimit;
    }
}

rights! {
    /// Rights for messages to a scheduler.
    SCHEDULER of Scheduling {
        Command: Subscribed, SetAccess, Offers, Rescind, InverseOffers, RescindInverseOffer, Update, UpdateOperation,
            Failure, FromExecutor, Rejected;
    }
}

rights! {
    /// Rights for messages to an executor.
    EXECUTOR of Executing {
        Command: Registered, Launch, LaunchGroup, Kill, Acknowledged, FromFramework, TaskInput,
            TaskWindow, Reconnect, Shutdown, SetTimeLimit;
    }
}

rights! {
    /// Rights for messages to a session.
    SESSION of Sessioning { Write: Input, Resize, Signal; }
}

rights! {
    /// Rights for messages to the client of a session.
    TERMINAL of Attending { Show: Wrote, Ended; }
}

/// Returns true if the credentials that an agent creates for an executor allow sending this message
/// to a process on the agent's node.
pub fn hears_executors(process: &str, message: &str) -> bool {
    process == crate::AGENT && AGENT.contains(&(message, Right::Execute))
}

/// Processes on the node of a master that accept messages of all users of the machine, and check
/// permissions themselves.
const FOR_USERS: [&str; 4] = [crate::MASTER, "election", "variables", crate::uploads::KEEPER];
/// Messages about the state of a master's replicated log and node, which change nothing.
const STATUS: [(&str, &str); 6] = [
    ("registry", "AskEnd"),
    ("registry", "AwaitLeader"),
    ("registry", "AwaitMore"),
    ("registry", "Look"),
    ("system", "Find"),
    ("system", "Load"),
];

/// Returns true if users of the machine other than root and the one that runs a master may send this
/// message to a process on its node.
pub fn hears_users(process: &str, message: &str) -> bool {
    FOR_USERS.contains(&process) || STATUS.contains(&(process, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_cannot_write_to_the_registry() {
        for (process, message, heard) in [
            ("master", "GetTasks", true),
            ("registry", "Look", true),
            ("registry", "Append", false),
            ("registry", "Reconfigure", false),
            ("registry", "ReadEntries", false),
            ("system", "Spawn", false),
            ("new process", "Look", false),
        ] {
            assert_eq!(hears_users(process, message), heard, "{process} {message}");
        }
    }

    #[test]
    fn executors_may_only_report_to_the_agent() {
        for (process, message, heard) in [
            ("agent", "ExecutorUpdate", true),
            ("agent", "RunTask", false),
            ("agent", "Exec", false),
            ("agent", "NoSuchMessage", false),
            ("system", "ExecutorUpdate", false),
        ] {
            assert_eq!(hears_executors(process, message), heard, "{message}");
        }
    }
}
