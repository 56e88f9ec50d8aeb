//! Answers requests from the store.

use std::net::SocketAddr;
use std::time::Duration;

use entities::{Condition, Kinds, Level, Store};
use futures_util::future::LocalBoxFuture;
use libproc::Node;
use program_health::{Instances, judge};

use super::backup::Backups;
use super::{
    AdminError, Answer, Answers, EntityName, Raised, Reply, Report, Request, TOKEN_VARIABLE,
    database, wire,
};
use crate::operations::database::Database;
use crate::operations::health::stored_facts;
use crate::operations::member::Access;
use crate::operations::peers::Contact;
use crate::operations::place::Opened;
use crate::operations::tokens::{access_of_database, rotate_token};
use crate::operations::witness::is_blocked;

/// Maximum number of rows that an HTTP client may select. Bounds the memory of the host.
const CLIENT_ROWS_MAX: usize = 10_000;

/// Administers a store that this process has opened.
pub struct Admin {
    name: String,
    store: Store,
    backing: Backing,
    /// The kinds of this executable. `None`: timers are not checked against them.
    kinds: Option<Kinds>,
    backups: Backups,
    /// The node of this process. `None`: it is not a host.
    host: Option<Node>,
}

/// The type of a store, which decides where the token comes from.
pub(crate) enum Backing {
    Replicas,
    Database(Database),
    /// A file or the memory of the only host.
    Exclusive {
        /// `None`: unknown.
        place: Option<String>,
        /// `None`: clients need none.
        token: Option<String>,
        /// `None`: the program is stopped, or the client knows the address.
        http: Option<SocketAddr>,
    },
}

impl Answers for Admin {
    fn ask(&self, request: Request) -> LocalBoxFuture<'_, Answer> {
        Box::pin(self.answer(request))
    }
}

impl Admin {
    pub(crate) fn new(name: &str, store: &Store, backing: Backing) -> Admin {
        let (name, store) = (name.to_owned(), store.clone());
        Admin { name, store, backing, kinds: None, backups: Backups::default(), host: None }
    }

    /// Administers the replicas of the deployed program `name`.
    pub fn of_replicas(name: &str, store: &Store) -> Admin {
        Admin::new(name, store, Backing::Replicas)
    }

    /// Administers a database, or the file of a stopped program.
    pub fn of_opened(name: &str, store: &Store, opened: &Opened) -> Admin {
        let token = std::env::var(TOKEN_VARIABLE).ok().filter(|token| !token.trim().is_empty());
        let backing = match opened.database().cloned() {
            Some(database) => Backing::Database(database),
            None => Backing::Exclusive { place: Some(opened.to_string()), token, http: None },
        };
        Admin::new(name, store, backing)
    }

    /// Lists the timers and steps that these kinds cannot run as failed work.
    pub(crate) fn checking(self, kinds: Kinds) -> Admin {
        Admin { kinds: Some(kinds), ..self }
    }

    /// Includes the state of this host in the health of the program.
    pub(crate) fn in_host(self, node: &Node) -> Admin {
        Admin { host: Some(node.clone()), ..self }
    }

    fn database(&self) -> Option<&Database> {
        match &self.backing {
            Backing::Database(database) => Some(database),
            Backing::Replicas | Backing::Exclusive { .. } => None,
        }
    }

    /// Answers the encoded request of an operator.
    pub(crate) async fn serve_operator(&self, request: &[u8]) -> Vec<u8> {
        wire::encode_answer(&match wire::decode_request(request) {
            Ok(request) => self.ask(request).await,
            Err(error) => Err(error),
        })
    }

    /// Answers the encoded request of an HTTP client whose token was accepted.
    pub(crate) async fn serve_client(&self, request: &[u8]) -> Vec<u8> {
        let answer = async {
            let mut request = wire::decode_request(request)?;
            match &mut request {
                // The client has just sent this token, and it cannot be replaced.
                Request::Token | Request::RotateToken { .. }
                    if matches!(self.backing, Backing::Exclusive { .. }) => {}
                request if !request.is_for_clients() => return Err(AdminError::OnlyOperators),
                Request::Waiting(selection) | Request::Resolve { selection, .. } => {
                    selection.most = selection.most.min(CLIENT_ROWS_MAX);
                }
                _ => {}
            }
            self.ask(request).await
        };
        wire::encode_answer(&answer.await)
    }

    async fn answer(&self, request: Request) -> Answer {
        let (store, kinds) = (&self.store, self.kinds.as_ref());
        let is_unchecked = matches!(
            request,
            Request::Name
                | Request::Report
                | Request::Token
                | Request::Keys { .. }
                | Request::Backup { id: Some(_), .. }
        );
        if !is_unchecked && store.is_blank().await? {
            return Err(AdminError::Blank(self.name.clone()));
        }
        Ok(match request {
            Request::Name => Reply::Name(self.name.clone()),
            Request::Report => Reply::Report(Box::new(Box::pin(self.report()).await?)),
            Request::Kinds => Reply::Kinds(store.kinds().await?),
            Request::Keys { kind, prefix, after, most } => {
                Reply::Keys(store.keys_with_prefix(&kind, &prefix, &after, most).await?)
            }
            Request::Waiting(selection) => Reply::Waiting(selection.list(store, kinds).await?),
            Request::Resolve { selection, rows, decision } => {
                Reply::Resolved(selection.resolve(store, kinds, &rows, decision).await?)
            }
            Request::Export(entity) => {
                let exported = store.export(&entity.kind, &entity.key).await?;
                Reply::Exported(exported.ok_or_else(|| self.missing(entity))?)
            }
            Request::Delete(entity) => self.delete(entity).await?,
            Request::RaiseLevel => {
                let raise = async { store.raise_level().await.map_err(AdminError::from) };
                Reply::Raised(self.raising(raise).await?.1)
            }
            Request::Token => Reply::Token(self.token().await?),
            Request::RotateToken { overlap } => Reply::Rotated(self.rotate(overlap).await?),
            Request::Backup { id, attaches } => {
                let id = id.unwrap_or_else(|| self.backups.begin(&self.name, store, attaches));
                let (bytes, files) = self.backups.next_part(id).await?;
                Reply::Backup { id, bytes, files }
            }
        })
    }

    async fn report(&self) -> Answer<Report> {
        let store = &self.store;
        let (health, condition) = tokio::join!(Box::pin(self.health()), store.condition());
        let (place, level, kinds, database, hosts) = Default::default();
        let mut report = Report {
            name: self.name.clone(),
            place,
            health,
            condition,
            level,
            kinds,
            database,
            hosts,
        };
        if let Condition::Serving(usage) = &mut report.condition {
            report.level = Some(store.read_level().await?.number());
            report.kinds = store.kinds().await?;
            // The report of a very large store lacks this figure. Its page has it.
            let counted = Box::pin(store.count_replies(&report.kinds, usage));
            let _ = tokio::time::timeout(crate::methods::store_state::READING, counted).await;
        }
        match &self.backing {
            Backing::Replicas => {}
            Backing::Exclusive { place, http, .. } => {
                (report.place, report.hosts) = (place.clone(), Vec::from_iter(*http));
            }
            Backing::Database(opened) => {
                report.place = Some(opened.to_string());
                if report.condition != Condition::Unavailable {
                    report.database = Some(database::report(opened).await?);
                    report.hosts = store.hosts().await?;
                }
            }
        }
        Ok(report)
    }

    async fn health(&self) -> program_health::Report {
        let mut facts = stored_facts(&self.name, &self.store).await;
        match &self.backing {
            // This command has locked the file, so the program is stopped.
            Backing::Exclusive { place: Some(_), http: None, .. } => {
                facts.tasks.hosts = Some(Instances::new(0, 0));
            }
            Backing::Database(opened) if facts.has_only_stale_leases => {
                facts.store_error = database::obstacle_to_commits(opened).await;
            }
            _ => {}
        }
        if let Some(node) = &self.host {
            let own = facts.hosts.entry(node.address());
            let own = own.or_insert_with(|| Contact::default().own_facts(&self.store));
            own.is_blocked = is_blocked(node).await;
        }
        judge(&facts)
    }

    fn missing(&self, entity: EntityName) -> AdminError {
        AdminError::NoEntity { program: self.name.clone(), entity }
    }

    async fn delete(&self, entity: EntityName) -> Answer {
        let deleted = self.store.delete(&entity.kind, &entity.key).await;
        match deleted {
            Ok(true) => Ok(Reply::Deleted),
            Ok(false) => Err(self.missing(entity)),
            Err(entities::AdminError::Running { address, .. }) => {
                Err(AdminError::Running { entity, host: address })
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Runs a change that can raise the level. A database must then refuse earlier builds, as other stores do.
    async fn raising<T>(&self, change: impl Future<Output = Answer<T>>) -> Answer<(T, Raised)> {
        let before = self.store.read_level().await?.number();
        let unguarded = match self.database() {
            Some(opened) => database::guard_leases(opened).await.err().map(|why| why.to_string()),
            None => None,
        };
        let changed = change.await?;
        let after = self.store.read_level().await?;
        if let Some(opened) = self.database().filter(|_| after >= Level::Three) {
            opened.refuse_earlier_releases().await?;
        }
        Ok((changed, Raised { before, after: after.number(), unguarded }))
    }

    /// Returns the credentials of hosts that have only a database, and the generation of their token. `None`: the
    /// store is not a database, or the last host that has started was deployed on a cluster.
    pub async fn access(&self) -> Answer<Option<(Access, u64)>> {
        match self.database() {
            Some(opened) if !database::report(opened).await?.is_deployed => {
                Ok(Some(access_of_database(&opened.key(), &self.store).await?))
            }
            Some(_) | None => Ok(None),
        }
    }

    async fn token(&self) -> Answer<Option<String>> {
        match (&self.backing, self.access().await?) {
            (Backing::Exclusive { token, .. }, _) => Ok(token.clone()),
            (_, Some((access, generation))) => Ok(Some(access.token_of(generation))),
            (_, None) => Err(AdminError::Deployed(self.name.clone())),
        }
    }

    async fn rotate(&self, overlap: Duration) -> Answer<(u64, Raised)> {
        if let Backing::Exclusive { .. } = self.backing {
            return Err(AdminError::FixedToken);
        }
        let failed = |why: crate::methods::error::Error| {
            AdminError::Store(format!("could not replace the token of {}: {why}", self.name))
        };
        self.raising(async { rotate_token(&self.store, overlap).await.map_err(failed) }).await
    }
}
