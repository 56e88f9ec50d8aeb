//! Health checks and checks of tasks.

use mesos_api::{CheckType, CommandInfo};

use super::{Decided as _, FieldError, Setting, refuse};

decide! {
    HealthCheck {
        delay_seconds: checked by time "not negative";
        interval_seconds: checked by time "not negative";
        timeout_seconds: checked by time "not negative";
        consecutive_failures: done "the task is killed after this number of consecutive failures";
        grace_period_seconds: checked by time "not negative";
        kind: done "requires the field of that type";
        command: checked by command "runs as the user of the task; URIs are not supported";
        http: within "see HttpHealthCheck";
        tcp: within "see TcpHealthCheck";
    }

    HttpHealthCheck {
        protocol: done "IPv4 or IPv6";
        scheme: checked by scheme "only http and https";
        port: checked by port "1 to 65535";
        path: done "path of the request";
        statuses: silent "for custom executors; the built-in one accepts 200 to 399";
    }

    TcpHealthCheck {
        protocol: done "IPv4 or IPv6";
        port: checked by port "1 to 65535";
    }

    CheckInfo {
        kind: done "requires the field of that type";
        command: within "see CommandCheck";
        http: within "see HttpCheck";
        tcp: within "see TcpCheck";
        delay_seconds: checked by time "not negative";
        interval_seconds: checked by time "not negative";
        timeout_seconds: checked by time "not negative";
    }

    CommandCheck {
        command: checked by any_command "runs as the user of the task; URIs are not supported";
    }

    HttpCheck {
        port: checked by port "1 to 65535";
        path: done "path of the request";
    }

    TcpCheck {
        port: checked by port "1 to 65535";
    }
}

/// Verifies that a check has the settings for its type. `has`: whether `command`, `http` and `tcp`
/// are set.
pub(super) fn is_complete(kind: Option<CheckType>, has: [bool; 3]) -> Result<(), FieldError> {
    let [command, http, tcp] = has;
    let (is_complete, kind) = match kind {
        Some(CheckType::Command) => (command, "COMMAND"),
        Some(CheckType::Http) => (http, "HTTP"),
        Some(CheckType::Tcp) => (tcp, "TCP"),
        Some(CheckType::Unknown) | None => return refuse("the check has no type"),
    };
    match is_complete {
        true => Ok(()),
        false => refuse(format!(
            "a check of type {kind} requires the field `{}`",
            kind.to_ascii_lowercase()
        )),
    }
}

fn time(seconds: &f64, _: &Setting<'_>) -> Result<(), FieldError> {
    match *seconds >= 0.0 {
        true => Ok(()),
        false => refuse(format!("{seconds} is not a valid number of seconds")),
    }
}

fn port(port: &u32, _: &Setting<'_>) -> Result<(), FieldError> {
    match port {
        1..=0xffff => Ok(()),
        _ => refuse(format!("{port} is not a port: expected 1 to 65535")),
    }
}

fn scheme(scheme: &Option<String>, _: &Setting<'_>) -> Result<(), FieldError> {
    match scheme.as_deref() {
        None | Some("http" | "https") => Ok(()),
        Some(other) => refuse(format!("unknown scheme {other:?}: expected http or https")),
    }
}

fn command(command: &Option<CommandInfo>, setting: &Setting<'_>) -> Result<(), FieldError> {
    let command = command.as_ref();
    command.map_or(Ok(()), |command| any_command(command, setting))
}

fn any_command(command: &CommandInfo, setting: &Setting<'_>) -> Result<(), FieldError> {
    if command.value.as_deref().unwrap_or_default().is_empty() {
        return refuse("the check has no command");
    }
    if !command.uris.is_empty() {
        return refuse("checks cannot fetch files: add the URIs to the command of the task");
    }
    let variables = command.environment.iter().flat_map(|all| &all.variables);
    if variables.into_iter().any(|variable| variable.secret.is_some()) {
        return refuse("checks have the secrets of their task: add them to the task");
    }
    let user = command.user.as_deref().filter(|user| !user.is_empty());
    if user.is_some() && user != setting.user {
        return refuse("checks run as the user of the task: remove the user");
    }
    command.check(setting)
}
