//! Warnings about names of work that have a surprising effect.

use durable::entities::Level;
use tokio::time::sleep;

use super::hall::{Hall, STOPPED, test};
use super::program::{HOUR, SECOND};

/// Runs these actions with one name, and returns the log.
fn log_of(level: Level, actions: &str) -> String {
    let file = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(file.reopen().unwrap()).finish();
    let _logging = tracing::subscriber::set_default(subscriber);
    test(level, async |host| {
        let (hall, mut connected) = (host.client.get::<Hall>("a"), Vec::new());
        for action in actions.split(' ') {
            match action {
                "join" => connected.push(hall.enter("ada".into(), HOUR).await?),
                "leave" => connected.clear(),
                "timer" => hall.remind("ada".into()).await?,
                "post" => hall.notify("ada".into()).await?,
                "cancel" => hall.cancel("ada".into()).await?,
                "idle" => sleep(STOPPED).await,
                _ => panic!("unknown action {action}"),
            }
            sleep(SECOND).await;
        }
        Ok(())
    });
    std::fs::read_to_string(file.path()).unwrap()
}

#[test]
fn surprising_names_get_one_warning() {
    for level in [Level::Three, Level::Four] {
        for (actions, expected) in [
            ("join timer", [1, 0]),
            ("join leave timer", [1, 0]),
            ("timer join cancel timer join", [1, 0]),
            ("post post", [0, 1]),
            ("join join leave join leave idle join cancel timer timer", [0, 0]),
        ] {
            let log = log_of(level, actions);
            let counts =
                ["have the same name", "has no delay"].map(|text| log.matches(text).count());
            assert_eq!(counts, expected, "{level} {actions}: {log}");
        }
    }
}
