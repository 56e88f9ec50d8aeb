//! Tests authorization: sends every message of the protocol as every kind of caller.

use api::authority::MASTER;
use libproc::security::{Keys, Security};
use libproc::{AskError, Denied, Node};

use crate::world::options;

test_inputs::every_message! {
    SetUploads, FetchUpload, ReportUploads, GetUploads, LocateUpload, ReadUpload, FindUploads, SendUpload, RemoveUpload,
    GetVolumes, Claim, ChangeVolume, LendSecret, FetchLentSecret,
    Subscribe, Teardown, Accept, Decline, AnswerInverseOffers, Revive, Suppress, SetRequests, Wait, Kill,
    ShutdownExecutor, Acknowledge, Reconcile, ReconcileOperations, ToExecutor, SetServices, WatchPorts, GetLimitsLeft, Register,
    Reregister, Unregister, UpdateStatus, ExecutorExited, ReportHealth, ReportRoutes, Converted,
    ReportHoldings, ToFramework, FetchSecrets, ReportChanges, GetMaster, GetProblems, GetAgents, GetAgentPage, GetFrameworks, GetFrameworkPage, GetTasks, GetHoldings,
    GetHoldingsPage, GetServices, GetSecrets, GetChanges, Explain, PlanTasks, GetAccess, CheckAccess, OpenProgram, RemoveProgram, KillTask, TeardownFramework, GetPublicKey, SetSecret, RemoveSecret,
    ReencryptSecrets, ChangeAccess, IssueToken, ShareSecret,
    GetRoleRules, CheckRoleRules, GetRoleUsage, SetRoleRules, SetTimeLimit,
    ReadRun, ScaleRun, ServeRun,
}

async fn node(security: Security) -> Node {
    let builder = Node::builder().security(security);
    builder.bind("127.0.0.1:0").await.expect("a free port")
}

#[test]
fn only_cluster_members_may_send_messages() {
    let secret = || Security::secret(Keys::from_bytes(&[[1; 32]]).expect("the key is long enough"));
    let ended = libproc::run_alone(async {
        let here = node(secret()).await;
        let master = master::start(&here, options());
        let agent = node(secret()).await;
        let delegated = agent.daemon().delegate("some container").expect("it has a secret");
        let executor = Security::delegated(delegated).expect("the secret is delegated");
        for (who, denied) in [
            (secret(), None),
            (executor, Some(Denied::WrongSecret)),
            (Security::none(), Some(Denied::SecretWanted)),
        ] {
            let who = node(who).await;
            let said = say_all(&who, master.upid()).await;
            let names: Vec<&str> = said.iter().map(|(name, _)| *name).collect();
            let all: Vec<&str> = MASTER.iter().map(|(name, _)| *name).collect();
            assert_eq!(names, all, "each message of the protocol is sent");
            for (name, error) in said {
                let found = match error {
                    Some(AskError::Denied(denied)) => Some(denied),
                    _ => None,
                };
                assert_eq!(found, denied, "{name}");
            }
            who.shutdown().await;
        }
        agent.shutdown().await;
        here.shutdown().await;
        Ok(())
    });
    ended.expect("a free port");
}
