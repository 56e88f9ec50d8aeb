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
                one.services.insert(types::VolumeService::new(*service, None));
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
    let allowed: [fn(&mut Wanted); 3] = [
        |wanted| wanted.allows_new_volumes = true,
        |wanted| wanted.retained = vec!["old".to_owned()],
        |wanted| wanted.project = Some("other".to_owned()),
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
fn refusal_lists_all_new_and_left_volumes_whatever_their_paths_are() {
    let mut cluster = Cluster::new();
    cluster.claim(&project(&[("db", "a b", ""), ("web", "kept", "")])).unwrap();
    let mut wanted = project(&[("pg", "x y", ""), ("web", "kept", "")]);
    wanted.volumes.iter_mut().for_each(|one| one.paths = vec!["/other".to_owned()]);
    let refused = cluster.claim(&wanted).unwrap_err().to_string();
    assert!(
        refused.starts_with("x, y would be new and empty, while the data in a, b would"),
        "{refused}"
    );
    assert!(refused.contains("OLD --rename=NEW"), "{refused}");
    cluster.volumes.iter_mut().for_each(|volume| volume.label.starts = 0);
    cluster.claim(&wanted).unwrap();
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
fn renamed_volume_belongs_to_the_first_project_that_declares_it() {
    let mut cluster = Cluster::new();
    cluster.claim(&project(&[("db", "data", "")])).unwrap();
    let mut owner_after = |name: &str, source: VolumeSource, is_renamed: bool| {
        let mut wanted = project(&[("db", "data", "")]);
        (wanted.project, wanted.volumes[0].source) = (Some(name.to_owned()), source);
        cluster.volumes[0].label.is_renamed |= is_renamed;
        cluster.claim(&wanted).unwrap();
        cluster.volumes[0].label.project.clone().unwrap()
    };
    assert_eq!(owner_after("blog", VolumeSource::Create, false), "shop");
    assert_eq!(owner_after("blog", VolumeSource::Existing, true), "shop");
    assert_eq!(owner_after("blog", VolumeSource::Create, false), "blog");
    assert_eq!(owner_after("shop", VolumeSource::Create, false), "blog");
}

#[test]
fn former_name_is_only_created_on_request_whoever_claims_it() {
    for name in [Some("shop"), Some("blog"), None] {
        let (mut cluster, mut wanted) = (Cluster::new(), project(&[("db", "a", "")]));
        cluster.claim(&wanted).unwrap();
        cluster.volumes[0].label.rename("b".to_owned());
        wanted.project = name.map(str::to_owned);
        let refused = cluster.claim(&wanted).unwrap_err().to_string();
        assert!(refused.starts_with("the volume a was renamed to b"), "{refused}");
        let mut existing = wanted.clone();
        existing.volumes[0].source = VolumeSource::Existing;
        assert_eq!(cluster.claim(&existing).unwrap_err().to_string(), refused);
        wanted.allows_new_volumes = true;
        cluster.claim(&wanted).unwrap();
    }
}

#[test]
fn every_claim_records_its_writers() {
    let mut cluster = Cluster::new();
    for (app, image, digest, expected) in [
        ("/shop/db", "pg", "16", &["16"][..]),
        ("/blog/tool", "box", "1", &["16", "1"]),
        ("/blog/db", "pg", "17", &["1", "17"]),
        ("/blog/db", "mysql", "8", &["1", "8"]),
    ] {
        let (mut wanted, mut writer) = (project(&[("db", "data", "")]), VolumeWriter::default());
        (writer.app, writer.image, writer.digest) = (app.into(), image.into(), digest.into());
        if !cluster.volumes.is_empty() {
            (wanted.project, wanted.volumes[0].source) = (None, VolumeSource::Existing);
        }
        wanted.volumes[0].writers.push(writer);
        cluster.claim(&wanted).unwrap();
        let writers = cluster.volumes[0].label.writers.iter();
        assert_eq!(Vec::from_iter(writers.map(|it| it.digest.as_str())), expected);
    }
}
