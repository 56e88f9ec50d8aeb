//! Renames, resizes and deletes named volumes.

use api::claims::{NamedVolume, Refusal, VolumeChange, VolumeState};
use api::master::ChangeVolume;
use libproc::env::unix_ms;
use libproc::prelude::*;
use types::{MAX_VOLUME_NAME_BYTES, Operation, Role, check_volume_name};

use super::{record_of, space};
use crate::audit::{Action, Done};
use crate::process::MasterProcess;
use crate::registry::VolumeChanges;

/// A change of a named volume, for its permission and the audit log.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ChangedVolume {
    /// Role in the request.
    pub(crate) role: Role,
    pub(crate) name: String,
    pub(crate) change: VolumeChange,
    /// User and creator of the volume. `None`: it does not exist.
    pub(crate) owner: Option<(Option<String>, Option<String>)>,
}

/// The effects of a change.
#[derive(Debug, Default)]
struct Effects {
    /// The volumes afterwards. The first one is the answer.
    volumes: Vec<NamedVolume>,
    is_deleted: bool,
    /// Operations for the agent of the first volume.
    operations: Vec<Operation>,
}

impl Handler<ChangeVolume> for MasterProcess {
    type Result = Later<Result<NamedVolume, Refusal>>;
    fn handle(&mut self, message: ChangeVolume, ctx: &mut Context<Self>) -> Self::Result {
        let (answer, later) = Later::new();
        let ChangeVolume { role, name, change } = message;
        let records = self.volume_records().named(&role.for_volumes(), &name);
        let mut volumes: Vec<_> = records.into_iter().map(|it| self.describe_volume(it)).collect();
        self.add_tasks(&mut volumes);
        let owner = volumes.first().map(|it| (it.label.user.clone(), it.label.creator.clone()));
        let changed = ChangedVolume { role, name, change, owner };
        let permitted = self.permit(&self.requester(ctx), Action::ChangeVolume(changed.clone()));
        let planned = permitted.map_err(|why| Refusal::Denied(why.to_string())).and_then(|it| {
            check_volume_name(&changed.name)?;
            Ok((it, self.effects_of(changed, volumes)?))
        });
        match planned {
            Ok((permitted, effects)) => {
                let volume = effects.volumes[0].clone();
                let done = permitted.logged(move |outcome| {
                    answer.send(outcome.map(|()| volume).map_err(Refusal::from));
                });
                self.apply_effects(effects, done, ctx);
            }
            Err(refusal) => answer.send(Err(refusal)),
        }
        later
    }
}

impl MasterProcess {
    /// Checks a change. `volumes`: those with its name.
    fn effects_of(
        &self,
        changed: ChangedVolume,
        mut volumes: Vec<NamedVolume>,
    ) -> Result<Effects, Refusal> {
        let ChangedVolume { role, name, change, .. } = changed;
        let role = role.for_volumes();
        let Some(first) = volumes.first().cloned() else {
            return Err(Refusal::Unknown { role, name });
        };
        let is_taken = |name: &str| !self.volume_records().named(&role, name).is_empty();
        let (mut operations, mut is_deleted) = (Vec::new(), false);
        match change {
            VolumeChange::Abandon(time) => {
                // The time has to be short, and valid in a name.
                check_volume_name(&format!("{:a<200}{time}", ""))?;
                abandon(&mut volumes, &time, is_taken);
            }
            VolumeChange::Use { host } => {
                let is_missing = |volume: &NamedVolume| {
                    self.on_disk(&record_of(volume))
                        .is_some_and(|it| it.state == VolumeState::Missing)
                };
                let chosen = choose(&volumes, &host, is_missing)?;
                volumes.swap(0, chosen);
                let disk = self.on_disk(&record_of(&volumes[0]));
                if let Some(disk) = disk.filter(|disk| disk.state == VolumeState::Stale) {
                    volumes[0].label.starts = disk.starts;
                }
                abandon(&mut volumes[1..], &api::clock::date(unix_ms()), is_taken);
            }
            _ if volumes.len() > 1 => first.check_ready()?,
            VolumeChange::Rename(new) => {
                check_volume_name(&new)?;
                if let Some(other) = self.volume_records().named(&role, &new).first() {
                    return Err(Refusal::NameTaken { name: new, host: other.hostname.clone() });
                }
                let is_return =
                    first.label.is_abandoned && name.starts_with(&format!("{new}.abandoned-"));
                volumes[0].label.is_renamed |= !is_return;
                volumes[0].label.is_abandoned = false;
                volumes[0].label.rename(new);
            }
            VolumeChange::Resize(size) => {
                first.check_ready()?;
                let used_mib = first.used_bytes.unwrap_or(0).div_ceil(1 << 20);
                if size.is_zero() || size.units() < used_mib {
                    return Err(Refusal::Denied(format!(
                        "the volume {name} cannot have {size} MiB, since its files take {used_mib} MiB: choose a larger size"
                    )));
                }
                operations.extend(self.resource_of(&first).map(|it| space::resize(it, size)));
                (volumes[0].size, volumes[0].label.is_limited) = (size, true);
            }
            VolumeChange::Delete { project } => {
                check_deletion(&first, project)?;
                operations.extend(self.resource_of(&first).map(space::destroy));
                is_deleted = true;
            }
            _ => return Err(Refusal::Failed("the master has an earlier version".to_owned())),
        }
        volumes.iter_mut().for_each(|volume| volume.label.revision += 1);
        Ok(Effects { volumes, is_deleted, operations: operations.concat() })
    }

    fn apply_effects(&mut self, effects: Effects, done: Done, ctx: &mut Context<Self>) {
        let Effects { volumes, is_deleted, operations } = effects;
        let agent_id = volumes[0].agent_id.clone();
        let planned =
            (!operations.is_empty()).then(|| self.plan_conversions(&agent_id, operations, None));
        let planned = match planned.transpose() {
            Ok(planned) => planned,
            Err(error) => return done.finish(Err(error)),
        };
        let records = volumes.iter().map(record_of).collect();
        // If the agent does not delete the files after all, its label brings the record back.
        let changes = if is_deleted {
            VolumeChanges { removed: records, changed: Vec::new() }
        } else {
            VolumeChanges { removed: Vec::new(), changed: records }
        };
        let Some(planned) = planned else {
            let stored = self.store_volumes(changes, ctx);
            volumes.iter().for_each(|volume| self.compare_disks(&volume.agent_id, ctx));
            ctx.defer(stored, |_, stored, _| done.finish(stored.map_err(Into::into)));
            return;
        };
        self.apply_conversions(&agent_id, planned, Some(done), ctx);
        drop(self.store_volumes(changes, ctx));
        self.compare_disks(&agent_id, ctx);
    }
}

fn check_deletion(volume: &NamedVolume, project: Option<String>) -> Result<(), Refusal> {
    let name = volume.name().to_owned();
    if let Some(project) = project.filter(|it| volume.label.project.as_ref() != Some(it)) {
        return Err(Refusal::OtherProject { name, project });
    }
    if volume.state == VolumeState::Away {
        return volume.check_ready();
    }
    if !volume.tasks.is_empty() {
        return Err(Refusal::InUse { name, tasks: volume.tasks.clone() });
    }
    Ok(())
}

/// Returns the index of the volume that a hostname, an agent id or a volume id selects. Of several, it is the one with
/// files.
fn choose(
    volumes: &[NamedVolume],
    host: &str,
    is_missing: impl Fn(&NamedVolume) -> bool,
) -> Result<usize, Refusal> {
    let is_there =
        |it: &NamedVolume| it.hostname == host || it.agent_id.as_str() == host || it.id == host;
    let mut found: Vec<_> = volumes.iter().enumerate().filter(|(_, it)| is_there(it)).collect();
    if found.iter().any(|(_, it)| !is_missing(it)) {
        found.retain(|(_, it)| !is_missing(it));
    }
    let name = volumes.first().map_or("", NamedVolume::name).to_owned();
    match found[..] {
        [(index, _)] => Ok(index),
        [] => {
            let hosts = volumes.iter().map(|it| it.hostname.clone()).collect();
            Err(Refusal::NotOnHost { name, host: host.to_owned(), hosts })
        }
        _ => {
            let options = found.iter().map(|(_, it)| {
                let has_copies = volumes.iter().filter(|other| other.id == it.id).count() > 1;
                format!("--use={}", if has_copies { it.agent_id.as_str() } else { it.id.as_str() })
            });
            let options = Vec::from_iter(options).join(" or ");
            Err(Refusal::Denied(format!(
                "{host} matches several volumes with the name {name}: choose one with {options}"
            )))
        }
    }
}

/// Gives volumes names such as `data.abandoned-2026-12-24`, with a number behind it if that is taken.
fn abandon(volumes: &mut [NamedVolume], date: &str, is_taken: impl Fn(&str) -> bool) {
    let mut number = 0;
    for volume in volumes {
        volume.label.is_abandoned = true;
        volume.label.name = loop {
            number += 1;
            let repeated = if number == 1 { String::new() } else { format!("-{number}") };
            let suffix = format!(".abandoned-{date}{repeated}");
            let length = MAX_VOLUME_NAME_BYTES - suffix.len();
            let name = format!("{:.length$}{suffix}", volume.name());
            if !is_taken(&name) {
                break name;
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use types::VolumeLabel;

    use super::*;

    #[test]
    fn each_volume_on_one_host_can_be_chosen() {
        let volumes = [("a", "data-1"), ("a", "data-2"), ("b", "data-3"), ("c", "data-3")];
        let volumes = volumes.map(|(agent, id)| {
            let machine = (agent.parse().unwrap(), "n2".to_owned());
            NamedVolume::new("shop".parse().unwrap(), id, machine, VolumeLabel::new("data"))
        });
        let refusal = choose(&volumes, "n2", |_| false).unwrap_err().to_string();
        for (index, option) in ["data-1", "data-2", "b", "c"].into_iter().enumerate() {
            assert!(refusal.contains(&format!("--use={option}")), "{refusal}");
            assert_eq!(choose(&volumes, option, |_| true).ok(), Some(index));
        }
        assert_eq!(choose(&volumes, "n2", |it| it.id != "data-2").ok(), Some(1));
    }
}
