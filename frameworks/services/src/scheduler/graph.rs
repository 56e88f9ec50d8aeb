//! Dependencies between apps, and the order in which they are deployed.

use std::collections::{BTreeMap, BTreeSet};

use small_code::{Collect as _, SortIndirect as _};

use crate::path::PathId;

/// For each app, the apps that must run before it.
pub(super) type Graph = BTreeMap<PathId, BTreeSet<PathId>>;

/// Sorts apps into layers. The apps of a layer depend only on those of earlier layers.
///
/// # Errors
/// Returns apps that depend on each other, in the order of their dependencies.
pub(super) fn layers(graph: &Graph) -> Result<Vec<Vec<PathId>>, Vec<PathId>> {
    let apps: Vec<&PathId> = graph.keys().collect();
    let place = |app: &PathId| apps.binary_search(&app).ok();
    let needs = graph.values().map(|needs| needs.iter().filter_map(place).collect_set());
    let needs: Vec<BTreeSet<usize>> = needs.collect();
    let named = |places: Vec<usize>| places.into_iter().map(|place| apps[place].clone()).collect();
    let order = sdk::in_order(&needs).map_err(named)?;
    let mut depths = vec![0; apps.len()];
    let mut layers: Vec<Vec<usize>> = Vec::new();
    for app in order {
        let depth = needs[app].iter().map(|need| depths[*need] + 1).max();
        depths[app] = depth.unwrap_or(0);
        layers.resize_with(layers.len().max(depths[app] + 1), Vec::new);
        layers[depths[app]].push(app);
    }
    let sorted = |mut layer: Vec<usize>| {
        layer.sort_indirect();
        named(layer)
    };
    Ok(layers.into_iter().map(sorted).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn graph(edges: &[(&str, &[&str])]) -> Graph {
        let path = |text: &&str| text.parse().unwrap();
        let all = edges.iter();
        all.map(|(app, needs)| (path(app), needs.iter().map(path).collect())).collect()
    }

    fn shown(paths: &[PathId]) -> String {
        paths.iter().map(PathId::as_str).collect()
    }

    #[test]
    fn layers_depend_on_earlier_layers_only() {
        let graph = graph(&[("/a", &["/b", "/c"]), ("/b", &["/c"]), ("/c", &[]), ("/d", &[])]);
        let layers = layers(&graph).unwrap();
        let layers: Vec<_> = layers.iter().map(|layer| shown(layer)).collect();
        assert_eq!(layers, ["/c/d", "/b", "/a"]);
    }

    #[test]
    fn cycle_contains_only_its_own_apps() {
        let graph = graph(&[("/a", &["/b"]), ("/b", &["/c"]), ("/c", &["/b"]), ("/d", &[])]);
        assert_eq!(shown(&layers(&graph).unwrap_err()), "/b/c");
    }
}
