//! Daemons export their traces.

use std::sync::mpsc;

use test_rig::server::{listen, response, serve};

use crate::daemons::stop;
use crate::support::{Program, TestDir};

#[test]
fn daemon_exports_traces_to_the_collector_of_its_environment() {
    let (collector, address) = listen();
    let endpoint = format!("http://{address}");
    let (received, exported) = mpsc::channel();
    serve(collector, move |request| {
        let _ = received.send(request.body); // the test may have ended
        response(200, &[], b"")
    });

    let place = TestDir::new();
    let mut command = place.tepui(&["master", "--ip=127.0.0.1", "--port=0"]);
    command.env("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint);
    let master = Program::start(command);
    let upid = master.line(|line| line.starts_with("master@"));
    let at = format!("--master={}", upid.trim_start_matches("master@"));
    assert_eq!(place.run(&["status", "--json", &at]).code, Some(0));
    stop(master); // sends what is left

    let exported: Vec<Vec<u8>> = exported.try_iter().collect();
    let has = |text: &str| {
        let mut bodies = exported.iter();
        bodies.any(|body| body.windows(text.len()).any(|part| part == text.as_bytes()))
    };
    assert!(has("tepui-master"), "the name of the service");
    assert!(has(&upid), "the address of the process that handled a request");
}
