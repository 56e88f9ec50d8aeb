//! Text formats for metrics, and content negotiation between them.

use crate::http::{HeaderMap, header};

/// Maximum number of media ranges that are read from an `Accept` header.
const RANGES_MAX: usize = 100;

/// A text format for metrics.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TextFormat {
    syntax: Syntax,
    version: &'static str,
    content_type: &'static str,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Syntax {
    OpenMetrics,
    Prometheus,
}

/// All formats. The first one is the default.
const FORMATS: [TextFormat; 4] = [
    TextFormat {
        syntax: Syntax::OpenMetrics,
        version: "1.0.0",
        content_type: "application/openmetrics-text; version=1.0.0; charset=utf-8",
    },
    PROMETHEUS,
    TextFormat {
        syntax: Syntax::OpenMetrics,
        version: "0.0.1",
        content_type: "application/openmetrics-text; version=0.0.1; charset=utf-8",
    },
    TextFormat {
        syntax: Syntax::Prometheus,
        version: "1.0.0",
        content_type: "text/plain; version=1.0.0; charset=utf-8",
    },
];

/// The most widely supported format. Also sent to clients that accept none of [`FORMATS`].
pub(super) const PROMETHEUS: TextFormat = TextFormat {
    syntax: Syntax::Prometheus,
    version: "0.0.4",
    content_type: "text/plain; version=0.0.4; charset=utf-8",
};

/// How a client's `Accept` header rates a format. The format with the highest rating is sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Rating {
    /// Quality value (`q`), in thousandths.
    quality: u32,
    /// True if the client names its media type, rather than a pattern.
    is_named: bool,
    /// Earlier ranges are preferred.
    place: std::cmp::Reverse<usize>,
}

impl TextFormat {
    /// Returns the format that a client prefers according to its `Accept` header: OpenMetrics if it
    /// accepts any format, and the Prometheus text format if it accepts none of the available ones.
    #[must_use]
    pub fn preferred(headers: &HeaderMap) -> TextFormat {
        let lines = headers.get_all(header::ACCEPT).iter();
        let lines: Vec<&str> = lines.filter_map(|line| line.to_str().ok()).collect();
        let accept = lines.join(",");
        if accept.trim().is_empty() {
            return FORMATS[0];
        }
        let mut best: Option<(Rating, TextFormat)> = None;
        for format in FORMATS {
            if let Some(rating) = format.rating(&accept)
                && best.is_none_or(|(other, _)| rating > other)
            {
                best = Some((rating, format));
            }
        }
        best.map_or(PROMETHEUS, |(_, format)| format)
    }

    /// Returns the value of `Content-Type`.
    #[must_use]
    pub fn content_type(&self) -> &'static str {
        self.content_type
    }

    /// Returns true for OpenMetrics. The Prometheus text format differs in three points: the names
    /// of declared counters include `_total`, and it has neither units nor an end marker.
    #[must_use]
    pub fn is_openmetrics(&self) -> bool {
        self.syntax == Syntax::OpenMetrics
    }

    fn media_type(&self) -> &'static str {
        match self.syntax {
            Syntax::OpenMetrics => "application/openmetrics-text",
            Syntax::Prometheus => "text/plain",
        }
    }

    /// Returns the rating by the most specific media range that includes this format, or `None` if
    /// the client does not accept it.
    fn rating(&self, accept: &str) -> Option<Rating> {
        let ranges = accept.split(',').take(RANGES_MAX).enumerate();
        let ranges = ranges.filter_map(|(place, range)| {
            let (specificity, quality) = self.matched(range)?;
            let place = std::cmp::Reverse(place);
            let is_named = specificity >= 2;
            let rating = Rating { quality, is_named, place };
            Some((specificity, rating))
        });
        let (_, rating) =
            ranges.max_by_key(|(specificity, rating)| (*specificity, rating.place))?;
        (rating.quality > 0).then_some(rating)
    }

    /// If a media range includes this format, returns how specific the range is, and its quality in
    /// thousandths.
    fn matched(&self, range: &str) -> Option<(u8, u32)> {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next()?;
        let (family, _) = self.media_type().split_once('/')?;
        let mut specificity = match name.split_once('/')? {
            _ if name.eq_ignore_ascii_case(self.media_type()) => 2,
            (ours, "*") if ours.eq_ignore_ascii_case(family) => 1,
            ("*", "*") => 0,
            _ => return None,
        };
        let mut quality = 1_000;
        for (name, value) in parts.filter_map(|part| part.split_once('=')) {
            let value = value.trim().trim_matches('"');
            if name.trim().eq_ignore_ascii_case("q") {
                let number = value.parse::<f64>().ok();
                let number = number.filter(|number| (0.0..=1.0).contains(number));
                quality = number.map_or(1_000, |number| (number * 1e3).round() as u32);
            } else if name.trim().eq_ignore_ascii_case("version") {
                if value != self.version {
                    return None;
                }
                specificity = 3;
            }
        }
        Some((specificity, quality))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn preferred(accept: &str) -> &'static str {
        let mut headers = HeaderMap::new();
        let value = header::HeaderValue::from_str(accept).expect("a header");
        headers.insert(header::ACCEPT, value);
        let content_type = TextFormat::preferred(&headers).content_type();
        content_type.trim_end_matches("; charset=utf-8")
    }

    #[test]
    fn client_gets_the_format_it_asks_for() {
        const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0";
        const TEXT: &str = "text/plain; version=0.0.4";
        assert!(TextFormat::preferred(&HeaderMap::new()).is_openmetrics());
        for (accept, expected) in [
            ("", OPENMETRICS),
            ("*/*", OPENMETRICS),
            ("text/html,application/xhtml+xml,*/*;q=0.8", OPENMETRICS),
            ("text/plain;version=0.0.4", TEXT),
            ("text/plain; version=\"0.0.4\"; charset=utf-8", TEXT),
            ("TEXT/PLAIN", TEXT),
            ("text/*", TEXT),
            ("text/plain, */*", TEXT),
            ("text/plain;q=0.5, */*;q=0.1", TEXT),
            ("text/plain;q=0.1, application/openmetrics-text;q=0.2", OPENMETRICS),
            (
                "text/plain;version=0.0.4;q=0.3, application/openmetrics-text;version=1.0.0;q=0.2",
                TEXT,
            ),
            ("application/openmetrics-text;q=0, */*", TEXT),
            ("application/openmetrics-text, text/plain;version=0.0.4", OPENMETRICS),
            ("text/plain;version=0.0.4, application/openmetrics-text", TEXT),
            // What Prometheus 2 and 3 send.
            (
                "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,\
                 text/plain;version=0.0.4;q=0.5,*/*;q=0.1",
                OPENMETRICS,
            ),
            (
                "application/vnd.google.protobuf;proto=io.prometheus.client.MetricFamily;encoding=delimited;q=0.6,\
                 text/plain;version=1.0.0;escaping=allow-utf-8;q=0.4,text/plain;version=0.0.4;q=0.3,*/*;q=0.1",
                "text/plain; version=1.0.0",
            ),
            (
                "application/openmetrics-text;version=0.0.1",
                "application/openmetrics-text; version=0.0.1",
            ),
            ("application/openmetrics-text;version=9.0.0, text/plain;q=0.1", TEXT),
            ("application/json", TEXT),
            ("nonsense;;,", TEXT),
        ] {
            assert_eq!(preferred(accept), expected, "{accept}");
        }
    }
}
