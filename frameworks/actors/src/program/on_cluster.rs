//! Runs `main` beside the scheduler and the overseer, which place its actors on a cluster.

use std::net::SocketAddr;
use std::process::exit;

use api::runs::RELAY_LABEL;
use libproc::Node;
use sdk::Options;
use tokio::sync::oneshot;
use types::Role;

use super::{Program, certainty};
use crate::builds::BuildCheck;
use crate::calls::Dispatcher;
use crate::cluster::Cluster;
use crate::error::{Error, Result};
use crate::fleet::{Fleet, Limits};
use crate::joining::Wanted;
use crate::launcher::Launcher;
use crate::member::{Access, Protection};
use crate::operator_service::OperatorService;
use crate::output::terminal;
use crate::overseer::Overseer;
use crate::protocol::{ACTORS, OVERSEER};
use crate::relay;
use crate::scheduler::Scheduler;
use crate::sending::Source;
use crate::trust::Trust;

impl Program {
    /// Runs the scheduler and the overseer until `main` returns.
    pub(super) async fn run_on_cluster(
        mut self,
        main: impl AsyncFnOnce(Cluster) -> Result,
    ) -> Result {
        let options = self.options.clone().unwrap_or_else(Options::from_env);
        let (options, info) = options.for_user(self.info.clone()).await?;
        self.info = info;
        self.info.labels = self.info.labels.with(RELAY_LABEL, "1");
        let masters = options.master_address().to_owned();
        let (met, meeting) = oneshot::channel();
        let beside = |node: &Node, scheduler| drop(met.send((node.clone(), scheduler)));
        let scheduling = sdk::run_beside(Scheduler::default(), self.info.clone(), options, beside);
        let mut scheduling = Box::pin(scheduling);
        let (beside, scheduler) = tokio::select! {
            biased;
            ended = &mut scheduling => return ended.map(drop).map_err(Error::from),
            met = meeting => met?,
        };
        let work = async {
            let node = self.begin(&beside, scheduler.clone(), true, &masters).await;
            let (cluster, overseer) = node?;
            beside.spawn(ACTORS, OperatorService(overseer.clone()));
            let node = cluster.node.clone();
            let serving = tokio::task::spawn_local(relay::serve(
                scheduler.clone(),
                node.clone(),
                overseer.clone(),
            ));
            let result = main(cluster.clone()).await;
            let result = result.and(cluster.finish(!self.needs_cluster).await);
            serving.abort();
            node.shutdown().await;
            result
        };
        let result = tokio::select! {
            biased;
            ended = &mut scheduling => return match ended {
                Ok(code) if code.is_success() => Ok(()),
                Ok(code) => {
                    terminal::flush(true);
                    exit(code.0.into()) // it was interrupted: exit with the same code
                }
                Err(error) => Err(error.into()),
            },
            result = work => result,
        };
        scheduler.ask(|_, calls| calls.stop()).await;
        let ended = scheduling.await;
        result?;
        ended?;
        Ok(())
    }

    /// Starts the program on an existing node, for tests and simulations. It runs as long as that
    /// node.
    ///
    /// # Errors
    /// Fails if the node for its hosts cannot be started.
    pub async fn start(&self, node: &Node, master: impl Into<sdk::Master>) -> Result<Cluster> {
        let handle = sdk::start(node, master, Scheduler::default(), self.info.clone())?;
        let begun = self.begin(node, handle.remote(), false, "this cluster");
        let (cluster, overseer) = begun.await?;
        // A node may have several programs. Operators reach the first one.
        let _ = node.try_spawn(ACTORS, OperatorService(overseer));
        Ok(cluster)
    }

    /// Starts the node to which hosts connect, and its overseer. `has_executable`: false if hosts are simulated.
    async fn begin(
        &self,
        beside: &Node,
        scheduler: sdk::Remote<Scheduler>,
        has_executable: bool,
        masters: &str,
    ) -> Result<(Cluster, libproc::Local<Overseer>)> {
        let (node, trust) = self.bind(beside, scheduler.master(), masters).await?;
        self.kinds.offer(&node);
        Dispatcher::of(&node).set_limit(self.call_queue);
        Dispatcher::of(&node).set_certainty(certainty(self.silence));
        let mut source =
            Source::new(&self.own_words, self.command.as_deref(), self.fetch.as_deref());
        let role = self.info.roles.first().cloned().unwrap_or_default();
        source.inputs = Box::pin(self.inputs.send(scheduler.master(), &role)).await?;
        // A program without kinds of actors only starts the hosts that it asks for.
        let builds = if has_executable && (self.kinds.has_actors() || self.limits.least > 0) {
            Box::pin(source.prepare(&scheduler, &self.info)).await?
        } else {
            BuildCheck::default()
        };
        let limits = Limits { certainty: certainty(self.silence), ..self.limits.clone() };
        let launcher = Launcher { source: source.clone(), silence: self.silence, trust };
        let (ready, overseer) = oneshot::channel();
        let process = Overseer::new(
            Fleet::new(limits),
            Some(launcher),
            builds,
            Some(scheduler.clone()),
            ready,
        );
        node.spawn(OVERSEER, process);
        let overseer = overseer.await?;
        let local = overseer.clone();
        scheduler.ask(move |scheduler, _| scheduler.serve(local, &source)).await;
        Ok((Cluster::new(node, overseer.clone(), self.kinds.clone()), overseer))
    }

    /// Starts the node of a run. If the program has entities, the node joins its deployment.
    async fn bind(
        &self,
        beside: &Node,
        master: &sdk::MasterClient,
        masters: &str,
    ) -> Result<(Node, Trust)> {
        let ip = beside.address().ip();
        let bind = async |trust: &Trust| -> Result<Node> {
            let builder = Node::builder().silence(self.silence).accept_calls();
            let builder = builder.security(trust.security(ip)?);
            Ok(builder.bind(SocketAddr::new(ip, 0)).await?)
        };
        if self.kinds.entities.is_empty() {
            let trust = Trust::like(beside.security())?;
            return Ok((bind(&trust).await?, trust));
        }
        self.kinds.entities.check_names()?;
        let wanted = Wanted {
            master,
            cluster: masters,
            role: self.info.roles.first().cloned().unwrap_or_else(Role::any),
            name: &self.info.name,
            path: self.own_words.first().map_or("PATH", String::as_str),
            kinds: self.kinds.entities.names(),
        };
        let opened = wanted.open().await?;
        let trust = Trust::Deployed {
            access: Box::new(Access::new(&opened.key, Protection::of(beside.security()))),
            name: self.info.name.clone(),
            user: opened.user.clone(),
        };
        let node = bind(&trust).await?;
        if let Err(error) = wanted.join(&node, opened.seeds()).await {
            node.shutdown().await;
            return Err(error);
        }
        if !self.needs_cluster {
            eprintln!("{}", wanted.notice());
        }
        Ok((node, trust))
    }
}
