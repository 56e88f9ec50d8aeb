//! The named volumes and the published ports of tasks. The master grants them for the role and the user of the
//! deployment. Claims are sent one at a time, so that each new volume is placed with regard to the earlier ones.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use api::claims::{
    Mounter, NamedVolume, Refusal, VolumeSource, VolumeState, Wanted, WantedVolume, find,
};
use api::services::{PortUser, ServiceInfo, ServicePort};
use jobs::job::Job;
use sdk::{Calls, NotPublished};
use small_code::{SortedMap, SortedSet};
use types::{AgentId, VolumeMount};

use super::record::OfProgram;
use super::{Known, Launcher};
use crate::terms::Terms;

/// Maximum number of refused claims that are repeated after each list of agents. Bounds the work of the master.
const REPEATED_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Claims {
    /// The volumes of the cluster by their names. `None`: the master has not listed them since a task needs any.
    volumes: Option<SortedMap<String, Vec<NamedVolume>>>,
    /// The services whose ports the master has granted.
    pub(super) services: Arc<[ServiceInfo]>,
    /// `None`: the master accepts the services, or has not answered.
    pub(super) not_published: Option<NotPublished>,
    /// Keys of the tasks that need a claim.
    due: BTreeSet<String>,
    /// Keys of the tasks whose claims may succeed later, with the reasons. The oldest refusal is first.
    refused: VecDeque<(String, String)>,
    /// Key of the task whose claim is unanswered. `None`: no claim is.
    pub(super) asked: Option<String>,
}

/// The reason why a task cannot be launched.
pub(super) enum Obstacle {
    /// The task waits for this.
    Waits(String),
    /// The task needs a claim.
    Unclaimed,
    /// The task can never run.
    Invalid(String),
}

impl Claims {
    pub(super) fn add_volumes(&mut self, volumes: Vec<NamedVolume>) {
        let all = self.volumes.get_or_insert_default();
        for volume in volumes {
            let same_name = all.entry(volume.name().to_owned()).or_default();
            same_name.retain(|it| it.role != volume.role);
            same_name.push(volume);
        }
    }

    pub(super) fn forget_volumes(&mut self) {
        self.volumes = None;
    }

    pub(super) fn publish(&mut self, service: Option<ServiceInfo>) {
        if let Some(service) = service.filter(|it| !self.services.contains(it)) {
            self.services = self.services.iter().cloned().chain([service]).collect();
        }
    }

    /// Schedules the claim of a task, and returns what the task waits for.
    pub(super) fn request(&mut self, key: &str) -> String {
        if let Some((_, reason)) = self.refused.iter().find(|(other, _)| other == key) {
            return format!("its volumes and ports: {reason}");
        }
        self.due.insert(key.to_owned());
        "the master to grant its volumes and ports".to_owned()
    }

    pub(super) fn repeat_refused(&mut self) {
        let oldest = self.refused.drain(..self.refused.len().min(REPEATED_MAX));
        self.due.extend(oldest.map(|(key, _)| key));
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.due.remove(key);
        self.refused.retain(|(other, _)| other != key);
    }

    fn volume(&self, terms: &Terms, mount: &VolumeMount) -> Option<&NamedVolume> {
        find(self.volumes.as_ref()?.get(&mount.name)?, &terms.role, mount).ok()
    }

    /// Returns the agent with the volumes of a task. `None`: it has no volume.
    pub(super) fn check(
        &self,
        terms: &Terms,
        task: &OfProgram,
    ) -> Result<Option<AgentId>, Obstacle> {
        let mounts = &task.spec.task.options.volumes;
        if !mounts.is_empty() && self.volumes.is_none() {
            return Err(Obstacle::Waits("the master to list the volumes".to_owned()));
        }
        if let Some(service) = task.service() {
            self.check_ports(&service)?;
        }
        let mut first = None;
        for mount in mounts {
            let volume = self.volume(terms, mount).ok_or(Obstacle::Unclaimed)?;
            volume
                .check_user(Some(&task.spec.user))
                .map_err(|it| Obstacle::Invalid(advice(&it)))?;
            volume.check_ready().map_err(|it| Obstacle::Waits(format!("its volume: {it}")))?;
            let first = *first.get_or_insert(volume);
            if first.agent_id != volume.agent_id {
                let [one, other] =
                    [first, volume].map(|it| (it.name().to_owned(), it.hostname.clone()));
                let apart = Refusal::Apart { services: vec![task.spec.title()], one, other };
                return Err(Obstacle::Invalid(apart.to_string()));
            }
        }
        Ok(first.map(|volume| volume.agent_id.clone()))
    }

    fn check_ports(&self, service: &ServiceInfo) -> Result<(), Obstacle> {
        if let Some(why) = &self.not_published {
            return Err(Obstacle::Waits(format!("its published ports: {why}")));
        }
        if self.services.contains(service) {
            return Ok(());
        }
        let mut taken = self.services.iter().flat_map(|it| &it.ports);
        Err(match taken.find(|it| service.ports.contains(it)) {
            Some(ServicePort { port, .. }) => Obstacle::Waits(format!(
                "the end of the tasks that publish port {port}: tasks only share a port if they publish the same ports"
            )),
            None => Obstacle::Unclaimed,
        })
    }
}

/// Returns the text of a refusal. The usual texts are for apps, and some do not apply to a task.
fn advice(refusal: &Refusal) -> String {
    match refusal {
        Refusal::OtherUser { name, owner, user } => format!(
            "the volume {name} belongs to the user {owner}, and the program runs as {user}: use another volume"
        ),
        Refusal::Port { port, user: PortUser::Service } => format!(
            "the port {port} is in use, by this program or another one: choose another port"
        ),
        Refusal::Renamed { name, now } => format!(
            "the volume {name} was renamed to {now}: use that name, or undo the rename with \
             `tepui volumes {now} --rename={name}`"
        ),
        other => other.to_string(),
    }
}

/// Returns true if a claim can succeed after a change of the cluster.
fn is_temporary(refusal: &Refusal, task: &OfProgram) -> bool {
    match refusal {
        // The volume of another task was deleted or renamed since the last list.
        Refusal::Unknown { name, .. } | Refusal::Renamed { name, .. } => {
            task.spec.task.options.volumes.iter().all(|it| it.name != *name)
        }
        Refusal::NotYet
        | Refusal::Failed(_)
        | Refusal::NotReady { .. }
        | Refusal::NoMachine { .. }
        | Refusal::NoRoom { .. }
        | Refusal::OverLimit { .. }
        | Refusal::Outgrown { .. }
        | Refusal::Unsupported { .. } => true,
        _ => false,
    }
}

impl Launcher {
    /// Returns the claim of a task.
    pub(super) fn wanted(&self, key: &str) -> Option<Wanted> {
        let (job, terms) = (self.job_of(self.tasks.get(key)?)?, self.terms.as_ref()?);
        let (spec, mut wanted) = (&job.origin.spec, Wanted::new(terms.role.clone()));
        (wanted.framework_id, wanted.user) = (self.framework_id(), Some(spec.user.clone()));
        let ports = job.origin.service().into_iter().flat_map(|it| it.ports);
        wanted.ports = ports.filter_map(|it| it.on_machines()).collect();
        let mut own = Mounter::new(spec.title());
        (own.need, own.constraints) =
            (spec.task.need.clone(), spec.task.constraints().cloned().collect());
        for mount in &spec.task.options.volumes {
            let mut volume = WantedVolume::new(&mount.name);
            // A later attempt must not get an empty volume because the earlier one was deleted.
            if job.runs[0].attempt > 0 || self.claims.volume(terms, mount).is_some() {
                volume.source = VolumeSource::Existing;
            }
            if !own.volumes.contains(&mount.name) {
                own.volumes.push(mount.name.clone());
                wanted.volumes.push(volume);
            }
        }
        if own.volumes.is_empty() {
            return Some(wanted);
        }
        for name in self.volumes_of_siblings(job).into_iter().filter(|it| !own.volumes.contains(it))
        {
            let (mut volume, mut sibling) = (WantedVolume::new(&name), Mounter::new(spec.title()));
            (volume.source, sibling.volumes) = (VolumeSource::Existing, vec![name]);
            sibling
                .constraints
                .extend(spec.task.constraints.iter().filter(|it| it.is_of_siblings()).cloned());
            wanted.volumes.push(volume);
            wanted.mounters.push(sibling);
        }
        wanted.mounters.push(own);
        Some(wanted)
    }

    /// `None`: the task has ended, or has no volume that exists.
    pub(super) fn first_volume(&self, known: &Known) -> Option<&NamedVolume> {
        let mount = self.job_of(known)?.spec.task.options.volumes.first()?;
        self.claims.volume(self.terms.as_ref()?, mount)
    }

    /// Returns one volume of each task of the same entity, except the one that this task replaces.
    fn volumes_of_siblings(&self, job: &Job<OfProgram>) -> BTreeSet<String> {
        let own = &job.origin.added;
        let is_sibling = |it: &&Known| {
            it.added.entity == own.entity && (own.name.is_none() || it.added.name != own.name)
        };
        let volumes =
            self.tasks.values().filter(is_sibling).filter_map(|known| self.first_volume(known));
        let usable = volumes.filter(|it| {
            it.check_user(Some(&job.spec.user)).is_ok() && it.state != VolumeState::Duplicate
        });
        usable.map(|volume| volume.name().to_owned()).collect()
    }

    /// Sends the next claim, unless one is unanswered.
    pub(super) fn claim_next(&mut self, calls: &mut Calls) {
        while self.claims.asked.is_none()
            && self.queue.framework_id().is_some()
            && let Some(key) = self.claims.due.pop_first()
        {
            // The claim of another task may have granted what this one needs.
            self.review(&key, calls);
            if self.claims.due.remove(&key)
                && let Some(wanted) = self.wanted(&key)
            {
                self.claims.asked = Some(key);
                calls.claim_volumes(wanted);
            }
        }
    }

    pub(super) fn claimed(&mut self, answer: Result<Vec<NamedVolume>, Refusal>, calls: &mut Calls) {
        let Some(key) = self.claims.asked.take() else { return };
        let Some(job) = self.tasks.get(&key).and_then(|known| self.job_of(known)) else { return };
        let (task, is_launched) = (job.origin.clone(), super::is_launched(job));
        match answer {
            Ok(volumes) => {
                self.claims.publish(task.service());
                if self.claims.volumes.is_some() {
                    self.claims.add_volumes(volumes);
                }
            }
            Err(_) if is_launched => {} // a list had its volumes meanwhile
            Err(refusal) if is_temporary(&refusal, &task) => {
                self.claims.refused.push_back((key.clone(), refusal.to_string()));
            }
            Err(refusal) => return self.refuse(&key, advice(&refusal), calls),
        }
        self.review(&key, calls);
    }

    /// Removes the services that no task in the queue belongs to.
    pub(super) fn release_ports(&mut self) {
        if self.claims.services.is_empty() {
            return;
        }
        let publishing =
            self.tasks.values().filter(|it| !it.added.task.options.published.is_empty());
        let used =
            SortedSet::from_iter(publishing.filter_map(|it| self.job_of(it)?.origin.service()));
        let services = &mut self.claims.services;
        if !services.iter().all(|it| used.contains(it)) {
            *services = services.iter().filter(|it| used.contains(*it)).cloned().collect();
        }
    }
}
