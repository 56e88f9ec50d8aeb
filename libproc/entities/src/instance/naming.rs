//! Warns about names of work that have a surprising effect. They are not refused, because programs may rely on it.

use crate::forms::key::escape;
use crate::instance::entity::Entity;
use crate::instance::method::{Message, Outgoing, OutgoingKind, Start};
use crate::instance::shell::Inner;

const REPLACES: &str = "a disconnect post and other work have the same name, so the later one has deleted the earlier \
                        one: give them different names, or call `cx.cancel` first if this is intended";
const LEAVES: &str = "a named post to another entity has no delay, so a later `cx.cancel` stops neither the post nor \
                      its reply: remove `.named`, and ignore an outdated reply in the method that receives it";

impl<A: Entity> Inner<A> {
    /// Checks work before it is added with this `stored` name. A host logs each warning once for each kind.
    pub(crate) fn warn_about_name(&self, stored: &str, outgoing: &Outgoing) {
        let Message { kind, key, name: method, .. } = &outgoing.message;
        let warn = |warning| {
            if self.site.store().warned.lock().insert((A::KIND, warning)) {
                let (key, name) = (&**self.site.unescaped_key(), outgoing.name.as_deref());
                tracing::warn!(kind = A::KIND, key, name, method, "{warning}");
            }
        };
        let (journal, earlier) = (&self.journal, self.journal.work(stored));
        let is_released = earlier.is_some_and(|work| journal.is_released(work));
        let replaces_other_kind = if outgoing.awaits_disconnect() {
            // Below level 4, only its method identifies a post whose grace period began before the entity started.
            !is_released
                && earlier.and_then(|work| work.call()).is_some_and(|call| call.message != *method)
        } else {
            is_released
                || journal.has_disconnect_posts() && journal.disconnect_post_named(stored).is_some()
        };
        if replaces_other_kind {
            warn(REPLACES);
        }
        if matches!(outgoing.kind, OutgoingKind::Post(Start::Now))
            && !self.is_own_method(kind, &escape(key))
        {
            warn(LEAVES);
        }
    }
}
