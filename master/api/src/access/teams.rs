//! Teams, and the grants that keep their tasks from being separated. A team is a role with a grant to run tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use types::Role;

use super::{EVERYONE, Grant, Level, NOBODY, Rules};

/// User whose tasks can read and signal all others.
const ROOT: &str = "root";
/// Maximum number of roles that a message names.
const NAMED_MAX: usize = 5;

fn of_teams(grants: &[Grant]) -> impl Iterator<Item = &Grant> {
    grants.iter().filter(|it| matches!(it.level, Level::Run | Level::Manage) && !it.role.is_any())
}

/// Returns whether the grants are for more than one team.
pub fn has_teams(grants: &[Grant]) -> bool {
    let mut roles = of_teams(grants).map(|grant| &grant.role);
    roles.next().is_some_and(|first| roles.any(|role| role != first))
}

fn team_of(grants: &[Grant], role: &Role) -> Option<Role> {
    let mut covering = of_teams(grants).filter(|it| it.covers(Some(role))).peekable();
    if covering.peek().is_some() {
        let own = covering.filter(|it| it.users.is_empty()).map(|grant| &grant.role);
        return own.max_by_key(|role| role.as_str().len()).cloned();
    }
    // The services of a team continue after its last member has left, and must stay separated from other teams.
    of_teams(grants).next()?;
    let top: Role = role.as_str().split('/').next()?.parse().ok()?;
    (top.for_volumes() != Role::default().for_volumes()).then_some(top)
}

impl Rules {
    /// Returns the team whose id `nobody` has in a role: the nearest role with a grant that lists no users, or the top
    /// of a role without members. `None`: the role uses the machine's `nobody`.
    pub fn team_of(&self, role: &Role) -> Option<Role> {
        team_of(&self.grants, role).filter(|_| self.acls.is_none())
    }
}

/// A Unix user through which a team can reach the tasks of another one.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct SharedUser<'a> {
    /// Name of the user.
    pub user: &'a str,
    /// Teams that may run tasks as this user.
    pub teams: BTreeSet<&'a Role>,
}

/// Returns the users that several teams may use, and root if a team may use it.
pub fn shared_users(grants: &[Grant]) -> Vec<SharedUser<'_>> {
    if !has_teams(grants) {
        return Vec::new();
    }
    // The team distinguishes the ids of `nobody`.
    let mut by_user: BTreeMap<(&str, Option<Role>), Vec<&Grant>> = BTreeMap::new();
    for grant in of_teams(grants) {
        let own = (grant.users.is_empty() && grant.who != EVERYONE).then_some(&grant.who);
        for user in grant.users.iter().chain(own) {
            let account = match user.as_str() {
                EVERYONE | "0" => (ROOT, None),
                NOBODY => (NOBODY, team_of(grants, &grant.role)),
                user => (user, None),
            };
            by_user.entry(account).or_default().push(grant);
        }
    }
    let are_apart = |one: &Grant, other: &Grant| {
        let is_nested = one.role.is_within(&other.role) || other.role.is_within(&one.role);
        let is_listed = !one.users.is_empty() || !other.users.is_empty();
        one.role != other.role && (one.who != other.who || is_listed && !is_nested)
    };
    let shared = by_user.into_iter().filter(|((user, _), all)| {
        *user == ROOT || all.iter().any(|one| all.iter().any(|other| are_apart(one, other)))
    });
    shared
        .map(|((user, _), all)| SharedUser { user, teams: all.iter().map(|it| &it.role).collect() })
        .collect()
}

impl fmt::Display for SharedUser<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let named: Vec<&str> = self.teams.iter().take(NAMED_MAX).map(|it| it.as_str()).collect();
        let more = if self.teams.len() > NAMED_MAX { " and others" } else { "" };
        let whose = if self.user == ROOT { "those of all teams" } else { "each other" };
        write!(
            f,
            "tasks of {}{more} may run as {}, and can then read and signal {whose}. Run `tepui admin access grant` \
             again for these teams, without --as or with another user for each team",
            named.join(", "),
            self.user
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses grants of the form `CLIENT ROLE USER…`.
    fn grants(lines: &[&str]) -> Vec<Grant> {
        let grant = |line: &&str| {
            let mut words = line.split(' ').map(str::to_owned);
            let (who, role) = (words.next().unwrap(), words.next().unwrap().parse().unwrap());
            Grant { who, role, level: Level::Run, users: words.collect() }
        };
        lines.iter().map(grant).collect()
    }

    #[test]
    fn team_is_the_nearest_role_with_a_grant_without_users() {
        let all = grants(&["a eng/shop", "b eng", "c ads nobody", "d *"]);
        let team = |role: &str| team_of(&all, &role.parse().unwrap());
        assert_eq!(
            ["eng/shop/web", "eng/shops"].map(team),
            ["eng/shop", "eng"].map(|it| it.parse().ok())
        );
        assert_eq!(["ads", "*"].map(team), [None, None]);
    }

    #[test]
    fn team_keeps_its_id_without_members_while_another_team_has_some() {
        let team = |lines: &[&str]| team_of(&grants(lines), &"shop/web".parse().unwrap());
        assert_eq!(
            [team(&["a shop", "b ads"]), team(&["b ads"])],
            ["shop"; 2].map(|it| it.parse().ok())
        );
        assert_eq!(team(&[]), None);
        assert_eq!(team_of(&grants(&["b ads"]), &Role::default().for_volumes()), None);
    }

    #[test]
    fn user_is_reported_only_if_it_connects_teams() {
        for (lines, expected) in [
            (&["a shop", "b ads"][..], None),
            (&["a shop", "a ads", "* ads"], None),
            (&["a shop root"], None),
            (&["a shop www", "a shop/web www"], None),
            (&["a shop www", "b shop www"], None),
            (&["a shop www", "b shop/web www"], Some("www")),
            (&["a shop www", "a ads www"], Some("www")),
            (&["a shop nobody", "b ads nobody", "c ads"], None),
            (&["a shop nobody", "b ads nobody"], Some("nobody")),
            (&["a shop www", "b ads www ads"], Some("www")),
            (&["a shop", "b ads a"], Some("a")),
            (&["a shop root", "b ads"], Some("root")),
            (&["a shop *", "b ads"], Some("root")),
        ] {
            let all = grants(lines);
            let users: Vec<&str> = shared_users(&all).iter().map(|it| it.user).collect();
            assert_eq!(users, expected.as_slice(), "{lines:?}");
        }
    }
}
