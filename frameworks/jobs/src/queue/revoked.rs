//! Jobs that were accepted and are no longer allowed, by the grants of their submitters or by the rules of their role.
//! They wait instead of failing.

use std::collections::HashMap;
use std::sync::Arc;

use api::role_rules::BROKEN_RULE_LABEL;
use sdk::{Calls, TaskUpdate};
use types::TaskState;

use super::Queue;
use crate::ids::JobId;

impl Queue {
    /// Holds a job if the master has refused a run because of a rule, and changes the update so that the run waits
    /// again.
    pub(super) fn hold_if_forbidden(
        &mut self,
        id: JobId,
        update: &mut TaskUpdate,
        calls: &mut Calls,
    ) {
        if update.state != TaskState::Error || update.labels.get(BROKEN_RULE_LABEL).is_none() {
            return;
        }
        update.state = TaskState::Dropped;
        let Some(job) = self.jobs.get_mut(&id).filter(|job| !job.is_over()) else { return };
        job.broken_rule = update.message.as_deref().map(Arc::from);
        let is_killed = job.runs.iter().filter_map(|run| run.active()).all(|run| run.killing);
        if !job.spec.held && !is_killed {
            self.pending.remove_job(&job.spec, id);
            Arc::make_mut(&mut job.spec).held = true;
            job.store_record(None, calls);
        }
    }

    /// Applies the present rules of the cluster to the jobs that have not ended. Launched runs continue.
    pub(super) fn check_authors(&mut self, calls: &Calls) {
        let mut checked = HashMap::new();
        let mut changed: Vec<(JobId, Option<Arc<str>>)> = Vec::new();
        for job in self.jobs.values().filter(|job| !job.is_over()) {
            let Some(author) = job.origin.author.as_deref() else { continue };
            let (role, user) = (self.settings.role_of(&job.spec), self.user_of(job.id));
            let refusal: &Option<Arc<str>> =
                checked.entry((author, role, user)).or_insert_with(|| {
                    calls.check_author(author, role, user).err().map(|it| it.to_string().into())
                });
            if *refusal != job.refusal {
                changed.push((job.id, refusal.clone()));
            }
        }
        for (id, refusal) in changed {
            let Some(job) = self.jobs.get_mut(&id) else { continue };
            self.pending.remove_job(&job.spec, id);
            job.refusal = refusal;
            if job.may_start() {
                self.pending.add(&job.spec, job.queued());
            }
        }
    }
}
