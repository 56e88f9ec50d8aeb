//! Named volumes for commands: lists them, and places tasks on their machine.

use anyhow::{Result, bail};
use api::claims::{NamedVolume, Refusal, VolumeState, find};
use api::master::GetVolumes;
use sdk::TaskSpec;
use types::Role;

use crate::client::Client;

/// Returns the named volumes that the client may see. `None`: the master has an earlier version.
///
/// # Errors
/// Fails if the master does not answer.
pub(crate) async fn list(client: &Client) -> Result<Option<Vec<NamedVolume>>> {
    match client.ask(GetVolumes { version: None }).await {
        Ok(list) => Ok(Some(list.volumes)),
        Err(error) if error.is_unsupported() => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns the named volumes, for a command that needs them.
///
/// # Errors
/// Fails if the master does not answer, or has an earlier version.
pub(crate) async fn required(client: &Client) -> Result<Vec<NamedVolume>> {
    client.settled().await?;
    let Some(volumes) = list(client).await? else {
        bail!(
            "the master has an earlier version, without named volumes: upgrade it to {}",
            api::VERSION
        );
    };
    Ok(volumes)
}

/// Adds the constraint for the machine of its named volumes to a task of `role`. `user`: that of its framework.
///
/// # Errors
/// The task could never start with its volumes, or only after a decision of the user.
pub(crate) fn place(
    spec: &mut TaskSpec,
    (role, user): (&Role, Option<&str>),
    volumes: &[NamedVolume],
) -> Result<(), Refusal> {
    let mut first: Option<&NamedVolume> = None;
    for mount in &spec.options.volumes {
        let volume = find(volumes, role, mount)?;
        volume.check_user(spec.run_as.as_deref().or(user))?;
        if volume.state != VolumeState::Away {
            volume.check_ready()?;
        }
        let first = *first.get_or_insert(volume);
        if first.agent_id != volume.agent_id {
            let [one, other] =
                [first, volume].map(|it| (it.name().to_owned(), it.hostname.clone()));
            return Err(Refusal::Apart { services: vec!["the task".to_owned()], one, other });
        }
    }
    let constraint = first.map(NamedVolume::constraint);
    spec.constraints.extend(constraint.filter(|it| !spec.constraints.contains(it)));
    Ok(())
}

/// [Places](place) a task that a command runs itself.
///
/// # Errors
/// Fails if the master does not answer, or the task cannot mount its volumes.
pub(crate) async fn place_for(
    client: &Client,
    spec: &mut TaskSpec,
    whose: (&Role, Option<&str>),
) -> Result<()> {
    if !spec.options.volumes.is_empty() {
        place(spec, whose, &required(client).await?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use types::VolumeLabel;

    use super::*;

    #[test]
    fn task_runs_on_the_one_machine_of_its_volumes() {
        let role: Role = "shop".parse().unwrap();
        let volumes = [("a", "n1"), ("b", "n1"), ("c", "n2")].map(|(name, host)| {
            let machine = (host.parse().unwrap(), host.to_owned());
            NamedVolume::new(role.clone(), name, machine, VolumeLabel::new(name))
        });
        let placed = |names: &[&str]| {
            let mut spec = TaskSpec::default();
            spec.options.volumes =
                names.iter().map(|it| format!("{it}:/{it}").parse().unwrap()).collect();
            place(&mut spec, (&role, None), &volumes).map(|()| spec.constraints)
        };
        assert_eq!(placed(&["a", "b"]), Ok(vec![volumes[0].constraint()]));
        assert!(matches!(placed(&["a", "c"]), Err(Refusal::Apart { .. })));
        assert!(matches!(placed(&["d"]), Err(Refusal::Unknown { .. })));
    }
}
