//! Content negotiation by the `Accept` header.

use libproc::http::{HeaderMap, header};

/// Returns whether a client prefers JSON to plain text. Clients without a preference get text.
pub(super) fn prefers_json(headers: &HeaderMap) -> bool {
    let accepted = headers.get_all(header::ACCEPT).iter();
    let accepted = accepted.filter_map(|value| value.to_str().ok());
    let mut best = (0.0, false);
    for range in accepted.flat_map(|value| value.split(',')) {
        let mut parts = range.split(';').map(str::trim);
        let is_json = match parts.next().unwrap_or_default().to_ascii_lowercase().as_str() {
            "application/json" | "application/*" => true,
            "text/plain" | "text/html" | "text/*" | "*/*" => false,
            _ => continue,
        };
        let quality = parts.find_map(|part| part.strip_prefix("q="));
        let quality = quality.map_or(1.0, |text| text.parse().unwrap_or(1.0_f32));
        if quality > best.0 {
            best = (quality, is_json);
        }
    }
    best.1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_prefer_json_get_json() {
        let prefers = |text: &str| {
            let mut headers = HeaderMap::new();
            headers.insert(header::ACCEPT, text.parse().unwrap());
            prefers_json(&headers)
        };
        assert!(!prefers_json(&HeaderMap::new()));
        for json in [
            "application/json",
            "application/json, text/plain, */*",
            "text/plain;q=0.5, application/*;q=0.9",
            "image/png, Application/JSON; charset=utf-8",
        ] {
            assert!(prefers(json), "{json}");
        }
        for text in ["*/*", "text/html,application/json;q=0.9", "application/json;q=0"] {
            assert!(!prefers(text), "{text}");
        }
    }
}
