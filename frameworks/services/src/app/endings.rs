//! Apps whose instances end by themselves, such as migrations of a database, and limits above the requested resources.

use serde::{Deserialize, Serialize};
use types::{ResourceName, Scalar, TaskState};

use super::{App, Flaw};

/// Label of an app whose failed instances are not started again.
pub(crate) const ONCE: &str = "tepui.once";
/// Value of [`ONCE`] for an app whose instances are still replaced if their machine is lost or drained.
pub(crate) const UNLESS_LOST: &str = "unless-lost";
/// Label with the number of times in a row that a failed instance is started again.
pub(crate) const RESTARTS: &str = "tepui.restarts";

/// Apps whose instances are complete when they exit with 0. Complete instances are not started again until the app
/// changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Completes {
    /// Instances may complete. Apps that depend on this one wait until it is ready or complete.
    May,
    /// Instances have to complete. Apps that depend on this one wait for that.
    Must,
}

/// Maximum of the resources that an instance may use. `None`: the agent decides, see `--containerizer`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize, Deserialize)]
pub struct ResourceLimits {
    /// CPUs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpus: Option<Limit>,
    /// Memory in MiB.
    #[serde(
        default,
        deserialize_with = "super::mebibytes::read_limit",
        skip_serializing_if = "Option::is_none"
    )]
    pub mem: Option<Limit>,
}

/// Maximum of a resource.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Limit {
    /// An amount, at least as much as the instance requests.
    Amount(f64),
    /// Everything that the machine has.
    Unlimited(Unlimited),
}

/// The word `unlimited`, in place of an amount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[expect(missing_docs, reason = "the only value")]
pub enum Unlimited {
    Unlimited,
}

impl App {
    /// Returns whether failed instances are only started again on request.
    pub(crate) fn runs_once(&self) -> bool {
        self.labels.get(ONCE).is_some_and(|it| it == "true")
    }

    /// Returns whether an instance that has run and then ended in this state is only started again on request.
    pub(crate) fn stays_ended(&self, state: TaskState) -> bool {
        let has_command_ended = matches!(state, TaskState::Failed | TaskState::Finished);
        let is_unless_lost = self.labels.get(ONCE).is_some_and(|it| it == UNLESS_LOST);
        self.runs_once() || (is_unless_lost && has_command_ended)
    }

    /// Returns whether this many failures in a row, of all instances together, have used up their restarts.
    pub(crate) fn is_out_of_restarts(&self, failures: u64) -> bool {
        let each = self.labels.get(RESTARTS).and_then(|it| it.parse::<u64>().ok());
        each.is_some_and(|each| failures > each.saturating_mul(self.instances.into()))
    }

    /// Returns the limits of an instance for its agent, in which the highest amount means unlimited.
    pub(crate) fn task_limits(&self) -> types::ResourceLimits {
        let limits = self.resource_limits.unwrap_or_default();
        let scalar = |limit: Limit| match limit {
            Limit::Amount(amount) => Scalar::from_thousandths((amount * 1e3).ceil() as u64),
            Limit::Unlimited(_) => Scalar::MAX,
        };
        let all = [(ResourceName::CPUS, limits.cpus), (ResourceName::MEM, limits.mem)];
        let set = all.into_iter().filter_map(|(name, limit)| Some((name, scalar(limit?))));
        set.fold(types::ResourceLimits::new(), |all, (name, limit)| all.with(name, limit))
    }

    /// Returns the errors in the fields about the end of instances and about limits.
    pub(super) fn flaws_of_endings(&self) -> Vec<Flaw> {
        let mut flaws = Vec::new();
        if self.completes.is_some() && !self.data_volumes().is_empty() {
            let error = "an app with persistent volumes is always started again: remove this field, or the volumes";
            flaws.push(Flaw::new("/completes", error));
        }
        let limits = self.resource_limits.unwrap_or_default();
        for (name, limit, requested) in
            [("cpus", limits.cpus, self.cpus), ("mem", limits.mem, self.mem)]
        {
            if let Some(Limit::Amount(limit)) = limit
                && !(limit.is_finite() && limit >= requested)
            {
                let error = format!(
                    "expected \"unlimited\", or at least the {requested} that {name} requests"
                );
                flaws.push(Flaw::new(format!("/resourceLimits/{name}"), error));
            }
        }
        flaws
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::app::{Flaws, read_app};
    use crate::path::PathId;

    fn read(more: Value) -> Result<App, Flaws> {
        let mut app = json!({"id": "/a", "cmd": "run", "cpus": 0.5, "mem": 64});
        crate::view::extend(&mut app, more);
        read_app(app, &PathId::root())
    }

    /// The example in Marathon's documentation.
    #[test]
    fn limits_are_amounts_or_unlimited() {
        let limits = json!({"cpus": "unlimited", "mem": 8192});
        let app = read(json!({"resourceLimits": limits})).unwrap();
        let limits = app.task_limits();
        assert_eq!(limits.get(&ResourceName::CPUS), Some(Scalar::MAX));
        assert_eq!(limits.get(&ResourceName::MEM), Some(Scalar::from_units(8192)));
        let told = crate::view::definition_json(&app, crate::version::Version(1));
        assert_eq!(told["resourceLimits"]["cpus"], "unlimited");
        assert!(read_app(told, &PathId::root()).unwrap().runs_like(&app));
        assert!(read(json!({})).unwrap().task_limits().is_empty());
    }

    #[test]
    fn contradictions_are_rejected() {
        let volume = json!({"containerPath": "data", "persistent": {"size": 1}});
        let volumes = json!({"type": "MESOS", "volumes": [volume]});
        for (more, path) in [
            (json!({"resourceLimits": {"mem": 32}}), "/resourceLimits/mem"),
            (json!({"resourceLimits": {"cpus": "all"}}), "/resourceLimits/cpus"),
            (json!({"completes": true}), "/completes"),
            (json!({"completes": "MAY", "container": volumes}), "/completes"),
            (json!({"entrypoint": ["sh"]}), "/entrypoint"),
        ] {
            let Flaws(flaws) = read(more.clone()).unwrap_err();
            assert_eq!(flaws[0].path, path, "{more}: {flaws:?}");
        }
    }
}
