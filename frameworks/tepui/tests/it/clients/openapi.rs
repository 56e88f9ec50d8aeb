//! A client that openapi-python-client generates from `/openapi.json`.

use serde_json::json;

use super::python::PythonClient;
use super::run;
use crate::support::Cluster;

pub(super) const GENERATOR: PythonClient = PythonClient {
    name: "openapi-python-client-0.29.1",
    pythons: &["3.11", "3.12", "3.13", "3.14"],
    tools: &[],
    http_parser: false,
    shared: false,
    begins: None,
    requirements: &["openapi-python-client==0.29.1"],
};

#[test]
fn generated_client_has_all_operations_and_can_call_them() {
    let Some(client) = GENERATOR.command("openapi_client.py") else {
        return;
    };
    let cluster = Cluster::start(&["--agents=1"]);
    let expected = json!({
        "missing": [],
        "secrets": ["shop/password"],
        "secrets after removal": [],
        "problems": "ProblemList",
        "help": "Help",
        "metrics": true,
        "page of an agent": 200,
        "message": 200,
        "message to an agent": 200,
    });
    assert_eq!(run(client, &cluster), expected);
}
