//! Content negotiation: the formats of requests and responses.

use super::body::{BadCall, Encoding, request_encoding};

/// Media type of a RecordIO stream.
pub const RECORDIO: &str = "application/recordio";

/// Maximum number of media ranges that are read from an `Accept` header.
const MAX_RANGES: usize = 100;

/// Format of a body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Form {
    /// A single message. Also used to request a stream of events, which then has this
    /// `Content-Type` although its events are encoded as RecordIO.
    Message(Encoding),
    /// A stream of messages declared as RecordIO.
    Records(Encoding),
}

impl Form {
    /// Returns the encoding of each message.
    pub const fn encoding(self) -> Encoding {
        match self {
            Form::Message(encoding) | Form::Records(encoding) => encoding,
        }
    }

    /// Returns the `Content-Type`.
    pub const fn content_type(self) -> &'static str {
        match self {
            Form::Message(encoding) => encoding.media_type(),
            Form::Records(_) => RECORDIO,
        }
    }

    /// Returns the `Message-Content-Type`, if the format requires it.
    pub const fn message_content_type(self) -> Option<&'static str> {
        match self {
            Form::Message(_) => None,
            Form::Records(encoding) => Some(encoding.media_type()),
        }
    }
}

/// Returns the encoding of a response.
///
/// JSON is used if there is no `Accept` header, or if the client has no preference.
///
/// # Errors
///
/// Status 406 if the client accepts neither encoding.
pub fn response_encoding(accept: Option<&str>) -> Result<Encoding, BadCall> {
    let types = Encoding::ALL.map(Encoding::media_type);
    preferred(&types, accept).map(|i| Encoding::ALL[i]).ok_or_else(|| {
        let text = "Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'";
        BadCall::new(406, "", text)
    })
}

/// Returns the format of a response that may be a stream, in the agent's operator API.
///
/// # Errors
///
/// Status 406 if the client accepts no supported format, or sets `Message-Accept` without
/// requesting a stream.
pub fn response_form(accept: Option<&str>, message_accept: Option<&str>) -> Result<Form, BadCall> {
    let types = [Encoding::Json.media_type(), Encoding::Protobuf.media_type(), RECORDIO];
    let form = match preferred(&types, accept) {
        Some(0) => Form::Message(Encoding::Json),
        Some(1) => Form::Message(Encoding::Protobuf),
        Some(_) => {
            let encoding = response_encoding(message_accept).map_err(|_| {
                let text = "Expecting 'Message-Accept' to allow application/json or \
                            application/x-protobuf";
                BadCall::new(406, "", text)
            })?;
            Form::Records(encoding)
        }
        None => {
            let text = "Expecting 'Accept' to allow application/json or application/x-protobuf \
                        or application/recordio";
            return Err(BadCall::new(406, "", text));
        }
    };
    match (form, message_accept) {
        (Form::Message(_), Some(_)) => {
            let text = "Expecting 'Message-Accept' to be not set for a non-streaming response";
            Err(BadCall::new(406, "", text))
        }
        (Form::Message(_), None) | (Form::Records(_), _) => Ok(form),
    }
}

/// Returns the format of a request that may be a stream, in the agent's operator API.
///
/// # Errors
///
/// Status 400 if a required header is missing, 415 if a media type is not supported or not allowed
/// here.
pub fn request_form(
    content_type: Option<&str>,
    message_content_type: Option<&str>,
) -> Result<Form, BadCall> {
    if content_type.is_some_and(|content_type| bare(content_type).eq_ignore_ascii_case(RECORDIO)) {
        let Some(message) = message_content_type else {
            let text = "Expecting 'Message-Content-Type' to be set for a streaming request";
            return Err(BadCall::new(400, "", text));
        };
        return Encoding::from_media_type(message).map(Form::Records).ok_or_else(|| {
            let text = "Expecting 'Message-Content-Type' of application/json or \
                        application/x-protobuf";
            BadCall::new(415, "", text)
        });
    }
    let encoding = request_encoding(content_type)?;
    if message_content_type.is_some() {
        let text = "Expecting 'Message-Content-Type' to be not set for a non-streaming request";
        return Err(BadCall::new(415, "", text));
    }
    Ok(Form::Message(encoding))
}

/// Returns whether a response may be compressed: `Accept-Encoding` contains `gzip` or `*` and does
/// not exclude it.
pub fn accepts_gzip(accept_encoding: Option<&str>) -> bool {
    let Some(header) = accept_encoding else {
        return false;
    };
    let named = |name: &str| {
        let mut ranges = ranges(header).filter(|range| range.name.eq_ignore_ascii_case(name));
        ranges.next().map(|range| range.quality)
    };
    named("gzip").or_else(|| named("*")).is_some_and(|quality| quality > 0)
}

/// Returns the index of the preferred media type: the one with the highest quality, or the first of
/// several. The quality of a type is determined by the most specific matching range.
fn preferred(types: &[&str], accept: Option<&str>) -> Option<usize> {
    let Some(accept) = accept.filter(|accept| !accept.trim().is_empty()) else {
        return Some(0);
    };
    let mut best = None;
    for (i, media_type) in types.iter().enumerate() {
        let quality = quality(media_type, accept);
        if quality > best.map_or(0, |(_, quality)| quality) {
            best = Some((i, quality));
        }
    }
    best.map(|(i, _)| i)
}

/// Returns the quality of a media type in thousandths.
fn quality(media_type: &str, accept: &str) -> u32 {
    let family = media_type.split('/').next().unwrap_or_default();
    let particularity = |name: &str| match name.split_once('/') {
        _ if name.eq_ignore_ascii_case(media_type) => Some(2),
        Some((ours, "*")) if ours.eq_ignore_ascii_case(family) => Some(1),
        Some(("*", "*")) => Some(0),
        Some(_) | None => None,
    };
    let fitting = ranges(accept).filter_map(|range| Some((particularity(range.name)?, range)));
    fitting.max_by_key(|(particularity, _)| *particularity).map_or(0, |(_, range)| range.quality)
}

struct Range<'a> {
    name: &'a str,
    /// Quality in thousandths.
    quality: u32,
}

fn ranges(header: &str) -> impl Iterator<Item = Range<'_>> {
    let parts = header.split(',').take(MAX_RANGES);
    parts.map(|part| {
        let parameters = part.split(';').skip(1);
        let quality = parameters.filter_map(|parameter| {
            let (name, value) = parameter.split_once('=')?;
            name.trim().eq_ignore_ascii_case("q").then_some(value.trim())
        });
        let quality = quality.last().map_or(1_000, |text| match text.parse::<f64>() {
            Ok(quality) if (0.0..=1.0).contains(&quality) => (quality * 1_000.0).round() as u32,
            // invalid qualities are ignored
            Ok(_) | Err(_) => 1_000,
        });
        Range { name: bare(part), quality }
    })
}

/// Returns a media type without its parameters.
fn bare(media_type: &str) -> &str {
    media_type.split(';').next().unwrap_or_default().trim()
}

#[cfg(test)]
mod tests {
    use super::Encoding::{Json, Protobuf};
    use super::*;

    fn status<T>(result: Result<T, BadCall>) -> u16 {
        result.map_or_else(|bad| bad.status, |_| 200)
    }

    #[test]
    fn json_is_preferred_by_default() {
        for accept in [None, Some(""), Some("*/*"), Some("application/*"), Some("text/html, */*")] {
            assert_eq!(response_encoding(accept), Ok(Json), "{accept:?}");
        }
        let both = "application/x-protobuf, application/json";
        assert_eq!(response_encoding(Some(both)), Ok(Json));
    }

    #[test]
    fn highest_quality_is_preferred() {
        let protobuf = [
            "application/x-protobuf",
            "APPLICATION/X-PROTOBUF;q=0.1",
            "application/json;q=0.5, application/x-protobuf;q=0.9",
            "application/json;q=0, */*",
            "*/*;q=0.1, application/x-protobuf",
            "application/*;q=0.2, application/x-protobuf;q=0.3",
        ];
        for accept in protobuf {
            assert_eq!(response_encoding(Some(accept)), Ok(Protobuf), "{accept}");
        }
        assert_eq!(response_encoding(Some("application/json;q=nonsense")), Ok(Json));
    }

    #[test]
    fn unsupported_media_types_are_rejected() {
        for accept in ["text/html", "application/json;q=0", "*/*;q=0", "application", "garbage;;,"]
        {
            assert_eq!(status(response_encoding(Some(accept))), 406, "{accept}");
        }
    }

    #[test]
    fn request_requires_content_type() {
        assert_eq!(request_encoding(Some("application/json")), Ok(Json));
        assert_eq!(request_encoding(Some("application/json; charset=utf-8")), Ok(Json));
        assert_eq!(request_encoding(Some("application/x-protobuf")), Ok(Protobuf));
        assert_eq!(status(request_encoding(None)), 400);
        assert_eq!(status(request_encoding(Some("text/plain"))), 415);
    }

    #[test]
    fn message_content_type_is_only_allowed_for_streams() {
        let json = Some("application/json");
        assert_eq!(request_form(json, None), Ok(Form::Message(Json)));
        assert_eq!(status(request_form(json, json)), 415);
        assert_eq!(request_form(Some(RECORDIO), json), Ok(Form::Records(Json)));
        assert_eq!(status(request_form(Some(RECORDIO), None)), 400);
        assert_eq!(status(request_form(Some(RECORDIO), Some("text/plain"))), 415);
        assert_eq!(status(request_form(None, None)), 400);

        assert_eq!(response_form(None, None), Ok(Form::Message(Json)));
        assert_eq!(response_form(Some(RECORDIO), None), Ok(Form::Records(Json)));
        let protobuf = Some("application/x-protobuf");
        assert_eq!(response_form(Some(RECORDIO), protobuf), Ok(Form::Records(Protobuf)));
        assert_eq!(status(response_form(Some(RECORDIO), Some("text/plain"))), 406);
        assert_eq!(status(response_form(json, json)), 406);
        assert_eq!(status(response_form(Some("text/plain"), None)), 406);
        let records = Form::Records(Protobuf);
        assert_eq!(records.content_type(), RECORDIO);
        assert_eq!(records.message_content_type(), protobuf);
    }

    #[test]
    fn gzip_requires_accept_encoding() {
        for yes in ["gzip", "deflate, gzip;q=0.5", "*", "GZIP"] {
            assert!(accepts_gzip(Some(yes)), "{yes}");
        }
        for no in ["", "deflate", "gzip;q=0", "*;q=0", "gzip;q=0, *"] {
            assert!(!accepts_gzip(Some(no)), "{no}");
        }
        assert!(!accepts_gzip(None));
    }
}
