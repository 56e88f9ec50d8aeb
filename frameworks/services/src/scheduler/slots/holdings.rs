//! The reservations and volumes of slots on one agent. Pure.

use std::collections::HashMap;

use types::{Resource, Resources};

use super::Home;
use super::home::label_of;

/// Key of volumes on space that an operator has reserved, which have no label.
const UNLABELLED: &str = "";

/// Resources by the label of their reservation, so that a slot finds its own without comparing those of all others.
#[derive(Debug, Default)]
pub(super) struct Holdings(HashMap<String, Resources>);

impl Holdings {
    /// Selects the resources that belong to one of these homes.
    pub(super) fn select(total: &Resources, homes: &[&Home]) -> Holdings {
        let (mut all, mut selected) = (Holdings::default(), Holdings::default());
        all.add(total);
        for home in homes {
            selected.replace(home, |_| true, &all.of(home));
        }
        selected
    }

    /// Returns the resources of a home.
    pub(super) fn of(&self, home: &Home) -> Resources {
        let lists = [self.0.get(&home.label()), self.0.get(UNLABELLED)];
        lists.into_iter().flatten().map(|list| list.filter(|it| home.has(it))).sum()
    }

    /// Replaces some resources of a home. Returns the former ones.
    pub(super) fn replace(
        &mut self,
        home: &Home,
        is_replaced: impl Fn(&Resource) -> bool,
        new: &Resources,
    ) -> Resources {
        let former = self.of(home).filter(is_replaced);
        for key in [home.label().as_str(), UNLABELLED] {
            if let Some(list) = self.0.get_mut(key) {
                *list -= &former;
            }
        }
        self.add(new);
        former
    }

    fn add(&mut self, resources: &Resources) {
        for resource in resources.iter() {
            let key = label_of(resource).unwrap_or(UNLABELLED);
            let list = self.0.entry(key.to_owned()).or_default();
            drop(list.insert(resource.clone())); // part of a valid list
        }
    }
}
