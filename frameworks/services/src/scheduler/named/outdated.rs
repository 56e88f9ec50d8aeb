//! Finds stored apps that no longer match their volumes, as after a rename or the restore of a snapshot. Pure.

use api::claims::NamedVolume;

use super::{Unmountable, common_machine};
use crate::app::App;
use crate::deployment::ActionKind;
use crate::scheduler::{Refused, ServiceScheduler};

impl ServiceScheduler {
    /// Checks that an instance would start with the present data of its app.
    ///
    /// # Errors
    /// Fails if another volume with data has taken the name of one of its volumes.
    pub(in crate::scheduler) fn check_current(
        &self,
        app: &App,
        slot: u32,
    ) -> Result<(), Unmountable> {
        app.externals().try_for_each(|(_, it)| self.check_name(&it.name_for(slot)))
    }

    /// Checks that a name of stored apps has not passed from their volume to another one with data.
    fn check_name(&self, name: &str) -> Result<(), Unmountable> {
        let Some(volume) = self.named.renamed(name) else { return Ok(()) };
        let is_successor =
            |it: &NamedVolume| it.name() == name && it.role == volume.role && it.has_data();
        if self.named.all().any(is_successor) {
            let (name, now) = (name.to_owned(), volume.name().to_owned());
            return Err(Unmountable::Renamed { name, now });
        }
        Ok(())
    }

    /// Checks that the instances which a change without a claim starts would not wait for a decision of the user. They may wait for
    /// a machine or a claim.
    ///
    /// # Errors
    /// Fails with the first such instance.
    pub(super) fn check_startable(&self, app: &App, kind: ActionKind) -> Result<(), Refused> {
        let stored = self.service(&app.id).and_then(|it| it.wanted.as_ref()).map(|it| &*it.app);
        let kept = stored.filter(|_| kind == ActionKind::Scale).map_or(0, |it| it.instances);
        let check = |slot: u32| {
            let mut volumes = Vec::new();
            for name in app.externals().map(|(_, it)| it.name_for(slot)) {
                if !self.named.bound.contains_key(&name) {
                    volumes.extend(self.with_name(&name));
                    continue;
                }
                volumes.push(self.named.bound_to(&name)?);
                self.check_name(&name)?;
            }
            common_machine(&volumes).map(drop)
        };
        (kept + 1..=app.instances).try_for_each(|slot| {
            check(slot).map_err(|why| Refused::Unmountable(app.id.clone(), slot, Box::new(why)))
        })
    }
}
