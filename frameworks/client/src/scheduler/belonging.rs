//! Selects the scheduler that belongs to a master. Makes no requests.

use std::net::SocketAddr;

use api::authority::Rights;
use api::master::FrameworkState;
use types::{FrameworkId, Role};

/// The answer of a scheduler that was asked for its framework.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Identity {
    /// The id that its master gave it. `None`: it is not connected to a master.
    Framework(Option<FrameworkId>),
    /// The scheduler is of a release that cannot answer this.
    Unsupported,
    /// No scheduler answers at the address.
    Silent,
}

/// A scheduler in the list of a master.
#[derive(Debug, Clone)]
pub(super) struct Listed {
    pub(super) id: FrameworkId,
    pub(super) state: FrameworkState,
    /// Address of its node. `None`: it has not connected to this master yet.
    pub(super) address: Option<SocketAddr>,
    /// The answer at that address.
    pub(super) identity: Identity,
    /// Roles whose share its tasks use.
    pub(super) roles: Vec<Role>,
    /// Whether `tepui schedulers` runs it.
    pub(super) is_supervised: bool,
}

impl Listed {
    /// Returns the address at which the scheduler certainly serves this cluster.
    ///
    /// An address alone does not prove that: after a crash, the scheduler of another cluster may have it, and
    /// 127.0.0.1 is another machine for the master than for its clients.
    fn confirmed(&self) -> Option<SocketAddr> {
        let is_it = match &self.identity {
            Identity::Framework(id) => id.as_ref() == Some(&self.id),
            Identity::Unsupported => true,
            Identity::Silent => false,
        };
        let is_active = self.state == FrameworkState::Active;
        self.address.filter(|_| is_active && is_it)
    }
}

/// The roles whose schedulers a client looks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Preference {
    /// The user requires this role.
    Required(Role),
    /// The user has set this role for all commands.
    Set(Role),
    /// The [roles of the client](roles_of). Empty: it has none, or they are unknown.
    Granted(Vec<Role>),
}

/// Returns the schedulers of the preferred roles, or all if those have none and another one may serve.
pub(super) fn prefer(mut listed: Vec<Listed>, preference: &Preference) -> Vec<Listed> {
    let is_left = |one: &Listed| one.state != FrameworkState::Completed;
    // These start a scheduler for each team, so the one that is missing is about to register.
    let is_supervised = listed.iter().any(|one| one.is_supervised && is_left(one));
    let any = [Role::any()];
    let (roles, is_required) = match preference {
        Preference::Required(role) => (std::slice::from_ref(role), true),
        Preference::Set(role) => (std::slice::from_ref(role), is_supervised),
        Preference::Granted(roles) if roles.is_empty() => (&any[..], false),
        Preference::Granted(roles) => (&roles[..], is_supervised),
    };
    let is_own =
        |one: &Listed| is_left(one) && roles.contains(one.roles.first().unwrap_or(&any[0]));
    // A queue can serve several roles.
    let is_shared = |one: &Listed| is_left(one) && one.roles.iter().any(|it| roles.contains(it));
    if listed.iter().any(is_own) {
        listed.retain(is_own);
    } else if is_required || listed.iter().any(is_shared) {
        listed.retain(is_shared);
    }
    listed
}

/// Returns the roles in which a client may run tasks, or else the one role that it was given to view.
pub(super) fn roles_of(rights: &Rights) -> Vec<Role> {
    let roles = rights.roles();
    let mut viewed = rights.grants.iter().map(|grant| &grant.role).filter(|role| !role.is_any());
    match viewed.next() {
        Some(first) if roles.is_empty() && viewed.all(|role| role == first) => vec![first.clone()],
        Some(_) | None => roles,
    }
}

/// Returns whether the grants of a client show it no scheduler of a role. `None`: of any role.
pub(super) fn lacks_grant(rights: &Rights, role: Option<&Role>) -> bool {
    let overlaps = |granted: &Role| {
        role.is_none_or(|role| {
            granted.is_any() || role.is_within(granted) || granted.is_within(role)
        })
    };
    !rights.operator && !rights.grants.iter().any(|grant| overlaps(&grant.role))
}

/// The scheduler of one kind that belongs to a master.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Selection {
    /// This one.
    Found(FrameworkId, SocketAddr),
    /// The user has to name one of these.
    Several(Vec<SocketAddr>),
    /// A scheduler is registered, but not connected.
    Disconnected,
    /// None is registered.
    Missing,
}

/// Selects a scheduler among all of one kind that a master lists. Of several, it is the one on the `usual` port of this
/// machine. One that does not answer counts as well: it may be the one that the user means, and only be slow.
pub(super) fn select(listed: &[Listed], usual: u16) -> Selection {
    let confirmed = listed.iter().filter_map(|one| Some((one, one.confirmed()?)));
    let confirmed: Vec<(&Listed, SocketAddr)> = confirmed.collect();
    let is_usual = |address: &SocketAddr| address.ip().is_loopback() && address.port() == usual;
    let mut preferred = confirmed.iter().filter(|(_, address)| is_usual(address));
    let is_silent =
        |one: &&Listed| one.state == FrameworkState::Active && one.identity == Identity::Silent;
    let silent = listed.iter().filter(is_silent);
    let silent: Vec<SocketAddr> = silent.filter_map(|one| one.address).collect();
    match (&confirmed[..], preferred.next()) {
        (_, Some((one, address))) => Selection::Found(one.id.clone(), *address),
        ([(one, address)], None) if silent.is_empty() => Selection::Found(one.id.clone(), *address),
        ([], None) => {
            let is_left = |one: &Listed| one.state != FrameworkState::Completed;
            match listed.iter().any(is_left) {
                true => Selection::Disconnected,
                false => Selection::Missing,
            }
        }
        (several, None) => {
            let several = several.iter().map(|(_, address)| *address);
            Selection::Several(several.chain(silent).collect())
        }
    }
}

/// Returns an address with the roles of its scheduler, by which users tell several apart.
pub(super) fn with_roles(listed: &[Listed], address: SocketAddr) -> String {
    let here = listed.iter().filter(|one| one.address == Some(address));
    let roles = here.flat_map(|one| &one.roles).filter(|role| !role.is_any());
    let roles: Vec<String> = roles.map(ToString::to_string).collect();
    match roles.as_slice() {
        [] => address.to_string(),
        roles => format!("{address} of the role {}", roles.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(text: &str) -> FrameworkId {
        FrameworkId::new(text).unwrap()
    }

    /// A scheduler that the master calls `name`, with the answer at its address.
    fn listed(name: &str, port: u16, identity: Identity) -> Listed {
        Listed {
            id: id(name),
            state: FrameworkState::Active,
            address: Some(SocketAddr::from(([127, 0, 0, 1], port))),
            identity,
            roles: Vec::new(),
            is_supervised: false,
        }
    }

    #[test]
    fn viewer_of_one_team_uses_the_schedulers_of_that_team() {
        let roles = |viewed: &[&str]| {
            let grant = |role: &&str| api::access::Grant {
                who: "viewer".to_owned(),
                role: role.parse().unwrap(),
                level: api::access::Level::View,
                users: Default::default(),
            };
            let grants = viewed.iter().map(grant).collect();
            roles_of(&Rights { who: None, everything: false, operator: false, grants })
        };
        assert_eq!(roles(&["*", "shop"]), ["shop".parse::<Role>().unwrap()]);
        assert_eq!(roles(&["*"]), []);
        assert_eq!(roles(&["shop", "data"]), []);
    }

    #[test]
    fn only_a_role_outside_all_grants_is_refused() {
        let lacks = |granted: &[&str], role: Option<&str>, operator| {
            let grant = |role: &&str| api::access::Grant {
                who: "ann".to_owned(),
                role: role.parse().unwrap(),
                level: api::access::Level::View,
                users: Default::default(),
            };
            let grants = granted.iter().map(grant).collect();
            let rights = Rights { who: None, everything: false, operator, grants };
            lacks_grant(&rights, role.map(|role| role.parse().unwrap()).as_ref())
        };
        assert!(lacks(&["physics", "biology"], Some("bio"), false) && lacks(&[], None, false));
        for granted in ["*", "bio", "bio/lab", "bio/lab/a"] {
            assert!(!lacks(&[granted], Some("bio/lab"), false), "{granted}");
        }
        assert!(!lacks(&["physics"], None, false) && !lacks(&[], Some("bio"), true));
    }

    #[test]
    fn role_of_the_client_is_preferred_and_otherwise_that_of_all() {
        let role = |name: &str| name.parse::<Role>().unwrap();
        let preferred = |names: &[&str], is_supervised, preference| {
            let one =
                |name: &&str| Listed { roles: vec![role(name)], is_supervised, ..own("a", 1) };
            let left = prefer(names.iter().map(one).collect(), &preference);
            left.iter().map(|it| it.roles[0].to_string()).collect::<Vec<_>>().join(" ")
        };
        let granted =
            |names: &[&str]| Preference::Granted(names.iter().map(|it| role(it)).collect());
        let all = ["*", "ads", "shop"];
        assert_eq!(preferred(&all, false, granted(&["shop"])), "shop");
        assert_eq!(preferred(&all, false, granted(&["ads", "shop"])), "ads shop");
        assert_eq!(preferred(&all, true, granted(&["*"])), "*");
        assert_eq!(preferred(&all, true, granted(&[])), "*");
        assert_eq!(preferred(&["shop"], false, granted(&["*"])), "shop");
        assert_eq!(preferred(&["*"], true, granted(&["shop"])), "");
        let queue =
            Listed { roles: vec![role("*"), role("shop")], is_supervised: true, ..own("a", 1) };
        assert_eq!(prefer(vec![queue], &granted(&["shop"])).len(), 1);
        assert_eq!(preferred(&["*"], false, Preference::Set(role("shop"))), "*");
        assert_eq!(preferred(&["*"], false, Preference::Required(role("shop"))), "");
    }

    fn own(name: &str, port: u16) -> Listed {
        listed(name, port, Identity::Framework(Some(id(name))))
    }

    #[test]
    fn scheduler_of_another_cluster_at_the_same_address_is_not_used() {
        let taken = |identity| select(&[listed("a", 8080, identity)], 8080);
        let other = Identity::Framework(Some(id("other")));
        for identity in [other, Identity::Framework(None), Identity::Silent] {
            assert_eq!(taken(identity), Selection::Disconnected);
        }
        let address = SocketAddr::from(([127, 0, 0, 1], 8080));
        assert_eq!(taken(Identity::Unsupported), Selection::Found(id("a"), address));
    }

    #[test]
    fn one_of_several_schedulers_is_only_used_on_the_usual_port() {
        let two = [own("a", 31_000), own("b", 31_001)];
        assert!(matches!(select(&two, 8080), Selection::Several(all) if all.len() == 2));
        assert!(matches!(select(&two, 31_001), Selection::Found(found, _) if found == id("b")));
        let slow = [own("a", 31_000), listed("b", 31_001, Identity::Silent)];
        assert!(matches!(select(&slow, 8080), Selection::Several(all) if all.len() == 2));
        let other = Identity::Framework(Some(id("other")));
        let taken = [own("a", 31_000), listed("b", 31_001, other)];
        assert!(matches!(select(&taken, 8080), Selection::Found(found, _) if found == id("a")));
    }

    #[test]
    fn roles_tell_schedulers_apart() {
        let bio = Listed { roles: vec!["bio".parse().unwrap()], ..own("b", 31_001) };
        let any = Listed { roles: vec![Role::any()], ..own("a", 31_000) };
        let all = [any, bio];
        let shown = |port| with_roles(&all, SocketAddr::from(([127, 0, 0, 1], port)));
        assert_eq!(shown(31_000), "127.0.0.1:31000");
        assert_eq!(shown(31_001), "127.0.0.1:31001 of the role bio");
    }

    #[test]
    fn disconnected_schedulers_are_expected_back_unless_they_were_removed() {
        let in_state = |state| Listed { state, ..own("a", 8080) };
        let select = |state| select(&[in_state(state)], 8080);
        assert_eq!(select(FrameworkState::Disconnected), Selection::Disconnected);
        assert_eq!(select(FrameworkState::Recovered), Selection::Disconnected);
        assert_eq!(select(FrameworkState::Completed), Selection::Missing);
        assert_eq!(super::select(&[], 8080), Selection::Missing);
    }
}
