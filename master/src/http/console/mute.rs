//! `POST /console/mute?alert=KEY&name=NAME&minutes=COUNT`: hides an alert from all consoles for a time, with 0 shows it
//! again, and without `minutes` hides it until the work succeeds.
//!
//! An alert is named by the [key](api::problems::Problem::key) of a problem, or by one that the console has given to
//! failed tasks. The history of the cluster stores what is muted.

use api::authentication::Realm;
use libproc::http::{Request, Respond as _, Response};
use libproc::prelude::Context;
use mesos_api::target::parameter;

use crate::audit::Action;
use crate::http::api_error::ApiError;
use crate::process::MasterProcess;

/// Maximum length of a key or name, in bytes.
const TEXT_BYTES_MAX: usize = 1_000;
/// Longest time for which an alert can be muted: 31 days.
const MINUTES_MAX: u32 = 31 * 24 * 60;

/// Reads the parameters of a request.
fn action(query: &str) -> Result<Action, ApiError> {
    let text = |name: &str| {
        let text = parameter(query, name).unwrap_or_default().into_owned();
        let is_valid = !text.is_empty() && text.len() <= TEXT_BYTES_MAX;
        let error = || ApiError::bad(format!("'{name}' needs 1 to {TEXT_BYTES_MAX} bytes.\n"));
        is_valid.then_some(text).ok_or_else(error)
    };
    let minutes = parameter(query, "minutes").map(|text| text.parse::<u32>());
    let minutes = minutes.transpose().ok();
    let minutes = minutes.filter(|minutes| minutes.is_none_or(|minutes| minutes <= MINUTES_MAX));
    let error = || ApiError::bad(format!("'minutes' must be 0 to {MINUTES_MAX}.\n"));
    Ok(Action::MuteAlert {
        alert: text("alert")?,
        name: text("name")?,
        minutes: minutes.ok_or_else(error)?,
    })
}

pub(super) fn serve(
    master: &mut MasterProcess,
    request: Request,
    _: &mut Context<MasterProcess>,
) -> Response {
    master.gated(request, Realm::MasterReadWrite, |master, request| {
        let muted = action(request.uri().query().unwrap_or_default());
        let muted = muted.and_then(|action| master.change(&request, action));
        match muted {
            Ok(change) => {
                change.done();
                Response::text("")
            }
            Err(error) => error.into(),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alert_is_muted_for_a_time_or_until_success() {
        let minutes = |query: &str| match action(query) {
            Ok(Action::MuteAlert { minutes, .. }) => Some(minutes),
            _ => None,
        };
        assert_eq!(minutes("alert=cron/a&name=a"), Some(None));
        assert_eq!(minutes("alert=cron/a&name=a&minutes=60"), Some(Some(60)));
        for wrong in
            ["name=a", "alert=a&name=", "alert=a&name=a&minutes=-1", "alert=a&name=a&minutes=99999"]
        {
            assert_eq!(minutes(wrong), None, "{wrong}");
        }
    }
}
