//! Problems of named volumes.

use super::{Facts, Problem, Subject, group};
use crate::claims::{NamedVolume, Refusal, VolumeState};

impl Facts {
    /// Returns the volumes that wait for a decision, and those that have outgrown their role or disk. An agent that is
    /// away is a problem of its own.
    pub(super) fn of_volumes(&self) -> Vec<Problem> {
        let mut problems: Vec<Problem> = self.volumes.iter().filter_map(problem_of).collect();
        problems.dedup_by(|one, other| one.key == other.key);
        problems
    }
}

fn problem_of(volume: &NamedVolume) -> Option<Problem> {
    let (role, name) = (&volume.role, volume.name());
    let id = format!("{role}/{name}");
    let it = Subject { name, ..Subject::new("volume", &id) };
    let code = match volume.state {
        _ if volume.label.is_abandoned => return None,
        VolumeState::Ready if volume.is_outgrown() => {
            let (role, name, host) = (role.clone(), name.to_owned(), volume.hostname.clone());
            let text = Refusal::Outgrown { role, name, host }.to_string();
            return Some(it.problem("volume-outgrown", group::OTHER, text));
        }
        VolumeState::Ready | VolumeState::Away => return None,
        VolumeState::MachineRemoved | VolumeState::Missing if !volume.has_data() => return None,
        VolumeState::MachineRemoved | VolumeState::Missing => "volume-lost",
        VolumeState::Stale => "volume-stale",
        VolumeState::Duplicate => "volume-duplicate",
    };
    let text = format!("{} (role {role})", volume.check_ready().err()?);
    Some(it.problem(code, group::OTHER, text))
}

#[cfg(test)]
mod tests {
    use types::VolumeLabel;

    use super::*;

    #[test]
    fn each_name_that_needs_a_decision_is_one_problem() {
        let volume = |name: &str, state, used_bytes| {
            let mut label = VolumeLabel::new(name);
            (label.starts, label.is_abandoned) = (1, name == "abandoned");
            let machine = ("a".parse().unwrap(), "n1".to_owned());
            let new = NamedVolume::new("shop".parse().unwrap(), "id", machine, label);
            NamedVolume { state, used_bytes, ..new }
        };
        let volumes = vec![
            volume("twice", VolumeState::Duplicate, None),
            volume("twice", VolumeState::Duplicate, None),
            volume("abandoned", VolumeState::MachineRemoved, None),
            volume("away", VolumeState::Away, None),
            volume("old", VolumeState::Stale, None),
            volume("large", VolumeState::Ready, Some(1 << 20)),
        ];
        let problems = Facts { volumes, ..Facts::default() }.problems();
        let codes: Vec<&str> = problems.iter().map(|it| it.code.as_str()).collect();
        assert_eq!(codes, ["volume-duplicate", "volume-stale", "volume-outgrown"]);
    }
}
