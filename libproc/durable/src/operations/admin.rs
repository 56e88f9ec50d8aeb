//! The interface that administers a program, on any store. Programs do not need it.
//!
//! [`Admin`] answers each [`Request`] from the store. It runs in a command that has opened the store, or in a host.
//! The page, `tepui actors` and the program's own options only present its replies, the last two with [`Terminal`].
//!
//! | way to a host | open to | requests |
//! | --- | --- | --- |
//! | the port of its node: [`Host`] | holders of the program's key | all |
//! | the socket beside its file: [`Socket`] | its Unix user | all |
//! | [`PATH`] on its HTTP port, without a cluster | holders of the token | those of the page |

mod answering;
mod backup;
mod database;
mod error;
mod host;
mod protocol;
pub(crate) mod socket;
mod terminal;
#[cfg(test)]
mod tests;
mod text;
mod waiting;
pub mod wire;

use futures_util::future::LocalBoxFuture;

pub use answering::Admin;
pub(crate) use answering::Backing;
pub use backup::{Saved, save};
pub use database::DatabaseReport;
pub use error::AdminError;
pub use host::Host;
pub use protocol::{EntityName, Raised, Reply, Report, Request};
pub use socket::Socket;
pub(crate) use terminal::NO_LINES;
pub use terminal::{Console, Detail, Terminal};
pub use waiting::{Decision, Resolved, Row, Rows, Scope, Selection};

/// Path at which a host without a cluster accepts requests over HTTP.
pub const PATH: &str = "/_tepui/admin";
/// Environment variable with the token of a program whose store is a file, and of a command with `--url`.
pub const TOKEN_VARIABLE: &str = "TEPUI_TOKEN";
/// The endpoint of the [inspector](crate::operations::inspector). It is outside of the paths that the master forwards.
pub(crate) const ENDPOINT: &str = "admin";

/// The result of a request.
pub type Answer<T = Reply> = Result<T, AdminError>;

/// A store, or a connection to a host.
pub trait Answers {
    /// Carries out a request once.
    fn ask(&self, request: Request) -> LocalBoxFuture<'_, Answer>;
}

/// Sends a request, and returns the content of the expected variant of [`Reply`].
macro_rules! ask {
    ($program:expr, $request:expr => $variant:ident) => {
        $program.ask($request).await.and_then(|reply| match reply {
            $crate::operations::admin::Reply::$variant(content) => Ok(content),
            _ => Err($crate::operations::admin::AdminError::Unsupported),
        })
    };
}
pub(crate) use ask;

/// Sends [`Request::Report`].
pub async fn report(program: &dyn Answers) -> Answer<Box<Report>> {
    ask!(program, Request::Report => Report)
}

/// Sends [`Request::Token`].
pub async fn token(program: &dyn Answers) -> Answer<Option<String>> {
    ask!(program, Request::Token => Token)
}
