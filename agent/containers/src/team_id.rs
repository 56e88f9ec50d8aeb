//! Accounts of teams. They have ids of their own, but no entry in the user database of the machine.

use std::ops::Range;

use nix::unistd::{Gid, Uid, User};

/// Prefix of the account names of teams. The id follows.
const PREFIX: &str = "nobody#";

/// The user id, and also the group id, that `nobody` has in the tasks of one team.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TeamId(u32);

impl TeamId {
    /// All ids of teams. They are above those that useradd, SSSD and systemd assign by default, and below those for the
    /// users of images.
    pub const RANGE: Range<u32> = 0x7740_0000..0x7800_0000;

    /// Wraps an id. `None`: it is outside of [`RANGE`](TeamId::RANGE).
    pub fn new(id: u32) -> Option<TeamId> {
        TeamId::RANGE.contains(&id).then_some(TeamId(id))
    }

    /// Parses an [account name](TeamId::account). `None`: it is that of another user.
    pub fn of_account(name: &str) -> Option<TeamId> {
        TeamId::new(name.strip_prefix(PREFIX)?.parse().ok()?)
    }

    /// Returns the id.
    pub fn get(self) -> u32 {
        self.0
    }

    /// Returns the name of the user in launch requests and containers. Clients and tasks see `nobody` instead.
    pub fn account(self) -> String {
        format!("{PREFIX}{}", self.0)
    }

    fn user(self) -> User {
        User {
            name: self.account(),
            passwd: Default::default(),
            uid: Uid::from_raw(self.0),
            gid: Gid::from_raw(self.0),
            gecos: Default::default(),
            dir: "/nonexistent".into(),
            shell: "/usr/sbin/nologin".into(),
        }
    }
}

/// Returns the name that clients and tasks see for an account.
pub fn user_name(account: &str) -> &str {
    if TeamId::of_account(account).is_some() { "nobody" } else { account }
}

/// Looks up a user of the machine, or the account of a team. `None`: the name is unknown.
///
/// # Errors
/// The user database cannot be read.
pub fn account_named(name: &str) -> nix::Result<Option<User>> {
    TeamId::of_account(name).map_or_else(|| User::from_name(name), |id| Ok(Some(id.user())))
}

/// Looks up a user of the machine, or else the account of a team. `None`: the id is unknown.
pub fn account_with_id(uid: u32) -> Option<User> {
    let listed = User::from_uid(Uid::from_raw(uid)).ok().flatten();
    listed.or_else(|| TeamId::new(uid).map(TeamId::user))
}
