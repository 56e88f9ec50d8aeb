//! Jobs whose submitters have lost their grants. They wait until the grant returns, or until they are killed.

use std::collections::HashMap;
use std::sync::Arc;

use sdk::Calls;

use super::Queue;
use crate::ids::JobId;

impl Queue {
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
