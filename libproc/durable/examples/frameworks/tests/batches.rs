//! The frameworks whose tasks end by themselves.

use std::collections::BTreeSet;

use durable::Test;
use durable::tasks::{Exit, Verdict};

use super::super::chronos::{Chronos, Runs};
use super::super::hadoop::{self, Hadoop};
use super::super::mpi::{Mpi, State};
use super::super::rendler::{self, Rendler};
use super::super::retz::{Job, Retz};
use super::{Command, HOSTNAMES, SECOND, World, machine};

fn check(command: Command, test: impl AsyncFn(&Test, &World) -> durable::Result) {
    super::check(command, |_, _| None, test);
}

async fn read(app: &Test, address: &str) -> durable::Result<String> {
    Ok(String::from_utf8_lossy(&app.read_file(address).await?.bytes().await?).into_owned())
}

#[test]
fn chronos_runs_a_child_after_all_parents_and_skips_overlapping_runs() {
    let command: Command =
        |it| (it.command != "endless").then(|| Exit::code((it.command == "broken").into()));
    check(command, async |app, world| {
        for (child, parents) in [("report", ["often", "rarely"]), ("never", ["often", "broken"])] {
            app.get::<Chronos>(child)
                .depend(child.into(), parents.map(String::from).into())
                .await?;
        }
        for (job, every_s) in [("often", 40), ("rarely", 80), ("broken", 80), ("endless", 40)] {
            app.get::<Chronos>(job).schedule(job.into(), u32::try_into(every_s)?).await?;
        }
        let end = app.now() + 110 * SECOND;
        app.pass(world.seconds(0..5)).await;
        app.lose(world.hostname());
        app.pass(world.seconds(0..80)).await;
        app.restart().await;
        app.pass(end.duration_since(app.now())?).await;
        for (job, succeeded, failed, skipped) in [
            ("often", 3, 0, 0),
            ("report", 2, 0, 0),
            ("broken", 0, 2, 0),
            ("never", 0, 0, 0),
            ("endless", 0, 0, 2),
        ] {
            assert_eq!(app.get::<Chronos>(job).runs().await?, Runs { succeeded, failed, skipped });
        }
        Ok(())
    });
}

#[test]
fn mpi_ranks_start_and_end_together() {
    let command: Command = |it| {
        (it.command == "broken" && it.task.env["TEPUI_JOB_INDEX"] == "1").then(|| Exit::code(3))
    };
    check(command, async |app, world| {
        let (mpi, lost) = (app.get::<Mpi>("pi"), world.hostname());
        mpi.launch(vec!["endless".into()], 3, 3).await?;
        app.pass(world.seconds(1..5)).await;
        assert_eq!(mpi.state().await?, State::Placed(HOSTNAMES.map(String::from).into()));
        app.lose(lost);
        app.pass(10 * SECOND).await;
        assert_eq!((mpi.state().await?, world.running().len()), (State::Waiting, 0));
        app.machines(HOSTNAMES.map(machine));
        app.pass(5 * SECOND).await;
        assert_eq!(world.commands(), ["endless"; 3]);

        mpi.launch(vec!["broken".into()], 3, 3).await?;
        app.pass(10 * SECOND).await;
        assert!(matches!(mpi.state().await?, State::Ended(Exit { code: Some(3), .. })));
        assert_eq!((world.started("broken").len(), world.running().len()), (3, 0));
        Ok(())
    });
}

#[test]
fn hadoop_backs_up_only_slow_and_lost_maps() {
    let command: Command = |it| match it.task.env.get("SPLIT") {
        Some(split) if split == "3" && it.task.priority == 0 => None,
        Some(split) => Some(Exit::code(0).file(format!("part-{split}"), split.as_str())),
        None => Some(Exit::code(0).file("result", "done")),
    };
    check(command, async |app, world| {
        let (job, lost) = (app.get::<Hadoop>("count"), world.hostname());
        let splits = ["a", "b", "c", world.hostname()].map(String::from).into();
        job.submit(hadoop::Plan { map: "map".into(), reduce: "reduce".into(), splits }).await?;
        app.pass(SECOND).await;
        app.lose(lost);
        app.pass(world.seconds(0..15)).await;
        app.restart().await;
        assert_eq!(world.started("map").len(), 4, "a map waits for the machine of its split");
        app.pass(45 * SECOND).await;
        assert_eq!((world.started("map").len(), world.running().len()), (6, 0));
        let [reduce] = world.started("reduce").try_into().unwrap();
        let mut parts = String::new();
        for address in &reduce.task.files {
            parts += &read(app, address).await?;
        }
        assert_eq!(parts, "0123");
        assert_eq!(read(app, &job.result().await?.unwrap().files["result"]).await?, "done");
        Ok(())
    });
}

#[test]
fn rendler_renders_each_page_of_a_cyclic_site_once() {
    let command: Command = |it| {
        let page: u32 = it.task.env["URL"].parse().unwrap();
        // The links exceed the output that an `Exit` contains.
        let links = format!("{}\n{}\n{}", 2 * page, 2 * page + 1, "1\n".repeat(3000));
        Some(Exit::code(0).file("links", links).file("page.png", format!("picture {page}")))
    };
    check(command, async |app, world| {
        let plan = rendler::Plan { crawl: "crawl".into(), render: "render".into(), max_pages: 6 };
        app.get::<Rendler>("site").crawl(plan, "1".into()).await?;
        app.pass(world.seconds(0..8)).await;
        app.drain(world.hostname(), 5 * SECOND);
        app.restart().await;
        app.pass(30 * SECOND).await;
        let renders = world.started("render");
        let pages = BTreeSet::from_iter(renders.iter().map(|it| &it.task.env["URL"]));
        assert_eq!((pages.len(), renders.len()), (6, 6));
        for page in pages {
            let address = app.get::<Rendler>("site").picture(page.clone()).await?.unwrap();
            assert_eq!(read(app, &address).await?, format!("picture {page}"));
        }
        Ok(())
    });
}

#[test]
fn retz_starts_jobs_by_priority_on_the_machine_with_the_gpu() {
    let command: Command =
        |it| (it.command == "train").then(|| Exit::code(0).file("model", "weights"));
    check(command, async |app, world| {
        let hostname = world.hostname();
        app.machines(HOSTNAMES.map(|it| machine(it).gpus((it == hostname).into())));
        let job = Job { command: "endless".into(), cpus: 1.0, gpus: 1, ..Job::default() };
        app.get::<Retz>("first").submit(job.clone()).await?;
        for priority in [5, -5, 0] {
            app.pass(world.seconds(1..3)).await;
            let keep = vec!["model".into()];
            let job = Job { command: "train".into(), priority, keep, ..job.clone() };
            app.get::<Retz>(priority.to_string()).submit(job).await?;
        }
        app.restart().await;
        app.get::<Retz>("first").kill().await?;
        app.pass(20 * SECOND).await;
        assert_eq!(app.get::<Retz>("first").exit().await?.unwrap().verdict, Verdict::Stopped);
        let order = Vec::from_iter(world.started("train").iter().map(|it| it.task.priority));
        assert_eq!(order, [-5, 0, 5]);
        app.lose(hostname);
        let exit = app.get::<Retz>("5").exit().await?.unwrap();
        assert_eq!(exit.hostname, hostname);
        assert_eq!(read(app, &exit.files["model"]).await?, "weights");
        Ok(())
    });
}
