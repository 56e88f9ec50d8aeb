//! Request targets: the path, which is routed like in Apache Mesos, and the query.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

/// Maximum number of query parameters that are read.
const MAX_PARAMETERS: usize = 100;

/// Returns the decoded components of a path, without empty ones: both `/slave(1)//state/` and
/// `/slave%281%29/state` result in `slave(1)` and `state`. Returns `None` if a component is not
/// valid UTF-8.
pub fn parts(path: &str) -> Option<Vec<Cow<'_, str>>> {
    let parts = path.split('/').filter(|part| !part.is_empty());
    parts.map(|part| percent_decode_str(part).decode_utf8().ok()).collect()
}

/// Returns the route for a path: the longest one that is a prefix of the path. For example,
/// `/api/v1/operator` is handled by `/api/v1`.
///
/// The path may start with the id of the process, as in `/master/state`, and end with `.json`.
pub fn route<'r>(path: &str, process: &str, routes: &[&'r str]) -> Option<&'r str> {
    let path = parts(path)?;
    let path = match path.split_first() {
        Some((first, rest)) if first == process => rest,
        Some(_) | None => &path[..],
    };
    let serves = |route: &str| {
        let parts: Vec<&str> = route.split('/').filter(|part| !part.is_empty()).collect();
        let fits = parts.len() <= path.len()
            && parts.iter().zip(path).all(|(ours, theirs)| *ours == without_suffix(theirs));
        fits.then_some(parts.len())
    };
    let serving = routes.iter().filter_map(|route| Some((serves(route)?, *route)));
    serving.max_by_key(|(parts, _)| *parts).map(|(_, route)| route)
}

/// Returns the first parameter with this name in a query such as `path=%2Flog&offset=0`.
pub fn parameter<'q>(query: &'q str, name: &str) -> Option<Cow<'q, str>> {
    let mut parameters = form_urlencoded::parse(query.as_bytes()).take(MAX_PARAMETERS);
    parameters.find(|(ours, _)| ours == name).map(|(_, value)| value)
}

fn without_suffix(part: &str) -> &str {
    part.strip_suffix(".json").unwrap_or(part)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn path_is_split_and_decoded() {
        assert_eq!(parts("/slave%281%29//state/").unwrap(), ["slave(1)", "state"]);
        assert_eq!(parts("/a%2Fb/%C3%BC").unwrap(), ["a/b", "ü"]);
        assert_eq!(parts("/100%/%zz").unwrap(), ["100%", "%zz"]);
        assert_eq!(parts("/"), Some(Vec::new()));
        assert_eq!(parts("/%ff"), None);
    }

    #[test]
    fn longest_matching_route_is_used() {
        let routes = ["/api/v1", "/api/v1/scheduler", "/state", "/files/read"];
        let route = |path| super::route(path, "master", &routes);
        assert_eq!(route("/api/v1"), Some("/api/v1"));
        assert_eq!(route("/api/v1/operator"), Some("/api/v1"));
        assert_eq!(route("/api/v1/scheduler"), Some("/api/v1/scheduler"));
        assert_eq!(route("/master/api/v1/scheduler/"), Some("/api/v1/scheduler"));
        assert_eq!(route("/master/state.json"), Some("/state"));
        assert_eq!(route("/slave(1)/state"), None);
        assert_eq!(route("/api"), None);
        assert_eq!(route("/"), None);
        assert_eq!(super::route("/slave(1)/state", "slave(1)", &routes), Some("/state"));
    }

    #[test]
    fn query_parameters_are_decoded() {
        let query = "path=%2Fvar%2Flog&offset=0&name=a+b&offset=7&flag";
        assert_eq!(parameter(query, "path").unwrap(), "/var/log");
        assert_eq!(parameter(query, "offset").unwrap(), "0");
        assert_eq!(parameter(query, "name").unwrap(), "a b");
        assert_eq!(parameter(query, "flag").unwrap(), "");
        assert_eq!(parameter(query, "jsonp"), None);
    }
}
