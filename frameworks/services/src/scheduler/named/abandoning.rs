//! Users let services continue without their named volumes, and return to them later.

use std::collections::BTreeSet;
use std::time::Duration;

use api::claims::{NamedVolume, Refusal, VolumeChange};
use api::master::ChangeVolume;
use sdk::Calls;
use sdk::server::{Action, FrameworkHandle};
use small_code::{Collect as _, SortedMap, SortedSet};

use super::{names_of, refresh_volumes};
use crate::app::External;
use crate::instance::{Instance, InstanceId};
use crate::path::PathId;
use crate::scheduler::service::variable;
use crate::scheduler::{Refused, ServiceScheduler};

/// Maximum time for the master to change a volume.
const CHANGE: Duration = Duration::from_secs(10);

type Handle = FrameworkHandle<ServiceScheduler>;

/// An abandoned volume that gets its name back.
#[derive(Debug, Clone)]
struct Return {
    name: String,
    abandoned: NamedVolume,
    /// The volume that has the name. `None`: the name is free.
    present: Option<NamedVolume>,
}

async fn change(
    handle: &Handle,
    volume: &NamedVolume,
    change: VolumeChange,
) -> Result<NamedVolume, String> {
    let message =
        ChangeVolume { role: volume.role.clone(), name: volume.name().to_owned(), change };
    let master = handle.master().await;
    let (master, _) = master.ok_or("the scheduler is not connected to a master: try again")?;
    let answer = handle.node().ask_within(&master, message, CHANGE).await;
    let answer =
        answer.map_err(|error| format!("the master has not answered ({error}): try again"))?;
    answer.map_err(|refusal| refusal.to_string())
}

/// Starts a slot without its data, on any machine. Other apps that mount its named volumes get the new ones, too.
///
/// # Errors
/// Fails if the slot has no data, an instance with its volumes runs, or the master refuses.
pub(crate) async fn abandon(handle: &Handle, app: PathId, slot: u32) -> Result<(), String> {
    refresh_volumes(handle).await?;
    let path = app.clone();
    let names = handle.ask(move |it, calls| it.to_abandon(&path, slot, calls)).await?;
    let names = names.map_err(|refused| refused.to_string())?;
    let time = handle.ask(|it, calls| it.named.unused_time(calls.now_ms())).await?;
    let mut abandoned = Vec::new();
    for volume in names.iter().filter_map(|(_, volume)| volume.as_ref()) {
        abandoned.push(change(handle, volume, VolumeChange::Abandon(time.clone())).await?);
    }
    let names = names.into_iter().map(|(name, _)| name).collect_set();
    let done = handle.ask(move |it, calls| {
        match it.abandon_slot(&app, slot, calls) {
            Err(Refused::NoSuchSlot { .. }) if !names.is_empty() => {} // it has never started
            done => done?,
        }
        abandoned.into_iter().for_each(|volume| it.named.insert(volume));
        it.end_mounters(&names, calls);
        it.named.retain(|name| !names.contains(name), calls);
        it.named.retry_claims();
        it.claim_unbound(calls);
        Ok(())
    });
    done.await?.map_err(|refused: Refused| refused.to_string())
}

/// Gives an abandoned volume its name back, and the apps that mount it their other volumes on its machine. Returns the
/// names and the machine. `None`: no abandoned volume has this name.
///
/// # Errors
/// Fails if the apps could not start with the volume, or the master refuses.
pub(crate) async fn reattach(
    handle: &Handle,
    volume: String,
) -> Result<Option<(String, String)>, String> {
    refresh_volumes(handle).await?;
    let name = volume.clone();
    let returns = handle.ask(move |it, calls| it.to_reattach(&name, calls)).await?;
    let returns = returns.map_err(|refused| refused.to_string())?;
    let (mut abandoned, mut returned) = (Vec::new(), Vec::new());
    let time = handle.ask(|it, calls| it.named.unused_time(calls.now_ms())).await?;
    for it in &returns {
        if let Some(present) = &it.present {
            abandoned.push(change(handle, present, VolumeChange::Abandon(time.clone())).await?);
        }
        returned.push(change(handle, &it.abandoned, VolumeChange::Rename(it.name.clone())).await?);
    }
    let others = Vec::from_iter(returns.iter().skip(1).map(|it| it.name.as_str())).join(", ");
    let Some(first) = returns.into_iter().next() else {
        return Ok(None);
    };
    let done = handle.ask(move |it, calls| {
        calls.audit([Action::change("reattach_volume", volume)]);
        calls.check_access()?;
        abandoned.into_iter().for_each(|volume| it.named.insert(volume));
        it.bind_volumes(&returned, calls);
        Ok(())
    });
    done.await?.map_err(|refused: Refused| refused.to_string())?;
    let names =
        if others.is_empty() { first.name } else { format!("{} (with {others})", first.name) };
    Ok(Some((names, first.abandoned.hostname)))
}

/// Checks that an abandoned volume would not replace the data of a service that has never mounted it.
fn check_services(
    abandoned: &NamedVolume,
    present: Option<&NamedVolume>,
) -> Result<(), Box<Refusal>> {
    let Some(present) = present.filter(|it| it.has_data()) else { return Ok(()) };
    let (own, name, volume) = (&abandoned.label.services, present.name(), abandoned.name());
    let mut others = present.label.services.iter();
    match others.find(|other| !own.is_empty() && own.iter().all(|it| it.name != other.name)) {
        Some(other) => Err(Box::new(Refusal::Denied(format!(
            "{name} now has the data of {other}, which did not mount {volume}: give that volume, and those whose names end alike, \
             other names with `tepui volumes {volume} --rename=NEW`, and mount them by these"
        )))),
        None => Ok(()),
    }
}

impl ServiceScheduler {
    /// Returns the instances that mount one of these volumes.
    fn mounters(&self, names: &BTreeSet<String>) -> impl Iterator<Item = (&InstanceId, &Instance)> {
        self.instances.iter().filter(|(_, instance)| {
            let app = self.services.get(&instance.app).and_then(|it| it.definition_of(instance));
            let Some((app, slot)) = app.zip(instance.slot).filter(|_| !instance.complete) else {
                return false;
            };
            app.externals().any(|(_, it)| names.contains(&it.name_for(slot)))
        })
    }

    /// Ends the instances that mount one of these volumes. Those whose machine is away leave their slots at once.
    pub(super) fn end_mounters(&mut self, names: &BTreeSet<String>, calls: &mut Calls) {
        if names.is_empty() {
            return;
        }
        let is_away = |it: &Instance| it.unseen_ms.is_some() || self.is_missing(it);
        let ended = self.mounters(names).map(|(id, it)| (*id, is_away(it)));
        let ended: Vec<(InstanceId, bool)> = ended.collect();
        for (id, _) in ended.iter().filter(|(_, is_away)| *is_away) {
            if let Some(instance) = self.instances.get_mut(id) {
                instance.slot = None;
                calls.store(variable::instance(*id), &*instance);
            }
        }
        self.end_instances(&ended.into_iter().map(|(id, _)| id).collect::<Vec<_>>(), calls);
    }

    /// Checks that the client may change all apps that mount one of these volumes.
    pub(super) fn check_mounters(
        &self,
        names: &BTreeSet<String>,
        calls: &Calls,
    ) -> Result<(), Refused> {
        let apps = self.definitions().filter(|app| names_of(app).any(|it| names.contains(&it)));
        self.check_owners(apps.map(|app| &app.id), calls)
    }

    /// Checks that all apps mount these volumes by their present names. New volumes only take the place of abandoned
    /// ones by name.
    fn check_present_names<'a>(
        &self,
        volumes: impl Iterator<Item = &'a NamedVolume>,
    ) -> Result<(), Refused> {
        let ids = volumes.map(|it| &it.id).collect::<SortedSet<_>>();
        for app in self.definitions() {
            for name in names_of(app) {
                if let Some(volume) = self.named.renamed(&name).filter(|it| ids.contains(&it.id)) {
                    let (app, now) = (app.id.clone(), volume.name().to_owned());
                    return Err(Refused::AbandonsRenamed { app, name, now });
                }
            }
        }
        Ok(())
    }

    /// Returns the names that a slot mounts, each with its volume, unless that was abandoned or deleted.
    fn to_abandon(
        &self,
        app: &PathId,
        slot: u32,
        calls: &Calls,
    ) -> Result<Vec<(String, Option<NamedVolume>)>, Refused> {
        // An instance that is stopped or scaled away has no record of its volumes.
        let volume_of = |name: &str| {
            let by_name =
                || self.named.with_name(name).filter(|_| self.named.id_of(name).is_none());
            self.named.bound_to(name).ok().or_else(by_name)
        };
        let mut names = BTreeSet::new();
        if let Ok(wanted) = self.wanted(app) {
            let is_present = (1..=wanted.instances.max(1)).contains(&slot);
            for (_, external) in wanted.externals() {
                let name = external.name_for(slot);
                if is_present || external.is_per_instance() && volume_of(&name).is_some() {
                    names.insert(name);
                }
            }
        }
        self.check_owners([app], calls)?;
        self.check_present_names(names.iter().filter_map(|it| volume_of(it)))?;
        self.check_mounters(&names, calls)?;
        let mut running = self.mounters(&names).map(|(_, it)| it);
        if let Some(it) = running.find(|it| it.unseen_ms.is_none() && !self.is_missing(it)) {
            let name = format!("{}.{}", it.app.joined("_"), it.slot.unwrap_or(slot));
            return Err(Refused::SlotInUse(name, it.place.hostname.clone()));
        }
        let with_volume = |name: &String| (name.clone(), volume_of(name).cloned());
        Ok(names.iter().map(with_volume).collect())
    }

    /// Returns the volumes that get their names back together with this one, which is the first.
    fn to_reattach(&self, volume: &str, calls: &Calls) -> Result<Vec<Return>, Refused> {
        let own = || self.named.own();
        let found = own().find(|it| it.label.is_abandoned && it.name() == volume);
        let Some((found, name)) = found.zip(External::before_abandonment(volume)) else {
            return Ok(Vec::new());
        };
        found.check_ready().map_err(Box::new)?;
        // A volume without a user is for all who may change the apps that mount it.
        if let Some(user) = &found.label.user {
            calls.check_owner(Some(user))?;
        }
        let slots = self.definitions().flat_map(|app| (1..=app.instances).map(move |it| (app, it)));
        let mounts = slots.map(|(app, slot)| app.externals().map(move |(_, it)| it.name_for(slot)));
        let mounts: Vec<Vec<String>> = mounts.map(Iterator::collect).collect();
        let (mut returns, mut seen) = (Vec::new(), BTreeSet::new());
        // Copies that `tepui volumes --use` has abandoned only have a date, which does not show that they belong
        // together.
        let ending = &volume[name.len()..];
        let together = own().filter(|it| {
            it.label.is_abandoned && it.agent_id == found.agent_id && ending.contains('T')
        });
        let together = together
            .filter_map(|it| Some((it.name().strip_suffix(ending)?, it)))
            .collect::<SortedMap<_, _>>();
        let mut open = Vec::from_iter(together.keys().chain([&name]).map(ToString::to_string));
        while let Some(next) = open.pop() {
            if !seen.insert(next.clone()) {
                continue;
            }
            let present = own().find(|it| it.name() == next).cloned();
            let is_there = |it: &NamedVolume| it.agent_id == found.agent_id;
            let abandoned = match &present {
                _ if next == name => found,
                _ if together.contains_key(next.as_str()) => together[next.as_str()],
                Some(present) if !is_there(present) => {
                    let is_its = |it: &str| External::before_abandonment(it) == Some(next.as_str());
                    let there = own().filter(|it| is_there(it) && is_its(it.name()));
                    there.max_by_key(|it| it.name()).ok_or_else(|| {
                        let [one, other] =
                            [found, present].map(|it| (it.name().to_owned(), it.hostname.clone()));
                        let services = vec!["the services".to_owned()];
                        Box::new(Refusal::Apart { services, one, other })
                    })?
                }
                Some(_) | None => continue,
            };
            check_services(abandoned, present.as_ref())?;
            open.extend(mounts.iter().filter(|it| it.contains(&next)).flatten().cloned());
            returns.push(Return { name: next, abandoned: abandoned.clone(), present });
        }
        self.check_mounters(&seen, calls)?;
        self.check_present_names(returns.iter().flat_map(|it| &it.present))?;
        Ok(returns)
    }
}
