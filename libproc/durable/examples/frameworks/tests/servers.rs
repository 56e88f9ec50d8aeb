//! The frameworks whose tasks run until their entities end them.

use std::time::Duration;

use super::super::kafka::{Config, Kafka};
use super::super::marathon::{Marathon, Server};
use super::super::spark::Spark;
use super::{Command, HOSTNAMES, Handler, SECOND, check, machine};

const ENDLESS: Command = |_| None;

#[test]
fn marathon_keeps_its_capacity_through_a_bad_upgrade_a_drain_and_a_silent_machine() {
    let handler: Handler = |_, _| None;
    check(ENDLESS, handler, async |app, world| {
        let deploy = async |command: &str, count| {
            let constraints = vec!["hostname:UNIQUE".into()];
            let server = Server { command: command.into(), port: 8080, constraints };
            app.get::<Marathon>("web").deploy(server, count).await.unwrap();
            app.pass(world.seconds(5..10)).await;
            world.commands()
        };
        assert_eq!(deploy("v1", 3).await, ["v1"; 3]);
        app.set_healthy("marathon/web/1", false);
        assert_eq!(deploy("bad", 3).await, ["bad", "v1", "v1"]);
        app.restart().await;
        assert_eq!(deploy("v2", 3).await, ["v1", "v1", "v2"]);
        app.set_healthy("marathon/web/1", true);
        app.pass(10 * SECOND).await;
        assert_eq!(world.commands(), ["v2"; 3]);

        app.machines(["a", "b", "c", "d"].map(machine));
        app.set_healthy("marathon/web/4", false);
        app.drain(world.hostname(), 3600 * SECOND);
        app.pass(10 * SECOND).await;
        assert_eq!(world.running().len(), 4, "the drained instance waits for its successor");
        app.set_healthy("marathon/web/4", true);
        app.pass(10 * SECOND).await;
        assert_eq!((world.started("v2").len(), world.running().len()), (4, 3));

        app.machines(["a", "b", "c", "d"].map(machine));
        app.silence("d", 90 * SECOND);
        app.pass(100 * SECOND).await;
        assert_eq!((world.started("v2").len(), world.running().len()), (5, 3));
        assert_eq!(deploy("v2", 1).await, ["v2"]);
        Ok(())
    });
}

#[test]
fn kafka_restarts_brokers_in_order_and_only_while_all_are_in_sync() {
    const CATCH_UP: Duration = Duration::from_secs(5);
    let handler: Handler = |broker, _| (broker.began.elapsed() > CATCH_UP).then(String::new);
    check(ENDLESS, handler, async |app, world| {
        let deploy = async |command: &str| {
            let ports = vec![vec![7000], vec![7001], vec![7002]];
            app.get::<Kafka>("log").deploy(Config { command: command.into(), ports }).await
        };
        deploy("v1").await?;
        app.pass(world.seconds(1..10)).await;
        deploy("v2").await?;
        app.pass(world.seconds(0..20)).await;
        app.restart().await;
        app.pass(70 * SECOND).await;
        let new = world.started("v2");
        assert_eq!(Vec::from_iter(new.iter().map(|it| &it.task.env["BROKER"])), ["0", "1", "2"]);
        assert!(new.windows(2).all(|pair| pair[1].began - pair[0].began > CATCH_UP), "{new:?}");

        // The spare machine does not have the volume of the lost broker.
        app.machines(["a", "b", "c", "spare"].map(machine));
        app.lose(world.hostname());
        app.pass(SECOND).await;
        deploy("v3").await?;
        app.pass(20 * SECOND).await;
        assert_eq!(world.commands(), ["v2"; 2]);
        app.machines(HOSTNAMES.map(machine));
        app.pass(50 * SECOND).await;
        assert_eq!(world.commands(), ["v3"; 3]);
        Ok(())
    });
}

#[test]
fn spark_loads_only_the_partitions_of_a_lost_machine_again() {
    let handler: Handler = |executor, path| {
        let partition: i64 = executor.task.env["PARTITION"].parse().ok()?;
        Some((path[1..].parse::<i64>().ok()? + partition).to_string())
    };
    check(ENDLESS, handler, async |app, world| {
        app.get::<Spark>("fit").submit("executor".into(), 6, 12).await?;
        app.pass(world.seconds(1..5)).await;
        app.machines(["a", "b", "c", "spare"].map(machine));
        app.lose(world.hostname());
        app.restart().await;
        app.pass(30 * SECOND).await;
        let expected = (0..12).fold(0, |input, _| (0..6).map(|partition| input + partition).sum());
        assert_eq!(app.get::<Spark>("fit").result().await?, Some(Ok(expected)));
        assert_eq!((world.started("executor").len(), world.running().len()), (8, 0));
        Ok(())
    });
}
