//! Decides which service a name stands for, for the name server and for `/etc/hosts`. Pure.
//!
//! A task finds the services of its role, and then those of the roles above and of `*`, by their complete names, such
//! as `web.shop.tepui`. The short name `db` is the service of the task's own group, or else of the next group above. So
//! each group and each role can have its own `db`. Services of other roles have only names such as
//! `web.shop.ROLE.role.tepui`.
//!
//! There are no names between short and complete ones, such as `web.shop`, because they could hide names of the
//! internet: a service `github` in the group `/com` would become `github.com`. For the same reason, a short name with
//! dots counts only in its own group and role.

use std::cmp::Reverse;
use std::collections::{HashMap, HashSet};
use std::fmt::Write as _;

use networks::ServiceRange;
use serde::{Deserialize, Serialize};
use small_code::SortedMap;

/// Last part of complete names, such as `web.shop.tepui`.
pub(super) const DOMAIN: &str = "tepui";
/// Last parts of names that contain the role, such as `web.shop.sales.role.tepui`.
const ROLE_DOMAIN: &str = "role.tepui";
/// Maximum number of names in `/etc/hosts`. More would slow down every lookup.
const NAMES_MAX: usize = 1_000;

/// A service with its names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedService {
    /// Number of the service.
    pub number: u16,
    /// Framework, role and group of the service.
    pub owner: Viewer,
    /// Whether other roles need the name with the role. False for services that an earlier version has created.
    pub is_private: bool,
    /// Names within the group.
    pub names: Vec<String>,
}

/// The place of a task or a service in the cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Viewer {
    /// Id of its framework, whose services come first.
    pub framework: String,
    /// Parts of its role, the outermost first. Empty for `*`.
    pub role: Vec<String>,
    /// Groups of its app, the outermost first.
    pub groups: Vec<String>,
}

/// Relation of a service to a task. Of several services with a name, the first in this order gets it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Relation {
    SameFramework,
    /// The service has the task's role, or the one that is this number of levels above it.
    Role(usize),
    /// The service has the role `*`.
    AnyRole,
    /// The service has another role, but an earlier version has created it, or the client is not a task.
    Shared,
    /// Only the names with the role lead to the service.
    Foreign,
}

/// The ways to write a name of a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Form {
    Short,
    Complete,
    WithRole,
}

/// Precedence of a name: the lowest one wins.
type Rank = (bool, Relation, Reverse<usize>, u16);

impl NamedService {
    /// Returns all names of the service. Frameworks choose them, so invalid ones are left out.
    fn all_names(&self) -> impl Iterator<Item = (String, Form)> {
        let Viewer { role, groups, .. } = &self.owner;
        let forms = self.names.iter().flat_map(move |name| {
            let with_role = within(name, role.iter().chain(groups), ROLE_DOMAIN);
            let usual = [
                (name.clone(), Form::Short),
                (within(name, groups.iter(), DOMAIN), Form::Complete),
            ];
            usual.into_iter().chain((!role.is_empty()).then_some((with_role, Form::WithRole)))
        });
        forms.filter(|(name, _)| is_valid(name))
    }

    fn relation(&self, viewer: Option<&Viewer>) -> Relation {
        let role = &self.owner.role;
        match viewer {
            Some(viewer) if viewer.framework == self.owner.framework => Relation::SameFramework,
            _ if role.is_empty() => Relation::AnyRole,
            Some(viewer) if viewer.role.starts_with(role) => {
                Relation::Role(viewer.role.len() - role.len())
            }
            Some(_) if self.is_private => Relation::Foreign,
            Some(_) | None => Relation::Shared,
        }
    }

    /// Returns the precedence of one of its names. `None`: the viewer does not find the service by it.
    fn rank(&self, name: &str, form: Form, viewer: Option<&Viewer>) -> Option<Rank> {
        let (relation, groups) = (self.relation(viewer), &self.owner.groups);
        let own = viewer.iter().flat_map(|viewer| &viewer.groups);
        let common = groups.iter().zip(own).take_while(|(one, other)| one == other).count();
        let is_found = match form {
            Form::WithRole => true,
            _ if relation == Relation::Foreign => false,
            Form::Short if name.contains('.') => viewer.is_some_and(|viewer| {
                let is_own = relation == Relation::SameFramework || viewer.role == self.owner.role;
                is_own && !groups.is_empty() && viewer.groups == *groups
            }),
            Form::Short => viewer.is_some() && common == groups.len(),
            // A group named `role` must not imitate the names of another role.
            Form::Complete => {
                relation != Relation::Shared
                    || !name.to_ascii_lowercase().ends_with(&format!(".{ROLE_DOMAIN}"))
            }
        };
        // Names with a role come last, so that other roles cannot fill a file.
        is_found.then_some((form == Form::WithRole, relation, Reverse(common), self.number))
    }
}

/// The names of all services.
#[derive(Debug, Default)]
pub struct Directory {
    services: Vec<NamedService>,
    /// For each name in lower case, the indexes of the services that have it.
    by_name: HashMap<String, Vec<(usize, Form)>>,
    /// The names in [`DOMAIN`] that have names of services below them, in lower case.
    parents: HashSet<String>,
}

impl Directory {
    /// Indexes the names of services.
    pub fn new(services: Vec<NamedService>) -> Directory {
        let mut by_name: HashMap<String, Vec<(usize, Form)>> = HashMap::new();
        for (index, service) in services.iter().enumerate() {
            for (name, form) in service.all_names() {
                by_name.entry(name.to_ascii_lowercase()).or_default().push((index, form));
            }
        }
        let complete = by_name
            .iter()
            .filter(|(_, holders)| holders.iter().any(|(_, form)| *form != Form::Short));
        let parents = complete
            .flat_map(|(name, _)| name.match_indices('.').map(|(at, _)| name[at + 1..].to_owned()));
        Directory { services, parents: parents.collect(), by_name }
    }

    /// Returns whether a complete name of a service ends with this name in lower case.
    pub(super) fn has_names_below(&self, name: &str) -> bool {
        self.parents.contains(name)
    }

    /// Returns the number of the service that a task finds by a name. `viewer` is `None` for programs outside of tasks,
    /// which get no short names.
    pub(super) fn resolve(&self, name: &str, viewer: Option<&Viewer>) -> Option<u16> {
        let holders = self.by_name.get(&name.to_ascii_lowercase())?.iter();
        let ranks = holders.filter_map(|(at, form)| self.services[*at].rank(name, *form, viewer));
        ranks.min().map(|(.., number)| number)
    }

    /// Returns the first name by which a task finds a service.
    pub(super) fn name_of(&self, number: u16, viewer: &Viewer) -> Option<String> {
        let service = self.services.iter().find(|service| service.number == number)?;
        let mut names = service.all_names().map(|(name, _)| name);
        names.find(|name| self.resolve(name, Some(viewer)) == Some(number))
    }

    /// Returns the lines of `/etc/hosts` for a task. `viewer`: as for a lookup. glibc ignores the case of these names
    /// and musl does not, so a service keeps all its spellings.
    pub fn hosts_lines(&self, viewer: Option<&Viewer>, range: ServiceRange) -> String {
        let mut ranked: Vec<(Rank, String)> = Vec::new();
        for service in &self.services {
            for (name, form) in service.all_names() {
                ranked.extend(service.rank(&name, form, viewer).map(|rank| (rank, name)));
            }
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        let mut lines: SortedMap<u16, Vec<String>> = SortedMap::new();
        let found = ranked.into_iter().map(|((.., number), name)| (number, name));
        let found = found.filter(|(number, name)| self.resolve(name, viewer) == Some(*number));
        for (number, name) in found.take(NAMES_MAX) {
            let line = lines.entry(number).or_default();
            if !line.contains(&name) {
                line.push(name);
            }
        }
        let mut text = String::new();
        for (number, names) in lines {
            let _ = writeln!(text, "{}\t{}", range.address(number), names.join(" "));
        }
        text
    }
}

/// Returns a name, followed by a path from its innermost part, and by a domain.
fn within<'a>(
    name: &str,
    path: impl DoubleEndedIterator<Item = &'a String>,
    domain: &str,
) -> String {
    let mut text = name.to_owned();
    for part in path.rev() {
        text.extend([".", part]);
    }
    text + "." + domain
}

/// Returns whether a name is a single word of `/etc/hosts`, and not that of the own machine. A line break would add a
/// line.
fn is_valid(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    !name.is_empty() && name.bytes().all(is_allowed) && !name.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
pub(super) mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const RANGE: ServiceRange = ServiceRange::OF_CONTAINER;

    fn parts(path: &str) -> Vec<String> {
        path.split('/').filter(|part| !["", "*"].contains(part)).map(str::to_owned).collect()
    }

    pub(in crate::names) fn viewer(framework: &str, role: &str, app: &str) -> Viewer {
        let mut groups = parts(app);
        groups.pop();
        Viewer { framework: framework.to_owned(), role: parts(role), groups }
    }

    /// Returns a service. Its framework and its role have the same name, unless the role is `*`.
    pub(in crate::names) fn service(
        number: u16,
        owner: &str,
        id: &str,
        others: &[&str],
    ) -> NamedService {
        let role = if owner.len() == 1 { "*" } else { owner };
        let names = id.rsplit('/').take(1).chain(others.iter().copied());
        let names = names.map(str::to_owned).collect();
        NamedService { number, owner: viewer(owner, role, id), is_private: true, names }
    }

    fn number_in(text: &str, name: &str) -> Option<u16> {
        text.lines().map(str::split_whitespace).find_map(|mut words| {
            let address: Ipv4Addr = words.next()?.parse().ok()?;
            RANGE.number_of(address).filter(|_| words.any(|word| word == name))
        })
    }

    /// Returns the service that a task finds by a name, which is the same for the name server and for `/etc/hosts`.
    fn found(directory: &Directory, viewer: Option<&Viewer>, name: &str) -> Option<u16> {
        let number = directory.resolve(name, viewer);
        assert_eq!(number_in(&directory.hosts_lines(viewer, RANGE), name), number, "{name}");
        number
    }

    #[test]
    fn nearest_service_has_the_name() {
        let directory = Directory::new(vec![
            service(1, "a", "/db", &[]),
            service(2, "a", "/shop/db", &["database"]),
            service(3, "a", "/shop/web/front", &[]),
            service(300, "a", "/blog/db", &[]),
            service(5, "b", "/db", &[]),
        ]);
        for (framework, app, name, number) in [
            ("a", "/shop/web/front", "db", Some(2)),
            ("a", "/shop/web/front", "database", Some(2)),
            ("a", "/shop/db", "front", None),
            ("a", "/shop/db", "front.web.shop.tepui", Some(3)),
            ("a", "/blog/db", "db", Some(300)),
            ("a", "/blog/db", "db.shop", None),
            ("a", "/other", "db", Some(1)),
            ("b", "/other", "db", Some(5)),
            ("a", "/other", "db.shop.tepui", Some(2)),
            ("a", "/other", "db.tepui", Some(1)),
        ] {
            let viewer = viewer(framework, "*", app);
            assert_eq!(found(&directory, Some(&viewer), name), number, "{name} in {app}");
        }
        assert_eq!(found(&directory, None, "db.blog.tepui"), Some(300));
        assert_eq!(found(&directory, None, "db"), None);
    }

    #[test]
    fn task_finds_its_own_role_first_and_other_roles_only_by_their_name() {
        let directory = Directory::new(vec![
            service(1, "data", "/db", &[]),
            service(2, "data", "/shop/cache", &[]),
            service(3, "data", "/role/shop/db", &[]),
            NamedService { is_private: false, ..service(4, "data", "/old", &["queue"]) },
            service(5, "a", "/db", &["mail"]),
            service(6, "shop", "/db", &["queue"]),
            service(7, "shop/eu", "/web/db", &[]),
        ]);
        for (role, name, number) in [
            ("shop", "db", Some(6)),
            ("shop", "db.tepui", Some(6)),
            ("shop", "mail", Some(5)),
            ("shop", "cache.shop.tepui", None),
            ("shop", "cache.shop.data.role.tepui", Some(2)),
            ("shop", "db.shop.role.tepui", Some(6)),
            ("shop", "old", Some(4)),
            ("shop", "queue", Some(6)),
            ("shop", "db.web.tepui", None),
            ("shop", "db.web.eu.shop.role.tepui", Some(7)),
            ("shop/eu", "db", Some(7)),
            ("shop/eu", "db.tepui", Some(6)),
            ("shopping", "db", Some(5)),
            ("*", "db", Some(5)),
        ] {
            let viewer = viewer("jobs", role, "/web/job");
            assert_eq!(found(&directory, Some(&viewer), name), number, "{name} in {role}");
        }
        assert_eq!(found(&directory, None, "db.tepui"), Some(5));
        assert_eq!(found(&directory, None, "db.shop.role.tepui"), Some(6));
    }

    #[test]
    fn lookups_ignore_the_case_and_files_keep_all_spellings() {
        let services =
            vec![service(1, "a", "/shopdb", &["ShopDB"]), service(2, "a", "/other", &["SHOPDB"])];
        let (directory, viewer) = (Directory::new(services), viewer("a", "*", ""));
        let lines = directory.hosts_lines(Some(&viewer), RANGE);
        for (name, in_file) in [("shopdb", Some(1)), ("ShopDB", Some(1)), ("SHOPDB", None)] {
            assert_eq!(directory.resolve(name, Some(&viewer)), Some(1));
            assert_eq!(number_in(&lines, name), in_file, "{name}");
        }
    }

    #[test]
    fn names_of_the_internet_keep_their_meaning_outside_of_the_group() {
        let directory = Directory::new(vec![
            service(1, "shop", "/com/github", &["api.github.com", "LocalHost", "a\nb"]),
            service(2, "shop", "/crates.io", &["docs.rs"]),
            service(3, "a", "/com/proxy", &["example.org"]),
        ]);
        for (framework, role, app, name, number) in [
            ("shop", "shop", "/com/web", "api.github.com", Some(1)),
            ("run", "shop", "/com/web", "api.github.com", Some(1)),
            ("run", "shop/eu", "/com/web", "api.github.com", None),
            ("data", "data", "/com/web", "api.github.com", None),
            ("shop", "shop", "/com/inner/web", "api.github.com", None),
            ("shop", "shop", "/blog/web", "api.github.com", None),
            ("shop", "shop", "/com/web", "example.org", None),
            ("shop", "shop", "/com/web", "github.com", None),
            ("shop", "shop", "/com/web", "LocalHost", None),
            ("shop", "shop", "/com/web", "a\nb", None),
            ("shop", "shop", "/web", "docs.rs", None),
            ("shop", "shop", "/web", "crates.io", None),
            ("shop", "shop", "/web", "crates.io.tepui", Some(2)),
        ] {
            let viewer = viewer(framework, role, app);
            assert_eq!(found(&directory, Some(&viewer), name), number, "{name} in {role} {app}");
        }
    }

    #[test]
    fn only_files_have_a_limited_number_of_names() {
        let services = (1..=2_000).map(|number| service(number, "a", &format!("/s{number}"), &[]));
        let directory = Directory::new(services.collect());
        let text = directory.hosts_lines(None, RANGE);
        let names = text.lines().flat_map(|line| line.split_whitespace().skip(1));
        assert_eq!(names.count(), NAMES_MAX);
        assert_eq!(directory.resolve("s2000.tepui", None), Some(2_000));
    }
}
