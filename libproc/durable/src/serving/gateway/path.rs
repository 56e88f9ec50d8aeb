//! Splits the path of a request to an entity.

use hyper::HeaderMap;
use percent_encoding::percent_decode_str;

use crate::methods::encoded::KEY;
use crate::methods::failure::{Failure, Result};

pub(super) fn decode(part: &str) -> Result<String> {
    let invalid = |_| Failure::bad_request("the path is not valid UTF-8: encode keys as UTF-8");
    Ok(percent_decode_str(part).decode_utf8().map_err(invalid)?.into_owned())
}

/// Returns the decoded segments of a path. With the header [`KEY`], the second one is that key.
///
/// The header only delimits the key. If it replaced the key, clients could bypass a proxy's rules for paths.
pub(super) fn segments(path: &str, headers: &HeaderMap) -> Result<Vec<String>> {
    let mut segments = path.split('/').skip(1).map(decode).collect::<Result<Vec<_>>>()?;
    let Some(key) = headers.get(KEY) else { return Ok(segments) };
    let key = decode(&String::from_utf8_lossy(key.as_bytes()))?;
    if segments.get(1) == Some(&key) {
        return Ok(segments);
    }
    let range = 1..1 + key.split('/').count();
    if segments.get(range.clone()).is_none_or(|parts| parts.join("/") != key) {
        return Err(Failure::bad_request(format!(
            "the path does not contain the key {key:?} of the header Tepui-Key: configure the proxy to pass on paths \
             without normalizing them"
        )));
    }
    segments.splice(range, [key]);
    Ok(segments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decoded_key_is_found_and_normalized_key_is_refused() {
        for (path, key, expected) in [
            ("/room/a%2F%2Fb/say", "a%2F%2Fb", Some("room a//b say")),
            ("/room/team/b/say", "team%2Fb", Some("room team/b say")),
            ("/room/a/listen", "a%2Flisten", Some("room a/listen")),
            ("/room/a/%252F/say", "a%2F%252F", Some("room a/%2F say")),
            ("/room/b/say", "a%2F..%2Fb", None),
            ("/room/b/say", "%2Fb", None),
            ("/room/b/say", "b%2F", None),
            ("/room/a/b/say", "a%2F%2Fb", None),
            ("/room/listen", ".", None),
            ("/", "..", None),
        ] {
            let headers = HeaderMap::from_iter([(KEY.parse().unwrap(), key.parse().unwrap())]);
            let found = segments(path, &headers).ok().map(|it| it.join(" "));
            assert_eq!(found.as_deref(), expected, "{path} {key}");
        }
    }
}
