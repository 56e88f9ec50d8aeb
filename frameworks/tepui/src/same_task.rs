//! Tests that all commands that start tasks understand their options in the same way.

use std::time::Duration;

use anyhow::Result;
use clap::Parser as _;
use cron::timetable::{Existing, Timetable};
use jobs::queue::{Limits, Queue};
use sdk::Framework;
use sdk::testing::Stage;
use services::path::PathId;
use services::scheduler::{Change, ServiceScheduler};
use types::{DiscoveryInfo, Labels, Resources, Role, TaskId, TaskInfo};

use crate::cli::{Cli, Command};
use crate::run::runner::Runner;

/// Commands that start a task. The options follow.
const COMMANDS: [&[&str]; 4] = [
    &["run"],
    &["jobs", "submit"],
    &["cron", "add", "job", "--schedule=R1//PT1H"],
    &["services", "run", "app"],
];

/// Returns the task that a command would start on an idle cluster.
fn task(command: &[&str], options: &[&str]) -> Result<TaskInfo> {
    let words = [&["tepui"], command, options].concat();
    Ok(match Cli::parse_from(words).command {
        Command::Run(args) => {
            let work = args.work()?;
            let (sender, _events) = tokio::sync::mpsc::unbounded_channel();
            launched(move || Runner::new(work.clone(), sender.clone()), |_, _| {})
        }
        Command::Jobs(args) => {
            let job = args.submitted()?;
            launched(
                || Queue::new(Limits::default()),
                |queue, calls| {
                    queue.submit(vec![job], calls).unwrap();
                },
            )
        }
        Command::Cron(args) => {
            let job = args.added()?;
            launched(Timetable::default, |timetable, calls| {
                timetable.add(job, Existing::Stays, calls).unwrap();
            })
        }
        Command::Services(args) => {
            let app = services::app::read_app(args.app()?, &PathId::root()).unwrap();
            let change = Change { apps: [(app.id.clone(), Some(app))].into(), ..Change::default() };
            launched(
                || ServiceScheduler::new(Role::any()),
                |services, calls| {
                    services.change(change, calls).unwrap();
                },
            )
        }
        other => panic!("{other:?} starts no task"),
    })
}

fn launched<F: Framework>(
    make: impl Fn() -> F + 'static,
    start: impl FnOnce(&mut F, &mut sdk::Calls),
) -> TaskInfo {
    let room = Resources::new().cpus(4.0).mem_mib(4_096).disk_mib(100);
    let stage = Stage::new(1, make).agent("agent", room.ports(31_000..=31_009));
    let mut stage = stage.commands(|_| "sleep 1000");
    stage.visit(start);
    stage.run(Duration::from_secs(10));
    let mut tasks = stage.tasks().values();
    let mut task = tasks.next().expect("it is launched").task.clone();
    // Schedulers name their tasks, and add variables of their own.
    task.task_id = TaskId::new("task").unwrap();
    task.name.clear();
    (task.labels, task.discovery) = (Labels::new(), None::<DiscoveryInfo>);
    let common = ["A", "PORT", "PORT0", "PORT_HTTP"];
    let env = &mut task.command.as_mut().unwrap().environment.0;
    env.retain(|name, _| common.contains(&name.as_str()));
    task
}

#[test]
fn all_commands_start_the_same_task() {
    let plain = "--cpus=0.5 --mem=64 --disk=10 --ports=http --env=A=b --run-as=nobody --secret=PASSWORD=db \
                 --file=http://files/a.tar --constraint=hostname:LIKE:a.* -- sleep 5";
    let in_image = "--cpus=1 --mem=64 --image=redis --volume=/srv:/data:ro -p 80 --publish=53/udp \
                    --secret=/run/secrets/db=db --run-as=nobody -- --port 7000";
    let all = "--cpus=1 --mem=64 --image=redis -p 80 --run-as=nobody --stop-timeout=1m --container-user=33 --pull=always \
               -w /app --read-only --tmpfs=/b --tmpfs=/a:exec --shm-size=1g --ulimit=nofile=7 --add-host=db:10.0.0.7 \
               --hostname=web --cap-add=NET_ADMIN --cap-drop=ALL --init --image-user --pull-secret=hub -- --port 7000";
    // A new option of tasks belongs in `all`.
    let words = ["tepui", "run"].into_iter().chain(all.split(' '));
    let Command::Run(args) = Cli::parse_from(words).command else { panic!("it is `run`") };
    let options = args.work().unwrap().spec.options;
    let sdk::EveryOption { container, stop_timeout, pull_secret, volumes } = options.into();
    assert!(!container.is_empty() && stop_timeout.is_some() && pull_secret.is_some());
    assert!(volumes.is_empty(), "named volumes need a master, so end-to-end tests cover them");
    let last = task(COMMANDS[0], &all.split(' ').collect::<Vec<_>>()).unwrap();
    let container = mesos_api::convert::container_of_task(&last.opaque).unwrap();
    assert_eq!(container.docker.unwrap().parameters.len(), 14);
    let secrets = mesos_api::convert::UsedSecrets::of_task(&last.opaque);
    assert_eq!(secrets.image.as_deref(), Some("hub"));
    assert_eq!(last.kill_policy.unwrap().grace_period.as_secs(), 60);
    for options in [plain, in_image, all] {
        let options: Vec<&str> = options.split(' ').collect();
        let tasks = COMMANDS.map(|command| task(command, &options).unwrap());
        let [run, others @ ..] = &tasks;
        let user = run.command.as_ref().unwrap().user.as_deref();
        assert_eq!(user, Some("nobody"));
        for (task, command) in others.iter().zip(&COMMANDS[1..]) {
            assert_eq!(task, run, "{command:?}");
        }
    }
}

#[test]
fn all_commands_reject_a_mistake_with_the_same_text() {
    for (options, expected) in [
        (["--cpus=0", "--mem=0"], "the task needs no resources"),
        (["--run-as=a/b", "--cpus=1"], "the user to run as"),
        (["--image=a", "--shm-size=abc"], "shm-size=abc: expected a size"),
        (["--image=a", "--privileged"], "--privileged: containers cannot"),
        (["-p=80:80", "-p=80:81"], "the published port 80:81"),
    ] {
        let options = [&options[..], &["--", "sleep", "5"]].concat();
        let texts = COMMANDS.map(|command| task(command, &options).unwrap_err().to_string());
        assert!(texts[0].starts_with(expected), "{texts:?}");
        assert!(texts.iter().all(|text| *text == texts[0]), "{texts:?}");
    }
}
