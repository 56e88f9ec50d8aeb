//! Removes unused images and layers.

use std::collections::BTreeSet;
use std::fs;

use crate::{ImageError, Reference, Store};

/// Number of removed images and layers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Pruned {
    /// Images.
    pub images: usize,
    /// Layers.
    pub layers: usize,
}

/// Removes all images that no container uses and that are not `excluded`. `None`: nothing was
/// removed, because an image is being pulled.
///
/// # Errors
/// A file cannot be removed.
pub fn prune(store: &Store, excluded: &[String]) -> Result<Option<Pruned>, ImageError> {
    let Some(_guard) = store.change_it()? else {
        return Ok(None);
    };
    let excluded = excluded.iter().filter_map(|name| name.parse::<Reference>().ok());
    let excluded: BTreeSet<String> = excluded.map(|name| name.familiar()).collect();
    let containers = store.containers().into_iter();
    let used = containers.filter_map(|container_id| store.image_of(&container_id));
    let mut layers = BTreeSet::new();
    let mut images = BTreeSet::new();
    for image in used {
        layers.extend(image.layers);
        images.insert(image.reference);
    }
    let mut pruned = Pruned::default();
    for (file, record) in store.records() {
        let tag = record.reference.split('@').next().unwrap_or_default();
        let is_excluded = excluded.contains(&record.reference) || excluded.contains(tag);
        if is_excluded || images.contains(&record.reference) {
            layers.extend(record.layers);
        } else {
            fs::remove_file(file).map_err(ImageError::Write)?;
            pruned.images += 1;
        }
    }
    store.remove_lookups()?;
    let all = store.layers().into_iter();
    let names = all.filter_map(|layer| layer.file_name()?.to_str().map(str::to_owned));
    let unused: Vec<String> = names.filter(|name| !layers.contains(name)).collect();
    store.remove_layers(&unused)?;
    pruned.layers = unused.len();
    Ok(Some(pruned))
}
