//! Images that consist of layers.

use std::path::{Path, PathBuf};

use nix::mount::MsFlags;

use super::attach;
use crate::Layers;

/// Maximum length of mount options: one page.
const OPTIONS_BYTES_MAX: usize = 4095;

/// Mounts the layers of an image with overlayfs, by an ordinary user or by root.
pub(super) fn lay(layers: &Layers, at: &Path, rootless: bool) -> Result<(), String> {
    let mut options = overlay_options(layers)?;
    if rootless {
        options.push_str(",userxattr");
    }
    attach(Some("overlay"), at, Some("overlay"), MsFlags::empty(), Some(&options))
}

/// Returns the mount options for overlayfs.
fn overlay_options(layers: &Layers) -> Result<String, String> {
    let text = |path: &PathBuf| match path.to_str() {
        Some(path) if !path.contains([':', ',', '\\']) => Ok(path.to_owned()),
        Some(_) | None => Err(format!("the path {} is not allowed for a layer", path.display())),
    };
    let lower = layers.lower.iter().map(text).collect::<Result<Vec<_>, _>>()?;
    let (upper, work) = (text(&layers.upper)?, text(&layers.work)?);
    let options = format!("lowerdir={},upperdir={upper},workdir={work}", lower.join(":"));
    match options.len() {
        ..=OPTIONS_BYTES_MAX => Ok(options),
        _ => Err(format!("an image with {} layers has too many for overlayfs", layers.lower.len())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlay_options_list_layers_topmost_first_and_escaped() {
        let layers = |lower: &str| Layers {
            lower: vec![lower.into(), "/b".into()],
            upper: "/u".into(),
            work: "/w".into(),
        };
        let options = overlay_options(&layers("/a")).unwrap();
        assert_eq!(options, "lowerdir=/a:/b,upperdir=/u,workdir=/w");
        assert!(overlay_options(&layers("/a,upperdir=/etc")).is_err());
        assert!(overlay_options(&layers(&"x".repeat(5000))).is_err());
    }
}
