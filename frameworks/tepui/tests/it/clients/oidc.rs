//! Users of an OpenID Connect provider, on oidc-provider of Node.

use std::fs;

use serde_json::{Value as Json, json};
use test_rig::assert_contains;

use super::{node, script};
use crate::daemons::{master, stop};
use crate::support::{Done, Program, TestDir, eventually, finish};

/// The provider and the version that is tried, from npm.
const PROVIDER: &str = "oidc-provider@9.17.0";

#[test]
fn users_of_a_provider_have_the_grants_of_their_groups() {
    let Some(library) = super::get(PROVIDER, || node::install(PROVIDER)) else {
        return;
    };
    let place = TestDir::new();
    let mut provider = place.command("node");
    provider.env("NODE_PATH", library);
    provider.arg(script("oidc_provider.mjs"));
    let provider = Program::start(provider);
    let said = provider.line(|line| line.starts_with('{'));
    let said: Json = serde_json::from_str(&said).unwrap();

    let settings = json!({"issuer": said["issuer"], "audience": "tepui"});
    let file = place.path().join("oidc.json");
    fs::write(&file, settings.to_string()).unwrap();
    let token = place.path().join("token");
    fs::write(&token, said["token"].as_str().unwrap()).unwrap();
    let (master, address) = master(&place, &[&format!("--oidc={}", file.display())]);
    let operator = |words: &[&str]| -> Done {
        let mut command = place.tepui(words);
        command.env("TEPUI_MASTER", &address);
        finish(command)
    };
    let alice = |words: &[&str]| -> Done {
        let mut command = place.tepui(words);
        command.env("TEPUI_MASTER", &address);
        command.env("TEPUI_TOKEN_FILE", &token);
        finish(command)
    };
    eventually("the master knows the keys of the provider", || alice(&["ps"]).code == Some(0));
    let weights = ["admin", "weights", "web=2"];
    let refused = alice(&weights);
    assert_contains!(refused.stderr, "oidc:alice may not change weights");
    let grant = |who: &'static str| ["admin", "access", "grant", who, "--may=manage", "--role=web"];
    assert_eq!(operator(&grant("oidc:group:dev")).code, Some(0));
    let refused = alice(&grant("oidc:alice"));
    assert_contains!(refused.stderr, "would outlive the membership");
    let grant = ["admin", "access", "grant", "oidc:group:dev", "--may=admin"];
    assert_eq!(operator(&grant).code, Some(0));
    let done = alice(&weights);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    stop(master);
}
