//! Protects against cross-site requests: browsers send a user's credentials even if a page of
//! another site triggered the request.
//!
//! Browsers state the origin of a request, and pages cannot forge it. Other programs do not send
//! these headers and are not affected.

use ::http::request::Parts;

use super::{HeaderMap, Method, Respond, Response, StatusCode, header};

/// Returns true if a page of another site sent the request, according to `Sec-Fetch-Site`, or
/// otherwise `Origin`, which browsers add to every request that may change something.
pub fn is_foreign(headers: &HeaderMap) -> bool {
    if let Some(site) = text(headers, "sec-fetch-site") {
        return !matches!(site, "same-origin" | "none");
    }
    let Some(origin) = text(headers, header::ORIGIN.as_str()) else {
        return false;
    };
    let own = text(headers, header::HOST.as_str());
    let named = origin.split_once("://").map(|(_, authority)| authority);
    named.is_none() || !named.zip(own).is_some_and(|(a, b)| a.eq_ignore_ascii_case(b))
}

/// Returns true if a page of another origin may have embedded this GET request, for example as a
/// script or image. Pages of `friends` are allowed: hosts, or addresses such as `10.0.0.1:5050`.
///
/// Without TLS, and for other hosts than localhost, browsers send at most `Referer`, which pages
/// can suppress. Therefore a browser without any of these headers counts as another origin.
pub fn is_embedded_elsewhere(headers: &HeaderMap, friends: &[&str]) -> bool {
    // Set for top-level navigation, whose response only the user sees.
    let visited = headers.contains_key(header::UPGRADE_INSECURE_REQUESTS);
    is_asked_elsewhere(headers, friends) && !visited
}

/// Returns true if a page of another origin may have triggered the request. For GET requests that
/// change something. Pages of `friends` are allowed.
pub fn is_asked_elsewhere(headers: &HeaderMap, friends: &[&str]) -> bool {
    let site = text(headers, "sec-fetch-site");
    if let Some("same-origin" | "none") = site {
        return false;
    }
    let page = text(headers, header::REFERER.as_str()).map(referring);
    match (site, page) {
        (_, Some(page)) if is_friend(page, friends) => false,
        (Some(_), _) => true,
        (None, Some(page)) => text(headers, header::HOST.as_str()) != Some(page),
        (None, None) => text(headers, header::USER_AGENT.as_str())
            .is_some_and(|agent| agent.starts_with("Mozilla/")),
    }
}

/// Returns the response to a request that a page of another site may not send, or `None` for all
/// other requests. Pages of `friends` can read. `None`: all pages can.
pub(super) fn refusal(
    head: &Parts,
    friends: impl FnOnce() -> Option<Vec<String>>,
) -> Option<Response> {
    if !is_foreign(&head.headers) {
        return None;
    }
    let reads = reads(head);
    let is_friendly = || {
        let Some(friends) = friends() else {
            return true;
        };
        let friends: Vec<&str> = friends.iter().map(String::as_str).collect();
        let page = text(&head.headers, header::REFERER.as_str()).map(referring);
        page.is_some_and(|page| is_friend(page, &friends))
    };
    if reads && (is_visit(&head.headers) || is_friendly()) {
        return None;
    }
    let text = match reads {
        true => "A page of another site may not read from this node.\n",
        false => "A page of another site may not change anything on this node.\n",
    };
    Some(Response::error(StatusCode::FORBIDDEN, text))
}

/// Returns true if a page embeds the resource as an image, whose content it cannot read.
pub(super) fn is_image(head: &Parts) -> bool {
    reads(head) && text(&head.headers, "sec-fetch-dest") == Some("image")
}

/// Returns true if a request only reads.
fn reads(head: &Parts) -> bool {
    // Browsers allow any page to open a WebSocket and read its data.
    let opens = head.headers.contains_key(header::UPGRADE);
    matches!(head.method, Method::GET | Method::HEAD) && !opens
}

/// Returns true if a user follows a link, or enters an address. Frames in other pages do not count.
fn is_visit(headers: &HeaderMap) -> bool {
    text(headers, "sec-fetch-mode") == Some("navigate")
        && text(headers, "sec-fetch-dest").is_none_or(|kind| kind == "document")
}

/// Returns whether a page, given by `host:port`, belongs to one of the friends.
fn is_friend(page: &str, friends: &[&str]) -> bool {
    friends.contains(&page) || friends.contains(&host(page))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name).and_then(|value| value.to_str().ok())
}

/// Returns host and port in the URL of a page.
fn referring(page: &str) -> &str {
    let behind = page.split_once("://").map_or(page, |(_, rest)| rest);
    behind.split(['/', '?', '#']).next().unwrap_or(behind)
}

/// Removes the port from `host:port`.
fn host(authority: &str) -> &str {
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
        Some(_) | None => authority,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in [("host", "10.0.0.1:5050")].iter().chain(lines) {
            headers.insert(*name, value.parse().expect("a value"));
        }
        headers
    }

    #[test]
    fn cross_site_requests_are_recognized() {
        for (lines, foreign) in [
            (&[][..], false),
            (&[("origin", "http://10.0.0.1:5050")], false),
            (&[("origin", "http://10.0.0.1:8080")], true),
            (&[("origin", "http://evil.example")], true),
            (&[("origin", "null")], true),
            (&[("sec-fetch-site", "cross-site")], true),
            (&[("sec-fetch-site", "same-site")], true),
            (&[("sec-fetch-site", "none")], false),
            // HeldMessages a proxy with another host name.
            (&[("sec-fetch-site", "same-origin"), ("origin", "https://ui.example")], false),
        ] {
            assert_eq!(is_foreign(&headers(lines)), foreign, "{lines:?}");
        }
    }

    #[test]
    fn pages_of_other_sites_can_only_link_here() {
        const OTHER: (&str, &str) = ("sec-fetch-site", "cross-site");
        const VISIT: (&str, &str) = ("sec-fetch-mode", "navigate");
        const SCRIPT: (&str, &str) = ("sec-fetch-mode", "no-cors");
        const MASTER: (&str, &str) = ("referer", "http://10.0.0.9:5050/");
        let (get, post) = (Method::GET, Method::POST);
        for (method, lines, refused) in [
            (&get, &[][..], false),
            (&get, &[OTHER], true),
            (&get, &[OTHER, SCRIPT], true),
            (&get, &[("sec-fetch-site", "same-site"), SCRIPT], true),
            (&get, &[("origin", "http://evil.example")], true),
            (&get, &[OTHER, VISIT, ("sec-fetch-dest", "document")], false),
            (&get, &[OTHER, VISIT, ("sec-fetch-dest", "iframe")], true),
            (&get, &[OTHER, VISIT, ("upgrade", "websocket")], true),
            (&get, &[OTHER, SCRIPT, MASTER], false),
            (&post, &[OTHER, VISIT], true),
            (&post, &[OTHER, MASTER], true),
            (&post, &[], false),
        ] {
            let mut request = ::http::Request::new(());
            (*request.method_mut(), *request.headers_mut()) = (method.clone(), headers(lines));
            let (head, ()) = request.into_parts();
            let answer = refusal(&head, || Some(vec!["10.0.0.9:5050".to_owned()]));
            assert_eq!(answer.is_some(), refused, "{method} {lines:?}");
            let reads = *method == get && !lines.contains(&("upgrade", "websocket"));
            assert_eq!(refusal(&head, || None).is_some(), refused && !reads);
        }
    }

    #[test]
    fn browser_request_without_origin_is_cross_site() {
        const BROWSER: (&str, &str) = ("user-agent", "Mozilla/5.0 (X11; Linux x86_64)");
        for (lines, elsewhere) in [
            (&[][..], false),
            (&[("user-agent", "curl/8.5")], false),
            (&[BROWSER], true),
            (&[BROWSER, ("upgrade-insecure-requests", "1")], false),
            (&[BROWSER, ("referer", "http://10.0.0.1:5050/x")], false),
            // Another port of the same host can belong to a task.
            (&[BROWSER, ("referer", "http://10.0.0.1:5051/x")], true),
            (&[BROWSER, ("referer", "http://master.example:5050/")], false),
            (&[BROWSER, ("referer", "http://evil.example/?10.0.0.1")], true),
            (&[BROWSER, ("sec-fetch-site", "cross-site")], true),
            (&[BROWSER, ("sec-fetch-site", "same-site")], true),
            (&[BROWSER, ("sec-fetch-site", "same-origin")], false),
        ] {
            let asked = is_asked_elsewhere(&headers(lines), &["master.example"]);
            assert!(asked || !elsewhere, "{lines:?}");
            let found = is_embedded_elsewhere(&headers(lines), &["master.example"]);
            assert_eq!(found, elsewhere, "{lines:?}");
        }
    }
}
