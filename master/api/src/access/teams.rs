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

fn team_of<'a>(grants: &'a [Grant], role: &Role) -> Option<&'a Role> {
    let own = of_teams(grants).filter(|it| it.users.is_empty() && it.covers(Some(role)));
    own.map(|grant| &grant.role).max_by_key(|role| role.as_str().len())
}

impl Rules {
    /// Returns the team whose id `nobody` has in a role: the nearest one with a grant that lists no users. `None`: the
    /// role uses the machine's `nobody`.
    pub fn team_of(&self, role: &Role) -> Option<&Role> {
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

/// Returns the users that different clients of different teams may use, and root if a team may use it.
pub fn shared_users(grants: &[Grant]) -> Vec<SharedUser<'_>> {
    if !has_teams(grants) {
        return Vec::new();
    }
    // The team distinguishes the ids of `nobody`.
    let mut by_user: BTreeMap<(&str, Option<&Role>), Vec<&Grant>> = BTreeMap::new();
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
        one.who != other.who && !one.role.is_within(&other.role) && !other.role.is_within(&one.role)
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
            "tasks of {}{more} may run as {}, and can then read and signal {whose}. Repeat their grants without --as, \
             or with another user for each team: see `tepui admin access list`",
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
        let team = |role: &str| team_of(&all, &role.parse().unwrap()).map(Role::as_str);
        assert_eq!(["eng/shop/web", "eng/shops"].map(team), [Some("eng/shop"), Some("eng")]);
        assert_eq!(["ads", "*"].map(team), [None; 2]);
    }

    #[test]
    fn user_is_reported_only_if_it_connects_teams() {
        for (lines, expected) in [
            (&["a shop", "b ads"][..], None),
            (&["a shop", "a ads", "* ads"], None),
            (&["a shop root"], None),
            (&["a shop www", "b shop/web www"], None),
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
