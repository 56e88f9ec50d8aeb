//! Tests how operators reserve resources and create volumes.

use api::agent::Convert;
use api::scheduler::{Offers, Rescind};
use types::{AgentId, AgentInfo, Resources};

use super::operators::{ask, call_at};
use super::*;
use crate::holdings::answer;

fn with_disk() -> AgentInfo {
    let resources = "cpus:4;mem:1024;disk:100".parse().unwrap();
    AgentInfo::new("host", 5051, resources)
}

fn reserved(name: &str, amount: f64) -> Value {
    let reservation = json!({"type": "DYNAMIC", "role": "db"});
    json!({
        "name": name, "type": "SCALAR", "scalar": {"value": amount}, "reservations": [reservation],
    })
}

fn volume(id: &str, amount: f64) -> Value {
    let mut volume = reserved("disk", amount);
    volume["disk"] = json!({
        "persistence": {"id": id}, "volume": {"container_path": "data", "mode": "RW"},
    });
    volume
}

async fn change(
    address: SocketAddr,
    agent_id: &AgentId,
    kind: &str,
    body: (&str, Value),
) -> Message {
    let mut fields = json!({"agent_id": {"value": agent_id}});
    match kind {
        "SHRINK_VOLUME" => fields["volume"] = volume("data", 10.0),
        "GROW_VOLUME" => fields["volume"] = volume("data", 6.0),
        _ => {}
    }
    fields[body.0] = body.1;
    let call = json!({"type": kind, kind.to_lowercase(): fields});
    call_at(address, "/api/v1", &call).await
}

/// Lets the agent apply the next operation to its resources, and report that.
async fn confirm(world: &World, agent: &mut Agent, agent_id: &AgentId, total: &mut Resources) {
    let convert = agent.expect::<Convert>().await;
    agent.say(&world.master, answer(agent_id, &convert, total));
}

#[test]
fn operators_change_reservations_and_volumes() {
    http(|world, address| async move {
        let (mut agent, agent_id) = world.agent_of("agent", with_disk()).await;
        let mut total = with_disk().resources;
        let (disk, data) = (json!([reserved("disk", 10.0)]), json!([volume("data", 10.0)]));
        let steps = [
            ("RESERVE_RESOURCES", ("resources", disk.clone())),
            ("CREATE_VOLUMES", ("volumes", data.clone())),
            ("SHRINK_VOLUME", ("subtract", json!({"value": 4}))),
            ("GROW_VOLUME", ("addition", reserved("disk", 4.0))),
            ("DESTROY_VOLUMES", ("volumes", data.clone())),
            ("UNRESERVE_RESOURCES", ("resources", disk.clone())),
        ];
        for (kind, body) in steps {
            let answered = change(address, &agent_id, kind, body);
            let confirmed = async {
                let convert = agent.expect::<Convert>().await;
                let pending = ask(address, "GET_OPERATIONS").await;
                let pending = &pending["operations"][0];
                assert_eq!(pending["latest_status"]["state"], "OPERATION_PENDING");
                let converted = answer(&agent_id, &convert, &mut total);
                agent.say(&world.master, converted);
            };
            let (answer, ()) = tokio::join!(answered, confirmed);
            assert_eq!((answer.status, answer.text()), (202, ""), "{kind}");
        }
        assert_eq!(total, with_disk().resources);

        // A volume that grows gets its space reserved.
        for (kind, body) in [
            ("RESERVE_RESOURCES", ("resources", json!([reserved("disk", 6.0)]))),
            ("CREATE_VOLUMES", ("volumes", json!([volume("data", 6.0)]))),
            ("GROW_VOLUME", ("addition", reserved("disk", 4.0))),
            ("DESTROY_VOLUMES", ("volumes", data.clone())),
            ("UNRESERVE_RESOURCES", ("resources", disk.clone())),
        ] {
            let answered = change(address, &agent_id, kind, body);
            let confirmed = async {
                for _ in 0..if kind == "GROW_VOLUME" { 2 } else { 1 } {
                    confirm(&world, &mut agent, &agent_id, &mut total).await;
                }
            };
            let (answer, ()) = tokio::join!(answered, confirmed);
            assert_eq!((answer.status, answer.text()), (202, ""), "{kind}");
        }
        assert_eq!(total, with_disk().resources);

        // PaaSTA names the resources beside the body of the call.
        for kind in ["RESERVE_RESOURCES", "UNRESERVE_RESOURCES"] {
            let body = json!({"agent_id": {"value": agent_id}});
            let call = json!({"type": kind, kind.to_lowercase(): body, "resources": disk});
            let answered = call_at(address, "/api/v1", &call);
            let confirmed = confirm(&world, &mut agent, &agent_id, &mut total);
            let (answer, ()) = tokio::join!(answered, confirmed);
            assert_eq!((answer.status, answer.text()), (202, ""), "{kind}");
        }
        for (path, field, resources) in [
            ("reserve", "resources", &disk),
            ("create-volumes", "volumes", &data),
            ("destroy-volumes", "volumes", &data),
            ("unreserve", "resources", &disk),
        ] {
            let form = format!("slaveId={agent_id}&{field}={resources}");
            let line = format!("POST /master/{path}");
            let answered = request(address, &line, &[], form.as_bytes());
            let confirmed = confirm(&world, &mut agent, &agent_id, &mut total);
            let (answer, ()) = tokio::join!(answered, confirmed);
            assert_eq!((answer.status, answer.text()), (202, ""), "{path}");
        }
    });
}

#[test]
fn impossible_changes_of_operators_are_refused() {
    http(|world, address| async move {
        let (mut agent, agent_id) = world.agent_of("agent", with_disk()).await;
        let refused = async |kind: &str, field: &str, resource: Value| {
            let answer = change(address, &agent_id, kind, (field, json!([resource]))).await;
            (answer.status, answer.text().to_owned())
        };
        let (status, text) = refused("RESERVE_RESOURCES", "resources", reserved("cpus", 5.0)).await;
        assert_eq!(status, 409, "{text}");
        assert!(text.starts_with("RESERVE needs cpus:5, but only "), "{text}");
        let (status, text) = refused("CREATE_VOLUMES", "volumes", reserved("disk", 1.0)).await;
        assert_eq!(status, 400, "{text}");
        let nobody = AgentId::new("nobody").unwrap();
        let body = ("resources", json!([reserved("cpus", 1.0)]));
        let answer = change(address, &nobody, "RESERVE_RESOURCES", body.clone()).await;
        assert_eq!((answer.status, answer.text()), (400, "No agent found with specified ID"));
        // A running request ends when the agent reports a failure.
        let answered = change(address, &agent_id, "RESERVE_RESOURCES", body);
        let failed = async {
            let convert = agent.expect::<Convert>().await;
            let mut converted = super::holdings::answer(&agent_id, &convert, &mut Resources::new());
            converted.outcome.error = Some("no space".to_owned());
            agent.say(&world.master, converted);
        };
        let (answer, ()) = tokio::join!(answered, failed);
        assert_eq!(answer.status, 500);
        assert!(answer.text().ends_with("no space"), "{}", answer.text());
    });
}

#[test]
fn offers_are_rescinded_for_operators() {
    http(|world, address| async move {
        let (mut agent, agent_id) = world.agent_of("agent", with_disk()).await;
        let (mut scheduler, _) = world.scheduler("framework").await;
        scheduler.expect::<Offers>().await;
        let body = ("resources", json!([reserved("cpus", 1.0)]));
        let answered = change(address, &agent_id, "RESERVE_RESOURCES", body);
        let mut total = with_disk().resources;
        let confirmed = confirm(&world, &mut agent, &agent_id, &mut total);
        let (answer, ()) = tokio::join!(answered, confirmed);
        assert_eq!(answer.status, 202, "{}", answer.text());
        scheduler.expect::<Rescind>().await;
        let offers = scheduler.expect::<Offers>().await.offers;
        assert_eq!(offers[0].resources, "cpus:3;mem:1024;disk:100".parse().unwrap());
    });
}

#[test]
fn limit_of_a_role_applies_to_reservations_volumes_and_open_offers() {
    http(|world, address| async move {
        let (mut agent, agent_id) = world.agent_of("agent", with_disk()).await;
        let limits = json!({"cpus": {"value": 2}, "disk": {"value": 8}});
        let quotas = json!({"quota_configs": [{"role": "db", "limits": limits}]});
        let call = json!({"type": "UPDATE_QUOTA", "update_quota": quotas});
        assert_eq!(call_at(address, "/api/v1", &call).await.status, 200);
        let mut total = with_disk().resources;
        let mut accepted = async |kind: &str, field: &str, resource: Value| {
            let answered = change(address, &agent_id, kind, (field, json!([resource])));
            let confirmed = confirm(&world, &mut agent, &agent_id, &mut total);
            let (answer, ()) = tokio::join!(answered, confirmed);
            assert_eq!(answer.status, 202, "{}", answer.text());
        };
        accepted("RESERVE_RESOURCES", "resources", reserved("disk", 6.0)).await;
        accepted("CREATE_VOLUMES", "volumes", volume("data", 6.0)).await;
        let more = json!([reserved("disk", 3.0)]);
        for (kind, body) in [
            ("RESERVE_RESOURCES", ("resources", more.clone())),
            ("GROW_VOLUME", ("addition", reserved("disk", 3.0))),
        ] {
            let refused = change(address, &agent_id, kind, body).await;
            assert_eq!(refused.status, 409, "{kind}");
            assert!(
                refused.text().starts_with("the role db has a limit of disk:8"),
                "{}",
                refused.text()
            );
        }
        let form = format!("slaveId={agent_id}&resources={more}");
        let refused = request(address, "POST /master/reserve", &[], form.as_bytes()).await;
        assert_eq!(refused.status, 409);

        // The offer has all CPUs that the role may use. The reservation takes others, which are free.
        let info = types::FrameworkInfo::new("db").role("db".parse().unwrap());
        let (mut scheduler, _) = world.scheduler_of("db", info).await;
        scheduler.expect::<Offers>().await;
        accepted("RESERVE_RESOURCES", "resources", reserved("cpus", 2.0)).await;
        scheduler.expect::<Rescind>().await;
    });
}

#[test]
fn operator_api_does_not_destroy_a_volume_that_has_got_a_name() {
    use api::claims::{VolumeSource, Wanted, WantedVolume};
    http(|world, address| async move {
        let mut info = with_disk();
        let data = serde_json::from_value::<mesos_api::Resource>(volume("data", 10.0)).unwrap();
        info.resources += mesos_api::convert::resources_from(vec![data]).unwrap();
        let (agent, agent_id) = world.agent_of("agent", info).await;
        let (mut wanted, mut named) =
            (Wanted::new("db".parse().unwrap()), WantedVolume::new("named"));
        named.source = VolumeSource::Adopt { agent_id: agent_id.clone(), id: "data".to_owned() };
        wanted.volumes.push(named);
        agent.ask(&world.master, api::master::Claim { wanted }).await.unwrap();
        let volumes = ("volumes", json!([volume("data", 10.0)]));
        let answer = change(address, &agent_id, "DESTROY_VOLUMES", volumes).await;
        assert_eq!(answer.status, 409);
        assert!(answer.text().contains("`tepui volumes named --destroy`"), "{}", answer.text());
    });
}
