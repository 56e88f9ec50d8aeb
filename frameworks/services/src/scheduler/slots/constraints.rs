//! Constraints that exclude the machine with the data of a slot. The slot stays with its data.

use api::claims::Refusal;
use sdk::placement::{Constraint, Fleet, Operator};

use super::Home;
use crate::app::App;
use crate::scheduler::launch::as_offer;
use crate::scheduler::{Refused, ServiceScheduler};

/// Returns whether the machines of the slots alone decide if a constraint is met, and not the order of their starts.
fn is_decidable(constraint: &Constraint) -> bool {
    let operator = constraint.operator();
    constraint.is_of_agent()
        || matches!(operator, Operator::Unique | Operator::MaxPer(_) | Operator::Cluster)
}

impl ServiceScheduler {
    /// Returns the slots of a definition whose machines violate one of its constraints.
    fn excluded(&self, app: &App) -> Vec<(&Home, Constraint)> {
        let homes = (1..=app.instances).filter_map(|slot| self.home_with_data(app, slot));
        let (mut fleet, mut excluded) = (Fleet::default(), Vec::new());
        for home in homes {
            let machine = self.slots.machines.get(&home.agent_id);
            let Some(offer) = machine.map(|it| as_offer(&it.place)) else {
                continue;
            };
            let spec = app.task_spec();
            let constraints = spec.constraints().filter(|it| is_decidable(it));
            let violated = constraints.filter(|it| fleet.check(&offer, [*it]).is_err());
            excluded.extend(violated.map(|it| (home, it.clone())));
            fleet.add(home.name(), &offer);
        }
        excluded
    }

    /// Checks the constraints that a definition adds to the present one.
    ///
    /// # Errors
    /// Fails if one excludes a machine with data.
    pub(super) fn check_constraints(&self, app: &App) -> Result<(), Refused> {
        let before = self.wanted(&app.id).ok().map(|it| it.task_spec());
        let is_new = |constraint: &Constraint| {
            let mut before = before.iter().flat_map(|it| it.constraints());
            before.all(|it| it != constraint)
        };
        let excluded = self.excluded(app).into_iter().find(|it| is_new(&it.1));
        let Some((home, constraint)) = excluded else { return Ok(()) };
        let (constraint, host) = (constraint.to_string(), home.hostname.clone());
        // Named volumes move in another way than persistent ones.
        Err(match app.externals().next() {
            Some((_, volume)) => {
                let (service, name) = (app.id.to_string(), volume.name_for(1));
                Box::new(Refusal::Excluded { service, constraint, name, host }).into()
            }
            None => Refused::Excluded {
                app: app.id.clone(),
                slot: home.name(),
                hostname: host,
                constraint,
            },
        })
    }

    /// Describes the constraints that the slots of an app do not meet.
    pub(in crate::scheduler) fn unmet_constraints(&self, app: &App) -> Vec<String> {
        let excluded = app.keeps_data().then(|| self.excluded(app));
        let describe = |(home, constraint): (&Home, Constraint)| {
            let (name, host) = (home.name(), &home.hostname);
            format!("{name} stays with its data on {host}, against the constraint {constraint}")
        };
        excluded.into_iter().flatten().map(describe).collect()
    }
}
