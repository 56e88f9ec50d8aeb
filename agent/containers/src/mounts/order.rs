//! The order of mounts. A mount hides earlier ones below its target, so outer ones come first.

use std::fs;
use std::path::{Component, Path, PathBuf};

/// Target of a mount. Relative targets lie in the sandbox, and are only compared with each other.
#[derive(Debug)]
pub(super) struct Target {
    written: PathBuf,
    /// The path without symbolic links, such as `/run/app` for `/var/run/app`.
    resolved: PathBuf,
}

impl Target {
    /// Resolves a target against the current root directory. It does not have to exist.
    pub(super) fn of(path: &Path) -> Target {
        let parts = path.components().filter(|it| *it != Component::CurDir);
        let written: PathBuf = parts.collect();
        let mut ancestors = written.ancestors().filter(|it| it.is_absolute());
        let resolved = ancestors.find_map(|ancestor| {
            let existing = fs::canonicalize(ancestor).ok()?;
            Some(existing.join(written.strip_prefix(ancestor).ok()?))
        });
        Target { resolved: resolved.unwrap_or_else(|| written.clone()), written }
    }

    /// Returns whether `other` lies below this target. The written paths take precedence, because an outer mount hides
    /// the symbolic links below it.
    fn contains(&self, other: &Target) -> bool {
        let is_below = |inner: &Path, outer: &Path| {
            inner != outer && inner.starts_with(outer) && inner.is_absolute() == outer.is_absolute()
        };
        is_below(&other.written, &self.written)
            || is_below(&other.resolved, &self.resolved) && !is_below(&self.written, &other.written)
    }
}

/// Returns the indices of `targets` in the order in which they are mounted. A target only moves behind those that
/// contain it, because the source of a volume can be the target of an earlier one.
pub(super) fn outer_first(targets: &[Target]) -> Vec<usize> {
    let mut pending: Vec<usize> = (0..targets.len()).collect();
    let mut order = Vec::new();
    while !pending.is_empty() {
        let is_outermost = |index: &usize| {
            let mut others = pending.iter();
            !others.any(|other| targets[*other].contains(&targets[*index]))
        };
        let next = pending.iter().position(is_outermost).unwrap_or(0); // symbolic links can form a cycle
        order.push(pending.remove(next));
    }
    order
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    fn order<P: AsRef<Path>>(paths: &[P]) -> Vec<usize> {
        let targets = paths.iter().map(|path| Target::of(path.as_ref()));
        outer_first(&targets.collect::<Vec<_>>())
    }

    #[test]
    fn outer_mounts_come_first() {
        assert_eq!(order(&["/app/a/b", "/app/a/", "/app"]), [2, 1, 0]);
        assert_eq!(order(&["data/cache", "./data"]), [1, 0]);
    }

    #[test]
    fn unrelated_and_equal_targets_keep_their_order() {
        assert_eq!(order(&["a/b/c", "/app2/x", "/app", "/app"]), [0, 1, 2, 3]);
    }

    #[test]
    fn symbolic_links_are_followed_unless_a_mount_hides_them() {
        let directory = tempfile::tempdir().unwrap();
        let at = |path: &str| directory.path().join(path);
        for name in ["run", "var"] {
            fs::create_dir(at(name)).unwrap();
        }
        symlink("../run", at("var/run")).unwrap();
        symlink("..", at("var/up")).unwrap();
        assert_eq!(order(&[at("run/app"), at("var/run")]), [1, 0]);
        assert_eq!(order(&[at("var/run/app"), at("run")]), [1, 0]);
        assert_eq!(order(&[at("var/up"), at("var")]), [1, 0]);
    }
}
