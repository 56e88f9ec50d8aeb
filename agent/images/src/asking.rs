//! HTTP requests to registries, repeated if the server is busy or cannot be reached.

use std::time::{Duration, SystemTime};

use ureq::http::{Response, StatusCode};
use ureq::{Body, Error};

use crate::{ImageError, Meter};

/// Maximum number of attempts for a request of a pull.
pub(crate) const ATTEMPTS: u32 = 5;
/// Pause before the second attempt. Doubles with each attempt.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum pause. If a server asks for a longer one, the request fails.
const PAUSE_MAX: Duration = Duration::from_secs(5 * 60);

/// Sends a request until it gets a final response.
///
/// # Errors
/// The server cannot be reached.
pub(crate) fn ask(
    url: &str,
    attempts: u32,
    meter: &Meter,
    send: &dyn Fn() -> Result<Response<Body>, Error>,
) -> Result<Response<Body>, ImageError> {
    let mut pause = PAUSE;
    let mut attempt = 1;
    loop {
        let last = attempt >= attempts;
        let (wait, why) = match send() {
            Ok(response) if !last && is_busy(response.status()) => {
                let asked = response.headers().get("retry-after");
                let asked =
                    asked.and_then(|value| retry_after(value.to_str().ok()?, SystemTime::now()));
                let wait = asked.unwrap_or(pause);
                if wait > PAUSE_MAX {
                    eprintln!("image: {url} asks to retry in {wait:?}, which is too long");
                    return Ok(response);
                }
                (wait, format!("returned status {}", response.status()))
            }
            Ok(response) => return Ok(response),
            Err(error) if !last && may_pass(&error) => (pause, format!("failed: {error}")),
            Err(error) => return Err(ImageError::Registry(url.to_owned(), error.to_string())),
        };
        eprintln!("image: {url} {why}; retrying in {wait:?}");
        meter.wait(wait);
        pause *= 2;
        attempt += 1;
    }
}

/// Returns whether the status means that a later attempt may succeed.
fn is_busy(status: StatusCode) -> bool {
    [
        StatusCode::REQUEST_TIMEOUT,
        StatusCode::TOO_MANY_REQUESTS,
        StatusCode::INTERNAL_SERVER_ERROR,
        StatusCode::BAD_GATEWAY,
        StatusCode::SERVICE_UNAVAILABLE,
        StatusCode::GATEWAY_TIMEOUT,
    ]
    .contains(&status)
}

/// Returns whether another attempt may succeed. An untrusted certificate, for example, is a
/// permanent error.
fn may_pass(error: &Error) -> bool {
    match error {
        Error::Io(error) => error.kind() != std::io::ErrorKind::InvalidData,
        Error::Timeout(_) | Error::HostNotFound | Error::ConnectionFailed => true,
        _ => false,
    }
}

/// Parses the `Retry-After` header: seconds or a date (RFC 9110, section 10.2.3).
fn retry_after(value: &str, now: SystemTime) -> Option<Duration> {
    if let Ok(seconds) = value.trim().parse() {
        return Some(Duration::from_secs(seconds));
    }
    let at = httpdate::parse_http_date(value.trim()).ok()?;
    Some(at.duration_since(now).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_accepts_seconds_and_dates() {
        let now = SystemTime::UNIX_EPOCH + Duration::from_secs(1_445_412_450);
        let asked = |value| retry_after(value, now).map(|pause| pause.as_secs());
        assert_eq!(asked("120"), Some(120));
        assert_eq!(asked("Wed, 21 Oct 2015 07:28:00 GMT"), Some(30));
        assert_eq!(asked("Wed, 21 Oct 2009 07:28:00 GMT"), Some(0));
        assert_eq!(asked("soon"), None);
    }
}
