//! When a running task can serve requests.

/// Results of the checks of a running task.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Readiness {
    /// Whether the task has a health check.
    pub is_checked: bool,
    /// Result of the last health check. `None`: there was none.
    pub healthy: Option<bool>,
    /// Whether the task has a readiness check that has not succeeded yet.
    pub awaits_readiness: bool,
}

impl Readiness {
    /// Returns whether the task can serve requests: it is healthy and has been ready, as far as that is checked.
    pub fn is_ready(self) -> bool {
        (!self.is_checked || self.healthy == Some(true)) && !self.awaits_readiness
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn task_is_ready_when_its_checks_have_succeeded() {
        let checked = |healthy| Readiness { is_checked: true, healthy, awaits_readiness: false };
        assert!(Readiness::default().is_ready() && checked(Some(true)).is_ready());
        assert!(!checked(None).is_ready() && !checked(Some(false)).is_ready());
        let awaiting = Readiness { awaits_readiness: true, ..checked(Some(true)) };
        assert!(!awaiting.is_ready());
    }
}
