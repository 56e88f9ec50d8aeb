//! HTTP redirects from standby masters to the leader.

use std::net::SocketAddr;

use api::error_code;
use libproc::http::{Body, Respond as _, Response, StatusCode, header};
use types::MasterInfo;

use crate::detect::Detector;

/// Start of the response of a master that knows no leader. The status is 503.
pub const NO_LEADER: &str = "No leader elected";

/// Returns the response with status 503 that makes clients try again, or try another master. `target`: path and query
/// of the request.
pub fn not_ready(target: &str) -> Response {
    let text = format!("{NO_LEADER}, or it is not ready yet\n");
    let mut response = Response::error(StatusCode::SERVICE_UNAVAILABLE, text);
    // Browsers load the page again. Without a URL, they only scroll if the address has a fragment.
    let query = target.split_once('?').map_or("", |(_, query)| query);
    if let Ok(refresh) = header::HeaderValue::from_bytes(format!("1; url=?{query}").as_bytes()) {
        response.headers_mut().insert(header::REFRESH, refresh);
    }
    let code = header::HeaderValue::from_static(error_code::NO_LEADER);
    response.headers_mut().insert(error_code::HEADER, code);
    response
}

/// Returns a redirect to `target` (path and query) on the leader, or status 503 while there is no
/// leader. `here`: address of this master.
pub fn redirection(detector: &Detector, here: SocketAddr, target: &str) -> Response {
    let leader = detector.leader().and_then(|leader| leader.info);
    // An elected leader that is not ready yet would otherwise redirect to itself.
    let Some(leader) = leader.filter(|leader| leader.address != here.to_string()) else {
        return not_ready(target);
    };
    let location = format!("//{}{target}", host_and_port(&leader));
    let Ok(location) = header::HeaderValue::from_bytes(location.as_bytes()) else {
        let text = "the hostname of the leader is invalid\n";
        return Response::error(StatusCode::INTERNAL_SERVER_ERROR, text);
    };
    let mut response = Response::new(Body::Full(Default::default()));
    *response.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    response.headers_mut().insert(header::LOCATION, location);
    response
}

/// Returns the hostname of a master and its port, as in a URL.
fn host_and_port(master: &MasterInfo) -> String {
    let port = master.address.rsplit(':').next().unwrap_or_default();
    match &master.hostname {
        address if address.contains(':') => format!("[{address}]:{port}"),
        name => format!("{name}:{port}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn browsers_try_again_while_there_is_no_leader() {
        let (_found, leader) = tokio::sync::watch::channel(None);
        let here = "127.0.0.1:5050".parse().unwrap();
        let response = redirection(&Detector::told(leader), here, "/?7");
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(response.headers()[header::REFRESH], "1; url=?7");
        assert_eq!(response.headers()[error_code::HEADER], "no_leader");
        assert_eq!(not_ready("/?q=ü").headers()[header::REFRESH], "1; url=?q=ü");
    }

    #[test]
    fn ipv6_addresses_are_in_brackets() {
        for (hostname, address, expected) in [
            ("::1", "[::1]:5051", "[::1]:5051"),
            ("10.0.0.1", "10.0.0.1:5050", "10.0.0.1:5050"),
            ("n1.example", "[fd00::1]:5050", "n1.example:5050"),
        ] {
            let master = MasterInfo {
                id: "m".into(),
                hostname: hostname.into(),
                address: address.into(),
                version: String::new(),
                takes_requests: false,
            };
            assert_eq!(host_and_port(&master), expected);
        }
    }
}
