//! Clusters whose clients have access tokens, or the ID tokens of a mock provider of OpenID Connect.

use std::ffi::OsStr;
use std::fs;

use test_rig::{login, server};

use crate::support::{Cluster, eventually, finish};

/// The source of the tokens in a test.
pub(super) enum Tokens {
    /// `tepui admin token`.
    Access,
    /// A provider at this URL.
    Id(String),
}

impl Tokens {
    /// Starts a provider, which answers all requests with its public key until the tests end.
    pub(super) fn of_provider() -> Tokens {
        let (listener, address) = server::listen();
        login::serve(listener);
        Tokens::Id(address)
    }

    /// Returns the name under which the master knows a user.
    pub(super) fn name(&self, user: &str) -> String {
        match self {
            Tokens::Access => user.to_owned(),
            Tokens::Id(_) => format!("oidc:{user}"),
        }
    }

    /// Starts a cluster that accepts the tokens.
    pub(super) fn cluster(&self, flags: &[&str], variables: &[(&str, &OsStr)]) -> Cluster {
        let Tokens::Id(issuer) = self else {
            return Cluster::start_with(flags, variables);
        };
        let folder = tempfile::tempdir().unwrap();
        let (settings, token) = (folder.path().join("oidc.json"), folder.path().join("token"));
        fs::write(&settings, login::settings(issuer)).unwrap();
        let variables = [variables, &[("TEPUI_OIDC", settings.as_os_str())]].concat();
        let cluster = Cluster::start_with(flags, &variables);
        fs::write(&token, self.issue(&cluster, "first")).unwrap();
        eventually("the master knows the key of the provider", || {
            let mut command = cluster.command(&["ps"]);
            command.env("TEPUI_TOKEN_FILE", &token);
            finish(command).code == Some(0)
        });
        cluster
    }

    /// Returns a new token of a user.
    pub(super) fn issue(&self, cluster: &Cluster, user: &str) -> String {
        let Tokens::Id(issuer) = self else {
            return cluster.run(&["admin", "token", user]).text();
        };
        login::id_token(issuer, user, None)
    }
}
