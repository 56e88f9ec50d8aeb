//! Access rights of HTTP clients.

use std::net::IpAddr;

use super::{Caller, LocalUser, Scheme, Shown};

/// Access rights of HTTP clients without credentials. Clients with a certificate of the cluster, or
/// with the token of the shared secret (`Authorization: Bearer TOKEN`), have full access.
///
/// The status pages are `/processes`, `/metrics`, `/metrics/snapshot`, `/metrics/targets` and
/// `/help`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HttpAccess {
    /// No access. Default with TLS, where clients without a certificate fail in the handshake.
    Members,
    /// Read the status pages, only from the same machine: over loopback, or if the kernel reports the
    /// [user](super::LocalUser) of the client. Default with a shared secret.
    PagesOnLoopback,
    /// Read the status pages from anywhere, for example to collect metrics.
    Pages,
    /// Full access. Default without security. With TLS, clients still verify the node's identity.
    Anybody,
}

/// What is known about an HTTP client from its connection.
#[derive(Debug, Clone)]
pub(crate) struct HttpClient {
    pub(crate) ip: IpAddr,
    /// The client's certificate, if any.
    pub(crate) caller: Caller,
}

impl HttpAccess {
    /// Returns true if the client may make this request.
    pub(crate) fn allows<'a>(
        self,
        client: &HttpClient,
        scheme: &Scheme,
        reads_page: bool,
        credentials: impl IntoIterator<Item = &'a str>,
    ) -> bool {
        let has_user = client.caller.local_user() != LocalUser::Unknown;
        let is_here = client.ip.to_canonical().is_loopback() || has_user;
        let open = match self {
            HttpAccess::Members => false,
            HttpAccess::PagesOnLoopback => reads_page && is_here,
            HttpAccess::Pages => reads_page,
            HttpAccess::Anybody => true,
        };
        open || matches!(client.caller.shown(), Shown::Certificate(_))
            || shows_token(scheme, credentials)
    }
}

/// Returns true if the token of the shared secret is among the credentials of a client.
pub(crate) fn shows_token<'a>(
    scheme: &Scheme,
    credentials: impl IntoIterator<Item = &'a str>,
) -> bool {
    let Scheme::Secret(secret) = scheme else {
        return false;
    };
    let is_token = |token: &str| {
        let mut keys = secret.keys.keys.iter();
        keys.any(|key| key.is_token(token.trim()))
    };
    credentials.into_iter().any(|text| {
        let bearer = text.split_once(' ');
        bearer.is_some_and(|(kind, token)| kind.eq_ignore_ascii_case("bearer") && is_token(token))
    })
}

#[cfg(test)]
mod tests {
    use super::super::{Keys, Security};
    use super::*;

    #[test]
    fn client_at_own_address_of_machine_reads_pages() {
        let page = |user| {
            let ip = "10.0.0.1".parse().expect("a valid address");
            let caller = Caller::new(Shown::Nothing, user);
            let client = HttpClient { ip, caller };
            [true, false].map(|reads_page| {
                HttpAccess::PagesOnLoopback.allows(&client, &Scheme::None, reads_page, None)
            })
        };
        assert_eq!(page(LocalUser::Known(1000)), [true, false]);
        assert_eq!(page(LocalUser::Gone), [true, false]);
        assert_eq!(page(LocalUser::Unknown), [false, false]);
    }

    fn client(ip: &str, shown: Shown) -> HttpClient {
        let ip = ip.parse().expect("a valid address");
        let caller = Caller::new(shown, LocalUser::Unknown);
        HttpClient { ip, caller }
    }

    #[test]
    fn page_access_depends_on_client_address() {
        let scheme = Scheme::None;
        let near = &client("::ffff:127.0.0.1", Shown::Nothing);
        let far = &client("10.0.0.1", Shown::Nothing);
        let delegate = &client("10.0.0.1", Shown::Delegated("x".into()));
        let member = &client("10.0.0.1", Shown::Certificate("x".into()));
        for (access, pages, rest) in [
            (HttpAccess::Members, [false, false], false),
            (HttpAccess::PagesOnLoopback, [true, false], false),
            (HttpAccess::Pages, [true, true], false),
            (HttpAccess::Anybody, [true, true], true),
        ] {
            assert_eq!([near, far].map(|who| access.allows(who, &scheme, true, None)), pages);
            for who in [near, far, delegate] {
                assert_eq!(access.allows(who, &scheme, false, None), rest, "{access:?}");
            }
            assert!(access.allows(member, &scheme, false, None));
        }
    }

    #[test]
    fn token_of_each_secret_is_accepted() {
        let keys = |keys: &[[u8; 32]]| Keys::from_bytes(keys).expect("the key is long enough");
        let scheme = Security::secret(keys(&[[1; 32], [2; 32]])).scheme();
        let opens = |shown: &str| {
            let client = client("10.0.0.1", Shown::Nothing);
            HttpAccess::Members.allows(&client, &scheme, false, Some(shown))
        };
        for key in [[1; 32], [2; 32]] {
            assert!(opens(&format!("Bearer {}", keys(&[key]).http_token())));
        }
        let token = keys(&[[3; 32]]).http_token();
        for wrong in [format!("Bearer {token}"), token, "Bearer".into(), "Basic x".into()] {
            assert!(!opens(&wrong), "{wrong}");
        }
    }
}
