//! `tepui admin token`: access tokens for clients.

use std::fs::{File, Permissions};
use std::io;
use std::os::fd::AsFd as _;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use api::access::{AccessChange, AccessSummary};
use api::master::{ChangeAccess, IssueToken};

use crate::client::Client;
use crate::{flags, output};

/// Default prefix of the users of an OpenID Connect provider.
const OIDC: &str = "oidc:";

/// Print an access token, with which a client proves its name
///
/// Commands use the token in the file of TEPUI_TOKEN_FILE, and HTTP clients send it as `Authorization: Bearer TOKEN`.
/// It allows what `tepui admin access` grants to the name.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui admin token shop-ci --for=90days > shop-ci.token
  TEPUI_TOKEN_FILE=shop-ci.token tepui run true
  tepui admin token shop-ci --revoke         # makes all its tokens invalid
")]
pub(super) struct Args {
    /// Name of the client
    who: String,
    /// Time until the token expires
    #[arg(long = "for", value_name = "DURATION", default_value = "30days", value_parser = flags::duration)]
    lifetime: Duration,
    /// Make all tokens invalid that were issued to the client so far, also the ID tokens of a user such as oidc:alice
    #[arg(long, conflicts_with = "lifetime")]
    revoke: bool,
}

/// Prints or revokes tokens.
///
/// # Errors
/// Fails if the master does not answer, or refuses.
pub(super) async fn run(args: Args, client: &Client) -> Result<()> {
    let Args { who, lifetime, revoke } = args;
    if revoke {
        revoke_all(client, &who).await?;
        return output::line(&format!("The tokens of {who} are invalid."));
    }
    let token = client.ask(IssueToken { who, lifetime }).await?;
    let token = token.map_err(|error| anyhow!(error))?;
    hide_output().context("could not protect the file for the token")?;
    output::line(&token)
}

/// Makes all tokens of a client invalid. Returns the rules with its grants.
///
/// # Errors
/// Fails if the master does not answer, or refuses.
pub(super) async fn revoke_all(client: &Client, who: &str) -> Result<AccessSummary> {
    let change = AccessChange::RevokeTokens { who: who.to_owned() };
    let revoked = client.ask(ChangeAccess { change }).await?;
    let access = revoked.map_err(|error| anyhow!(error))?;
    if who.starts_with(OIDC) {
        // Masters that do not name the client are of a version that ignores revocations of ID tokens.
        if access.client.is_none() {
            bail!(
                "the master has an earlier version, which cannot revoke ID tokens: upgrade the masters, or remove the \
                     grants with `tepui admin access revoke {who}`"
            );
        }
        output::note(&format!(
            "tepui: {who} gets a valid token by logging in again, until you disable the account at the provider"
        ));
    } else if !access.has_acls && !access.grants.iter().any(|grant| grant.who == who) {
        // The masters keep no list of tokens, so grants are the only names that they know.
        output::note(&format!(
            "tepui: no grant names {who}: if that is unexpected, check the name with `tepui admin access list`"
        ));
    }
    Ok(access)
}

/// Makes standard output readable only for its owner, if it is a new file.
fn hide_output() -> io::Result<()> {
    let file = File::from(io::stdout().as_fd().try_clone_to_owned()?);
    let metadata = file.metadata()?;
    if metadata.is_file() && metadata.len() == 0 {
        file.set_permissions(Permissions::from_mode(0o600))?;
    }
    Ok(())
}
