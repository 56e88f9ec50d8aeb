//! Tests which clients and tasks receive the keys of programs.

use std::net::SocketAddr;

use api::access::{AccessChange, Grant, Level, Mode};
use api::authentication::Authentication;
use api::master::{ChangeAccess, FetchSecrets, NoSecrets, OpenProgram, RemoveProgram};
use api::programs::{KEY_VARIABLE, OpenedProgram, ProgramRefusal, key_secret};
use api::secrets::{Recipient, SecretValue};
use api::{agent, scheduler};
use libproc::Wire;
use mesos_api::convert::UsedSecrets;
use state::{MemoryStorage, State};
use test_rig::http::request;
use types::{AgentInfo, FrameworkInfo, Resources, TaskState};

use super::authentication::basic;
use super::http_with;
use crate::world::*;

/// Returns a request for the program `bank`, and the receiver of its key. With a user, it creates the key.
fn opening(role: &str, user: Option<&str>) -> (OpenProgram, Recipient) {
    let recipient = Recipient::new().unwrap();
    let message = OpenProgram {
        role: role.parse().unwrap(),
        name: "bank".to_owned(),
        create: user.is_some(),
        user: user.map(str::to_owned),
        public_key: recipient.public_key().to_vec(),
    };
    (message, recipient)
}

async fn open(
    world: &World,
    role: &str,
    user: Option<&str>,
) -> Result<(SecretValue, OpenedProgram), ProgramRefusal> {
    let (message, recipient) = opening(role, user);
    let opened = world.node.ask(&world.master, message).await.unwrap()?;
    Ok((recipient.open(&opened.key).unwrap(), opened))
}

async fn post<M: Wire>(address: SocketAddr, who: &str, message: M) -> M::Result {
    let mut body = Vec::new();
    assert!(message.to_wire(&mut body));
    let who = basic(&format!("{who}:secret"));
    let headers = [("Content-Type", libproc::http::MESSAGE), ("Authorization", who.as_str())];
    let line = format!("POST /messages/{}", M::NAME);
    M::answer_from_wire(&request(address, &line, &headers, &body).await.body).unwrap()
}

#[test]
fn key_survives_failover_and_does_not_exclude_earlier_masters() {
    #[derive(serde::Serialize, serde::Deserialize)]
    struct Epoch {
        needs: Vec<String>,
    }
    world(|mut world| async move {
        let state = State::new(MemoryStorage::default());
        world.master_from(&state, options()).await;
        let missing = open(&world, "shop", None).await;
        assert_eq!(missing, Err(ProgramRefusal::NotFound));
        let (key, _) = open(&world, "shop", Some("www")).await.unwrap();
        assert_ne!(open(&world, "ads", Some("www")).await.unwrap().0, key);
        let epoch = state.fetch::<Epoch>("registry").await.unwrap();
        assert!(epoch.into_value().unwrap().needs.is_empty());

        world.master_from(&state, options()).await;
        assert_eq!(open(&world, "shop", None).await.unwrap().0, key);
        assert_eq!(open(&world, "shop", Some("www")).await.unwrap().0, key);
        let user = "www".to_owned();
        let other = open(&world, "shop", Some("root")).await;
        assert_eq!(other, Err(ProgramRefusal::OtherUser { user }));
        let (role, name) = ("shop".parse().unwrap(), "bank".to_owned());
        let removed = world.node.ask(&world.master, RemoveProgram { role, name });
        assert_eq!(removed.await, Ok(Ok(())));

        world.master_from(&state, options()).await;
        assert_ne!(open(&world, "shop", Some("root")).await.unwrap().0, key);
    });
}

#[test]
fn only_tasks_with_the_role_and_user_of_a_program_receive_its_key() {
    for (role, user, receives) in [
        ("shop", "www", true),
        ("shop", "other", false),
        ("shop/web", "www", false),
        ("ads", "www", false),
        ("services", "www", false),
    ] {
        world(|world| async move {
            let (key, _) = open(&world, "shop", Some("www")).await.unwrap();
            open(&world, "*", Some("www")).await.unwrap();
            let resources = Resources::new().cpus(4.0).mem_mib(1024).ports(7..=8);
            let info = AgentInfo::new("n1", 5051, resources.clone());
            let (mut agent, agent_id) = world.agent_of("agent", info).await;
            let info = FrameworkInfo {
                user: Some(user.to_owned()),
                ..framework_info("services").role(role.parse().unwrap())
            };
            let (mut scheduler, framework_id) = world.scheduler_of("services", info).await;
            let offers = scheduler.expect::<scheduler::Offers>().await.offers;
            let mut host = task("host", &offers[0]);
            let mut secrets = UsedSecrets::default();
            let variables = &mut secrets.variables;
            variables.insert(KEY_VARIABLE.to_owned(), key_secret("bank"));
            host.opaque = secrets.add_to(&host.opaque).unwrap();
            host.resources = resources;
            world.accept(&scheduler, &framework_id, &[&offers[0]], vec![host]);
            agent.pick::<agent::RunTask>().await;

            let recipient = Recipient::new().unwrap();
            let message = FetchSecrets {
                agent_id: agent_id.clone(),
                framework_id: framework_id.clone(),
                task_id: "host".parse().unwrap(),
                names: vec![key_secret("bank")],
                public_key: recipient.public_key().to_vec(),
            };
            match agent.ask(&world.master, message).await {
                Ok(sealed) if receives => {
                    let values = sealed.into_values(recipient).unwrap();
                    assert_eq!(values[&key_secret("bank")], key);
                }
                Err(NoSecrets::Refused(why)) if !receives => assert!(why.contains("no program")),
                other => panic!("{role} {user}: {other:?}"),
            }
            let host = (&framework_id, "host");
            world.update(&agent, &agent_id, host, TaskState::Running);
            scheduler.pick::<scheduler::Update>().await;
            let tasks = open(&world, "shop", None).await.unwrap().1.tasks;
            let ports: Vec<_> = tasks.iter().flat_map(|task| task.ports.clone()).collect();
            assert_eq!(ports, if receives { vec![7, 8] } else { vec![] });
        });
    }
}

#[test]
fn other_teams_cannot_open_create_or_remove_a_program() {
    let clients = [
        ("owner", "shop", Level::Run, "www"),
        ("colleague", "shop", Level::Run, "other"),
        ("viewer", "*", Level::View, "www"),
        ("below", "shop/web", Level::Manage, "www"),
        ("stranger", "ads", Level::Manage, "www"),
    ];
    let credentials = clients.map(|(who, ..)| format!("{who} secret")).join("\n");
    let options = ::master::Options {
        authentication: Authentication {
            credentials: credentials.parse().unwrap(),
            realms: [].into(),
        },
        access: Some(Mode::Enforce),
        ..options()
    };
    http_with(options, async |world, address| {
        for (who, role, level, user) in clients {
            let change = AccessChange::Grant(Grant {
                who: who.to_owned(),
                role: role.parse().unwrap(),
                level,
                users: (level > Level::View).then(|| user.to_owned()).into_iter().collect(),
            });
            let changed = world.node.ask(&world.master, ChangeAccess { change });
            changed.await.unwrap().unwrap();
        }
        let is_refused = |refusal| matches!(refusal, Some(ProgramRefusal::NotAllowed(_)));
        let squatted = post(address, "stranger", opening("shop", Some("www")).0).await;
        assert!(is_refused(squatted.err()));
        let create = OpenProgram { create: true, ..opening("shop", None).0 };
        assert_eq!(post(address, "owner", create).await.unwrap().user, "www");
        let remove = || RemoveProgram { role: "shop".parse().unwrap(), name: "bank".to_owned() };
        for (who, .., own) in &clients[1..] {
            for user in [None, Some("www"), Some(*own)] {
                let opened = post(address, who, opening("shop", user).0).await;
                assert!(is_refused(opened.err()), "{who} as {user:?}");
            }
            assert!(is_refused(post(address, who, remove()).await.err()));
        }
        assert_eq!(post(address, "owner", remove()).await, Ok(()));
    });
}
