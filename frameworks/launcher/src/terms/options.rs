//! Converts the options of a task to those of a job. The master and the agents check them for the role and the user of
//! the deployment, as they do for a job.

use anyhow::{Result, ensure};
use durable::tasks::{Options, Task};
use jobs::spec::{Array, Command, Spec};
use mpi::{Program, RANKS_MAX};
use sdk::{EveryOption, PublishedPort};
use types::{Constraint, Priority};

/// Adds the options of a task without a [mistake](Task::mistake) to its job, which has its resources and retries.
pub(super) fn apply(task: &Task, spec: &mut Spec) -> Result<()> {
    let (options, own) = (&*task.options, &mut spec.task);
    for text in &options.port_maps {
        own.publish.extend(PublishedPort::parse_range(text)?);
        sdk::BadTaskSpec::check_length(
            "the list of ports",
            own.publish.len(),
            sdk::TaskSpec::ITEMS_MAX,
        )?;
    }
    own.ports = options.port_count().saturating_add(PublishedPort::count_offered(&own.publish));
    own.port_names = options.port_names.iter().cloned().map(Some).collect();
    if !options.published.is_empty() {
        own.constraints.push(Constraint::forwards_connections());
    }
    let joined = |(source, path): &(String, String)| format!("{source}:{path}");
    own.volumes = options.mounts.iter().map(|it| joined(it).parse()).collect::<Result<_, _>>()?;
    own.options = EveryOption {
        container: options.container.clone(),
        stop_timeout: options.stop_timeout,
        pull_secret: options.pull_secret.clone(),
        volumes: options.volumes.iter().map(|it| joined(it).parse()).collect::<Result<_, _>>()?,
    }
    .into();
    (own.network, own.force_pull) = (options.network.clone(), options.force_pull);
    own.urgency = match (options.urgent, options.preemptible) {
        (true, _) => Priority::High,
        (false, true) => Priority::Low,
        (false, false) => Priority::Normal,
    };
    spec.chdir.clone_from(&options.chdir);
    if let Some(wait) = options.retry_wait {
        spec.retries.first = wait.min(types::MAX_TASK_DURATION);
        spec.retries.longest = spec.retries.longest.max(spec.retries.first);
    }
    if let Some(ranks) = options.ranks {
        wrap_ranks(ranks, options, spec)?;
    }
    if let Some(nodes) = options.nodes {
        let each = options.per_node.filter(|_| options.ranks.is_none()).unwrap_or(1);
        (spec.nodes, spec.array) = (nodes, Some(Array { first: 0, last: nodes * each - 1 }));
    }
    if options.numa {
        spec.keep_on_one_numa_node();
    }
    Ok(())
}

/// Changes the job of one rank into that of one machine.
fn wrap_ranks(ranks: u32, options: &Options, spec: &mut Spec) -> Result<()> {
    let nodes = options.nodes.unwrap_or(1);
    ensure!(ranks <= RANKS_MAX, "a task can have at most {RANKS_MAX} ranks");
    spec.task.validate(&spec.command)?;
    let program = match &spec.command {
        Command::Shell(line) => Program::Shell(line.clone()),
        other => Program::Argv(other.words().to_vec()),
    };
    spec.command = mpi::job::wrap(&mut spec.task, &program, ranks, nodes);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use sdk::TaskSpec;
    use sdk::retry::Retries;

    use super::*;
    use crate::terms::tests::terms;

    /// Asserts that the `set` fields differ between two values. Does not compile unless each other field has a reason.
    macro_rules! compare {
        ($kind:ident, $plain:expr, $full:expr, set: [$($set:ident),*], $($other:ident: $reason:literal,)*) => {{
            let (plain, full): ($kind, $kind) = ($plain, $full);
            let $kind { $($set,)* $($other: _,)* } = full;
            $(assert_ne!($set, plain.$set, "no option of a task sets `{}`", stringify!($set));)*
        }};
    }

    #[test]
    fn tasks_have_each_option_of_jobs_or_a_reason() {
        let hour = Duration::from_secs(3600);
        let task =
            Task::shell("serve").cpus(2.0).env("A", "b").secret("S", "db").file("http://files/a");
        let task = task
            .priority(3)
            .retries(2)
            .retry_wait(hour)
            .at_most_once()
            .timeout(hour)
            .stop_timeout(hour);
        let task =
            task.image("web").force_pull().pull_secret("db").container_option("shm-size", "1g");
        let task = task.port_names(["peer"]).map_port("80").network("bridge").urgent().numa();
        let task = task.volume("disk", "/data").mount("/srv", "/srv:ro").nodes(1);
        let [plain, mut full] = [Task::shell("true"), task].map(|it| terms().job(&it).unwrap());
        // A task with files cannot have `chdir`.
        full.chdir = terms().job(&Task::shell("true").chdir("/srv")).unwrap().chdir;
        compare!(
            Spec, plain.clone(), full.clone(),
            set: [command, task, files, priority, array, retries, at_most_once, nodes, chdir],
            key: "the entity names the task",
            name: "the entity names the task",
            tags: "commands find a task by its entity",
            app: "the program shares settings among its tasks",
            user: "the deployment decides",
            has_default_user: "the deployment decides",
            role: "the deployment decides",
            after: "the entity decides when a task starts",
            held: "the entity decides when a task starts",
            parts: "the entity starts a task for each index",
            at_once: "the entity starts a task for each index",
            uris: "`tepui jobs submit` has no option for it either",
            output: "the entity gets the output",
        );
        compare!(
            TaskSpec, plain.task.clone(), full.task.clone(),
            set: [
                need, ports, port_names, publish, image, force_pull, volumes, network, env, secrets, constraints,
                timeout, urgency, options
            ],
            run_as: "the deployment decides",
        );
        compare!(
            EveryOption, plain.task.options.into(), full.task.options.into(),
            set: [container, stop_timeout, pull_secret, volumes],
        );
        compare!(Retries, plain.retries, full.retries, set: [most, first, longest],);
    }

    #[test]
    fn gang_has_a_run_for_each_copy_or_machine_of_ranks() {
        let task = Task::shell("./pi").cpus(1.0).nodes(3);
        let [copies, ranks] =
            [task.clone().per_node(2), task.ranks(7)].map(|it| terms().job(&it).unwrap());
        assert_eq!([&copies, &ranks].map(|it| (it.nodes, it.runs())), [(3, 6), (3, 3)]);
        assert_eq!(mpi::job::unwrapped(&ranks.task, &ranks.command), Some((7, "./pi")));
    }

    #[test]
    fn invalid_options_are_refused_with_the_reason() {
        let task = || Task::shell("true").image("web");
        for (task, expected) in [
            (task().pull_secret("other"), "lacks the secret"),
            (task().pull_secret(api::programs::key_secret("retz")), "lacks the secret"),
            (task().nodes(2).volume("disk", "data"), "volume"),
            (task().nodes(2).ranks(1), "rank"),
            (task().ports(u32::MAX), "ports"),
            (task().map_port("http"), "invalid port"),
            (task().publish(80).network("overlay"), "network"),
        ] {
            let error = terms().job(&task).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
