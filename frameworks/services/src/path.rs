//! IDs of apps and groups: `/shop/db/redis`.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

/// Maximum length in bytes. Task IDs contain the path.
const LENGTH_MAX: usize = 200;

/// Absolute ID of an app or a group.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct PathId(Arc<str>);

/// The text is not a valid ID.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a valid ID: expected lowercase letters, digits, dots and inner hyphens, separated \
     by slashes, up to {LENGTH_MAX} bytes"
)]
pub struct BadPath(String);

impl PathId {
    /// Returns the root group, which contains everything.
    pub fn root() -> PathId {
        PathId("/".into())
    }

    /// Parses an ID. One without a leading slash is relative to `base`.
    ///
    /// # Errors
    /// Fails if the text is not a valid ID.
    pub fn parse(text: &str, base: &PathId) -> Result<PathId, BadPath> {
        let bad = || BadPath(text.chars().take(LENGTH_MAX).collect());
        let mut names: Vec<&str> = match text.starts_with('/') {
            true => Vec::new(),
            false => base.names().collect(),
        };
        for name in text.split('/').filter(|name| !name.is_empty()) {
            match name {
                "." => {}
                ".." => names.pop().map(drop).ok_or_else(bad)?,
                name if is_name(name) => names.push(name),
                _ => return Err(bad()),
            }
        }
        let path = format!("/{}", names.join("/"));
        match path.len() <= LENGTH_MAX {
            true => Ok(PathId(path.into())),
            false => Err(bad()),
        }
    }

    /// Returns the ID as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns whether this is the root group.
    pub fn is_root(&self) -> bool {
        &*self.0 == "/"
    }

    /// Returns its names, the outermost group first.
    pub fn names(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.0.split('/').filter(|name| !name.is_empty())
    }

    /// Returns the group that contains it. The root contains itself.
    pub fn parent(&self) -> PathId {
        match self.0.rsplit_once('/') {
            Some(("", _)) | None => PathId::root(),
            Some((parent, _)) => PathId(parent.into()),
        }
    }

    /// Returns whether it is `group` itself or inside it.
    pub fn is_in(&self, group: &PathId) -> bool {
        let below = |rest: &str| rest.is_empty() || rest.starts_with('/');
        group.is_root() || self.0.strip_prefix(&*group.0).is_some_and(below)
    }

    /// Returns it, and all groups that contain it except the root.
    pub(crate) fn and_groups(&self) -> impl Iterator<Item = &str> {
        let ends = self.0.match_indices('/').map(|(place, _)| place);
        let ends = ends.filter(|place| *place > 0);
        let ends = ends.chain((!self.is_root()).then_some(self.0.len()));
        ends.map(|end| &self.0[..end])
    }

    /// Joins its names with a separator.
    pub fn joined(&self, with: &str) -> String {
        self.names().collect::<Vec<_>>().join(with)
    }

    /// Joins its names in reverse order, as in a domain name.
    pub fn reversed(&self, with: &str) -> String {
        self.names().rev().collect::<Vec<_>>().join(with)
    }
}

/// Returns the entries of a group: its own, and those inside it.
pub(crate) fn entries_in<'a, V>(
    map: &'a BTreeMap<PathId, V>,
    group: &PathId,
) -> impl Iterator<Item = (&'a PathId, &'a V)> + use<'a, V> {
    let below = format!("{}/", group.as_str().trim_end_matches('/'));
    let from = (Bound::Excluded(below.as_str()), Bound::Unbounded);
    let inside = map.range::<str, _>(from);
    let inside = inside.take_while(move |(path, _)| path.as_str().starts_with(&below));
    map.get_key_value(group).into_iter().chain(inside)
}

/// Returns whether this can be one part of an ID: labels of a domain name, separated by dots.
fn is_name(name: &str) -> bool {
    let is_label = |label: &str| {
        let inner = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        !label.is_empty()
            && label.chars().all(inner)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    name.split('.').all(is_label)
}

impl fmt::Display for PathId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl Borrow<str> for PathId {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl std::str::FromStr for PathId {
    type Err = BadPath;

    fn from_str(text: &str) -> Result<PathId, BadPath> {
        PathId::parse(text, &PathId::root())
    }
}

impl TryFrom<String> for PathId {
    type Error = BadPath;

    fn try_from(text: String) -> Result<PathId, BadPath> {
        text.parse()
    }
}

impl From<PathId> for String {
    fn from(path: PathId) -> String {
        path.0.as_ref().to_owned()
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn path(text: &str) -> PathId {
        text.parse().unwrap()
    }

    #[test]
    fn relative_paths_are_resolved() {
        assert_eq!(path("//shop//db/").as_str(), "/shop/db");
        assert_eq!(path(""), PathId::root());
        let base = path("/shop/web");
        let from = |text: &str| PathId::parse(text, &base).unwrap().to_string();
        assert_eq!(from("../db"), "/shop/db");
        assert_eq!(from("cache"), "/shop/web/cache");
        assert_eq!(from("/db"), "/db");
        for bad in ["/A", "a b", "-a", "a-", "a..b", "../..", "a_b", &"x".repeat(300)] {
            assert!(bad.parse::<PathId>().is_err(), "{bad}");
        }
    }

    #[test]
    fn path_is_inside_its_groups_only() {
        let redis = path("/shop/db/redis");
        for group in ["/", "/shop", "/shop/db", "/shop/db/redis"] {
            assert!(redis.is_in(&path(group)), "{group}");
        }
        assert!(!redis.is_in(&path("/shop/d")) && !redis.is_in(&path("/shop/db/redis/x")));
        assert_eq!(redis.parent(), path("/shop/db"));
        assert_eq!(path("/shop").parent(), PathId::root());
        assert_eq!(redis.reversed("."), "redis.db.shop");
    }

    #[test]
    fn groups_contain_their_own_entries_only() {
        let paths = ["/", "/a", "/a-b", "/a.b", "/a/b", "/a/b/c", "/a/bc", "/ab", "/b"];
        let map: BTreeMap<PathId, ()> = paths.into_iter().map(|text| (path(text), ())).collect();
        let wanted = ["/x", "/a/b/c/d"].map(path);
        for group in map.keys().chain(&wanted) {
            let found = entries_in(&map, group).map(|(path, ())| path);
            let is_inside = |path: &&PathId| path.is_in(group);
            assert!(found.eq(map.keys().filter(is_inside)), "{group}");
        }
        let above = |text| path(text).and_groups().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(above("/a/b/c"), ["/a", "/a/b", "/a/b/c"]);
        assert_eq!(above("/"), [""; 0]);
    }
}
