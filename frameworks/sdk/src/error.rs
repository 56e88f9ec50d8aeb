//! Errors and exit codes of frameworks.

use std::fmt;
use std::process::{ExitCode as ProcessExitCode, Termination};

use libproc::text::Chain;

/// Result of a framework: its exit code, or an error.
pub type Result<T = ExitCode> = std::result::Result<T, Error>;

/// Returns the advice for a user without credentials, who usually has a token and not the secret.
fn token_advice(reason: libproc::Denied) -> &'static str {
    match reason {
        libproc::Denied::SecretWanted => {
            " (TEPUI_SECRET_FILE), or with your access token (TEPUI_TOKEN_FILE)"
        }
        libproc::Denied::TlsWanted => ", or with your access token (TEPUI_TOKEN_FILE)",
        libproc::Denied::OtherMachine => " (`tepui setup` does the first)",
        libproc::Denied::OtherUser => {
            ". Its user can also let you act as that user, with --allow-users=YOUR-NAME=THEIR-NAME"
        }
        _ => "",
    }
}

/// Exit code of a framework.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ExitCode(pub u8);

impl ExitCode {
    /// Success.
    pub const SUCCESS: ExitCode = ExitCode(0);

    /// Returns whether the code means success.
    pub const fn is_success(self) -> bool {
        self.0 == 0
    }
}

impl Termination for ExitCode {
    fn report(self) -> ProcessExitCode {
        ProcessExitCode::from(self.0)
    }
}

/// The reason why a framework ended without an exit code.
///
/// `Debug` prints the same as `Display`, with all causes, because `main` prints errors with it.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The address of the master is invalid.
    #[error(
        "`{0}` is not the address of a master: give `ip:port`, `host:port` or `master@ip:port`"
    )]
    InvalidMaster(String),
    /// The argument `--master` has no address.
    #[error("`--master` needs an address, as in `--master=host:port`")]
    MasterMissing,
    /// The host of the master cannot be resolved.
    #[error("could not look up the master at {master}")]
    Lookup {
        /// Address of the master.
        master: String,
        /// Error of the resolver.
        source: std::io::Error,
    },
    /// The program cannot listen on its address.
    #[error("the framework could not use {address}")]
    Bind {
        /// The address.
        address: String,
        /// The reason.
        source: std::io::Error,
    },
    /// No port could be opened, or no runtime started.
    #[error("could not start a node for the framework")]
    Node(#[from] std::io::Error),
    /// The id of the process is in use.
    #[error("could not start the scheduler")]
    Spawn(#[from] libproc::SpawnError),
    /// There is no master at the address.
    #[error(
        "no master at {master}: start one with `tepui up`, or say where it is with `--master` \
         or TEPUI_MASTER"
    )]
    NoMaster {
        /// Address of the master.
        master: String,
    },
    /// Master and framework do not accept each other's credentials.
    #[error("no connection to the master at {master}: {reason}{}", token_advice(*reason))]
    Denied {
        /// Address of the master.
        master: String,
        /// Why the connection was denied.
        reason: libproc::Denied,
    },
    /// The configured secret or certificate cannot be used.
    #[error("could not use the secret or certificate of this program")]
    Security(#[from] crate::SecurityFilesError),
    /// The master did not answer the subscription.
    #[error("the master at {master} did not answer the subscription")]
    NoAnswer {
        /// Address of the master.
        master: String,
    },
    /// The master has rejected the framework.
    #[error("the master refused the framework: {0}")]
    Rejected(String),
    /// The framework has called [`Calls::fail`](crate::Calls::fail).
    #[error("{0}")]
    Failed(String),
    /// The state is empty, but an earlier one exists.
    #[error(transparent)]
    ForgottenState(#[from] crate::ForgottenState),
    /// The state belongs to another scheduler.
    #[error(transparent)]
    ForeignState(#[from] crate::ForeignState),
    /// The stored state cannot be read.
    #[error("could not restore the state of the framework")]
    Restore(#[source] crate::RestoreError),
    /// The state cannot be stored, or it is unknown whether it was.
    #[error("could not store the state of the framework")]
    State(#[source] state::Error),
    /// Another scheduler has taken over the state, or may have, because the state could not be
    /// written for some seconds.
    #[error(
        "this scheduler no longer leads: another one has taken over, or the shared state could not \
         be written. The log messages say which"
    )]
    Superseded,
    /// A method of a framework with an election has not returned.
    #[error(
        "a method of the framework has not returned for three minutes, so another scheduler may lead: run slow work on \
         another thread"
    )]
    Hung,
    /// The framework has an access token, and its state is on the masters.
    #[error(
        "a scheduler with an access token cannot store its state on the masters: use a state file \
         (`KeptIn::File`), or ask an operator to start it with the credentials of the cluster"
    )]
    StateNeedsNode,
    /// The masters deny access to the state, for this reason.
    #[error(
        "the masters refuse to store the state of this scheduler: {0}. It needs the credentials of the cluster, and on \
         the machine of a master, root or the master's user. Otherwise use a state file (`KeptIn::File`)"
    )]
    StateRefused(String),
    /// The election cannot be reached.
    #[error("could not take part in the election")]
    Election(#[source] election::ElectionError),
    /// The framework panicked, or its node was shut down.
    #[error("the scheduler {0}")]
    Crashed(libproc::ExitReason),
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&Chain(self), f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn main_prints_errors_with_their_causes() {
        let master = "127.0.0.1:5050".to_owned();
        let text = format!("{:?}", Error::NoMaster { master });
        assert!(text.starts_with("no master at 127.0.0.1:5050: start one with `tepui up`"));
        let cause = std::io::Error::other("no more ports");
        let text = format!("{:?}", Error::from(cause));
        assert_eq!(text, "could not start a node for the framework: no more ports");
    }
}
