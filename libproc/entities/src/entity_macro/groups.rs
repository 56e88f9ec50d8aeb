//! Groups and streams in entities.

use delivery::{ItemStream, StreamError};
use libproc::GroupError;
use libproc::prelude::*;
use serde::de::DeserializeOwned;

use crate::instance::entity::Entity;
use crate::instance::scope::Scope;

/// Maximum number of events that wait to be stored before further items of a stream have to wait.
const UNSTORED_MAX: u64 = 256;

/// # Groups and streams
/// Reach many processes, or receive many items.
impl<A: Entity> Scope<'_, A> {
    /// Sends `message` to all processes in a [group](Node::group) once all events so far are stored, as
    /// [`Context::tell_group`] does.
    pub fn tell_group<P: Accepts<M>, M: Wire + Clone>(&mut self, group: &str, message: &M) {
        let (group, message) = (group.to_owned(), message.clone());
        self.inner.hold(self.ctx, move |_, ctx| {
            ctx.tell_group::<P, M>(&group, &message);
        });
    }

    /// Adds this entity to a [group](Node::join) until it stops. To be a member whenever it runs, call
    /// this in [`Entity::started`].
    ///
    /// # Errors
    /// [`GroupError`] if the name is invalid, or there are too many memberships.
    pub fn join(&self, group: &str) -> Result<(), GroupError> {
        self.ctx.node().join(group, self.ctx.upid())
    }

    /// Removes this entity from a group.
    pub fn leave(&self, group: &str) {
        self.ctx.node().leave(group, self.ctx.upid());
    }

    /// Calls `each` with every item of a stream, in order, and with `None` at its end. The entity keeps
    /// running until then. If its store or its handlers are slower than the stream, the sender waits.
    ///
    /// ```
    /// use entities::{Entity, Scope, entity};
    /// use delivery::ItemStream;
    /// # use serde::{Deserialize, Serialize};
    /// # #[derive(Default, Serialize, Deserialize)]
    /// # struct Sensor { highest: u64 }
    /// # impl Entity for Sensor {
    /// #     const KIND: &'static str = "sensor";
    /// #     type Protocol = Measuring;
    /// #     type Event = u64;
    /// #     fn apply(&mut self, value: u64) { self.highest = value }
    /// # }
    ///
    /// entity! {
    ///     pub protocol Measuring for Sensor with scope {
    ///         fn Measure(&mut self, values: ItemStream<u64>) {
    ///             scope.attach(values, |sensor, value, scope| match value {
    ///                 Some(Ok(value)) if value > sensor.highest => scope.keep(sensor, value),
    ///                 Some(Ok(_)) | None => {}
    ///                 Some(Err(error)) => eprintln!("{error}"),
    ///             });
    ///         }
    ///     }
    /// }
    /// ```
    pub fn attach<T: DeserializeOwned + Send + 'static>(
        &mut self,
        items: ItemStream<T>,
        mut each: impl FnMut(&mut A, Option<Result<T, StreamError>>, &mut Scope<'_, A>) + Send + 'static,
    ) {
        self.inner.activity.begin_wait();
        let items = items.open(self.ctx.node());
        items.attach(self.ctx, move |shell, item, ctx| {
            shell.inner.activity.end_waits(u32::from(item.is_none()));
            shell.inner.activity.note_use();
            // An error means that the entity stops.
            let _ = shell.enter(ctx, |state, scope| each(state, item, scope));
            if shell.inner.journal.unstored() > UNSTORED_MAX && !ctx.is_paused() {
                ctx.pause();
                shell.inner.hold(ctx, |_, ctx| ctx.resume());
            }
        });
    }
}
