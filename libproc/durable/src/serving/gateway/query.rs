//! Reads the queries of requests to entities: the id of a call, and the arguments of a subscription.

use entities::RequestId;
use libproc::Wire;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use super::arguments;
use crate::methods::failure::{Failure, Result};

/// Returns the id in the query `request=MILLISECONDS-RANDOM`. `None`: the query is empty.
pub(super) fn request_id(query: &str) -> Result<Option<RequestId>> {
    if query.is_empty() {
        return Ok(None);
    }
    let Some(id) = query.strip_prefix("request=").filter(|id| !id.contains('&')) else {
        return Err(unexpected());
    };
    parse_id(id).map(Some)
}

pub(super) fn parse_id(id: &str) -> Result<RequestId> {
    let parts = id.split_once('-').filter(|(_, random)| random.len() >= 8);
    let dated = parts.and_then(|(ms, random)| {
        Some(RequestId::dated(ms.parse().ok()?, RequestId::named(random).to_bits()))
    });
    dated.ok_or_else(|| {
        let text = "invalid request id: send the milliseconds since 1970, `-`, and at least 8 random characters";
        Failure::bad_request(text)
    })
}

/// Returns the failure for an id that is too old or too new. A repeat cannot succeed.
pub(super) fn expired() -> Failure {
    Failure::bad_request(
        "the time in the request id is too far from that of the host: correct the client's clock. An earlier attempt \
         with this id may have been handled",
    )
}

pub(super) fn unexpected() -> Failure {
    Failure::bad_request(
        "the URL has a query: send fields as JSON in the body, and write ? in a key as %3F",
    )
}

/// Returns the arguments in a query as a JSON object.
pub(super) fn object<M: Wire>(query: &str) -> Result<Vec<u8>> {
    let decode = |part: &str| {
        let text = percent_decode_str(&part.replace('+', " ")).decode_utf8().map(String::from);
        text.map_err(|_| {
            Failure::bad_request("the query is not valid UTF-8: encode arguments as UTF-8")
        })
    };
    let (known, mut fields) = (arguments::of::<M>().unwrap_or_default(), Vec::new());
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        let (name, value) = (decode(name)?, decode(value)?);
        let value = arguments::json_of::<M>(&known, &name, value);
        fields.push(format!("{}:{value}", Value::from(name)));
    }
    Ok(format!("{{{}}}", fields.join(",")).into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    libproc::protocol! { protocol Joining { message Join { name: String, age: u8, tags: Vec<u8> }; } }

    #[test]
    fn text_stays_text_and_other_arguments_are_json() {
        let json = |query| String::from_utf8(object::<Join>(query).unwrap()).unwrap();
        assert_eq!(json("name=12&age=12&tags=%5B1%5D"), r#"{"name":"12","age":12,"tags":[1]}"#);
        assert_eq!(
            json("name=a+%22b%22&tags=1,%22x%22:2&"),
            r#"{"name":"a \"b\"","tags":"1,\"x\":2"}"#
        );
    }

    #[test]
    fn request_id_has_its_time_and_depends_on_all_its_text() {
        let id = |query| request_id(query).unwrap().unwrap();
        assert_eq!(id("request=1700000000000-abcdefgh").issued_ms(), Some(1_700_000_000_000));
        assert_eq!(id("request=5-abcdefgh"), id("request=5-abcdefgh"));
        assert_ne!(id("request=5-abcdefgh"), id("request=5-abcdefgi"));
        for query in
            ["request=5", "request=5-a", "request=x-abcdefgh", "request=5-abcdefgh&a=1", "a=1"]
        {
            assert!(request_id(query).is_err(), "{query}");
        }
    }
}
