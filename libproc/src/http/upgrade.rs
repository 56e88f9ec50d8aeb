//! Credentials in the headers of requests, also for WebSockets opened by browsers, which cannot set an
//! `Authorization` header.

use super::introspection::percent_decode;
use super::{HeaderMap, header};

/// Prefix of a WebSocket subprotocol name that contains credentials. The rest is percent-encoded.
const SHOWN: &str = "authorization.";

/// Returns the credentials of a client, such as `Bearer TOKEN`. It can send several, in one
/// `Authorization` header separated by commas, or in several headers: a token for the node, and a
/// name for its program.
pub fn credentials(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(header::AUTHORIZATION).iter();
    let lines = lines.filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

/// Browsers can only set subprotocol names for a WebSocket. Converts a name with credentials to an
/// `Authorization` header, unless there is one.
pub(super) fn take_authorization(headers: &mut HeaderMap) {
    if headers.contains_key(header::AUTHORIZATION) || !headers.contains_key(header::UPGRADE) {
        return;
    }
    let named = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter();
    let named = named.filter_map(|names| names.to_str().ok());
    let mut named = named.flat_map(|names| names.split(','));
    let shown = named.find_map(|name| name.trim().strip_prefix(SHOWN));
    let shown = shown.map(|shown| header::HeaderValue::try_from(percent_decode(shown)));
    if let Some(Ok(shown)) = shown {
        headers.insert(header::AUTHORIZATION, shown);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(lines: &[(&'static str, &str)]) -> Option<String> {
        let mut headers = HeaderMap::new();
        for (name, value) in lines {
            headers.insert(*name, value.parse().expect("a value"));
        }
        take_authorization(&mut headers);
        let shown = headers.get(header::AUTHORIZATION)?;
        Some(shown.to_str().expect("text").to_owned())
    }

    #[test]
    fn several_credentials_are_accepted() {
        let mut headers = HeaderMap::new();
        for line in ["Bearer a/b=, Basic x==", "Basic y"] {
            headers.append(header::AUTHORIZATION, line.parse().expect("a value"));
        }
        let all: Vec<&str> = credentials(&headers).collect();
        assert_eq!(all, ["Bearer a/b=", "Basic x==", "Basic y"]);
    }

    #[test]
    fn websocket_subprotocol_carries_token() {
        const NAMES: (&str, &str) =
            ("sec-websocket-protocol", "tepui.terminal, authorization.Bearer%20a%2Fb%3D");
        const UPGRADE: (&str, &str) = ("upgrade", "websocket");
        assert_eq!(shown(&[NAMES, UPGRADE]).as_deref(), Some("Bearer a/b="));
        assert_eq!(shown(&[NAMES]), None);
        let other = ("authorization", "Basic x");
        assert_eq!(shown(&[NAMES, UPGRADE, other]).as_deref(), Some("Basic x"));
    }
}
