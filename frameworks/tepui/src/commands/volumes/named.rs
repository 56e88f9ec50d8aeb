//! The part of `tepui volumes` for volumes with names.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use api::claims::{Mounter, NamedVolume, Refusal, VolumeChange, VolumeState, Wanted, WantedVolume};
use api::master::{ChangeVolume, Claim};
use small_code::{Collect as _, SortedSet};
use types::{Constraint, Role, Scalar};

use super::{Args, MIB, size};
use crate::client::Client;
use crate::rights::{ClientRights, ROLE};
use crate::{format, named_volumes, output};

impl Args {
    /// Returns whether the options select a named volume, by its name or its id.
    pub(super) fn selects_named(&self, volume: &NamedVolume) -> bool {
        let role = self.role.as_ref().map(Role::for_volumes);
        self.volume.as_deref().is_none_or(|named| named == volume.name() || named == volume.id)
            && role.is_none_or(|above| volume.role.is_within(&above))
            && self.host.as_ref().is_none_or(|host| *host == volume.hostname)
    }

    /// Returns the change that the options request. `None`: they list volumes.
    pub(super) fn change(&self) -> Option<VolumeChange> {
        let delete = self.destroy.then_some(VolumeChange::Delete { project: None });
        let rename = self.rename.clone().map(VolumeChange::Rename);
        let choose = self.chosen.clone().map(|host| VolumeChange::Use { host });
        delete.or(rename).or(choose).or(self.size.map(VolumeChange::Resize))
    }

    /// Returns the role in which the client works.
    async fn own_role(&self, client: &Client) -> Result<Role> {
        let chosen = match (&self.role, std::env::var(ROLE)) {
            (None, Ok(text)) if !text.is_empty() => Some(text.parse()?),
            (chosen, _) => chosen.clone(),
        };
        ClientRights::of(client).await?.role(chosen.as_ref())
    }
}

/// Creates a volume, unless it exists.
pub(super) async fn create(args: &Args, name: &str, client: &Client) -> Result<()> {
    let before = named_volumes::required(client).await?;
    let mut wanted = Wanted::new(args.own_role(client).await?);
    let mut volume = WantedVolume::new(name);
    volume.size = args.size;
    wanted.volumes.push(volume);
    if let Some(host) = args.on.as_ref().or(args.host.as_ref()) {
        let mut mounter = Mounter::new("--on");
        mounter.volumes.push(name.to_owned());
        mounter.constraints.push(Constraint::new("hostname", "IS", Some(host))?);
        wanted.mounters.push(mounter);
    }
    wanted.allows_new_volumes = true;
    for volume in client.ask(Claim { wanted }).await?? {
        let (host, role) = (&volume.hostname, &volume.role);
        output::line(&if before.iter().any(|it| it.id == volume.id) {
            format!(
                "the volume {name} of the role {role} exists on {host}, with {}",
                limit(&volume)
            )
        } else {
            format!("created the volume {name} of the role {role} on {host}")
        })?;
    }
    Ok(())
}

/// Changes the selected volume. Of several roles with that name, it is the one of the client.
pub(super) async fn change(
    args: &Args,
    (selected, change): (&[NamedVolume], VolumeChange),
    client: &Client,
) -> Result<()> {
    let roles = selected.iter().map(|volume| &volume.role).collect::<SortedSet<_>>();
    let own = args.own_role(client).await.ok().map(|role| role.for_volumes());
    let is_meant = |it: &&NamedVolume| roles.len() == 1 || Some(&it.role) == own.as_ref();
    let Some(volume) = selected.iter().find(is_meant) else {
        if roles.is_empty() {
            bail!("there is no such named volume: see `tepui volumes`");
        }
        let options: Vec<String> = roles.iter().map(|role| format!("--role={role}")).collect();
        bail!("several roles have such a volume: add {}", options.join(" or "));
    };
    let (name, role, host) = (volume.name().to_owned(), volume.role.clone(), &volume.hostname);
    if args.destroy && volume.tasks.is_empty() && volume.state != VolumeState::Duplicate {
        let question = format!(
            "This deletes the volume {name} of the role {role} on {host} and its files for good."
        );
        if !output::confirm(&question)? {
            bail!("nothing was changed");
        }
    } else if args.destroy {
        volume.check_ready()?;
        return Err(Refusal::InUse { name, tasks: volume.tasks.clone() }.into());
    }
    // The master selects by the name and `--use` alone, so it could choose another volume than the one with this id.
    let is_by_id = args.volume.as_ref() == Some(&volume.id);
    let is_here = |it: &String| it == host || it == volume.agent_id.as_str();
    let change = match change {
        VolumeChange::Use { host } if is_by_id && selected.len() == 1 && is_here(&host) => {
            VolumeChange::Use { host: volume.id.clone() }
        }
        change => change,
    };
    let message = ChangeVolume { role, name: name.clone(), change: change.clone() };
    let after = client.ask(message).await??;
    let host = &after.hostname;
    output::line(&match change {
        VolumeChange::Delete { .. } => format!("destroyed the volume {name} on {host}"),
        VolumeChange::Rename(new) => format!("the volume {name} on {host} is now {new}"),
        VolumeChange::Resize(_) => format!("the volume {name} on {host} has {}", limit(&after)),
        _ if volume.state == VolumeState::Duplicate => {
            format!("tasks use the volume {name} on {host}. The others are kept as abandoned")
        }
        _ => format!("tasks use the volume {name} on {host}"),
    })
}

fn limit(volume: &NamedVolume) -> String {
    if volume.label.is_limited { size(volume.size) } else { "no limit".to_owned() }
}

/// Returns the name of a state in JSON.
pub(super) fn state_name(state: VolumeState) -> &'static str {
    match state {
        VolumeState::Ready => "ready",
        VolumeState::Away => "away",
        VolumeState::MachineRemoved => "removed",
        VolumeState::Missing => "missing",
        VolumeState::Stale => "stale",
        VolumeState::Duplicate => "duplicate",
        _ => "unknown",
    }
}

/// Returns the cells of a volume in the table. `since`: the time of its creation.
pub(super) fn row(volume: &NamedVolume, since: Option<String>) -> Vec<String> {
    let or_nothing = |text: Option<String>| text.unwrap_or(format::NOTHING.to_owned());
    let host = match volume.state {
        VolumeState::Ready | VolumeState::Missing => volume.hostname.clone(),
        state => format!("{} ({})", volume.hostname, state_name(state)),
    };
    let used = match volume.used_bytes {
        _ if volume.state == VolumeState::Missing => "missing".to_owned(),
        Some(bytes) => size(Scalar::from_units(bytes.div_ceil(MIB))),
        None if volume.has_data() => "unknown".to_owned(),
        None => "no files".to_owned(),
    };
    let task = volume.tasks.split_first().map(|(first, others)| match others.len() {
        0 => first.to_string(),
        more => format!("{first} +{more}"),
    });
    let owner = volume.label.project.as_ref().map(|project| format!("project {project}"));
    let (name, role) = (volume.name().to_owned(), volume.role.to_string());
    vec![
        name,
        role,
        or_nothing(owner),
        host,
        limit(volume),
        used,
        or_nothing(task),
        or_nothing(since),
    ]
}

/// Returns a line for each volume that needs a decision.
pub(super) fn notes(volumes: &[NamedVolume]) -> BTreeSet<String> {
    let has_neighbor = |volume: &NamedVolume| {
        let mut others = volumes.iter().filter(|it| it.id != volume.id && it.role == volume.role);
        others.any(|it| it.name() == volume.name() && it.hostname == volume.hostname)
    };
    let note = |volume: &NamedVolume| {
        let (name, host, starts) = (volume.name(), &volume.hostname, volume.label.starts);
        match volume.state {
            VolumeState::Duplicate if has_neighbor(volume) => Some(format!(
                "{name} exists several times on {host}, so no task starts with it. The one with the id {id} has had {starts} \
                 starts: `tepui volumes {name} --use={id}` chooses it",
                id = volume.id
            )),
            VolumeState::Duplicate => Some(format!(
                "{name} exists on several machines, so no task starts with it. The one on {host} has had {starts} starts: \
                 `tepui volumes {name} --use={host}` chooses it"
            )),
            _ if volume.label.is_abandoned => Some(format!(
                "{name} is abandoned: `tepui volumes {name} --rename=NAME` makes it usable, and --destroy deletes it"
            )),
            VolumeState::Away => None,
            _ => volume.check_ready().err().map(|why| why.to_string()),
        }
    };
    volumes.iter().filter_map(note).collect_set()
}
