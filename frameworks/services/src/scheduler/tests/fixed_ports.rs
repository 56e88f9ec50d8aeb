//! Ports that instances need on their own machine.

use super::*;
use crate::request::Request;

fn with_port(id: &str, instances: u32, port: Value) -> Value {
    let container =
        json!({"type": "MESOS", "portMappings": [with(json!({"containerPort": 80}), port)]});
    let own = json!({"networks": [{"mode": "container/bridge"}], "container": container});
    with(app(id, instances), own)
}

fn fixed(id: &str, instances: u32) -> Value {
    with_port(id, instances, json!({"hostPort": 8000}))
}

fn published(id: &str, at: &str) -> Value {
    with_port(id, 1, json!({"hostPort": 0, "labels": {"tepui.publish": at}}))
}

/// Returns the notes or the refusal for apps, on two agents.
fn outcome(stored: &[Value], new: &[Value]) -> Result<String, String> {
    let mut stage = stage(1, 2, 4.0);
    stage.run(MINUTE);
    for app in stored {
        apply(&mut stage, app.clone()).unwrap();
    }
    stage.visit(|scheduler, calls| {
        let total = Resources::new().cpus(4.0).mem_mib(1024).ports(31_000..=32_000);
        let agents =
            ["agent-1", "agent-2"].map(|id| summary(id, AgentState::Active, total.clone()));
        scheduler.survey = Survey::of(agents.into());
        let request = Request::new(json!(new).to_string(), true, Impossibles::Refused);
        let mut draft = scheduler.draft(request, calls)?;
        scheduler.resolve(&mut draft, calls)?;
        Ok(draft.notes.iter().map(|it| it.text.as_str()).collect())
    })
}

#[test]
fn fixed_port_without_a_machine_is_refused() {
    let required = json!({"requirePorts": true, "portDefinitions": [{"port": 8000}]});
    for (stored, new, why) in [
        (vec![fixed("/a", 2)], vec![fixed("/b", 1)], "also needed by /a"),
        (vec![], vec![fixed("/a", 1), fixed("/b", 1), fixed("/c", 1)], "also needed by /b"),
        (vec![published("/a", "8000")], vec![fixed("/b", 1)], "published by /a"),
        (vec![fixed("/a", 1)], vec![published("/b", "8000")], "used by /a"),
        (vec![], vec![with(app("/a", 1), required)], "not among the ports of any agent"),
    ] {
        let refused = outcome(&stored, &new).unwrap_err();
        assert!(refused.contains(why), "{refused}");
    }
}

#[test]
fn fixed_port_with_a_machine_is_accepted() {
    let udp = with_port("/b", 1, json!({"hostPort": 8000, "protocol": "udp"}));
    for (stored, new) in [
        (fixed("/a", 1), vec![fixed("/b", 1)]),
        (fixed("/a", 2), vec![udp]),
        (fixed("/a", 2), vec![fixed("/a", 0), fixed("/b", 2)]),
        (published("/a", "8000"), vec![fixed("/a", 1)]),
    ] {
        assert_eq!(outcome(&[stored], &new).as_deref(), Ok(""));
    }
}

#[test]
fn ports_that_differ_from_the_request_get_a_warning() {
    let notes = outcome(&[], &[fixed("/a", 3)]).unwrap();
    assert!(notes.starts_with("only 2 of 3 instances"), "{notes}");
    let limited = |instances| {
        let app = with(app("/a", instances), json!({"constraints": [["@agent", "MAX_PER", "2"]]}));
        outcome(&[], &[app]).unwrap()
    };
    assert!(limited(5).starts_with("only 4 of 5 instances"), "{}", limited(5));
    assert_eq!(limited(4), "");
    let notes = outcome(&[], &[published("/a", "127.0.4.1:8000")]).unwrap();
    assert_eq!(notes, "machines listen on 127.0.0.1, not on 127.0.4.1");
}
