//! State machine of a container, from the record of its executor to its end.
//!
//! ```text
//! Recording → Fetching → Provisioning → Launching → Registering → Running
//!      └──────────┴────────────┴─────────────┴────────────┴──────────┴──→ Ending → Gone
//! ```
//!
//! Steps that a container does not need are skipped. The agent reports events as [`Input`] and
//! executes the resulting [`Output`].

use serde::{Deserialize, Serialize};
use types::{Reason, TaskState};

/// Phase of a container, as it is displayed and stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Phase {
    /// The executor has not registered yet.
    Starting,
    /// The executor has registered.
    Running,
    /// The executor was asked to end.
    Ending,
    /// All processes have exited. Status updates of tasks may not be acknowledged yet.
    Gone,
}

/// State of a command without an executor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CommandOnly {
    /// The command was not asked to end.
    #[serde(rename = "Wanted")] // the name in released versions
    Running,
    /// The command was asked to end.
    Killed,
}

/// Final state of tasks whose executor has exited before them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Outcome {
    pub(crate) state: TaskState,
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

impl Outcome {
    /// Returns the outcome of tasks that were lost with the launcher, through no fault of their
    /// own. `state` depends on whether they had started.
    pub(crate) fn lost_with_launcher(state: TaskState) -> Outcome {
        Outcome {
            state,
            reason: Reason::AgentRestarted,
            message: "The launcher of the agent has ended, and what it had started with it"
                .to_owned(),
        }
    }
}

/// Steps that a container needs before it can run.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Needs {
    /// Files have to be fetched.
    pub(crate) files: bool,
    /// An image has to be pulled.
    pub(crate) image: bool,
    /// The executor has to register. A command without an executor runs as soon as it is started.
    pub(crate) registration: bool,
}

impl Needs {
    /// Placeholder between the admission of a container and the preparation of its launch, which
    /// determines the needs. No step reads it, since both happen while one message is handled.
    pub(crate) const UNKNOWN: Needs = Needs { files: false, image: false, registration: true };
}

/// Current step of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// The record of the container is being written to disk.
    Recording,
    /// A helper process fetches files.
    Fetching,
    /// A helper process pulls the image.
    Provisioning,
    /// The launcher starts the process.
    Launching,
    /// The process runs, and the executor has not registered.
    Registering,
    Running,
    /// Waits for the last pending operation of an ending container.
    Ending(PendingEnd),
    /// A step has failed, so nothing runs or will run. The agent is reporting the end.
    Failed,
    Gone,
}

/// The last pending operation of an ending container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum PendingEnd {
    Record,
    Helper,
    Process,
}

/// An event of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Input {
    /// The record is on disk.
    Recorded,
    /// The helper process has succeeded.
    Ready,
    /// The helper process has failed, or the process could not be started.
    Failed,
    /// The process was started.
    Started,
    /// The executor has registered.
    Registered,
    /// The container is to end within its grace period.
    End,
    /// The container is to end at once.
    Kill,
    /// All processes have exited.
    Exited,
}

/// Next action of the agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Output {
    /// Start a helper process that fetches files.
    Fetch,
    /// Start a helper process that pulls the image.
    Provision,
    /// Start the process.
    Launch,
    /// End the helper process. [`Input::Ready`] or [`Input::Failed`] follows.
    StopHelper,
    /// Ask the executor or command to end, and kill it after the grace period.
    AskToEnd,
    /// Kill all processes.
    Kill,
    /// Report the end of the container: nothing runs or will run.
    Finish,
}

/// State of a container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Life {
    stage: Stage,
    needs: Needs,
    /// True if the executor has registered. Executors of frameworks can register before the
    /// launcher has reported the start of their process. The stage [`Stage::Registering`] is then
    /// skipped.
    registered: bool,
}

impl Life {
    /// Creates the state of a new container.
    pub(crate) fn new(needs: Needs) -> Life {
        Life { stage: Stage::Recording, needs, registered: false }
    }

    /// Restores the state of a container of the previous agent.
    pub(crate) fn restored(phase: Phase, has_executor: bool) -> Life {
        let needs = Needs { files: false, image: false, registration: has_executor };
        let stage = match phase {
            Phase::Starting => Stage::Registering,
            Phase::Running => Stage::Running,
            Phase::Ending => Stage::Ending(PendingEnd::Process),
            Phase::Gone => Stage::Gone,
        };
        Life { stage, needs, registered: phase == Phase::Running }
    }

    /// Returns the phase.
    pub(crate) fn phase(&self) -> Phase {
        match self.stage {
            Stage::Ending(_) | Stage::Failed => Phase::Ending,
            Stage::Gone => Phase::Gone,
            Stage::Running => Phase::Running,
            _ if self.registered => Phase::Running,
            Stage::Recording
            | Stage::Fetching
            | Stage::Provisioning
            | Stage::Launching
            | Stage::Registering => Phase::Starting,
        }
    }

    /// Returns the operation that the container waits for, such as `fetch`. `None`: it waits for none.
    pub(crate) fn pending(&self) -> Option<&'static str> {
        match self.stage {
            Stage::Recording => Some("checkpoint"),
            Stage::Fetching => Some("fetch"),
            Stage::Provisioning => Some("provision"),
            Stage::Launching => Some("launch"),
            Stage::Ending(_) => Some("destroy"),
            Stage::Registering | Stage::Running | Stage::Failed | Stage::Gone => None,
        }
    }

    /// Handles an event, and returns what the agent has to do next.
    pub(crate) fn step(&mut self, input: Input) -> Option<Output> {
        let (stage, output) = match (self.stage, input) {
            (Stage::Gone, _) => return None,
            (_, Input::Exited) => (Stage::Gone, None),
            (Stage::Failed, _) => return None,
            (Stage::Ending(rest), input) => return Self::end_step(rest, input),

            (Stage::Recording, Input::Recorded) if self.needs.files => {
                (Stage::Fetching, Some(Output::Fetch))
            }
            (Stage::Recording, Input::Recorded) | (Stage::Fetching, Input::Ready)
                if self.needs.image =>
            {
                (Stage::Provisioning, Some(Output::Provision))
            }
            (Stage::Recording, Input::Recorded)
            | (Stage::Fetching | Stage::Provisioning, Input::Ready) => {
                (Stage::Launching, Some(Output::Launch))
            }
            (Stage::Launching | Stage::Registering, Input::Started) => {
                match self.needs.registration && !self.registered {
                    true => (Stage::Registering, None),
                    false => (Stage::Running, None),
                }
            }
            (stage, Input::Registered) => {
                self.registered = true;
                match stage {
                    Stage::Launching | Stage::Registering => (Stage::Running, None),
                    earlier => (earlier, None),
                }
            }

            (Stage::Recording, Input::End | Input::Kill) => {
                (Stage::Ending(PendingEnd::Record), None)
            }
            (Stage::Fetching | Stage::Provisioning, Input::End | Input::Kill) => {
                (Stage::Ending(PendingEnd::Helper), Some(Output::StopHelper))
            }
            (Stage::Running, Input::End) => {
                (Stage::Ending(PendingEnd::Process), Some(Output::AskToEnd))
            }
            (Stage::Launching | Stage::Registering | Stage::Running, Input::End | Input::Kill) => {
                (Stage::Ending(PendingEnd::Process), Some(Output::Kill))
            }
            (_, Input::Failed) => (Stage::Failed, Some(Output::Finish)),

            // A repeated event, or one that no longer matters.
            (_, Input::Recorded | Input::Ready | Input::Started) => return None,
        };
        self.stage = stage;
        output
    }

    /// Handles an event of an ending container: it has ended when the pending operation completes.
    fn end_step(rest: PendingEnd, input: Input) -> Option<Output> {
        match (rest, input) {
            (PendingEnd::Record, Input::Recorded)
            | (PendingEnd::Helper, Input::Ready | Input::Failed)
            | (PendingEnd::Process, Input::Failed) => Some(Output::Finish),
            (PendingEnd::Process, Input::Kill) => Some(Output::Kill),
            (PendingEnd::Record | PendingEnd::Helper | PendingEnd::Process, _) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn container_names_its_pending_operation() {
        let mut life = Life::new(Needs { files: true, image: true, registration: false });
        for (pending, next) in [
            (Some("checkpoint"), Input::Recorded),
            (Some("fetch"), Input::Ready),
            (Some("provision"), Input::Ready),
            (Some("launch"), Input::Started),
            (None, Input::End),
            (Some("destroy"), Input::Exited),
        ] {
            assert_eq!(life.pending(), pending);
            life.step(next);
        }
        assert_eq!(life.pending(), None);
    }

    fn needs() -> impl Strategy<Value = Needs> {
        any::<(bool, bool, bool)>().prop_map(|(files, image, registration)| Needs {
            files,
            image,
            registration,
        })
    }

    /// Simulates the agent: operations that were started and have not completed.
    #[derive(Debug, Default)]
    struct World {
        record: bool,
        helper: bool,
        launching: bool,
        process: bool,
        over: bool,
        killed: bool,
    }

    impl World {
        fn execute(&mut self, output: Option<Output>) {
            match output {
                Some(Output::Fetch | Output::Provision) => {
                    assert!(!self.helper && !self.process && !self.killed, "{self:?}");
                    self.helper = true;
                }
                Some(Output::Launch) => {
                    assert!(!self.helper && !self.process && !self.killed, "{self:?}");
                    (self.launching, self.process) = (true, true);
                }
                Some(Output::StopHelper) => assert!(self.helper),
                Some(Output::AskToEnd | Output::Kill) => assert!(self.process),
                Some(Output::Finish) => {
                    assert!(!self.over && !self.helper, "{self:?}");
                    self.over = true;
                }
                None => {}
            }
        }

        /// Returns one of the possible next events, chosen by `pick`.
        fn next(&mut self, pick: usize, registration: bool) -> Input {
            let mut may = vec![Input::End, Input::Kill];
            if self.record {
                may = vec![Input::Recorded, Input::Recorded, Input::End, Input::Kill];
            }
            if self.helper {
                may.extend([Input::Ready, Input::Ready, Input::Ready, Input::Failed]);
            }
            if self.launching {
                may.extend([Input::Started, Input::Started, Input::Failed]);
            }
            if self.process {
                may.push(Input::Exited);
                if registration {
                    may.extend([Input::Registered, Input::Registered]);
                }
            }
            let input = may[pick % may.len()];
            match input {
                Input::Recorded => self.record = false,
                Input::Ready => self.helper = false,
                Input::Started => self.launching = false,
                Input::Failed if self.helper => self.helper = false,
                Input::Failed => (self.launching, self.process) = (false, false),
                Input::Exited => (self.process, self.launching) = (false, false),
                Input::End | Input::Kill => self.killed = true,
                Input::Registered => {}
            }
            input
        }
    }

    proptest! {
        #[test]
        fn random_event_orders_end_a_task_exactly_once(
            needs in needs(), picks in prop::collection::vec(any::<usize>(), 1..40),
        ) {
            let mut life = Life::new(needs);
            let mut world = World { record: true, ..World::default() };
            for pick in picks {
                if world.over || life.phase() == Phase::Gone {
                    break;
                }
                let input = world.next(pick, needs.registration);
                let output = life.step(input);
                world.execute(output);
                prop_assert!(!world.killed || life.phase() != Phase::Starting);
            }
            // The container ends after it was asked to.
            for _ in 0..4 {
                if world.over || life.phase() == Phase::Gone {
                    return Ok(());
                }
                world.killed = true;
                world.execute(life.step(Input::Kill));
                let input = match world {
                    World { record: true, .. } => Input::Recorded,
                    World { helper: true, .. } => Input::Failed,
                    World { .. } => Input::Exited,
                };
                (world.record, world.helper) = (false, false);
                world.execute(life.step(input));
            }
            prop_assert!(false, "{life:?} does not end: {world:?}");
        }
    }

    #[test]
    fn launch_runs_only_the_needed_steps() {
        let mut life = Life::new(Needs { files: true, image: true, registration: true });
        assert_eq!(life.step(Input::Recorded), Some(Output::Fetch));
        assert_eq!(life.step(Input::Ready), Some(Output::Provision));
        assert_eq!(life.step(Input::Ready), Some(Output::Launch));
        assert_eq!(life.step(Input::Started), None);
        assert_eq!(life.phase(), Phase::Starting);
        assert_eq!(life.step(Input::Registered), None);
        assert_eq!(life.phase(), Phase::Running);
        assert_eq!(life.step(Input::End), Some(Output::AskToEnd));
        assert_eq!(life.step(Input::Exited), None);
        assert_eq!(life.phase(), Phase::Gone);

        let mut command = Life::new(Needs { files: false, image: false, registration: false });
        assert_eq!(command.step(Input::Recorded), Some(Output::Launch));
        assert_eq!(command.step(Input::Started), None);
        assert_eq!(command.phase(), Phase::Running);
    }

    #[test]
    fn restarted_agent_finds_its_containers() {
        for phase in [Phase::Starting, Phase::Running, Phase::Ending, Phase::Gone] {
            assert_eq!(Life::restored(phase, true).phase(), phase);
        }
        let mut command = Life::restored(Phase::Starting, false);
        command.step(Input::Started);
        assert_eq!(command.phase(), Phase::Running);
    }
}
