//! Entries of the audit log for the requests of clients.

use api::audit::{self, Action, Entry, Identity, Purpose, Rejected};
use types::Role;

/// What a client has requested in a turn of the framework.
pub(super) struct Audited {
    pub(super) identity: Identity,
    pub(super) actions: Vec<Action>,
    /// Why the client may not do that.
    pub(super) refused: Option<String>,
    /// Whether the framework has changed something.
    pub(super) has_effect: bool,
    /// Why the rules of the cluster would refuse it, while they are observed.
    pub(super) objection: Option<String>,
    /// Role of the framework.
    pub(super) role: Option<Role>,
}

impl Audited {
    /// Writes the entries for the API `program`. Returns the changes for the history of the cluster.
    pub(super) fn record(self, program: &str) -> Vec<Entry> {
        let mut changes = Vec::new();
        for action in self.actions {
            let purpose = action.purpose;
            let action = action.in_role(self.role.clone());
            let outcome = match &self.refused {
                Some(why) if !self.has_effect => Err(Rejected::Refused(why.clone())),
                _ if self.has_effect || purpose == Purpose::Access => Ok(()),
                _ => continue, // it only reads, or was not possible
            };
            let is_done = outcome.is_ok();
            let entry = Entry::new(self.identity.clone(), program, action, outcome);
            let entry = entry.despite(self.objection.clone());
            audit::record(&entry, purpose);
            if is_done && purpose == Purpose::Change {
                changes.push(entry);
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(action: Action, refused: Option<&str>, has_effect: bool) -> usize {
        let audited = Audited {
            identity: Identity::default(),
            actions: vec![action],
            refused: refused.map(str::to_owned),
            has_effect,
            objection: None,
            role: None,
        };
        audited.record("services").len()
    }

    #[test]
    fn only_changes_that_were_made_become_history() {
        let change = || Action::change("scale_app", "/web");
        assert_eq!(changes(change(), None, true), 1);
        assert_eq!(changes(change(), None, false), 0, "nothing changed");
        assert_eq!(changes(change(), Some("bob may not"), false), 0);
        assert_eq!(changes(Action::work("submit_job", 1), None, true), 0);
        assert_eq!(changes(Action::access("read_output", 1), None, false), 0);
    }
}
