//! Instances that are not started again after a failure. They keep their place until a restart or a change replaces
//! them.

use sdk::Calls;

use super::service::variable;
use super::{Failure, Service, ServiceScheduler};
use crate::instance::{Instance, InstanceId};
use crate::path::PathId;

impl ServiceScheduler {
    /// Puts back an instance that has failed, so that no other one starts in its place.
    pub(super) fn keep_failed(
        &mut self,
        (id, instance): (InstanceId, &Instance),
        failure: Failure,
        calls: &mut Calls,
    ) {
        let instance =
            Instance { complete: true, unseen_ms: None, leaving: false, ..instance.clone() };
        self.require_format(3, calls);
        calls.store(variable::instance(id), &instance);
        calls.store(variable::failed(id), &(id, &failure));
        self.service_mut(&instance.app).members.insert(id);
        self.instances.insert(id, instance);
        self.failed.insert(id, failure);
    }

    /// Returns whether all instances of an app have run to their end, so that a change would run them again.
    pub(super) fn has_ended(&self, app: &PathId) -> bool {
        let mut members = self.service(app).into_iter().flat_map(|it| &it.members).peekable();
        members.peek().is_some()
            && members.all(|id| self.instance(*id).is_some_and(|it| it.complete))
    }

    /// Returns whether an instance has exited with 0.
    pub(crate) fn has_succeeded(&self, id: InstanceId) -> bool {
        self.instances.get(&id).is_some_and(|it| it.complete) && !self.failed.contains_key(&id)
    }

    /// Returns the failure of an instance of the present definition that is not started again.
    pub(super) fn final_failure(&self, service: &Service) -> Option<&Failure> {
        let config = service.wanted.as_ref()?.config;
        service.members.iter().filter_map(|id| self.failed.get(id)).find(|it| it.config == config)
    }
}
