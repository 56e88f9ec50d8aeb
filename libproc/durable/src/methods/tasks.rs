//! [Runs commands](crate::guide::tasks) from methods: as processes of this machine, or as tasks of a cluster.

#[doc(hidden)]
pub mod exchange;
#[doc(hidden)]
pub mod files;
mod offers;
mod options;
mod replies;
mod task;
pub(crate) mod window;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::methods::Methods;
use crate::methods::call::Call;
use crate::methods::client::Client;
use crate::methods::failure::Result;

pub use crate::methods::cx::Run;
pub use files::File;
pub use offers::{Offer, Offers, Placed, Waiting};
pub use options::{Health, Options};
pub use replies::{Exit, Phase, Place, Started, Status, Verdict};
pub use task::Task;

/// An entity with a method that [chooses offers](crate::guide::tasks#choosing-machines). Implemented by `#[offers]`.
#[diagnostic::on_unimplemented(
    message = "`{Self}` chooses no offers: add `#[offers]` to one of its methods"
)]
pub trait Scheduler: Methods {
    #[doc(hidden)]
    fn __choose(own: &Self::Client, offers: Offers) -> Call<Offers>;
}

type Choosing = dyn Fn(&Client, Offers) -> Call<Offers> + Send + Sync;

/// Calls the scheduler of the program.
pub(crate) struct Choose {
    call: Box<Choosing>,
    /// The error of the last call, and its time. `None`: that call has succeeded.
    pub(crate) failed: Mutex<Option<(String, Instant)>>,
}

impl Choose {
    pub(crate) fn new<A: Scheduler>(key: String) -> Choose {
        let choose = move |client: &Client, offers| {
            A::__choose(&client.get::<A>(&key), offers).at_most_once()
        };
        Choose { call: Box::new(choose), failed: Mutex::default() }
    }
}

/// Stands for the processes of tasks in a test.
#[derive(Clone)]
#[cfg_attr(not(feature = "test"), allow(dead_code))]
pub(crate) struct Fake(pub(crate) Arc<dyn Fn(Task) -> BoxFuture<'static, Exit> + Send + Sync>);

/// Returns the choice of the program's scheduler. `None`: the program has none.
async fn choice(client: &Client, offers: Offers) -> Option<Result<Offers>> {
    let Choose { call, failed } = client.shared().optional()?;
    let chosen = tokio::time::timeout(exchange::CHOOSING, call(client, offers)).await;
    let chosen = chosen.unwrap_or_else(|_| {
        Err(crate::methods::failure::Failure::internal("it has not answered within 2 s"))
    });
    *failed.lock() = chosen.as_ref().err().map(|error| (error.to_string(), Instant::now()));
    Some(chosen)
}
