//! Splits a URL or a `key=value` string into settings.

use percent_encoding::percent_decode_str;

use super::keywords::{Keyword, mentions_password};
use super::{Result, invalid};

const EXPECTED: &str = "expected postgres://USER@HOST:PORT/DATABASE or `host=HOST dbname=DATABASE`";
const ENCODE: &str = "write `@` as %40, `/` as %2F and `&` as %26 in a user or a password";
const QUOTE: &str = "put a value with spaces in single quotes";

/// The contents of a connection string, in their order.
#[derive(Default)]
pub(super) struct Written {
    pub(super) is_url: bool,
    /// Hosts and ports before the path of a URL. Both may be empty.
    pub(super) addresses: Vec<(String, String)>,
    /// All other settings. A password may consist of any bytes.
    pub(super) pairs: Vec<(&'static str, Vec<u8>)>,
    /// True if the host and the path may be the rest of a password with an `@`.
    pub(super) is_ambiguous: bool,
    /// True if the next keyword may be the rest of a password with a separator.
    follows_secret: bool,
}

impl Written {
    pub(super) fn parse(text: &str) -> Result<Written> {
        let mut written = Written::default();
        match text.strip_prefix("postgres://").or(text.strip_prefix("postgresql://")) {
            Some(rest) => written.read_url(rest)?,
            None if text.contains('=') => written.read_words(text)?,
            None => return Err(invalid(EXPECTED)),
        }
        Ok(written)
    }

    /// Returns all values of a keyword.
    pub(super) fn all(&self, name: &str) -> Vec<String> {
        let pairs = self.pairs.iter().filter(|pair| pair.0 == name);
        pairs.map(|pair| String::from_utf8_lossy(&pair.1).into_owned()).collect()
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.all(name).iter().any(|value| !value.is_empty())
    }

    fn add(&mut self, name: &str, value: Vec<u8>) -> Result<()> {
        let Some(keyword) = Keyword::find(name) else {
            let is_word = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
            let advice = if self.is_url { ENCODE } else { QUOTE };
            return Err(invalid(if self.follows_secret || self.is_ambiguous {
                format!("an unknown setting follows the password: remove it, or {advice}")
            } else if is_word {
                format!("unknown setting `{name}`: use the keywords of libpq")
            } else {
                EXPECTED.to_owned()
            }));
        };
        self.follows_secret |=
            keyword.is_secret() || mentions_password(&String::from_utf8_lossy(&value));
        self.pairs.push((keyword.0, value));
        Ok(())
    }

    fn read_url(&mut self, mut rest: &str) -> Result<()> {
        self.is_url = true;
        if let Some((credentials, after)) = split_credentials(rest) {
            let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
            self.add_part("user", user);
            self.add_part("password", password);
            self.is_ambiguous = credentials.contains(':') && split_before_query(after).is_some();
            rest = after;
        }
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (addresses, database) = rest.split_once('/').unwrap_or((rest, ""));
        if addresses.contains('@') {
            return Err(invalid(format!("it has more than one `@`: {ENCODE}")));
        }
        if !addresses.is_empty() {
            self.addresses = addresses.split(',').map(address).collect::<Result<_>>()?;
        }
        self.add_part("dbname", database);
        self.follows_secret = mentions_password(rest);
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let missing = || invalid(format!("a parameter lacks `=`: add its value, or {ENCODE}"));
            let (name, value) = pair.split_once('=').ok_or_else(missing)?;
            self.add(&decoded(name), percent_decode_str(value).collect())?;
        }
        Ok(())
    }

    fn add_part(&mut self, name: &'static str, encoded: &str) {
        if !encoded.is_empty() {
            self.pairs.push((name, percent_decode_str(encoded).collect()));
        }
    }

    fn read_words(&mut self, mut rest: &str) -> Result<()> {
        while !rest.trim_ascii().is_empty() {
            let missing = || invalid(format!("a setting lacks `=`: {QUOTE}"));
            let (name, after) = rest.split_once('=').ok_or_else(missing)?;
            let after = after.trim_ascii_start();
            let is_quoted = after.starts_with('\'');
            let (mut chars, mut value) = (after[usize::from(is_quoted)..].chars(), String::new());
            loop {
                match chars.next() {
                    None if is_quoted => return Err(invalid("a value lacks its closing quote")),
                    None => break,
                    Some('\'') if is_quoted => break,
                    Some(c) if c.is_ascii_whitespace() && !is_quoted => break,
                    Some('\\') => value.extend(chars.next()),
                    Some(c) => value.push(c),
                }
            }
            self.add(name.trim_ascii(), value.into_bytes())?;
            rest = chars.as_str();
        }
        Ok(())
    }
}

/// Splits at the first `@`, unless it belongs to a parameter. A `?` alone may be part of a password.
fn split_before_query(text: &str) -> Option<(&str, &str)> {
    let (before, after) = text.split_once('@')?;
    let query = before.split_once('?').map_or("", |(_, query)| query);
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    (!pairs.any(|(name, _)| Keyword::find(name).is_some())).then_some((before, after))
}

/// Unlike in libpq, credentials may contain a `/`, as in 0.1.6. But `HOST/NAME@NAME` has none.
fn split_credentials(text: &str) -> Option<(&str, &str)> {
    split_before_query(text).filter(|(before, after)| {
        let has_path = after.chars().take_while(|c| *c != '?').any(|c| c == '/');
        !before.contains('/') || before.contains(':') || has_path
    })
}

fn address(text: &str) -> Result<(String, String)> {
    let parts = match text.strip_prefix('[') {
        Some(rest) => rest.split_once("]:").or(rest.strip_suffix(']').map(|host| (host, ""))),
        None => text.split_once(':').or(Some((text, ""))),
    };
    let (host, port) = parts.ok_or_else(|| invalid("write an IPv6 address as [ADDRESS]:PORT"))?;
    Ok((decoded(host), decoded(port)))
}

fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}
