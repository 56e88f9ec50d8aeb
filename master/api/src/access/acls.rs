//! Access control lists in the JSON of Apache Mesos, with the semantics of its local authorizer.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::{Map, Value};

use super::permission::Objects;
use super::{Object, Permission, Refusal};

/// Endpoints that the ACL `get_endpoints` can name. It does not apply to others.
pub const ENDPOINTS: [&str; 6] = [
    "/containerizer/debug",
    "/containers",
    "/files/debug",
    "/logging/toggle",
    "/metrics/snapshot",
    "/monitor/statistics",
];
/// End of a role that stands for all roles below it.
const BELOW: &str = "/%";

/// Access control lists: for each action a list of rules, of which the first match decides.
#[derive(Debug, Clone, PartialEq)]
pub struct Acls {
    /// The JSON, which agents and schedulers receive.
    text: String,
    /// Whether actions are allowed that no rule matches.
    permissive: bool,
    lists: BTreeMap<Permission, Vec<Rule>>,
}

/// Error: the text does not contain ACLs.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid ACLs: {0}")]
pub struct InvalidAcls(String);

#[derive(Debug, Clone, PartialEq)]
struct Rule {
    principals: Entity,
    objects: Entity,
}

/// The clients or objects of a rule.
#[derive(Debug, Clone, PartialEq)]
enum Entity {
    Any,
    None,
    Some(Vec<String>),
}

/// The client or the object of a request.
enum Asked<'a> {
    /// Unknown. Only matches rules for all.
    Any,
    /// One of these names.
    Names(&'a [&'a str]),
}

impl Entity {
    fn matches(&self, asked: &Asked<'_>) -> bool {
        match (self, asked) {
            (Entity::Any | Entity::None, _) => true,
            (Entity::Some(_), Asked::Any) => false,
            (Entity::Some(values), Asked::Names(names)) => {
                names.iter().any(|name| values.iter().any(|value| covers(value, name)))
            }
        }
    }
}

/// Returns whether a value of a rule stands for a name. `shop/%` stands for all roles below `shop`.
fn covers(value: &str, name: &str) -> bool {
    let below = value.strip_suffix('%').filter(|_| value.ends_with(BELOW));
    value == name || below.is_some_and(|role| name.starts_with(role))
}

impl Acls {
    /// Returns whether everyone may see everything.
    pub(super) fn show_all(&self) -> bool {
        let views = [
            Permission::ViewRoles,
            Permission::ViewFrameworks,
            Permission::ViewTasks,
            Permission::ViewExecutors,
            Permission::ViewContainers,
            Permission::ViewStandaloneContainers,
            Permission::GetQuotas,
        ];
        self.permissive && views.iter().all(|view| !self.lists.contains_key(view))
    }

    /// Returns the rule that allows an action. `names`: the client and its groups. Empty: it is unnamed.
    ///
    /// # Errors
    /// The client lacks the permission.
    pub(super) fn check(
        &self,
        names: &[&str],
        permission: Permission,
        object: &Object<'_>,
    ) -> Result<String, Refusal> {
        let who = names.first().copied().unwrap_or("an unnamed client");
        let Some(permission) = permission.listed() else {
            // A client that can issue tokens can act as any other client.
            return match permission {
                Permission::IssueTokens => Err(Refusal {
                    what: format!("{who} may not {}", permission.words()),
                    why: Some("--allow-users could allow it to act as root".to_owned()),
                }),
                _ => Ok("Apache Mesos has no list for this".to_owned()),
            };
        };
        let list = permission.name();
        let role = object.role.map(types::Role::as_str);
        let value = match permission.objects() {
            Objects::Roles => role,
            Objects::Users => object.user,
            Objects::Principals => object.principal,
            Objects::Paths => object.path,
            Objects::All => None,
        };
        let value = value.as_slice();
        let objects = if value.is_empty() { Asked::Any } else { Asked::Names(value) };
        let client = if names.is_empty() { Asked::Any } else { Asked::Names(names) };
        let rules = self.lists.get(&permission).map_or(&[][..], Vec::as_slice);
        let found = rules
            .iter()
            .position(|rule| rule.principals.matches(&client) && rule.objects.matches(&objects));
        let (is_allowed, why) = match found {
            Some(place) => {
                let rule = &rules[place];
                let is_allowed = rule.principals != Entity::None && rule.objects != Entity::None;
                (is_allowed, format!("rule {} of `{list}`", place + 1))
            }
            None => {
                let permissive = if self.permissive { "true" } else { "false" };
                let why = format!("no rule of `{list}` matches, and `permissive` is {permissive}");
                (self.permissive, why)
            }
        };
        if is_allowed {
            return Ok(why);
        }
        let on = value.first().map_or_else(String::new, |value| match permission.objects() {
            Objects::Roles => format!(" in the role {value}"),
            Objects::Users => format!(" as {value}"),
            Objects::Principals => format!(" of {value}"),
            Objects::Paths | Objects::All => format!(" {value}"),
        });
        Err(Refusal {
            what: format!("{who} may not {}{on}", permission.words()),
            why: Some(format!("{why} (--acls)")),
        })
    }
}

impl fmt::Display for Acls {
    /// Writes the JSON.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Acls {
    type Err = InvalidAcls;

    fn from_str(text: &str) -> Result<Acls, InvalidAcls> {
        let json: Map<String, Value> = serde_json::from_str(text)
            .map_err(|error| InvalidAcls(format!("expected a JSON object: {error}")))?;
        let mut acls = Acls { text: text.to_owned(), permissive: true, lists: BTreeMap::new() };
        for (name, value) in json {
            if name == "permissive" {
                let permissive = value.as_bool();
                acls.permissive = permissive
                    .ok_or_else(|| InvalidAcls("`permissive` must be true or false".to_owned()))?;
                continue;
            }
            let permission = name.parse::<Permission>().ok();
            let permission = permission
                .filter(|it| it.field().is_some())
                .ok_or_else(|| InvalidAcls(format!("Apache Mesos has no list `{name}`")))?;
            let rules =
                value.as_array().ok_or_else(|| InvalidAcls(format!("`{name}` must be a list")))?;
            let read = rules.iter().enumerate().map(|(i, rule)| {
                read_rule(permission, rule)
                    .map_err(|error| InvalidAcls(format!("rule {} of `{name}`: {error}", i + 1)))
            });
            acls.lists.insert(permission, read.collect::<Result<_, _>>()?);
        }
        Ok(acls)
    }
}

fn read_rule(permission: Permission, rule: &Value) -> Result<Rule, String> {
    let field = permission.field().unwrap_or_default();
    let expected = || format!("expected an object with `principals` and `{field}`");
    let rule = rule.as_object().ok_or_else(expected)?;
    let is_known = |name: &&String| [field, "principals"].contains(&name.as_str());
    if let Some(unknown) = rule.keys().find(|name| !is_known(name)) {
        return Err(format!("`{unknown}` is unknown: {}", expected()));
    }
    let entity = |name: &str| {
        let entity = rule.get(name).ok_or_else(expected)?;
        read_entity(entity).map_err(|error| format!("`{name}`: {error}"))
    };
    let objects = entity(field)?;
    if let Entity::Some(values) = &objects {
        let unknown = values.iter().find(|path| !ENDPOINTS.contains(&path.as_str()));
        match (permission.objects(), unknown) {
            (Objects::All, _) => {
                return Err(format!("the type of `{field}` must be ANY or NONE"));
            }
            (Objects::Paths, Some(path)) => {
                return Err(format!("`{path}` is none of {}", ENDPOINTS.join(", ")));
            }
            _ => {}
        }
    }
    Ok(Rule { principals: entity("principals")?, objects })
}

fn read_entity(entity: &Value) -> Result<Entity, String> {
    let expected = r#"expected {"values": [NAME, …]}, {"type": "ANY"} or {"type": "NONE"}"#;
    let entity = entity.as_object().ok_or(expected)?;
    if entity.keys().any(|name| !["type", "values"].contains(&name.as_str())) {
        return Err(expected.to_owned());
    }
    match entity.get("type").map(Value::as_str) {
        Some(Some("ANY")) => return Ok(Entity::Any),
        Some(Some("NONE")) => return Ok(Entity::None),
        None | Some(Some("SOME")) => {}
        Some(_) => return Err(expected.to_owned()),
    }
    let values = entity.get("values").map_or(Some(&[][..]), |it| it.as_array().map(Vec::as_slice));
    let values = values.ok_or(expected)?.iter();
    let names = values.map(|value| value.as_str().map(str::to_owned).ok_or(expected.to_owned()));
    names.collect::<Result<_, _>>().map(Entity::Some)
}

impl Serialize for Acls {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

impl<'de> Deserialize<'de> for Acls {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Acls, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use types::Role;

    use super::*;

    fn acls(text: &str) -> Acls {
        text.parse().unwrap()
    }

    fn registers(acls: &Acls, who: &str, role: &str) -> bool {
        let role: Role = role.parse().unwrap();
        let names = [who];
        let names = if who.is_empty() { &[][..] } else { &names };
        let checked = acls.check(names, Permission::RegisterFrameworks, &Object::of(&role));
        checked.is_ok()
    }

    // The examples of `docs/authorization.md` of Apache Mesos.

    #[test]
    fn only_one_principal_uses_a_role() {
        let acls = acls(
            r#"{"register_frameworks": [
                {"principals": {"values": ["foo"]}, "roles": {"values": ["analytics"]}},
                {"principals": {"type": "NONE"}, "roles": {"values": ["analytics"]}}]}"#,
        );
        assert!(registers(&acls, "foo", "analytics") && registers(&acls, "foo", "*"));
        assert!(!registers(&acls, "bar", "analytics") && registers(&acls, "bar", "ads"));
        assert!(!registers(&acls, "", "analytics") && registers(&acls, "", "ads"));
    }

    #[test]
    fn principal_uses_only_its_roles() {
        let acls = acls(
            r#"{"register_frameworks": [
                {"principals": {"values": ["foo"]}, "roles": {"values": ["analytics", "ads"]}},
                {"principals": {"values": ["foo"]}, "roles": {"type": "NONE"}}]}"#,
        );
        assert!(registers(&acls, "foo", "ads") && !registers(&acls, "foo", "web"));
        assert!(registers(&acls, "bar", "web"));
    }

    #[test]
    fn unmatched_requests_depend_on_permissive() {
        let acls = acls(
            r#"{"permissive": false, "run_tasks": [
                {"principals": {"type": "ANY"}, "users": {"values": ["guest", "bar"]}}]}"#,
        );
        let run = |user| {
            let object = Object::default().run_by(user);
            acls.check(&["foo"], Permission::RunTasks, &object)
        };
        assert_eq!(run(Some("guest")).unwrap(), "rule 1 of `run_tasks`");
        assert_eq!(
            run(Some("root")).unwrap_err().to_string(),
            "foo may not run tasks as root: no rule of `run_tasks` matches, and `permissive` is false (--acls)"
        );
        assert!(run(None).is_err(), "an unknown user matches only ANY");
    }

    #[test]
    fn first_match_decides() {
        let acls = acls(
            r#"{"teardown_frameworks": [
                {"principals": {"type": "NONE"}, "framework_principals": {"type": "ANY"}},
                {"principals": {"values": ["admin"]}, "framework_principals": {"type": "ANY"}}]}"#,
        );
        let object = Object::default().made_by(Some("foo"));
        for permission in [Permission::TeardownFrameworks, Permission::KillTasks] {
            assert!(acls.check(&["admin"], permission, &object).is_err());
        }
    }

    #[test]
    fn percent_stands_for_the_roles_below() {
        let acls = acls(
            r#"{"permissive": false, "register_frameworks": [
                {"principals": {"values": ["foo"]}, "roles": {"values": ["eng/%", "ads"]}}]}"#,
        );
        assert!(registers(&acls, "foo", "eng/db/a") && registers(&acls, "foo", "ads"));
        assert!(!registers(&acls, "foo", "eng") && !registers(&acls, "foo", "engine"));
    }

    #[test]
    fn all_lists_are_accepted_and_mistakes_are_named() {
        let lists = Permission::ALL.iter().filter(|it| it.field().is_some());
        let lists: Vec<String> = lists
            .map(|it| {
                let (name, field) = (it.name(), it.field().unwrap());
                format!(r#""{name}": [{{"principals": {{"type": "ANY"}}, "{field}": {{"type": "ANY"}}}}]"#)
            })
            .collect();
        let all = acls(&format!(r#"{{"permissive": false, {}}}"#, lists.join(",")));
        for permission in Permission::ALL.iter().filter(|it| it.listed().is_some()) {
            assert!(all.check(&[], *permission, &Object::default()).is_ok(), "{permission}");
        }
        let copy: Acls = serde_json::from_value(serde_json::to_value(&all).unwrap()).unwrap();
        assert_eq!(copy, all);
        for (text, part) in [
            ("[]", "a JSON object"),
            (r#"{"permissive": 1}"#, "true or false"),
            (r#"{"run_task": []}"#, "no list `run_task`"),
            (r#"{"kill_tasks": []}"#, "no list `kill_tasks`"),
            (r#"{"run_tasks": [{"users": {}}]}"#, "with `principals` and `users`"),
            (
                r#"{"run_tasks": [{"principals": {"type": "admin"}, "users": {}}]}"#,
                r#"rule 1 of `run_tasks`: `principals`: expected {"values""#,
            ),
            (
                r#"{"set_log_level": [{"principals": {}, "level": {"values": ["1"]}}]}"#,
                "must be ANY or NONE",
            ),
            (
                r#"{"get_endpoints": [{"principals": {}, "paths": {"values": ["/state"]}}]}"#,
                "/metrics/snapshot",
            ),
        ] {
            let error = text.parse::<Acls>().unwrap_err().to_string();
            assert!(error.contains(part), "{part:?} is missing in: {error}");
        }
    }
}
