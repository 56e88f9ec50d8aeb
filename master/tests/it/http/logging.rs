//! Tests the log of a master: its temporary level, and its pages.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use mesos_api::verbosity::LogSwitch;
use serde_json::{Value, json};
use test_rig::http::{Message, get, request};

use super::{advance, http_with};
use crate::world::options;

const HOUR: Duration = Duration::from_secs(60 * 60);

async fn call(to: std::net::SocketAddr, call: &Value) -> Message {
    let headers = [("Content-Type", "application/json"), ("Accept", "application/json")];
    request(to, "POST /api/v1", &headers, call.to_string().as_bytes()).await
}

/// Returns the call that sets the log level for some time.
fn level(level: u32, time: Duration) -> Value {
    let duration = json!({"nanoseconds": time.as_nanos() as u64});
    json!({
        "type": "SET_LOGGING_LEVEL",
        "set_logging_level": {"level": level, "duration": duration},
    })
}

/// Returns options of a master, and the log levels that it sets.
fn recording_levels() -> (master::Options, Arc<Mutex<Vec<Option<u32>>>>) {
    let turned: Arc<Mutex<Vec<Option<u32>>>> = Arc::default();
    let turns = turned.clone();
    let log = LogSwitch::new(move |level| {
        turns.lock().unwrap().push(level);
        Ok(())
    });
    let with_log = master::Options { log: Some(log), ..options() };
    (with_log, turned)
}

#[test]
fn temporary_log_level_ends() {
    let (with_log, turned) = recording_levels();
    http_with(with_log, async |_, address| {
        for call_of in [level(2, HOUR), level(1, 2 * HOUR)] {
            let answer = call(address, &call_of).await;
            assert_eq!((answer.status, answer.text()), (200, ""));
        }
        // The second call has replaced the time limit of the first.
        advance(HOUR).await;
        assert_eq!(get(address, "/logging/toggle").await.status, 200);
        assert_eq!(*turned.lock().unwrap(), [Some(2), Some(1)]);
        advance(HOUR).await;
        while turned.lock().unwrap().len() < 3 {
            tokio::task::yield_now().await;
        }
        assert_eq!(*turned.lock().unwrap(), [Some(2), Some(1), None]);
        let mut negative = level(1, HOUR);
        negative["set_logging_level"]["duration"]["nanoseconds"] = json!(-1);
        let negative = call(address, &negative).await;
        assert_eq!(negative.status, 400);
        assert!(negative.text().contains("set_logging_level.duration"));
    });
    http_with(options(), async |_, address| {
        assert_eq!(call(address, &level(1, HOUR)).await.status, 501);
    });
}

#[test]
fn log_level_can_be_set_with_get() {
    let (with_log, turned) = recording_levels();
    http_with(with_log, async |_, address| {
        let toggle = "/logging/toggle?level=2&duration=1hrs";
        let answer = get(address, toggle).await;
        assert_eq!((answer.status, answer.text()), (200, ""));
        assert_eq!(*turned.lock().unwrap(), [Some(2)]);
        let answer = get(address, "/logging/toggle").await;
        assert!(answer.text().trim().parse::<u32>().is_ok());
        for wrong in ["level=2", "level=2&duration=99weeks", "duration=1secs"] {
            let answer = get(address, &format!("/logging/toggle?{wrong}")).await;
            assert_eq!(answer.status, 400, "{wrong}");
        }
    });
}

#[test]
fn log_page_shows_the_log_file() {
    let directory = std::env::temp_dir().join(format!("log-{}", std::process::id()));
    std::fs::write(&directory, "first\nsecond\n").unwrap();
    let with_log = master::Options { external_log_file: Some(directory.clone()), ..options() };
    http_with(with_log, async |_, address| {
        let list = json!({"type": "LIST_FILES", "list_files": {"path": "/master/log"}});
        let list = call(address, &list).await.json();
        let file = &list["list_files"]["file_infos"][0];
        assert_eq!((&file["path"], &file["size"]), (&json!("/master/log"), &json!(13)));
        let read = json!({
            "type": "READ_FILE",
            "read_file": {"path": "/master/log", "offset": 6, "length": 6},
        });
        let read = call(address, &read).await.json();
        assert_eq!(read["read_file"]["size"], 13);
        assert_eq!(read["read_file"]["data"], STANDARD.encode("second"));

        let page = get(address, "/files/read?path=/master/log&offset=0&length=5").await;
        assert_eq!(page.json(), json!({"data": "first", "offset": 0}));
        let size = get(address, "/master/files/read?path=/master/log").await;
        assert_eq!(size.json(), json!({"data": "", "offset": 13}));
        let whole = get(address, "/files/download?path=/master/log").await;
        assert_eq!(whole.text(), "first\nsecond\n");
        let browsed = get(address, "/files/browse?path=/master/log").await.json();
        assert_eq!(browsed[0]["path"], "/master/log");
        let flags = get(address, "/flags").await.json();
        assert_eq!(flags["flags"]["external_log_file"], json!(directory));
        assert!(get(address, "/files/debug").await.json()["/master/log"].is_string());
        for (path, status) in [
            ("/files/read?path=/etc/passwd", 404),
            ("/files/read?path=/master/log/../../etc/passwd", 404),
            ("/files/read?path=/master/log&offset=-2", 400),
            ("/files/read?path=/master/log&offset=x", 400),
            ("/files/read", 400),
        ] {
            assert_eq!(get(address, path).await.status, status, "{path}");
        }
    });
    std::fs::remove_file(directory).unwrap();
}
