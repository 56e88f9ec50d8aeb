//! Access control: what each client may do in which role.
//!
//! [`Rules`] consist of grants with a [`Level`], or of the [ACLs](Acls) of Apache Mesos. They answer whether a client
//! has a [`Permission`] for an [`Object`]. The master stores them, and sends them to agents and schedulers. This module
//! is pure: a [`Requester`](crate::authority::Requester) applies the rules to a connection.

mod acls;
mod changes;
mod jws;
mod messages;
mod oidc;
mod permission;
mod rules;
mod signatures;
mod teams;
mod token;

pub use acls::{Acls, ENDPOINTS, InvalidAcls};
pub use changes::GrantChanges;
pub use jws::{Jws, JwsKey};
pub use messages::{AccessChange, AccessQuestion, AccessSummary};
pub use oidc::{OidcIssuer, OidcRefusal, OidcSettings, OidcUser};
pub use permission::{Permission, UnknownPermission};
pub(crate) use rules::check_grants;
pub use rules::{
    EVERYONE, GROUP, Grant, InvalidGrant, Level, Mode, NOBODY, Object, Refusal, Rules, check_client,
};
pub use teams::{SharedUser, has_teams, shared_users};
pub use token::{TokenEnded, TokenIssuer, TokenKeys, TokenLifetime, TokenSeed};
