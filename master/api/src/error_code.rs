//! Codes of a master's HTTP errors that clients must tell apart, although their status is that of other errors, too.
//!
//! The texts of errors are for people. Masters of earlier releases send no codes.

/// Name of the header with the code.
pub const HEADER: &str = "tepui-error";

/// 503: the master knows no leader, and has not handled the request.
pub const NO_LEADER: &str = "no_leader";
/// 404: the agent or scheduler to which the request was to be forwarded is not connected. It may still reconnect.
pub const NOT_CONNECTED: &str = "not_connected";
/// 401: the access token has expired, was revoked, or is from another cluster.
pub const INVALID_TOKEN: &str = "invalid_token";
/// 401: no known key has signed the ID token. The master reads the keys of the issuer again, so a retry may succeed.
pub const UNKNOWN_KEY: &str = "unknown_key";
