//! Names of services in `/etc/hosts`. Pure.
//!
//! A task finds the services of its role, and then those of the roles above and of `*`, by their complete names, such as
//! `web.shop.tepui`. The short name `db` is the service of the task's own group, or else of the next group above. So each group
//! and each role can have its own `db`. Services of other roles have only names such as `web.shop.ROLE.role.tepui`.
//!
//! There are no names between short and complete ones, such as `web.shop`, because they could hide names of the internet: a service `github`
//! in the group `/com` would become `github.com`.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use api::services::{Scope, Scopes, Service};
use networks::ServiceRange;
use types::{FrameworkId, Role};

/// Last part of complete names, such as `web.shop.tepui`.
const DOMAIN: &str = "tepui";
/// Last parts of names that contain the role, such as `web.shop.sales.role.tepui`.
const ROLE_DOMAIN: &str = "role.tepui";
/// Maximum number of names in a file. More would slow down every lookup.
const NAMES_MAX: usize = 1_000;

/// A task that uses services.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Viewer<'a> {
    /// Its framework, whose services come first.
    pub(crate) framework_id: &'a FrameworkId,
    pub(crate) role: &'a Role,
    /// Id of the app that the task belongs to, such as `/shop/web`. `None`: it belongs to none.
    pub(crate) app: Option<&'a str>,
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

fn relation(service: &Service, scope: Option<&Scope>, viewer: Option<Viewer<'_>>) -> Relation {
    let scope = scope.filter(|scope| !scope.role.is_any());
    match (viewer, scope) {
        (Some(viewer), _) if *viewer.framework_id == service.framework_id => {
            Relation::SameFramework
        }
        (_, None) => Relation::AnyRole,
        (Some(viewer), Some(scope)) if viewer.role.is_within(&scope.role) => {
            Relation::Role(viewer.role.components().count() - scope.role.components().count())
        }
        (Some(_), Some(scope)) if scope.is_private => Relation::Foreign,
        (_, Some(_)) => Relation::Shared,
    }
}

/// Names in a file.
#[derive(Default)]
struct Names {
    /// Number of the service for each name in lower case.
    taken: BTreeMap<String, u16>,
    lines: BTreeMap<u16, Vec<String>>,
    count: usize,
}

impl Names {
    /// Adds a name, unless another service has it. glibc ignores the case of names and musl does not, so a service keeps all
    /// its spellings.
    fn add(&mut self, name: String, number: u16) {
        if self.count >= NAMES_MAX || !is_valid(&name) {
            return;
        }
        if *self.taken.entry(name.to_ascii_lowercase()).or_insert(number) == number {
            let line = self.lines.entry(number).or_default();
            if !line.contains(&name) {
                line.push(name);
                self.count += 1;
            }
        }
    }
}

/// Returns the lines with the names of services for a task. `None`: for programs outside of tasks, which get no short names.
pub(crate) fn lines<'a>(
    services: impl IntoIterator<Item = &'a Service>,
    scopes: &Scopes,
    viewer: Option<Viewer<'_>>,
    range: ServiceRange,
) -> String {
    let own: Vec<&str> = groups(viewer.and_then(|it| it.app).unwrap_or_default()).0;
    let mut all: Vec<(Relation, usize, &Service)> = Vec::new();
    for service in services {
        let (groups, _) = groups(&service.info.id);
        let common = groups.iter().zip(&own).take_while(|(one, other)| one == other);
        let relation = relation(service, scopes.get(&service.number), viewer);
        all.push((relation, common.count(), service));
    }
    all.sort_by_key(|(relation, common, service)| (*relation, usize::MAX - common, service.number));
    let mut names = Names::default();
    for (relation, common, service) in all.iter().filter(|it| it.0 != Relation::Foreign) {
        let (groups, _) = groups(&service.info.id);
        for name in &service.info.names {
            if viewer.is_some() && *common == groups.len() && !name.contains('.') {
                names.add(name.clone(), service.number);
            }
            let complete = within(name, &groups, DOMAIN);
            // A group named `role` must not imitate the names of another role.
            let imitates = complete.to_ascii_lowercase().ends_with(&format!(".{ROLE_DOMAIN}"));
            if !imitates || *relation != Relation::Shared {
                names.add(complete, service.number);
            }
        }
    }
    // These come last, so that other roles cannot fill the file.
    for (_, _, service) in all {
        let Some(scope) = scopes.get(&service.number).filter(|it| !it.role.is_any()) else {
            continue;
        };
        let path: Vec<&str> = scope.role.components().chain(groups(&service.info.id).0).collect();
        for name in &service.info.names {
            names.add(within(name, &path, ROLE_DOMAIN), service.number);
        }
    }
    let mut text = String::new();
    for (number, names) in names.lines {
        let _ = writeln!(text, "{}\t{}", range.address(number), names.join(" "));
    }
    text
}

/// Returns a name, followed by a path from its innermost part, and by a domain.
fn within(name: &str, path: &[&str], domain: &str) -> String {
    let parts = std::iter::once(name).chain(path.iter().rev().copied());
    parts.chain([domain]).collect::<Vec<_>>().join(".")
}

/// Returns the groups of a service, the outermost first, and its name.
fn groups(id: &str) -> (Vec<&str>, Option<&str>) {
    let mut names: Vec<&str> = id.split('/').filter(|name| !name.is_empty()).collect();
    let own = names.pop();
    (names, own)
}

/// Returns whether a name is a single word of `/etc/hosts`, and not that of the own machine. Frameworks choose names, and a
/// line break would add a line.
fn is_valid(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
    name.bytes().all(is_allowed) && !name.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use api::services::ServiceInfo;

    use super::*;

    const RANGE: ServiceRange = ServiceRange::OF_CONTAINER;

    fn service(number: u16, framework: &str, id: &str, others: &[&str]) -> Service {
        let own = groups(id).1.unwrap();
        let names = std::iter::once(own).chain(others.iter().copied());
        Service {
            number,
            framework_id: FrameworkId::new(framework).unwrap(),
            info: ServiceInfo {
                id: id.to_owned(),
                names: names.map(str::to_owned).collect(),
                ports: Vec::new(),
            },
        }
    }

    /// Returns the number of the service that a task finds by a name.
    fn found(services: &[Service], viewer: Option<Viewer<'_>>, name: &str) -> Option<u32> {
        number_in(&lines(services, &Scopes::new(), viewer, RANGE), name)
    }

    fn number_in(text: &str, name: &str) -> Option<u32> {
        let mut lines = text.lines().map(str::split_whitespace);
        lines.find_map(|mut words| {
            let address: Ipv4Addr = words.next()?.parse().ok()?;
            words.any(|word| word == name).then(|| address.to_bits() - RANGE.address(0).to_bits())
        })
    }

    #[test]
    fn nearest_service_has_the_name() {
        let services = [
            service(1, "a", "/db", &[]),
            service(2, "a", "/shop/db", &["database"]),
            service(3, "a", "/shop/web/front", &[]),
            service(300, "a", "/blog/db", &[]),
            service(5, "b", "/db", &[]),
        ];
        let of = |framework: &str, service: &'static str| {
            (FrameworkId::new(framework).unwrap(), service)
        };
        for ((framework, own), name, number) in [
            (of("a", "/shop/web/front"), "db", Some(2)),
            (of("a", "/shop/web/front"), "database", Some(2)),
            (of("a", "/shop/db"), "front", None),
            (of("a", "/shop/db"), "front.web.shop.tepui", Some(3)),
            (of("a", "/blog/db"), "db", Some(300)),
            (of("a", "/blog/db"), "db.shop", None),
            (of("a", "/other"), "db", Some(1)),
            (of("b", "/other"), "db", Some(5)),
            (of("a", "/other"), "db.shop.tepui", Some(2)),
            (of("a", "/other"), "db.tepui", Some(1)),
        ] {
            let viewer = Viewer { framework_id: &framework, role: &Role::any(), app: Some(own) };
            assert_eq!(found(&services, Some(viewer), name), number, "{name} in {own}");
        }
        let outside = None;
        assert_eq!(found(&services, outside, "db.blog.tepui"), Some(300));
        assert_eq!(found(&services, outside, "db"), None);
    }

    #[test]
    fn task_finds_its_own_role_first_and_other_roles_only_by_their_name() {
        let all = [
            (service(1, "data", "/db", &[]), "data", true),
            (service(2, "data", "/shop/cache", &[]), "data", true),
            (service(3, "data", "/role/shop/db", &[]), "data", true),
            (service(4, "data", "/old", &["queue"]), "data", false),
            (service(5, "all", "/db", &["mail"]), "*", true),
            (service(6, "shop", "/db", &["queue"]), "shop", true),
            (service(7, "eu", "/web/db", &[]), "shop/eu", true),
        ];
        let scope = |role: &str, is_private| Scope::new(Role::new(role).unwrap(), is_private);
        let scopes = all.iter().map(|(it, role, is_private)| (it.number, scope(role, *is_private)));
        let scopes: Scopes = scopes.collect();
        let services = || all.iter().map(|(service, ..)| service);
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
            let viewer = Viewer {
                framework_id: &FrameworkId::new("jobs").unwrap(),
                role: &Role::new(role).unwrap(),
                app: Some("/web/job"),
            };
            let text = lines(services(), &scopes, Some(viewer), RANGE);
            assert_eq!(number_in(&text, name), number, "{name} in {role}");
        }
        let outside = lines(services(), &scopes, None, RANGE);
        assert_eq!(number_in(&outside, "db.tepui"), Some(5));
        assert_eq!(number_in(&outside, "db.shop.role.tepui"), Some(6));
    }

    #[test]
    fn service_keeps_the_spellings_of_its_name() {
        let services =
            [service(1, "a", "/shopdb", &["ShopDB"]), service(2, "a", "/other", &["SHOPDB"])];
        let role = Role::any();
        let viewer =
            Some(Viewer { framework_id: &services[0].framework_id, role: &role, app: None });
        for (name, number) in [("shopdb", Some(1)), ("ShopDB", Some(1)), ("SHOPDB", None)] {
            assert_eq!(found(&services, viewer, name), number, "{name}");
        }
    }

    #[test]
    fn names_of_the_internet_keep_their_meaning() {
        let services = [
            service(1, "a", "/com/github", &["api.github.com"]),
            service(2, "a", "/crates.io", &["LocalHost", "docs.rs"]),
            service(3, "b", "/com/github/api", &["db", "DB"]),
        ];
        for framework in ["a", "b", "c"] {
            let framework = FrameworkId::new(framework).unwrap();
            for own in [None, Some("/com/web"), Some("/com/github/web")] {
                let viewer = Viewer { framework_id: &framework, role: &Role::any(), app: own };
                let text = lines(&services, &Scopes::new(), Some(viewer), RANGE);
                let words = text.lines().flat_map(|line| line.split_whitespace().skip(1));
                let names: Vec<&str> = words.collect();
                let is_ours = |name: &&str| !name.contains('.') || name.ends_with(".tepui");
                assert!(names.iter().all(is_ours), "{names:?}");
                let (complete, short) = ("api.github.com.com.tepui", "github");
                assert!(names.contains(&complete) && names.contains(&"crates.io.tepui"));
                assert_eq!(names.contains(&short), own.is_some(), "{names:?}");
                assert!(!names.contains(&"LocalHost"));
            }
        }
    }

    #[test]
    fn number_of_names_is_limited() {
        let services: Vec<Service> =
            (1..=2_000).map(|number| service(number, "a", &format!("/s{number}"), &[])).collect();
        let text = lines(&services, &Scopes::new(), None, RANGE);
        assert_eq!(
            text.lines().flat_map(|line| line.split_whitespace().skip(1)).count(),
            NAMES_MAX
        );
    }
}
