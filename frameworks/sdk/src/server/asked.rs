//! HTTP requests for frameworks.

use std::net::IpAddr;

use bytes::Bytes;
use libproc::http::{ClientIp, HeaderMap, Method, Request, StatusCode};
use serde_json::Value;

use super::Refusal;

/// Maximum memory for the value of a body, as for a call to the master.
const MAX_MEMORY_BYTES: usize = 256 << 20;

/// An HTTP request.
#[derive(Debug, Clone)]
pub struct Asked {
    /// Method. HEAD requests appear as GET.
    pub method: Method,
    /// Decoded components of the path that are not empty.
    pub path: Vec<String>,
    /// Parameters of the query.
    pub query: Query,
    /// Body.
    pub body: Bytes,
    /// IP address of the client.
    pub client: Option<IpAddr>,
    /// Headers of the request.
    pub headers: HeaderMap,
}

impl From<Request> for Asked {
    fn from(request: Request) -> Asked {
        let (head, body) = request.into_parts();
        let path = percent_encoding::percent_decode_str(head.uri.path()).decode_utf8_lossy();
        let parts = path.split('/').filter(|part| !part.is_empty());
        Asked {
            method: match head.method {
                Method::HEAD => Method::GET,
                method => method,
            },
            path: parts.map(str::to_owned).collect(),
            query: Query::of(head.uri.query()),
            body,
            client: head.extensions.get().map(|ClientIp(ip)| *ip),
            headers: head.headers,
        }
    }
}

impl Asked {
    /// Returns the components of the path, for use in `match`.
    pub fn parts(&self) -> Vec<&str> {
        self.path.iter().map(String::as_str).collect()
    }

    /// Parses the body as JSON, in the encodings that are accepted for files.
    ///
    /// # Errors
    /// The body is not JSON, or its value would need more memory than the master allows for a call.
    pub fn json(&self) -> Result<Value, Refusal> {
        let text = libproc::text::decode(&self.body);
        let text = text.map_err(|error| Refusal::bad(format!("the body is not text: {error}")))?;
        if memory_of(&text) > MAX_MEMORY_BYTES {
            let limit = MAX_MEMORY_BYTES >> 20;
            let why = format!(
                "the body needs more than {limit} MiB of memory: send its items in several requests"
            );
            return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, why));
        }
        let json = serde_json::from_str(&text);
        json.map_err(|error| Refusal::bad(format!("the body is not JSON: {error}")))
    }

    /// Returns the error for an unknown path.
    pub fn not_found(&self) -> Refusal {
        Refusal::not_found(format!("there is no /{}", self.path.join("/")))
    }

    /// Returns the error for a wrong method. [`Refusal::not_allowed`] also tells the client the right ones.
    pub fn not_allowed(&self) -> Refusal {
        let message = format!("{} is not for /{}", self.method, self.path.join("/"));
        Refusal::new(StatusCode::METHOD_NOT_ALLOWED, message)
    }
}

/// Estimates the bytes of the [`Value`] of a JSON text, without building it.
fn memory_of(json: &str) -> usize {
    const OBJECT: usize = 640; // the first node of its map
    const ITEM: usize = 2 * size_of::<Value>(); // lists and maps are half empty at worst
    let (mut bytes, mut is_text, mut is_escaped) = (json.len(), false, false);
    for byte in json.bytes() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'"' => is_text = !is_text,
            _ if is_text => is_escaped = byte == b'\\',
            b'{' => bytes += OBJECT,
            b'[' => bytes += 2 * ITEM,
            b',' | b':' => bytes += ITEM,
            _ => {}
        }
    }
    bytes
}

/// Parameters of a query, in order. Names can repeat.
#[derive(Debug, Clone, Default)]
pub struct Query(Vec<(String, String)>);

impl Query {
    /// Parses the text after the question mark.
    pub fn of(text: Option<&str>) -> Query {
        let pairs = form_urlencoded::parse(text.unwrap_or_default().as_bytes());
        Query(pairs.into_owned().collect())
    }

    /// Returns the first parameter with this name.
    pub fn get<'a>(&'a self, name: &'a str) -> Option<&'a str> {
        self.all(name).next()
    }

    /// Returns all parameters with this name.
    pub fn all<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let named = self.0.iter().filter(move |(key, _)| key == name);
        named.map(|(_, value)| value.as_str())
    }

    /// Returns whether a parameter is true. Clients in Python send `True`.
    pub fn is_set(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn asked(method: Method, target: &str, body: &'static str) -> Asked {
        let mut request = Request::new(Bytes::from_static(body.as_bytes()));
        (*request.method_mut(), *request.uri_mut()) = (method, target.parse().unwrap());
        request.into()
    }

    #[test]
    fn request_encodings_are_recognized() {
        let request = asked(Method::HEAD, "//apps/a%20b/?force=True&x=1&x=%26", "{}");
        assert_eq!((request.method.as_str(), request.parts()), ("GET", vec!["apps", "a b"]));
        assert_eq!(request.query.all("x").collect::<Vec<_>>(), ["1", "&"]);
        assert!(request.query.is_set("force") && !request.query.is_set("x"));
        assert!(request.json().is_ok());
        assert_eq!(asked(Method::POST, "/apps", "\u{feff}[1]\r\n").json().unwrap()[0], 1);
    }

    #[test]
    fn body_that_would_fill_the_memory_is_refused_but_long_text_is_not() {
        let status = |body: String| {
            let asked = Asked { body: body.into(), ..asked(Method::POST, "/job", "") };
            asked.json().err().map(|refusal| refusal.status)
        };
        let objects = "{},".repeat(500_000);
        assert_eq!(status(format!("[{objects}0]")), Some(StatusCode::PAYLOAD_TOO_LARGE));
        assert_eq!(status(format!(r#"["\"{objects}"]"#)), None);
    }

    #[test]
    fn invalid_json_is_an_error_with_reason() {
        let refusal = asked(Method::POST, "/apps", "{").json().unwrap_err();
        assert_eq!(refusal.status, StatusCode::BAD_REQUEST);
        assert!(refusal.message.starts_with("the body is not JSON: "));
    }
}
