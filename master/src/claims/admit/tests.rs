use api::claims::Mounter;
use api::services::{PortOfMachines, PortUser, Protocol};
use types::{Abilities, AgentInfo, Quota, Resources};

use super::*;
use crate::cluster::Services;

/// Three machines with 4 GiB of disk each. `n3` has the most memory.
struct Cluster {
    agents: Vec<(AgentId, AgentInfo)>,
    volumes: Vec<NamedVolume>,
    quotas: Quotas,
    services: Services,
}

fn shop() -> Role {
    "shop".parse().unwrap()
}

impl Cluster {
    fn new() -> Cluster {
        let agent = |number: u64| {
            let resources = Resources::new().cpus(4.0).mem_mib(1_000 + number).disk_mib(4_096);
            let name = format!("n{number}");
            (name.parse().unwrap(), AgentInfo::new(name, 5051, resources))
        };
        let agents = (1..=3).map(agent).collect();
        Cluster {
            agents,
            volumes: Vec::new(),
            quotas: Quotas::new(),
            services: Services::default(),
        }
    }

    /// Applies a claim, and returns the hosts of its volumes. All volumes have data afterwards.
    fn claim(&mut self, wanted: &Wanted) -> Result<Vec<String>, Refusal> {
        let machines = self.agents.iter().map(|(id, info)| {
            let available = Some(info.resources.clone());
            Machine { id, info, available, is_active: true, holdings: &[] }
        });
        let reserved = self.agents.iter().map(|(_, info)| info.resources.held());
        let reserved = ResourceQuantities::from(&reserved.fold(Resources::new(), |a, b| a + b));
        let facts = Facts {
            volumes: self.volumes.clone(),
            volume_count: self.volumes.len(),
            machines: machines.collect(),
            ports: &self.services.claims(),
            quotas: &self.quotas,
            used: &|_| reserved.clone(),
            is_settling: false,
        };
        let admitted = admit((wanted, None), &facts, |name| format!("{name}-id"))?;
        for (id, info) in &mut self.agents {
            for operation in admitted.operations.get(id).into_iter().flatten() {
                info.resources = info.resources.apply(operation).unwrap();
            }
        }
        for index in admitted.changed {
            let mut volume = admitted.volumes[index].clone();
            volume.label.starts = 1;
            self.volumes.retain(|other| other.id != volume.id);
            self.volumes.push(volume);
        }
        Ok(admitted.volumes.into_iter().map(|volume| volume.hostname).collect())
    }
}

/// Returns the claim of a project. Each service has a name, volumes that it mounts at `/data`, and constraints.
fn project(services: &[(&str, &str, &str)]) -> Wanted {
    let mut wanted = Wanted::new(shop());
    wanted.project = Some("shop".to_owned());
    for (service, volumes, constraints) in services {
        let mut mounter = Mounter::new(*service);
        mounter.volumes = volumes.split_whitespace().map(str::to_owned).collect();
        mounter.constraints =
            constraints.split_whitespace().map(|it| it.parse().unwrap()).collect();
        mounter.need = Resources::new().mem_mib(100);
        for name in &mounter.volumes {
            if wanted.volumes.iter().all(|one| one.name != *name) {
                let mut one = WantedVolume::new(name);
                one.paths = vec!["/data".to_owned()];
                wanted.volumes.push(one);
            }
        }
        wanted.mounters.push(mounter);
    }
    wanted
}

#[test]
fn connected_services_get_one_machine_and_others_are_spread() {
    let mut cluster = Cluster::new();
    let chain =
        [("a", "x", ""), ("c", "y", "hostname:UNLIKE:n3"), ("b", "x y", ""), ("d", "z", "")];
    assert_eq!(cluster.claim(&project(&chain)).unwrap(), ["n2", "n2", "n3"]);
    let before = cluster.agents.clone();
    assert_eq!(cluster.claim(&project(&chain)).unwrap(), ["n2", "n2", "n3"]);
    assert_eq!(cluster.agents, before, "a claim can be repeated");
    let mut added = project(&[("a", "x new", "")]);
    added.retained = vec!["y".to_owned(), "z".to_owned()];
    assert_eq!(cluster.claim(&added).unwrap(), ["n2", "n2"]);
    let apart = cluster.claim(&project(&[("backup", "x z", "")]));
    assert!(matches!(apart, Err(Refusal::Apart { .. })), "{apart:?}");
    let excluded = cluster.claim(&project(&[("a", "x", "hostname:IS:n1")]));
    assert!(matches!(excluded, Err(Refusal::Excluded { .. })), "{excluded:?}");
}

#[test]
fn instances_follow_their_constraints_among_each_other() {
    let instances = ["a", "b", "c", "d"].map(|volume| ("db", volume, "hostname:UNIQUE"));
    let refused = Cluster::new().claim(&project(&instances));
    assert!(matches!(refused, Err(Refusal::NoMachine { .. })), "{refused:?}");
    assert_eq!(Cluster::new().claim(&project(&instances[..3])).unwrap(), ["n3", "n2", "n1"]);
}

#[test]
fn new_volume_does_not_replace_one_with_data() {
    let mut cluster = Cluster::new();
    cluster.claim(&project(&[("db", "old", "")])).unwrap();
    let renamed = project(&[("db", "new", "")]);
    let refused = cluster.claim(&renamed).unwrap_err().to_string();
    assert!(refused.contains("`tepui volumes old --rename=new`"), "{refused}");
    let allowed: [fn(&mut Wanted); 4] = [
        |wanted| wanted.allows_new_volumes = true,
        |wanted| wanted.retained = vec!["old".to_owned()],
        |wanted| wanted.project = Some("other".to_owned()),
        |wanted| wanted.volumes[0].paths = vec!["/cache".to_owned()],
    ];
    for change in allowed {
        let mut wanted = renamed.clone();
        change(&mut wanted);
        assert!(cluster.claim(&wanted).is_ok(), "{wanted:?}");
        cluster.volumes.truncate(1);
        cluster.agents = Cluster::new().agents;
    }
    cluster.volumes[0].state = VolumeState::MachineRemoved;
    cluster.agents.pop();
    assert_eq!(cluster.claim(&project(&[("db", "old", "")])).unwrap(), ["n3"]);
}

#[test]
fn claim_is_refused_as_a_whole() {
    let two = || project(&[("a", "x", ""), ("b", "y", "")]);
    let refusal = |change: fn(&mut Cluster, &mut Wanted)| {
        let (mut cluster, mut wanted) = (Cluster::new(), two());
        change(&mut cluster, &mut wanted);
        cluster.claim(&wanted).unwrap_err()
    };
    let over = refusal(|cluster, _| {
        let quota = Quota { limits: "disk:2000".parse().unwrap(), ..Quota::default() };
        cluster.quotas.insert(shop(), quota);
    });
    assert!(matches!(over, Refusal::OverLimit { .. }), "{over}");
    let large = refusal(|_, wanted| wanted.volumes[1].size = Some(Scalar::from_units(5_000)));
    assert!(large.to_string().contains("at most disk:4096"), "{large}");
    let hungry = refusal(|_, wanted| wanted.mounters[1].need = Resources::new().cpus(5.0));
    assert!(hungry.to_string().contains("at most cpus:4"), "{hungry}");
    let external = refusal(|_, wanted| wanted.volumes[1].source = VolumeSource::Existing);
    assert!(matches!(external, Refusal::Unknown { .. }), "{external}");
    let earlier = refusal(|cluster, _| {
        cluster.agents.iter_mut().for_each(|(_, info)| info.abilities = Abilities::default());
    });
    assert_eq!(earlier, Refusal::Unsupported { host: None });
    let port = refusal(|cluster, wanted| {
        cluster.services.advance(0, [(5050, PortUser::Master)].into());
        wanted.framework_id = "f".parse().ok();
        wanted.ports = vec![PortOfMachines { number: 5050, protocol: Protocol::Tcp }];
    });
    assert!(matches!(port, Refusal::Port { user: PortUser::Master, .. }), "{port}");
}

#[test]
fn persistent_volume_gets_one_name_and_keeps_its_size() {
    let mut cluster = Cluster::new();
    let volume = space::new_volume(&shop(), "db.1.data", Scalar::from_units(3_000), false);
    for operation in space::create(&[volume]) {
        cluster.agents[0].1.resources = cluster.agents[0].1.resources.apply(&operation).unwrap();
    }
    let adopting = |name: &str| {
        let mut wanted = project(&[("db", name, "")]);
        let (agent_id, id) = ("n1".parse().unwrap(), "db.1.data".to_owned());
        wanted.volumes[0].source = VolumeSource::Adopt { agent_id, id };
        wanted
    };
    for _ in 0..2 {
        assert_eq!(cluster.claim(&adopting("data")).unwrap(), ["n1"]);
    }
    assert_eq!(cluster.volumes[0].size.units(), 3_000);
    assert!(matches!(cluster.claim(&adopting("other")), Err(Refusal::NotAdoptable { .. })));
}

#[test]
fn volume_of_another_user_is_refused() {
    let mut cluster = Cluster::new();
    let mut claim_as = |user: &str| {
        let mut wanted = project(&[("db", "data", "")]);
        wanted.user = Some(user.to_owned());
        cluster.claim(&wanted).is_ok()
    };
    assert_eq!(["ada", "bob", "root", "ada"].map(&mut claim_as), [true, false, true, true]);
}

#[test]
fn rename_is_only_advised_if_the_same_part_is_mounted() {
    let (whole, part) = ("/data", "/data:subpath=pg");
    for (before, now, is_advised) in
        [(whole, whole, true), (part, part, true), (whole, part, false), (part, whole, false)]
    {
        let refusal = check_successors([("a", before)].into_iter(), [("b", now)].into_iter());
        let is_rename = matches!(refusal.unwrap_err(), Refusal::LeavesData { .. });
        assert_eq!(is_rename, is_advised, "{before} {now}");
    }
}
