//! APIs of frameworks: a process that answers messages and HTTP requests for a framework.
//!
//! A framework implements [`Served`], and [`Answers`] for each message of its protocol. These methods get
//! [`Calls`] like all others. An answer is sent when everything that was stored before is safe, so it remains true
//! after a crash.
//!
//! ```text
//! message ─▶ ApiServer ── turn of the framework, then its store ──▶ answer
//! request ─▶ ApiServer ── Served::page, which uses a FrameworkHandle ──▶ response
//! ```
//! [`serve`] runs the framework. If several schedulers share their [state](crate::Options::kept_in), one of them
//! leads, and the others redirect HTTP clients to it.

mod asked;
mod audited;
mod coded;
mod form;
mod forwarding;
mod handle;
mod identity;
mod owner;
mod process;
mod refusal;
mod reporter;
mod serve;
mod standby;

use std::any::Any;
use std::future::Future;

use api::authority::Right;
use libproc::Speak;
use libproc::http::Response;
use libproc::metrics::Families;
use serde_json::{Value, json};

use crate::calls::Calls;
use crate::framework::Framework;

/// What a client requests, for [`Calls::audit`].
pub use api::audit::Action;
pub use asked::{Asked, Query};
pub use coded::{CodedAnswer, CodedError, Transport};
pub use handle::{FrameworkHandle, Gone};

/// Earlier name of [`FrameworkHandle`].
#[deprecated = "it is called FrameworkHandle"]
pub type Counter<F> = FrameworkHandle<F>;

/// Earlier name of [`FieldError`].
#[deprecated = "it is called FieldError"]
pub type Misfit = FieldError;
pub use form::{Field, FieldError, Form};
pub use identity::{GetFramework, Identifying, identity_of};
pub use owner::{GetOwner, OWNER, Owning};
pub use process::{Answers, ApiServer, GRANTS};
pub use refusal::Refusal;
pub use serve::{KEEPS_UPLOADS, LABEL, open, run, serve};

pub(crate) use standby::Standby;

/// Result of an HTTP request.
pub type Page = Result<Response, Refusal>;

/// A framework with an API.
pub trait Served: Framework + Sized {
    /// Messages that the framework answers. It implements [`Answers`] for each.
    type Protocol: Speak<ApiServer<Self>>;
    /// Id of the process that serves the API: `ID@ip:port`.
    const ID: &'static str;
    /// Default port.
    const PORT: u16;
    /// Short description, such as `queue of jobs`.
    const WHAT: &'static str;
    /// The purposes of its messages. Those with `Right::Read` are answered while the disk is full.
    const RIGHTS: &'static [(&'static str, Right)] = &[];
    /// True if the framework checks the user of each change with [`Calls::check_user`],
    /// [`check_owner`](Calls::check_owner), [`check_access`](Calls::check_access) or [`claim`](Calls::claim). Debug
    /// builds panic if one is missing. The console then forwards the changes of all users, and otherwise only those of
    /// users who may act as the user of the framework.
    const CHECKS_USERS: bool = false;
    /// True if the framework lists the uploads that its clients name in
    /// [`Framework::uploads`](crate::Framework::uploads). It then has the label [`KEEPS_UPLOADS`].
    const KEEPS_UPLOADS: bool = false;
    /// True if the framework names the actions of its clients with [`Calls::audit`]. Debug builds panic if one is
    /// missing. Otherwise the audit log contains the name of the message, or the method and path of the request.
    const NAMES_ACTIONS: bool = false;
    /// True if the framework serves clients of all its roles, not only of the first one. It then has to hide the work
    /// of other roles with [`Calls::client_sees`], and to check changes after [`Calls::act_in`].
    const SERVES_ALL_ROLES: bool = false;
    /// Names of the messages whose [answers](Answers) depend on [`Calls::role_rules`]. The rules are updated before
    /// each.
    const NEEDS_ROLE_RULES: &'static [&'static str] = &[];
    /// Description of its pages, for a line of `/help`.
    const PAGES: &'static str = "";

    /// Returns the metrics of the framework, which only its leading scheduler shows on `/metrics`. By default there
    /// are none.
    fn metrics(&self, _: &Calls) -> Families {
        Families::default()
    }

    /// Answers an HTTP request. By default there are no pages.
    fn page(_: FrameworkHandle<Self>, asked: Asked) -> impl Future<Output = Page> {
        async move { Err(asked.not_found()) }
    }

    /// Sends the second form of a message whose errors are texts. That form has the same effect, and answers with a
    /// [`CodedError`]. Clients try it first. `None`: the message has no second form.
    fn ask_coded<T: Transport<Self::Protocol>>(
        _message: &dyn Any,
        _: &T,
    ) -> impl Future<Output = Option<Result<CodedAnswer, T::Error>>> {
        async { None }
    }

    /// Returns the JSON body of an error response.
    fn refused(refusal: &Refusal) -> Value {
        json!({"message": refusal.message})
    }
}
