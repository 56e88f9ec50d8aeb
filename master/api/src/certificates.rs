//! When the expiration of a certificate is a problem.

/// Time before the expiration from which on it is reported, in days. The alert for Prometheus has the same limit.
pub const NOTICE_DAYS: u64 = 14;

const DAY_S: u64 = 24 * 60 * 60;

/// Describes the expiration of a certificate as a predicate, such as "expires in 3 days". `expires`: in seconds
/// since 1970. `None`: more than [`NOTICE_DAYS`] are left.
#[must_use]
pub fn expires_soon(expires: u64, now_ms: u64) -> Option<String> {
    let left = expires.saturating_sub(now_ms / 1_000);
    match left / DAY_S {
        _ if left == 0 => {
            Some("has expired, and other members of the cluster reject it".to_owned())
        }
        0 => Some("expires within a day".to_owned()),
        1 => Some("expires in 1 day".to_owned()),
        days if days < NOTICE_DAYS => Some(format!("expires in {days} days")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expiration_is_reported_two_weeks_before() {
        let now = 1_000_000_000;
        for (expires, text) in [
            (now + 14 * DAY_S, None),
            (now + 14 * DAY_S - 1, Some("expires in 13 days")),
            (now + DAY_S, Some("expires in 1 day")),
            (now + 5, Some("expires within a day")),
            (0, Some("has expired, and other members of the cluster reject it")),
        ] {
            assert_eq!(expires_soon(expires, now * 1_000).as_deref(), text);
        }
    }
}
