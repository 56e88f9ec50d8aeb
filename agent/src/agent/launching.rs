//! Launch of executors.

use std::time::Duration;

use api::executor::Shutdown;
use api::secrets::SecretValues;
use containers::ProcessPlacement;
use libproc::{Context, Timer};
use types::{
    ContainerId, ExecutorId, ExecutorKind, FrameworkId, FrameworkInfo, Reason, TaskInfo, TaskState,
};

use crate::agent::Agent;
use crate::agent::fetching::wanted;
use crate::agent::provisioning::image_for;
use crate::agent_state::{CommandOnly, Outcome, Phase, Prepared};
use crate::launcher::{Destroy, LaunchError, LaunchRequest, What};
use crate::life::{Input, Life, Needs, Output};
use crate::secrets::add_to_launch;

impl Agent {
    /// Starts an executor for its first task.
    pub(crate) fn start_executor(
        &mut self,
        framework: &FrameworkInfo,
        framework_id: &FrameworkId,
        executor_id: &ExecutorId,
        task: &TaskInfo,
        ctx: &mut Context<Self>,
    ) {
        let Some(executor) = self.state.executor(framework_id, executor_id) else {
            return;
        };
        let container_id = executor.container_id.clone();
        let (host, state) = ((self.info.hostname.as_str(), self.at.ip()), &self.state);
        let services = (&self.names, &self.forwarding);
        let network = match self.networks.assign(executor, host, state, services) {
            Ok(network) => network,
            Err(text) => return self.not_launched(&container_id, text, ctx),
        };
        if network.as_ref().is_some_and(|network| network.resolver.is_some()) {
            self.agent_changed(); // the format of its checkpoints may have changed
        }
        if network.is_some()
            && let Some(executor) = self.state.executor_mut(framework_id, executor_id)
        {
            executor.network = network;
        }
        let Some(executor) = self.state.executor(framework_id, executor_id) else {
            return;
        };
        // The directory of the executor may be about to be removed, with the files of earlier runs.
        let directory = self.next_sandbox(framework_id, executor);
        let directory = directory.map(|sandbox| sandbox.directory().to_owned());
        directory.iter().for_each(|directory| self.keep(directory));
        let Some(executor) = self.state.executor(framework_id, executor_id) else {
            return;
        };
        let uris = wanted(executor, task);
        let held = executor.held.clone(); // its first group, if that needs images or secrets
        let has_secrets = executor.settings.secrets().is_some();
        let request = self.launch_request(framework, framework_id, executor, task, ctx);
        let prepared = request.and_then(|request| {
            let mut image = image_for(&request, executor.settings.own())?;
            let command = executor.info.command.as_ref().or(task.command.as_ref());
            // Built-in executors set the variables of their tasks themselves.
            if let (Some(image), Some(command), What::Task(_) | What::Command(_)) =
                (&mut image, command, &request.what)
            {
                image.variables.clone_from(&command.environment.0);
            }
            Ok(Prepared { uris, image, secrets: SecretValues::new(), request })
        });
        let prepared = match prepared {
            Ok(prepared) => prepared,
            Err(text) => {
                if let Ok(directory) = &directory {
                    self.discard(directory, ExecutorKind::Command);
                }
                return self.not_launched(&container_id, text, ctx);
            }
        };
        let command_only =
            matches!(prepared.request.what, What::Task(_)).then_some(CommandOnly::Running);
        let sandbox = prepared.request.sandbox.clone();
        let volumes = executor.volumes();
        let named = executor.settings.own().map(|it| it.named_volumes.clone()).unwrap_or_default();
        let mounts = self.options.containerizer.abilities().mounts;
        let contains = match &prepared.request.place {
            ProcessPlacement::New(container) => container.namespaces.mount == mounts,
            ProcessPlacement::Here | ProcessPlacement::Inside(_) => false,
        };
        if let Some(executor) = self.state.executor_mut(framework_id, executor_id) {
            executor.life = Life::new(Needs {
                files: !prepared.uris.is_empty() || has_secrets,
                image: prepared.image.is_some(),
                registration: command_only.is_none(),
            });
            executor.command_only = command_only;
            executor.contains = contains;
            executor.sandbox.clone_from(&sandbox);
        }
        if let Some(activity) = self.state.activity(&container_id) {
            activity.launch = Some(Box::new(prepared));
        }
        self.state.volumes_made(&volumes);
        self.named_volumes_started(&named, ctx);
        tracing::info!(
            framework = %framework_id, executor = %executor_id, container = %container_id,
            "launching executor"
        );
        self.once_written(ctx, move |agent, ctx| {
            let executor = agent.state.executor_in(&container_id);
            if executor.is_some_and(|executor| executor.phase() != Phase::Ending) {
                for batch in held {
                    agent.fetch_for_group(&container_id, batch, Vec::new(), ctx);
                }
            }
            agent.live(&container_id, Input::Recorded, ctx);
        });
    }

    /// Reports an event to the state machine of a container, and executes the result.
    pub(crate) fn live(
        &mut self,
        container_id: &ContainerId,
        input: Input,
        ctx: &mut Context<Self>,
    ) {
        if let Some(executor) = self.state.in_container(container_id) {
            let output = executor.life.step(input);
            self.execute(container_id, output, ctx);
        }
    }

    /// Executes an output of the state machine of a container.
    pub(crate) fn execute(
        &mut self,
        container_id: &ContainerId,
        output: Option<Output>,
        ctx: &mut Context<Self>,
    ) {
        match output {
            None => {}
            Some(Output::Fetch) => self.fetch_for_launch(container_id, ctx),
            Some(Output::Provision) => self.provision_for_launch(container_id, ctx),
            Some(Output::Launch) => self.launch(container_id, ctx),
            Some(Output::StopHelper) => self.stop_helper(container_id, ctx),
            Some(Output::AskToEnd) => self.ask_to_end(container_id, ctx),
            Some(Output::Kill) => self.launch.destroy(container_id.as_str(), Destroy::Now),
            Some(Output::Finish) => self.container_ended(container_id, None, ctx),
        }
    }

    /// Starts the process of an executor whose sandbox is ready.
    fn launch(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let activity = self.state.activity(container_id);
        let Some(prepared) = activity.and_then(|activity| activity.launch.take()) else {
            return;
        };
        let Prepared { mut request, secrets, .. } = *prepared;
        let executor = self.state.executor_in(container_id);
        if let Some(used) = executor.and_then(|executor| executor.settings.secrets())
            && let Err(text) = add_to_launch(&mut request, used, &secrets)
        {
            return self.not_launched(container_id, text, ctx);
        }
        if !matches!(request.what, What::Task(_)) {
            let timeout = self.options.executor_registration_timeout;
            self.expect_registration(container_id, timeout, ctx);
        }
        let container_id = container_id.clone();
        let Some(published) = self.publish_ports(&container_id, ctx) else {
            return self.launch_process(container_id, request, ctx);
        };
        // The process starts afterwards: a short program could otherwise succeed although its ports are in use.
        ctx.defer(published, move |agent, published, ctx| {
            let executor = agent.state.executor_in(&container_id);
            let is_ending = executor.is_none_or(|executor| executor.phase() == Phase::Ending);
            match published.unwrap_or(Ok(())) {
                Err(text) => agent.not_launched(&container_id, text, ctx),
                Ok(()) if is_ending => agent.live(&container_id, Input::Failed, ctx),
                Ok(()) => agent.launch_process(container_id, request, ctx),
            }
        });
    }

    /// Starts the process of an executor whose ports are published.
    fn launch_process(
        &mut self,
        container_id: ContainerId,
        request: LaunchRequest,
        ctx: &mut Context<Self>,
    ) {
        let executor = self.state.in_container(&container_id);
        let mem_mib = executor.map_or(0, |executor| executor.demand().mem_mib.units());
        let launching = self.launch.launch_with_memory(request, mem_mib);
        ctx.defer(launching, move |agent, launched, ctx| match launched {
            Ok(pid) => {
                if let Some(executor) = agent.state.in_container(&container_id) {
                    executor.os_pid = Some(pid);
                }
                agent.command_runs(&container_id, ctx);
                agent.live(&container_id, Input::Started, ctx);
            }
            Err(error) => {
                agent.launcher_failed(&container_id, &error);
                agent.command_not_started(&container_id, &error, ctx);
                agent.not_launched(&container_id, error.to_string(), ctx);
            }
        });
    }

    /// Handles an error of the launcher. If the launcher has exited, the tasks count as lost and
    /// not as failed.
    pub(crate) fn launcher_failed(&mut self, container_id: &ContainerId, error: &LaunchError) {
        if *error == LaunchError::ZygoteDied
            && let Some(executor) = self.state.in_container(container_id)
        {
            let outcome = Outcome::lost_with_launcher(TaskState::Dropped);
            executor.outcome.get_or_insert(outcome);
        }
    }

    /// Ends an executor that does not register in time.
    pub(crate) fn expect_registration(
        &mut self,
        container_id: &ContainerId,
        timeout: Duration,
        ctx: &mut Context<Self>,
    ) {
        let late = container_id.clone();
        let timer = ctx.after(timeout, move |agent, ctx| agent.not_registered(&late, ctx));
        self.set_timeout(container_id, timer);
    }

    /// Sets the timer that ends an executor. It is stopped when the executor registers, and when
    /// the container ends.
    pub(crate) fn set_timeout(&mut self, container_id: &ContainerId, timer: Timer) {
        if let Some(activity) = self.state.activity(container_id) {
            activity.timeout = Some(timer);
        }
    }

    /// Stops the timer that ends an executor. Returns false if there is none.
    pub(crate) fn stop_timeout(
        &mut self,
        container_id: &ContainerId,
        ctx: &mut Context<Self>,
    ) -> bool {
        let activity = self.state.activity(container_id);
        match activity.and_then(|activity| activity.timeout.take()) {
            Some(timer) => {
                ctx.cancel(timer);
                true
            }
            None => false,
        }
    }

    /// Reports the tasks of an executor that could not be started as failed, unless they were
    /// killed.
    pub(crate) fn not_launched(
        &mut self,
        container_id: &ContainerId,
        message: String,
        ctx: &mut Context<Self>,
    ) {
        let executor = self.state.executor_in(container_id);
        if executor.is_some_and(|executor| executor.phase() != Phase::Ending) {
            tracing::warn!(container = %container_id, reason = message, "executor not launched");
            self.counters.container_launch_errors += 1;
            let reason = Reason::ContainerLaunchFailed;
            self.set_outcome(container_id, TaskState::Failed, reason, message);
        }
        self.live(container_id, Input::Failed, ctx);
    }

    /// Ends an executor that did not register in time.
    fn not_registered(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        self.stop_timeout(container_id, ctx);
        let Some(executor) = self.state.executor_in(container_id) else {
            return;
        };
        if executor.phase() != Phase::Starting {
            return;
        }
        tracing::warn!(container = %container_id, "executor did not register in time");
        let timeout = self.options.executor_registration_timeout;
        let message = format!("The executor did not register within {timeout:?}");
        let reason = Reason::ExecutorRegistrationTimeout;
        self.set_outcome(container_id, TaskState::Failed, reason, message);
        self.shut_down(container_id, ctx);
    }

    /// Sets the final state of all tasks of an executor, unless it is already known.
    pub(crate) fn set_outcome(
        &mut self,
        container_id: &ContainerId,
        state: TaskState,
        reason: Reason,
        message: String,
    ) {
        if let Some(executor) = self.state.in_container(container_id) {
            executor.outcome.get_or_insert(Outcome { state, reason, message });
        }
    }

    /// Ends an executor. If it has registered, it is asked first and killed after its grace period.
    pub(crate) fn shut_down(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        self.live(container_id, Input::End, ctx);
    }

    fn ask_to_end(&mut self, container_id: &ContainerId, ctx: &mut Context<Self>) {
        let Some(executor) = self.state.executor_in(container_id) else {
            return;
        };
        let grace = self.grace(executor);
        let id = container_id.to_string();
        match executor.process.clone() {
            None if executor.command_only.is_some() => self.kill_command(container_id, None, ctx),
            None => self.launch.destroy(&id, Destroy::Now),
            Some(process) => {
                ctx.tell(&process, Shutdown {});
                // No effect if the container has exited.
                ctx.after(grace, move |agent, _| {
                    agent.launch.destroy(&id, Destroy::Now);
                });
            }
        }
    }
}
