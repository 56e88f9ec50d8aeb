//! Decides about volumes that a store had before the present command. Pure.

use std::collections::BTreeSet;

use actors::deployment::{STORE, StoreShape};
use anyhow::{Result, bail};
use api::master::{AgentHoldings, AgentSummary};
use entities::ReplicaOptions;
use services::scheduler::AppVolume;
use small_code::{Collect as _, SortIndirect as _, SortedSet};
use types::{AgentId, Role};

use super::apps::Apps;

/// Size of the volume of a replica, as a multiple of the size of the store.
const VOLUME_FACTOR: u64 = 5;

impl Apps {
    /// Returns whether only volumes are left, and nothing says to what they belong.
    pub(super) fn is_unlabelled(&self) -> bool {
        self.has_only_volumes() && self.shape().is_none()
    }

    /// Returns the smallest number of replicas that explains all volumes. `None`: there are no volumes.
    fn replicas_of_volumes(&self) -> Option<u32> {
        let ids = self.volumes.iter().map(|it| &it.id).chain(&self.abandoned);
        // An id is APP.SLOT.NAME-MARK.
        let slots = ids.filter_map(|id| id.rsplit('.').nth(1)?.parse::<u32>().ok());
        slots.max().map(|last| last | 1)
    }

    /// Returns the size of the store for which the volumes were made, in bytes. `None`: no agent reports one.
    fn size_of_volumes(&self) -> Option<u64> {
        let mib = self.volumes.iter().filter_map(|it| it.size_mib).min()?;
        let kib = (mib << 10) / VOLUME_FACTOR;
        Some((kib << 10).min(ReplicaOptions::SIZE_MAX))
    }

    /// Returns the shape that a deployment with `--replicas` has to continue. `None`: there is no store.
    ///
    /// # Errors
    /// Fails for [unlabelled](Apps::is_unlabelled) volumes, unless the user claims them by the number of their
    /// replicas. `force` allows a higher number, because volumes may be lost.
    pub(super) fn shape_to_continue(
        &self,
        replicas: Option<u32>,
        force: bool,
    ) -> Result<Option<StoreShape>> {
        let found = self.replicas_of_volumes();
        let fits = replicas.is_some() && replicas == found;
        if !self.is_unlabelled() {
            let mut shape = self.shape();
            // The labels have a wrong number if it was chosen while volumes were missing.
            if let Some((shape, replicas)) = shape.as_mut().zip(replicas)
                && fits
                && self.hosts.is_none()
            {
                shape.replicas = replicas;
            }
            return Ok(shape);
        }
        if fits || force && replicas > found {
            let size = self.size_of_volumes();
            return Ok(Some(StoreShape::new(None, replicas, size)?));
        }
        let (name, group, found) = (&self.name, &self.group, found.unwrap_or(1));
        let more = match found {
            5.. => "",
            _ => {
                "\nIf it had more replicas, start their machines first. If they are lost for good, pass that number \
                 with --force"
            }
        };
        bail!(
            "{group}/{STORE} has left volumes, and the scheduler has no record of their program. If they have the \
             data of {name}, deploy with --replicas={found}. Otherwise rename your program.{more}"
        )
    }

    /// Returns the commands that take volumes without a known owner. `None`: there are no such volumes.
    pub(super) fn takeover(&self, path: &str, role: &Role, user: &str) -> Option<String> {
        if !self.is_unlabelled() || self.volumes.iter().all(|it| it.user.is_some()) {
            return None;
        }
        let (name, replicas) = (&self.name, self.replicas_of_volumes()?);
        let undecided = self.volumes.iter().filter(|it| it.undecided);
        let mut commands: Vec<String> =
            undecided.map(|it| format!("tepui services reattach {}", it.id)).collect();
        commands.sort_indirect();
        commands.dedup();
        commands.push(format!(
            "tepui actors deploy {path} --name={name} --replicas={replicas} --role={role} --run-as={user}"
        ));
        Some(format!(
            "The cluster has lost the owner of the volumes, so only an operator, or a client with \"manage\" in \
             {role}, can give them to {user}. Afterwards, \"run\" is enough to deploy {name} with its options:\n \
             {}",
            commands.join("\n  ")
        ))
    }
}

/// The volumes of the cluster at the start of a command, according to the master. The scheduler can learn of them
/// later.
#[derive(Debug, Default)]
pub(super) struct EarlierVolumes {
    /// Agents that were connected. Others may have any volume.
    agents: SortedSet<AgentId>,
    ids: BTreeSet<String>,
}

impl EarlierVolumes {
    pub(super) fn new(agents: &[AgentSummary], holdings: &[AgentHoldings]) -> EarlierVolumes {
        let connected = agents
            .iter()
            .filter(|it| !it.condition.awaited && it.condition.missing_since_ms.is_none());
        let held = holdings.iter().flat_map(|agent| &agent.holdings);
        let ids = held.filter_map(|it| it.holding.volume()?.persistence_id());
        EarlierVolumes {
            agents: connected.map(|it| it.agent_id.clone()).collect::<SortedSet<_>>(),
            ids: ids.map(str::to_owned).collect_set(),
        }
    }

    /// Returns false only if a volume is certainly new.
    pub(super) fn may_include(&self, volume: &AppVolume) -> bool {
        let agent = volume.agent_id.as_ref();
        let was_seen = agent.is_some_and(|it| self.agents.contains(it));
        volume.undecided || !was_seen || self.ids.contains(&volume.id)
    }
}

#[cfg(test)]
mod tests {
    use actors::deployment::Deployment;
    use actors::member::Protection;
    use serde_json::{Value, json};

    use super::super::rollout::tests::view;
    use super::*;

    fn volume(slot: u32) -> AppVolume {
        let id = format!("bank-2.0_store.{slot}.data-93eaf337");
        let volume = json!({"id": id, "app": "/bank/store", "size_mib": 80, "agent_id": "a"});
        serde_json::from_value(volume).unwrap()
    }

    fn left(slots: &[u32]) -> Apps {
        Apps {
            name: "bank".to_owned(),
            group: "/bank".parse().unwrap(),
            store: None,
            hosts: None,
            volumes: slots.iter().copied().map(volume).collect(),
            abandoned: BTreeSet::new(),
        }
    }

    fn store(shape: StoreShape) -> Value {
        let bank = Deployment::new("bank", "shop", Protection::Secret).unwrap();
        bank.store(None, shape, &[])
    }

    fn replicas(apps: &Apps, replicas: Option<u32>, force: bool) -> Option<u32> {
        let shape = apps.shape_to_continue(replicas, force).ok()??;
        Some(shape.replicas)
    }

    #[test]
    fn shape_without_a_record_follows_from_the_volumes() {
        for (slots, right) in [(vec![1], 1), (vec![2], 3), (vec![1, 3], 3), (vec![4], 5)] {
            for given in [None, Some(1), Some(3), Some(5)] {
                let expected = given.filter(|it| *it == right);
                assert_eq!(replicas(&left(&slots), given, false), expected);
                let forced = given.filter(|it| *it >= right);
                assert_eq!(replicas(&left(&slots), given, true), forced);
            }
        }
        let shape = left(&[3]).shape_to_continue(Some(3), false).unwrap();
        let app = store(shape.unwrap());
        assert_eq!(app["container"]["volumes"][0]["persistent"]["size"], 80);
        assert_eq!(left(&[]).shape_to_continue(Some(3), false).unwrap(), None);
    }

    #[test]
    fn wrong_number_of_replicas_can_be_corrected_until_there_are_hosts() {
        let mut apps = left(&[1, 2, 3]);
        apps.store = Some(view(store(StoreShape::new(None, Some(5), None).unwrap())));
        assert_eq!(replicas(&apps, Some(3), false), Some(3));
        assert_eq!(replicas(&apps, Some(1), false), Some(5));
        assert_eq!(replicas(&apps, None, false), Some(5));
        apps.abandoned.insert(volume(4).id);
        assert_eq!(replicas(&apps, Some(3), false), Some(5));
        apps.abandoned.clear();
        apps.hosts = apps.store.clone();
        assert_eq!(replicas(&apps, Some(3), false), Some(5));
    }

    #[test]
    fn volumes_without_an_owner_need_an_operator() {
        let (mut apps, role) = (left(&[3]), "shop".parse::<Role>().unwrap());
        apps.volumes[0].undecided = true;
        let text = apps.takeover("bank", &role, "shop").unwrap();
        assert!(text.contains("reattach bank-2.0_store.3.data"), "{text}");
        assert!(text.ends_with("=3 --role=shop --run-as=shop"), "{text}");
        apps.volumes[0].user = Some("shop".to_owned());
        assert_eq!(apps.takeover("bank", &role, "shop"), None);
    }

    #[test]
    fn volume_is_new_only_if_its_agent_was_seen_without_it() {
        let (mut found, mut earlier) = (volume(1), EarlierVolumes::default());
        assert!(earlier.may_include(&found));
        earlier.agents.extend(found.agent_id.clone());
        assert!(!earlier.may_include(&found));
        earlier.ids.insert(volume(2).id);
        assert!(earlier.may_include(&volume(2)));
        found.undecided = true;
        assert!(earlier.may_include(&found));
    }
}
