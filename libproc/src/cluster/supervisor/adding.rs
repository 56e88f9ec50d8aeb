//! Adds children at run time, on request by a message.

use actix::Handler;

use super::spec::{ChildSpec, Start};
use super::{AddChild, CHILDREN_MAX, Supervising, Supervisor};
use crate::cluster::placement::Placement;
use crate::cluster::spawn_on::{self, SpawnOnError, Spawnable};
use crate::context::Context;
use crate::node::Node;
use crate::pid::{Pid, Upid};
use crate::reply::Later;

/// Creates a child specification from an id and encoded arguments.
pub(super) type Recipe = Box<dyn Fn(&str, Vec<u8>) -> ChildSpec + Send>;

impl Supervisor {
    /// Allows children of kind `A` to be added at run time, on the supervisor's node. See
    /// [`Node::add_child`]. `each` sets how they are restarted and stopped.
    ///
    /// A child that has ended permanently or was stopped with [`StopChild`](crate::StopChild) is
    /// removed.
    #[must_use]
    pub fn adds<A: Spawnable>(
        mut self,
        each: impl Fn(ChildSpec) -> ChildSpec + Send + 'static,
    ) -> Supervisor {
        let recipe = move |id: &str, args| each(ChildSpec::of_kind::<A>(id, args));
        self.recipes.insert(A::KIND.to_owned(), Box::new(recipe));
        self
    }

    /// Like [`adds`](Supervisor::adds), but starts the children on other nodes, which must
    /// [offer](Node::offer) the kind.
    #[must_use]
    pub fn adds_placed<A: Spawnable>(
        mut self,
        placement: Placement,
        each: impl Fn(ChildSpec) -> ChildSpec + Send + 'static,
    ) -> Supervisor {
        let recipe = move |id: &str, args| {
            let start = Start::Placed { kind: A::KIND, args, placement: placement.clone() };
            each(ChildSpec::new(id, start))
        };
        self.recipes.insert(A::KIND.to_owned(), Box::new(recipe));
        self
    }
}

impl AddChild {
    /// Creates the message that adds an `A` created from `args`, for use with [`Context::ask`].
    ///
    /// # Errors
    /// [`SpawnOnError::BadArgs`] if the arguments cannot be encoded.
    pub fn of<A: Spawnable>(id: &str, args: &A::Args) -> Result<AddChild, SpawnOnError> {
        Ok(AddChild {
            kind: A::KIND.to_owned(),
            id: id.to_owned(),
            args: spawn_on::encode::<A>(args)?,
        })
    }
}

/// # Supervisors
impl Node {
    /// Asks a supervisor, on any node, to start an `A` created from `args` as its child `id`, and
    /// to supervise it like its other children.
    ///
    /// ```
    /// use libproc::prelude::*;
    /// use libproc::{Restart, Supervisor};
    /// # protocol! { /// Messages to a session.
    /// # pub protocol Serving { message WhoIsThere {} -> String; } }
    /// # struct Session { user: String }
    /// # impl Actor for Session { type Context = Context<Self>; }
    /// # impl Process for Session { type Protocol = Serving; }
    /// # impl Handler<WhoIsThere> for Session {
    /// #     type Result = String;
    /// #     fn handle(&mut self, _: WhoIsThere, _: &mut Context<Self>) -> String { self.user.clone() }
    /// # }
    /// # impl Spawnable for Session {
    /// #     const KIND: &'static str = "session";
    /// #     type Args = String;
    /// #     fn from_args(user: String) -> Session { Session { user } }
    /// # }
    /// # libproc::run_alone(async {
    /// let node = Node::bind("127.0.0.1:0").await?;
    /// let sessions = Supervisor::one_for_one()
    ///     .adds::<Session>(|session| session.restart(Restart::Transient));
    /// let sessions = node.spawn("sessions", sessions);
    ///
    /// let added = node.add_child::<Session>(&sessions, "session-7", "Ada".into()).await;
    /// let session = added.expect("the id is free");
    /// assert_eq!(node.ask(&session, WhoIsThere {}).await, Ok("Ada".into()));
    /// # node.shutdown().await;
    /// # Ok(()) }).unwrap();
    /// ```
    ///
    /// # Errors
    /// [`SpawnOnError`] if the child could not be started. It is then not added.
    pub async fn add_child<A: Spawnable>(
        &self,
        supervisor: &Pid<Supervising>,
        id: &str,
        args: A::Args,
    ) -> Result<Pid<A::Protocol>, SpawnOnError> {
        let added = self.ask(supervisor, AddChild::of::<A>(id, &args)?).await;
        added.map_err(SpawnOnError::Node)?.map(Pid::assume)
    }
}

impl Handler<AddChild> for Supervisor {
    type Result = Later<Result<Upid, SpawnOnError>>;
    fn handle(&mut self, add: AddChild, ctx: &mut Context<Self>) -> Self::Result {
        let AddChild { kind, id, args } = add;
        let (answer, later) = Later::new();
        let spec = match self.recipes.get(&kind) {
            None => Err(SpawnOnError::UnknownKind(kind)),
            Some(_) if self.tree.is_ending() => Err(SpawnOnError::Draining),
            Some(_) if self.index_of(&id).is_some() => Err(SpawnOnError::IdTaken(id)),
            Some(_) if self.children.len() >= CHILDREN_MAX => Err(SpawnOnError::TooMany),
            Some(recipe) => Ok(recipe(&id, args)),
        };
        match spec {
            Ok(spec) => self.add(spec, answer, ctx),
            Err(error) => answer.send(Err(error)),
        }
        later
    }
}
