//! Tests of which senders may send which messages to an agent.

use std::time::Duration;

use agent::checkpoints::Store;
use agent::launcher::Survivors;
use api::agent::{Agenting, RegisterExecutor};
use api::authority::{AGENT, Right};
use libproc::Denied;
use libproc::prelude::*;
use libproc::security::{Authorities, Authority, Identity, Keys, Names as Named};
use libproc::security::{Security, from_now};
use tokio::sync::mpsc;

use crate::executor_api::real;
use crate::mastered::{SILENCE, registered};
use crate::rig::{Rig, custom};

mod every {
    test_inputs::every_message! {
    Registered, Reregistered, Refused, Ping, RunTask, RunGroup, Convert, LabelVolume, Drain, KillTask,
    AcknowledgeUpdate, TellAgain, SetAccess, SetRoutes, ChangeRoutes, GetEnded, ShutdownFramework, ShutdownExecutor, ToExecutor,
    RegisterExecutor, ExecutorUpdate, ToFramework, InspectImage, CheckTasks, ReadFile, ListFiles, GetAgent, WriteFile,
    MakeDirectory, Stop, Exec, Attach, RenewSessions, SetTimeLimit,
    }
}

use every::say_all;

async fn node(security: Security) -> Node {
    let builder = Node::builder().security(security);
    builder.bind("127.0.0.1:0").await.unwrap()
}

fn secret(byte: u8) -> Security {
    Security::secret(Keys::from_bytes(&[[byte; 32]]).unwrap())
}

/// Issues a certificate signed by `authority`, valid for this machine only or for any address.
fn certified(authority: &Authority, roaming: bool) -> Security {
    let names = Named {
        common_name: "somebody".to_owned(),
        addresses: vec![[127, 0, 0, 1].into()],
        roaming,
        ..Named::default()
    };
    let issued = authority.issue(&names, from_now(Duration::from_secs(3_600)));
    let issued = issued.unwrap();
    let (certificate, key) = (issued.certificate_pem, issued.key_pem);
    let identity = Identity::from_pem(certificate.as_bytes(), key.as_bytes()).unwrap();
    let authorities = Authorities::from_pem(authority.certificate_pem().as_bytes()).unwrap();
    Security::tls(identity, authorities).unwrap()
}

fn denial(error: Option<AskError>) -> Option<Denied> {
    match error {
        Some(AskError::Denied(denied)) => Some(denied),
        _ => None,
    }
}

#[test]
fn executor_calls_need_a_subscribed_executor() {
    let authority = Authority::new("a test").unwrap();
    let schemes = [
        (secret(1), vec![secret(1)], secret(2), Denied::WrongSecret),
        (
            certified(&authority, false),
            vec![certified(&authority, false), certified(&authority, true)],
            certified(&Authority::new("another").unwrap(), false),
            Denied::BadCertificate,
        ),
    ];
    real(async {
        for (own, members, stranger, why) in schemes {
            let rig = Rig::start_on(node(own).await, |options| options);
            let agent = rig.agent.upid();
            let delegated = rig.node.daemon().delegate("some container").unwrap();
            let executor = node(Security::delegated(delegated).unwrap()).await;
            let heard = say_all(&executor, agent).await;
            let names: Vec<&str> = heard.iter().map(|(name, _)| *name).collect();
            let all: Vec<&str> = AGENT.iter().map(|(name, _)| *name).collect();
            assert_eq!(names, all, "each message is said");
            for ((name, error), (_, right)) in heard.into_iter().zip(AGENT) {
                let expected = (*right != Right::Execute).then_some(Denied::NotForDelegates);
                assert_eq!(denial(error), expected, "{name}");
            }
            for member in members {
                let member = node(member).await;
                for (name, error) in say_all(&member, agent).await {
                    assert_eq!(denial(error), None, "{name}");
                }
                member.shutdown().await;
            }
            for (nobody, why) in [(stranger, Some(why)), (Security::none(), None)] {
                let nobody = node(nobody).await;
                for (name, error) in say_all(&nobody, agent).await {
                    let denied = denial(error);
                    assert!(denied.is_some(), "{name}");
                    assert!(why.is_none() || denied == why, "{name}: {denied:?}");
                }
                nobody.shutdown().await;
            }
            // Other processes of the agent's node reject messages of executors too.
            let system = libproc::Upid::new("system", rig.node.address()).unwrap();
            let other = say_all(&executor, &system).await;
            assert!(other.iter().all(|(_, error)| error.is_some()));
            executor.shutdown().await;
        }
    });
}

#[test]
fn executor_credentials_outlive_the_agent_and_its_secret() {
    real(async {
        let (store, nothing) = (Store::memory(), Survivors::new());
        let mut rig = Rig::start_on(node(secret(1)).await, |options| options);
        rig.master.expect::<api::master::Register>().await;
        let restarted = rig.restart(&store, &nothing, |options| options);
        restarted.await.unwrap();
        rig.admit().await;
        // The reply shows that the registration was processed.
        rig.report().await;
        let credentials = rig.node.daemon().delegate("some container").unwrap();
        let executor = node(Security::delegated(credentials).unwrap()).await;
        rig.node.security().replace(&secret(2)).unwrap();
        let restarted = rig.restart(&store, &nothing, |options| options);
        restarted.await.unwrap();
        for ((name, error), (_, right)) in
            say_all(&executor, rig.agent.upid()).await.into_iter().zip(AGENT)
        {
            let expected = (*right != Right::Execute).then_some(Denied::NotForDelegates);
            assert_eq!(denial(error), expected, "{name}");
        }
        let old = node(secret(1)).await;
        for (name, error) in say_all(&old, rig.agent.upid()).await {
            assert_eq!(denial(error), Some(Denied::WrongSecret), "{name}");
        }
        old.shutdown().await;
        executor.shutdown().await;
    });
}

/// An executor that registers as soon as it starts and reports each response.
struct Impatient {
    agent: Pid<Agenting>,
    says: RegisterExecutor,
    hears: mpsc::UnboundedSender<&'static str>,
}

mod answers {
    libproc::protocol! {
        /// The registration messages without their fields.
        pub protocol Answers { message Registered {}; message Shutdown {}; message Launch {}; }
    }
}

impl Actor for Impatient {
    type Context = Context<Self>;
    fn started(&mut self, ctx: &mut Context<Self>) {
        let executor = Pid::assume(ctx.upid().clone());
        let says = RegisterExecutor { executor, ..self.says.clone() };
        ctx.tell(&self.agent, says);
    }
}

impl Process for Impatient {
    type Protocol = answers::Answers;
}

macro_rules! tells {
    ($($message:ident),+) => { $(impl Handler<answers::$message> for Impatient {
        type Result = ();
        fn handle(&mut self, _: answers::$message, _: &mut Context<Self>) {
            self.hears.send(stringify!($message)).unwrap();
        }
    })+ };
}

tells!(Registered, Shutdown, Launch);

#[test]
fn executor_credentials_are_not_valid_for_another_executor() {
    real(async {
        let mut rig = Rig::start_on(node(secret(1)).await, |options| options);
        rig.master.expect::<api::master::Register>().await;
        rig.node.tell(&rig.agent, registered(SILENCE));
        rig.run(custom("t"));
        let (launched, executor) = rig.launched().await;
        launched.succeed(7);
        let says = api::agent::RegisterExecutor {
            framework_id: crate::mastered::framework_id(),
            executor_id: executor.executor_id.clone(),
            container_id: executor.container_id.clone(),
            executor: executor.probe.pid(),
            tasks: Vec::new(),
        };
        let start = async |label: &str| {
            let credentials = Security::delegated(rig.node.daemon().delegate(label).unwrap());
            let node = node(credentials.unwrap()).await;
            let (hears, heard) = mpsc::unbounded_channel();
            let (agent, says) = (rig.agent.clone(), says.clone());
            node.spawn("executor", Impatient { agent, says, hears });
            (node, heard)
        };
        let (stranger, mut nothing) = start("another container").await;
        // Messages arrive in order, so a response to the last one shows that the earlier ones were
        // processed.
        say_all(&stranger, rig.agent.upid()).await;
        let (own, mut heard) = start(executor.container_id.as_str()).await;
        // Only one executor can register.
        assert_eq!(heard.recv().await, Some("Registered"));
        assert!(nothing.try_recv().is_err());
        for node in [stranger, own] {
            node.shutdown().await;
        }
    });
}
