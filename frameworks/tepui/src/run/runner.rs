//! The framework of `tepui run`: launches each instance of a command once, and reports events.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use api::services::SERVICE;
use sdk::placement::Fleet;
use sdk::{Calls, Command, Framework, Interrupt, PublishedPort, Subscribed, TaskSpec, TaskUpdate};
use small_code::SortedMap;
use tokio::sync::mpsc::UnboundedSender;
use types::{
    AgentId, DiscoveryInfo, FrameworkId, Labels, Offer, Reason, Resources, TaskId, TaskRequest,
    TaskState, Uri, Visibility,
};

/// The tasks that one command starts.
#[derive(Debug, Clone)]
pub(crate) struct RunSpec {
    /// Name of the tasks. Their ids begin with it.
    pub(crate) name: String,
    /// Description of each task.
    pub(crate) spec: TaskSpec,
    /// Command of each task. It may wait for files and input of this machine.
    pub(crate) command: Command,
    /// The command without that waiting.
    pub(crate) wanted: Command,
    /// The command line and the files of the user, for advice after a failure.
    pub(crate) typed: (Vec<String>, Vec<String>),
    /// Whether the command is passed to the entrypoint of the image, as with `docker run`.
    pub(crate) uses_entrypoint: bool,
    /// Files that agents fetch for each task.
    pub(crate) files: Vec<Uri>,
    /// Number of tasks.
    pub(crate) instances: usize,
    /// Random part of the task ids. Distinguishes this run from others of the same name.
    pub(crate) mark: String,
    /// Id of a service. The tasks can use the same short names of other services as its instances. `None`: only
    /// complete names.
    pub(crate) service: Option<String>,
}

impl RunSpec {
    /// Returns the task id of an instance.
    ///
    /// # Panics
    /// Panics if the name cannot be part of an id, which is checked before.
    pub(crate) fn task_id(&self, instance: usize) -> TaskId {
        let (name, mark) = (&self.name, &self.mark);
        let text = match self.instances {
            1 => format!("{name}-{mark}"),
            _ => format!("{name}-{mark}-{}", instance + 1),
        };
        TaskId::new(text).expect("the name was checked")
    }

    /// Returns the instance with a task id.
    fn instance(&self, task_id: &TaskId) -> Option<usize> {
        let rest = task_id.as_str().strip_prefix(&self.name)?.strip_prefix('-')?;
        match rest.strip_prefix(&self.mark)? {
            "" => Some(0),
            number => number.strip_prefix('-')?.parse::<usize>().ok()?.checked_sub(1),
        }
    }
}

/// Events of the framework, for the session that prints them.
#[derive(Debug)]
pub(crate) enum Event {
    /// The master has accepted the framework.
    Subscribed,
    /// The connection to the master is lost. The framework reconnects.
    Disconnected,
    /// These instances were launched on the agent at this address, for the first time or again.
    Launched {
        instances: Vec<usize>,
        /// Addresses of the published ports of each instance.
        addresses: Vec<String>,
        framework_id: FrameworkId,
        agent: SocketAddr,
        agent_id: AgentId,
    },
    /// The status of an instance has changed.
    Updated { instance: usize, status: Box<TaskUpdate> },
}

/// The framework of `tepui run`.
pub(crate) struct Runner {
    work: RunSpec,
    events: UnboundedSender<Event>,
    framework_id: Option<FrameworkId>,
    /// Number of instances to launch. Reduced when the command is cancelled.
    wanted: usize,
    cancelled: bool,
    /// Number of launched instances. They are launched in order.
    launched: usize,
    /// Whether each launched instance has ended.
    ended: Vec<bool>,
    /// Instances that did not reach an agent because their offer had become invalid or the master had
    /// failed, with their last status. They are launched again.
    dropped: SortedMap<usize, Box<TaskUpdate>>,
    /// Instances that an agent has reported.
    reported: BTreeSet<usize>,
    /// The agents of running instances. Only filled if there are constraints.
    fleet: Fleet,
}

impl Runner {
    /// Creates the framework. It sends its events to `events`.
    pub(crate) fn new(work: RunSpec, events: UnboundedSender<Event>) -> Runner {
        Runner {
            wanted: work.instances,
            cancelled: false,
            work,
            events,
            framework_id: None,
            launched: 0,
            ended: Vec::new(),
            dropped: SortedMap::new(),
            reported: BTreeSet::new(),
            fleet: Fleet::default(),
        }
    }

    /// Ends running tasks, and launches no more.
    pub(crate) fn cancel(&mut self, calls: &mut Calls) {
        (self.wanted, self.cancelled) = (self.launched, true);
        for (instance, status) in std::mem::take(&mut self.dropped) {
            self.ended[instance] = true;
            self.tell(Event::Updated { instance, status });
        }
        for (instance, _) in self.ended.iter().enumerate().filter(|(_, ended)| !**ended) {
            calls.kill(&self.work.task_id(instance));
        }
    }

    fn tell(&self, event: Event) {
        // The receiver is dropped when the program exits.
        let _ = self.events.send(event);
    }

    fn task(&self, instance: usize, used: &Resources) -> sdk::Task {
        let work = &self.work;
        let mut task = work.spec.task(&work.command, &work.files, used);
        if let (Command::Image(words), true) = (&work.command, work.uses_entrypoint) {
            task = task.entrypoint(words);
        }
        if let Some(service) = &work.service {
            task = task.discovery(DiscoveryInfo {
                visibility: Visibility::Framework,
                name: None,
                environment: None,
                location: None,
                version: None,
                ports: Vec::new(),
                labels: Labels::new().with(SERVICE, service),
            });
        }
        task.env("TEPUI_INSTANCE", (instance + 1).to_string())
            .env("TEPUI_INSTANCES", work.instances.to_string())
            .id(work.task_id(instance))
            .name(&work.name)
    }

    /// Launches as many tasks as an offer has room for.
    fn use_offer(&mut self, offer: &Offer, calls: &mut Calls) {
        let due: Vec<usize> = self.due().collect();
        let mut left = offer.resources.non_revocable();
        let (mut tasks, mut addresses) = (Vec::new(), Vec::new());
        for &instance in &due {
            let Ok(found) = self.work.spec.fit(offer, &left, &self.fleet) else {
                break;
            };
            left -= &found;
            if self.work.spec.has_siblings() {
                self.fleet.add(self.work.task_id(instance).as_str(), offer);
            }
            addresses.push(addresses_of(&self.work.spec.publish, &offer.hostname, &found));
            tasks.push(self.task(instance, &found));
        }
        let (framework_id, agent) = (self.framework_id.clone(), offer.agent_address.parse());
        let (Some(framework_id), Ok(agent)) = (framework_id, agent) else {
            return calls.decline(offer);
        };
        let instances = due[..tasks.len()].to_vec();
        calls.accept(offer, tasks);
        if instances.is_empty() {
            return;
        }
        for instance in &instances {
            if self.dropped.remove(instance).is_none() {
                self.launched += 1;
            }
        }
        self.ended.resize(self.launched, false);
        self.tell(Event::Launched {
            instances,
            addresses,
            framework_id,
            agent,
            agent_id: offer.agent_id.clone(),
        });
    }

    /// Returns the instances to launch.
    fn due(&self) -> impl Iterator<Item = usize> {
        let dropped = self.dropped.keys().copied();
        dropped.chain(self.launched..self.wanted)
    }
}

/// Returns where the published ports of a task can be reached: as URLs if the port of the container is usual for web
/// servers. Empty without such ports.
fn addresses_of(published: &[PublishedPort], hostname: &str, used: &Resources) -> String {
    let offered = used.total_ports();
    let offered: Vec<u16> = offered.numbers().map(|port| port as u16).collect();
    let host_ports = PublishedPort::host_ports(published, &offered);
    let address = |(port, host_port): (&PublishedPort, u16)| {
        let (scheme, protocol) = match (port.udp, port.container_port) {
            (true, _) => ("", "/udp"),
            (false, 443 | 8443) => ("https://", ""),
            (false, 80 | 3000 | 5000 | 8000..=8999) => ("http://", ""),
            (false, _) => ("", ""),
        };
        match port.host_ip {
            Some(ip) if ip.is_loopback() => {
                format!("{scheme}{ip}:{host_port}{protocol} on {hostname}")
            }
            Some(ip) if !ip.is_unspecified() => format!("{scheme}{ip}:{host_port}{protocol}"),
            Some(_) | None => format!("{scheme}{hostname}:{host_port}{protocol}"),
        }
    };
    let addresses = published.iter().zip(host_ports).map(address);
    addresses.collect::<Vec<_>>().join(", ")
}

impl Framework for Runner {
    fn on_subscribed(&mut self, subscribed: Subscribed, _: &mut Calls) {
        self.framework_id = Some(subscribed.framework_id);
        self.tell(Event::Subscribed);
    }

    fn requests(&self, _: &Calls) -> Option<Vec<TaskRequest>> {
        let (work, due) = (&self.work, self.due().count() as u32);
        Some(vec![work.spec.request(format!("run {}", work.name), due)])
    }

    fn on_offers(&mut self, offers: Vec<Offer>, calls: &mut Calls) {
        for offer in &offers {
            self.use_offer(offer, calls);
        }
    }

    fn on_update(&mut self, update: TaskUpdate, _: &mut Calls) {
        let known = self.work.instance(&update.task_id).filter(|one| *one < self.launched);
        let Some(instance) = known else { return };
        if update.state.is_terminal() {
            self.fleet.remove(update.task_id.as_str());
            let unsent = [Reason::InvalidOffers, Reason::MasterDisconnected];
            let is_unsent = update.reason.is_some_and(|reason| unsent.contains(&reason));
            // The next master does not know a task that never reached its agent. Tasks of removed agents may have run,
            // and have the reason `AgentRemoved`.
            let is_gone = update.state == TaskState::Gone
                && update.reason == Some(Reason::Reconciliation)
                && !self.reported.contains(&instance);
            if (is_unsent || is_gone) && !self.cancelled {
                self.dropped.insert(instance, Box::new(update));
                return;
            }
            self.ended[instance] = true;
        } else {
            self.reported.insert(instance);
        }
        self.tell(Event::Updated { instance, status: Box::new(update) });
    }

    fn on_disconnected(&mut self, _: &mut Calls) {
        self.tell(Event::Disconnected);
    }

    fn on_interrupted(&mut self, _: Interrupt, calls: &mut Calls) {
        self.cancel(calls);
    }
}

#[cfg(test)]
mod tests {
    use sdk::Call;
    use tokio::sync::mpsc;
    use types::Source;

    use super::*;

    fn runner(instances: usize) -> (Runner, mpsc::UnboundedReceiver<Event>) {
        let (sender, receiver) = mpsc::unbounded_channel();
        let work = RunSpec {
            name: "job".into(),
            spec: TaskSpec { need: Resources::new().cpus(1.0), ..TaskSpec::default() },
            command: Command::Shell("true".into()),
            wanted: Command::Shell("true".into()),
            typed: (Vec::new(), Vec::new()),
            uses_entrypoint: false,
            files: Vec::new(),
            instances,
            mark: "1f".into(),
            service: None,
        };
        let mut runner = Runner::new(work, sender);
        runner.framework_id = Some(FrameworkId::new("f").unwrap());
        (runner, receiver)
    }

    fn offer(cpus: f64) -> Offer {
        sdk::testing::offer("agent", Resources::new().cpus(cpus))
    }

    /// Returns the number of tasks that the framework requests.
    fn waiting(runner: &Runner) -> u32 {
        let requests = runner.requests(&Calls::default()).unwrap();
        requests.iter().map(|request| request.count).sum()
    }

    fn ids(call: &Call) -> Vec<String> {
        call.tasks().map(|task| task.task_id.to_string()).collect()
    }

    #[test]
    fn published_ports_have_addresses() {
        let published = ["80", "127.0.0.1:5432:5432", "53:53/udp"].map(|it| it.parse().unwrap());
        let used = Resources::new().ports(31_000..=31_000);
        let expected = "http://n1:31000, 127.0.0.1:5432 on n1, n1:53/udp";
        assert_eq!(addresses_of(&published, "n1", &used), expected);
        assert_eq!(addresses_of(&[], "n1", &used), "");
    }

    #[test]
    fn single_instance_is_launched_once() {
        let (mut runner, _events) = runner(1);
        let mut calls = Calls::default();
        runner.on_offers(vec![offer(4.0), offer(4.0)], &mut calls);
        let called = calls.take();
        assert_eq!(ids(&called[0]), ["job-1f"]);
        assert!(matches!(called[1..], [Call::Decline { .. }]), "{called:?}");
    }

    #[test]
    fn instances_use_all_agents_with_free_resources() {
        let (mut runner, mut events) = runner(5);
        let mut calls = Calls::default();
        runner.on_offers(vec![offer(2.0), offer(1.5)], &mut calls);
        let called = calls.take();
        assert_eq!(ids(&called[0]), ["job-1f-1", "job-1f-2"]);
        assert_eq!(ids(&called[1]), ["job-1f-3"]);
        assert_eq!(called.len(), 2);
        for expected in [vec![0, 1], vec![2]] {
            let event = events.try_recv().unwrap();
            assert!(matches!(event, Event::Launched { instances, .. } if instances == expected));
        }
    }

    #[test]
    fn failed_launch_is_repeated_until_cancelled() {
        let (mut runner, mut events) = runner(1);
        let mut calls = Calls::default();
        let dropped = || {
            let id = TaskId::new("job-1f").unwrap();
            TaskUpdate::new(id, TaskState::Dropped, Source::Master, 0)
                .because(Reason::InvalidOffers, "an offer is no longer valid")
        };
        for _ in 0..2 {
            runner.on_offers(vec![offer(1.0)], &mut calls);
            assert_eq!(ids(&calls.take()[0]), ["job-1f"]);
            assert!(matches!(events.try_recv(), Ok(Event::Launched { .. })));
            assert_eq!(waiting(&runner), 0);
            runner.on_update(dropped(), &mut calls);
            assert_eq!(waiting(&runner), 1);
            assert!(events.try_recv().is_err());
        }
        runner.cancel(&mut calls);
        assert!(matches!(events.try_recv(), Ok(Event::Updated { .. })));
        assert_eq!(waiting(&runner), 0);
    }

    #[test]
    fn launch_lost_with_the_master_is_repeated() {
        let (mut runner, mut events) = runner(1);
        let mut calls = Calls::default();
        let update =
            |state| TaskUpdate::new(TaskId::new("job-1f").unwrap(), state, Source::Master, 0);
        let gone = || {
            update(TaskState::Gone)
                .because(Reason::Reconciliation, "the agent does not have the task")
        };
        runner.on_offers(vec![offer(1.0)], &mut calls);
        runner.on_update(gone(), &mut calls);
        assert_eq!(waiting(&runner), 1);
        runner.on_offers(vec![offer(1.0)], &mut calls);
        for _ in 0..2 {
            assert!(matches!(events.try_recv(), Ok(Event::Launched { .. })));
        }
        // A task that has run is not repeated.
        runner.on_update(update(TaskState::Running), &mut calls);
        runner.on_update(gone(), &mut calls);
        assert_eq!(waiting(&runner), 0);
        for _ in 0..2 {
            assert!(matches!(events.try_recv(), Ok(Event::Updated { .. })));
        }
    }

    #[test]
    fn task_that_may_have_run_on_a_removed_agent_is_not_repeated() {
        let (mut runner, mut events) = runner(1);
        let mut calls = Calls::default();
        runner.on_offers(vec![offer(1.0)], &mut calls);
        let id = TaskId::new("job-1f").unwrap();
        let removed = TaskUpdate::new(id, TaskState::Gone, Source::Master, 0)
            .because(Reason::AgentRemoved, "the agent was removed");
        runner.on_update(removed, &mut calls);
        assert_eq!(waiting(&runner), 0);
        assert!(matches!(events.try_recv(), Ok(Event::Launched { .. })));
        assert!(matches!(events.try_recv(), Ok(Event::Updated { .. })));
    }

    #[test]
    fn constraints_keep_instances_apart() {
        let (mut runner, _events) = runner(3);
        runner.work.spec.constraints = vec!["hostname:UNIQUE".parse().unwrap()];
        let mut calls = Calls::default();
        runner.on_offers(vec![offer(4.0), offer(4.0)], &mut calls);
        let called = calls.take();
        assert_eq!(ids(&called[0]), ["job-1f-1"]);
        assert!(matches!(called[1..], [Call::Decline { .. }]), "{called:?}");
    }

    #[test]
    fn a_limit_per_agent_spreads_instances_over_agents_of_one_machine() {
        let (mut runner, _events) = runner(3);
        runner.work.spec.constraints = vec!["@agent:MAX_PER:1".parse().unwrap()];
        let mut calls = Calls::default();
        let on = |agent: &str| sdk::testing::offer(agent, Resources::new().cpus(4.0));
        runner.on_offers(vec![on("one"), on("two"), on("one")], &mut calls);
        let called = calls.take();
        assert_eq!(ids(&called[0]), ["job-1f-1"]);
        assert_eq!(ids(&called[1]), ["job-1f-2"]);
        assert!(matches!(called[2..], [Call::Decline { .. }]), "{called:?}");
    }

    #[test]
    fn instances_have_distinct_ports() {
        let (mut runner, _events) = runner(3);
        runner.work.spec.port_names = vec![Some("http".to_owned())];
        let mut calls = Calls::default();
        let two = Resources::new().cpus(4.0).ports(31_000..=31_001);
        runner.on_offers(vec![sdk::testing::offer("agent", two)], &mut calls);
        let called = calls.take();
        let port = |task: &types::TaskInfo| {
            let command = task.command.as_ref().unwrap();
            command.environment.0["PORT_HTTP"].clone()
        };
        let ports: Vec<String> = called[0].tasks().map(port).collect();
        assert_eq!(ports, ["31000", "31001"]);
    }

    #[test]
    fn instance_is_found_by_task_id() {
        for instances in [1, 20] {
            let (Runner { work, .. }, _events) = runner(instances);
            let found = (0..instances).map(|one| work.instance(&work.task_id(one)));
            assert_eq!(found.collect::<Option<Vec<_>>>(), Some((0..instances).collect()));
            assert_eq!(work.instance(&TaskId::new("job-2").unwrap()), None);
        }
    }

    #[test]
    fn small_offer_is_declined() {
        let (mut runner, _events) = runner(1);
        let mut calls = Calls::default();
        runner.on_offers(vec![offer(0.5)], &mut calls);
        assert!(matches!(calls.take()[..], [Call::Decline { .. }]));
    }

    #[test]
    fn cancelling_kills_the_launched_task_id() {
        let (mut runner, _events) = runner(2);
        let mut calls = Calls::default();
        runner.on_offers(vec![offer(1.0)], &mut calls);
        let launched = ids(&calls.take()[0]);
        runner.cancel(&mut calls);
        let called = calls.take();
        let killed = |call: &Call| matches!(call, Call::Kill { task_id, .. } if task_id.as_str() == launched[0]);
        assert!(called.iter().any(killed), "{called:?}");
    }

    #[test]
    fn cancelling_kills_tasks_and_stops_launches() {
        let (mut runner, _events) = runner(3);
        let mut calls = Calls::default();
        runner.on_offers(vec![offer(2.0)], &mut calls);
        calls.take();
        runner.ended[0] = true;
        runner.cancel(&mut calls);
        let called = calls.take();
        let killed = |call: &Call| matches!(call, Call::Kill { task_id, .. } if task_id.as_str() == "job-1f-2");
        assert!(called.len() == 1 && killed(&called[0]), "{called:?}");
        runner.on_offers(vec![offer(2.0)], &mut calls);
        assert!(matches!(calls.take()[..], [Call::Decline { .. }]));
    }
}
