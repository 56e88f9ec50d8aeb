//! Finds the way to a program, for all commands that administer one.
//!
//! | the user names | requests go to |
//! | --- | --- |
//! | `--store=postgres://…` | the database |
//! | `--store=file:PATH` | the program that has locked the file, or else the file |
//! | only `--url` | that host, with the rights of an HTTP client |
//! | neither | the replicas of the deployed program, which also answer while hosts crash, or else one of its hosts |

use std::net::SocketAddr;

use actors::member::Access;
use anyhow::{Context as _, Result, anyhow, bail};
use durable::admin::{self, Admin, Answers, Console, Host, Socket, Terminal};
use durable::hosting::{Opened, Place, Purpose, STORE_VARIABLE};
use libproc::Node;
use serde_json::Value;
use services::protocol::Peers;

use super::database::{self, StoreFlag};
use super::deployed::{Apps, Cluster, Member, ready_addresses};
use super::gateway::{Credentials, Gateways, host_url};
use crate::client::ip_towards;
use crate::commands::services::ServicesFlag;
use crate::output;

/// Where a program is.
#[derive(Debug, clap::Args)]
pub(super) struct WayFlags {
    /// HTTP address of a host without a cluster, such as http://127.0.0.1:8000. The token comes from --store, or else
    /// from TEPUI_TOKEN
    #[arg(long, value_name = "URL", value_parser = host_url)]
    pub(super) url: Option<String>,
    #[command(flatten)]
    pub(super) store: StoreFlag,
    #[command(flatten)]
    pub(super) services: ServicesFlag,
}

/// What a command does with a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Need {
    /// Describes the store, even if it does not serve.
    Report,
    Read,
    Change,
    /// Fills the store, for which this process must open it.
    Store,
    /// Sends HTTP requests to entities.
    Calls,
    Token,
    NewToken,
}

/// A program on a cluster.
pub(super) struct Deployed {
    pub(super) cluster: Cluster,
    pub(super) apps: Apps,
    pub(super) access: Access,
}

/// The connections to a program. Those that the [`Need`] does not call for are `None`.
#[derive(Default)]
pub(super) struct Way {
    name: String,
    /// The database or the file that the user has named.
    pub(super) place: Option<String>,
    pub(super) deployed: Option<Box<Deployed>>,
    program: Option<Box<dyn Answers>>,
    /// The store, if this process has opened it.
    member: Option<Member>,
    /// The store that the user has named, for [`Need::Store`].
    pub(super) to_fill: Option<Opened>,
    /// The node that talks to a deployed host.
    node: Option<Node>,
    /// The credentials for HTTP that the store has supplied.
    credentials: Option<Credentials>,
    gateways: Option<Gateways>,
}

/// Connects to the program `name`. The caller must [leave](Way::leave).
pub(super) async fn find(flags: &WayFlags, name: &str, need: Need) -> Result<Way> {
    let mut way = Way { name: name.to_owned(), ..Way::default() };
    let connected = Box::pin(way.connect(flags, need)).await;
    match connected {
        Ok(()) => Ok(way),
        Err(error) => way.leave(Err(error)).await,
    }
}

/// Runs one command on the program `name`.
pub(super) async fn run(
    flags: &WayFlags,
    name: &str,
    need: Need,
    command: impl AsyncFnOnce(&Way) -> Result<()>,
) -> Result<()> {
    let way = Box::pin(find(flags, name, need)).await?;
    let result = Box::pin(command(&way)).await;
    way.leave(result).await
}

impl Way {
    async fn connect(&mut self, flags: &WayFlags, need: Need) -> Result<()> {
        let uses_http =
            flags.url.is_some() || matches!(need, Need::Calls | Need::Token | Need::NewToken);
        let needs_master = match flags.store.place()? {
            Some(place) => {
                // Unlike a database, a file is never the store of the deployment that the user may mean.
                let is_of_variable =
                    std::env::var(STORE_VARIABLE).ok().as_deref() == flags.store.url();
                if is_of_variable && matches!(place, Place::File(_)) {
                    output::note(&format!(
                        "tepui: this command uses {place}, which {STORE_VARIABLE} names, and no cluster"
                    ));
                }
                Box::pin(self.open(&place, need, uses_http)).await?;
                uses_http && self.credentials.is_none()
            }
            None => flags.url.is_none(),
        };
        match (&flags.url, needs_master) {
            (Some(_), true) => bail!(
                "{} is deployed on a cluster, whose master knows its hosts: leave --url out",
                self.name
            ),
            (Some(host), false) => self.use_url(host, need).await,
            (None, true) => Box::pin(self.use_cluster(&flags.services, need)).await,
            (None, false) => Ok(()),
        }
    }

    /// Opens a store. With `uses_http`, also reads the credentials, unless a master has them.
    async fn open(&mut self, place: &Place, need: Need, uses_http: bool) -> Result<()> {
        let name = &self.name;
        if let Place::File(path) = place
            && let Some(socket) = Socket::of(name, path).await?
        {
            if need == Need::Store {
                bail!("{place} is in use by a running program: stop it first");
            }
            let credentials = Credentials::Token(admin::token(&socket).await?);
            if need == Need::Calls {
                let addresses = admin::report(&socket).await?.hosts;
                self.gateways = Some(Gateways { credentials: credentials.clone(), addresses });
            }
            (self.place, self.credentials) = (Some(place.to_string()), Some(credentials));
            self.program = Some(Box::new(socket));
            return Ok(());
        }
        let purpose = match need {
            Need::Report | Need::Read | Need::Calls | Need::Token => Purpose::Read,
            Need::Change | Need::NewToken => Purpose::Change,
            Need::Store => Purpose::Create,
        };
        let (member, opened) = database::open(place, name, purpose).await?;
        let admin = Admin::of_opened(name, &member.store, &opened);
        (self.place, self.member) = (Some(opened.to_string()), Some(member));
        self.credentials = match opened.database() {
            _ if !uses_http => None,
            Some(_) => admin.access().await?.map(|(access, _)| Credentials::Key(access)),
            None if need == Need::Calls => {
                bail!("only a running program can do this: start {name} with {place} first")
            }
            None => Some(Credentials::from_env()),
        };
        self.program = Some(Box::new(admin));
        self.to_fill = (need == Need::Store).then_some(opened);
        Ok(())
    }

    async fn use_url(&mut self, host: &str, need: Need) -> Result<()> {
        let gateways =
            Gateways::at(host, self.credentials.take().unwrap_or_else(Credentials::from_env))?;
        // Other programs refuse the calls of a command that has a key.
        if !matches!((need, &gateways.credentials), (Need::Calls, Credentials::Key(_))) {
            let served = gateways.program_name().await?;
            if served != self.name {
                bail!(
                    "http://{host} serves the program {served:?}, not {}: check --url",
                    self.name
                );
            }
        }
        self.program.get_or_insert_with(|| Box::new(gateways.clone()));
        self.gateways = Some(gateways);
        Ok(())
    }

    async fn use_cluster(&mut self, flag: &ServicesFlag, need: Need) -> Result<()> {
        let (name, cluster) = (self.name.clone(), Cluster::connect(flag).await?);
        if need == Need::Store && !cluster.apps(&name).await?.is_deployed() {
            bail!("{name} is not deployed: run `tepui actors deploy PATH --restore=FILE`");
        }
        let apps = cluster.deployed(&name).await?;
        let access = cluster.access(&apps).await?;
        let deployed = Box::new(Deployed { cluster, apps, access });
        match need {
            Need::Calls => self.gateways = Some(deployed.gateways()?),
            _ if need == Need::Token || self.program.is_some() => {}
            _ => self.use_tasks(&deployed, need).await?,
        }
        self.deployed = Some(deployed);
        Ok(())
    }

    async fn use_tasks(&mut self, deployed: &Deployed, need: Need) -> Result<()> {
        let (name, Deployed { cluster, apps, access }) = (&self.name, deployed);
        let Some(url) = apps.database().filter(|_| need != Need::Store) else {
            let member = self.member.insert(cluster.join(apps, access).await?);
            self.program = Some(Box::new(Admin::of_replicas(name, &member.store)));
            return if matches!(need, Need::Report | Need::Store) {
                Ok(())
            } else {
                member.check().await
            };
        };
        let missing = |why: &str| {
            anyhow!(
                "{name} has its data in PostgreSQL, and {why}: add --store='{url}', and set TEPUI_STORE_PASSWORD_FILE"
            )
        };
        let hosts = cluster.services.ask_patiently(Peers { group: apps.group.clone() }).await?;
        let ip = ip_towards(*hosts.first().ok_or_else(|| missing("no running host"))?);
        let builder = Node::builder().workers(1).security(access.security(ip)?);
        let node = self.node.insert(builder.bind(SocketAddr::new(ip, 0)).await?);
        let host = Host::find(node, &hosts).await;
        let why = "its hosts are starting, are unreachable, or were built with an earlier release";
        self.program = Some(Box::new(host.ok_or_else(|| missing(why))?));
        Ok(())
    }

    /// Returns the receiver of requests.
    pub(super) fn program(&self) -> Result<&dyn Answers> {
        self.program.as_deref().context("this command has not connected to the store")
    }

    pub(super) fn terminal(&self) -> Result<Terminal<'_, Streams>> {
        Ok(Terminal::new(&self.name, self.program()?, Streams))
    }

    /// Returns the store itself.
    pub(super) fn member(&self) -> Result<&Member> {
        self.member.as_ref().with_context(|| {
            format!("a host cannot do this: stop {}, and name its store with --store", self.name)
        })
    }

    /// Returns the HTTP ports of the hosts.
    pub(super) fn gateways(&self) -> Result<&Gateways> {
        self.gateways.as_ref().with_context(|| {
            format!(
                "{} runs without masters: name one of its hosts with --url=http://HOST:PORT",
                self.name
            )
        })
    }

    /// Closes the connections, and returns `result`.
    pub(super) async fn leave<T>(self, result: T) -> T {
        if let Some(node) = self.node.or(self.member.map(|member| member.node)) {
            node.shutdown().await;
        }
        result
    }
}

impl Deployed {
    fn gateways(&self) -> Result<Gateways> {
        let (name, group) = (&self.apps.name, &self.apps.group);
        let addresses = ready_addresses(self.apps.hosts.as_ref());
        if addresses.is_empty() {
            bail!("no host of {name} is ready: see `tepui services show {group}/hosts`");
        }
        Ok(Gateways { credentials: Credentials::Key(self.access.clone()), addresses })
    }
}

/// The standard streams of this command.
pub(super) struct Streams;

impl Console for Streams {
    type Error = anyhow::Error;

    fn line(&self, text: &str) -> Result<()> {
        output::line(text)
    }

    fn json(&self, json: &Value) -> Result<()> {
        output::json(json)
    }

    fn note(&self, text: &str) {
        output::note(&format!("tepui: {text}"));
    }

    fn confirm(&self, text: &str) -> Result<bool> {
        output::confirm(text)
    }
}
