//! Asks the masters of a cluster whether they accept this machine.

use std::net::SocketAddr;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, Result};
use client::http::connect;
use election::{Electing, WhoLeads};
use http_body_util::Empty;
use hyper::Request;
use hyper::body::Bytes;
use hyper::header::DATE;
use libproc::{AskError, Denied, Node, Pid, Security};
use tokio::time::timeout;

use super::report::Level;
use crate::client::{ip_towards, pid_at};

/// Maximum time for a master to answer.
const ANSWER: Duration = Duration::from_secs(3);
/// Maximum difference between two clocks. Timestamps of different machines are compared by people
/// and by schedulers, and responses contain the time in whole seconds.
const CLOCKS: Duration = Duration::from_secs(5);

/// What keeps this machine and a master from working together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Problem {
    pub(super) level: Level,
    /// True if the cause is a secret or a certificate, not the address.
    pub(super) is_denied: bool,
    pub(super) text: String,
}

impl Problem {
    fn new(level: Level, text: String) -> Problem {
        Problem { level, is_denied: false, text }
    }
}

/// Connects to a master. `name`: its address in the settings. Returns its problems.
pub(super) async fn problems(name: &str, address: SocketAddr, security: &Security) -> Vec<Problem> {
    let asked = match ask(address, security).await {
        Ok(asked) => asked,
        Err(error) => return vec![Problem::new(Level::Error, format!("{error:#}"))],
    };
    let port = address.port();
    match asked {
        Err(AskError::Denied(Denied::SameAddress)) => Vec::new(),
        Err(AskError::Denied(why)) => {
            let error = client::Error::denied(&format!("the master {name}"), why);
            vec![Problem { is_denied: true, ..Problem::new(Level::Error, error.to_string()) }]
        }
        // A single master has no election.
        Ok(_) | Err(AskError::NoProcess | AskError::NotAccepted | AskError::Undecodable) => {
            match clock(address, security).await {
                Ok(difference) => drift(name, difference).into_iter().collect(),
                Err(_) => Vec::new(), // HTTP is not needed to run tasks
            }
        }
        Err(error) => {
            let advice = if error == AskError::Refused {
                "start it"
            } else {
                "check its machine and its load"
            };
            let text = format!(
                "the master {name} does not answer at {address}: {advice}, or permit connections \
                 to its TCP port {port} in the firewall"
            );
            vec![Problem::new(Level::Warning, text)]
        }
    }
}

/// Sends a request to a node. Only masters answer it, but each node first checks the credentials.
pub(in crate::commands) async fn ask(
    address: SocketAddr,
    security: &Security,
) -> Result<Result<(), AskError>> {
    let ours = SocketAddr::new(ip_towards(address), 0);
    let builder = Node::builder().workers(1).security(security.clone());
    let node = builder.bind(&ours.to_string()).await;
    let node = node.context("could not open a port for replies")?;
    let election: Pid<Electing> = pid_at(election::ELECTION, address);
    let asked = timeout(ANSWER, node.ask(&election, WhoLeads {})).await;
    node.shutdown().await;
    Ok(asked.unwrap_or(Err(AskError::Timeout)).map(drop))
}

/// Returns how many seconds the clock of a node is ahead of ours.
async fn clock(address: SocketAddr, security: &Security) -> Result<i64> {
    let fetch = async {
        let mut connection = connect::<Empty<Bytes>>(address, security).await?;
        let request = Request::get("/health").header("host", address.to_string());
        let response = connection.send_request(request.body(Empty::new())?).await?;
        // Refused requests have it, too.
        let date = response.headers().get(DATE).context("the response has no date")?;
        anyhow::Ok(date.to_str()?.to_owned())
    };
    let date = timeout(ANSWER, fetch).await??;
    let there = http_date(&date).context("the response has an invalid date")?;
    let here = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?.as_secs();
    Ok(there - here.cast_signed())
}

/// Describes the difference to a clock that is `ahead` seconds ahead of ours.
fn drift(name: &str, ahead: i64) -> Option<Problem> {
    let seconds = ahead.unsigned_abs();
    if Duration::from_secs(seconds) <= CLOCKS {
        return None;
    }
    let direction = if ahead > 0 { "behind" } else { "ahead of" };
    let text = format!(
        "the clock of this machine is {seconds} seconds {direction} that of {name}: synchronize \
         both with NTP, for example by `timedatectl set-ntp true`"
    );
    Some(Problem::new(Level::Warning, text))
}

/// Parses a date like `Sun, 06 Nov 1994 08:49:37 GMT` to seconds since 1970.
fn http_date(text: &str) -> Option<i64> {
    const MONTHS: &str = "JanFebMarAprMayJunJulAugSepOctNovDec";
    let words: Vec<&str> = text.split([' ', ':']).collect();
    let [_, day, month, year, hour, minute, second, "GMT"] = words[..] else {
        return None;
    };
    let number = |text: &str| text.parse::<i64>().ok();
    let month = i64::try_from(MONTHS.find(month)? / 3).ok()? + 1;
    let (year, day) = (number(year)?, number(day)?);
    // Days since 1970, with years that begin in March.
    let (year, month) = match month {
        1 | 2 => (year - 1, month + 9),
        month => (year, month - 3),
    };
    let leap_days = year / 4 - year / 100 + year / 400;
    let days = year * 365 + leap_days + (month * 153 + 2) / 5 + day - 1 - 719_468;
    Some(((days * 24 + number(hour)?) * 60 + number(minute)?) * 60 + number(second)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_of_responses_are_parsed() {
        assert_eq!(http_date("Thu, 01 Jan 1970 00:00:00 GMT"), Some(0));
        assert_eq!(http_date("Sun, 06 Nov 1994 08:49:37 GMT"), Some(784_111_777));
        assert_eq!(http_date("Thu, 29 Feb 2024 23:59:59 GMT"), Some(1_709_251_199));
        assert_eq!(http_date("yesterday"), None);
    }

    #[test]
    fn only_large_clock_differences_are_reported() {
        assert_eq!(drift("n2", 4), None);
        assert!(drift("n2", 300).unwrap().text.contains("300 seconds behind that of n2"));
        assert!(drift("n2", -60).unwrap().text.contains("60 seconds ahead of"));
    }
}
