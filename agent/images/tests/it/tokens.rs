//! Tests with a simulated registry that requires tokens of a separate service, as Docker Hub does.

use std::process::Command;
use std::sync::{Arc, Mutex};

use images::{Credentials, Digest, ImageError, Meter, Provisioned, Request, provision};
use serde_json::{Value, json};
use tar::EntryType::Regular;
use test_rig::server::{listen, response, serve};

use crate::rig::{Made, Rig};

/// A path prefix, and the response to the first request for such a path.
type Hitch = (&'static str, &'static str);

/// Serves one image and the tokens for it, and records the requests.
struct Hub {
    address: String,
    asked: Arc<Mutex<Vec<Asked>>>,
}

/// A request that the server got.
#[derive(Clone, Debug, Default)]
struct Asked {
    /// Path and query. The form of a POST request is shown as its query.
    path: String,
    authorization: String,
}

impl Hub {
    /// Starts the server. `token` is the response of the token service.
    fn start(made: Made, token: Value, hitches: Vec<Hitch>) -> Hub {
        let (listener, address) = listen();
        let asked = Arc::new(Mutex::new(Vec::new()));
        let (notes, own, hitches) = (asked.clone(), address.clone(), Mutex::new(hitches));
        serve(listener, move |request| {
            let path = match request.text() {
                "" => request.target().1.to_owned(),
                form => format!("{}?{form}", request.target().1),
            };
            let authorization = request.header("authorization").unwrap_or_default();
            notes
                .lock()
                .unwrap()
                .push(Asked { path: path.clone(), authorization: authorization.to_owned() });
            let ok = |body: &[u8]| response(200, &[], body);
            let mut hitches = hitches.lock().unwrap();
            let hitch = hitches.iter().position(|(to, _)| path.starts_with(to));
            match hitch.map(|at| hitches.remove(at)) {
                // An empty response simulates a failed connection.
                Some((_, head)) => head.as_bytes().to_vec(),
                None if path.starts_with("/token?") => ok(token.to_string().as_bytes()),
                None if authorization != "Bearer t0ken" => challenge(&own).into_bytes(),
                None if path.contains("/manifests/") => ok(made.manifest().to_string().as_bytes()),
                None => {
                    let digest = path.rsplit('/').next().unwrap();
                    let blob = |blob: &&Vec<u8>| Digest::of(blob).to_string() == digest;
                    ok(made.blobs().find(blob).unwrap())
                }
            }
        });
        Hub { address, asked }
    }

    fn bring(&self) -> Result<Provisioned, ImageError> {
        self.bring_with(Credentials::default())
    }

    fn bring_with(&self, credentials: Credentials) -> Result<Provisioned, ImageError> {
        let registry = format!("http://{}", self.address);
        let rig = Rig::new();
        let request = Request { credentials, ..rig.request("tools/it", &registry) };
        provision(&request, &Meter::default())
    }

    /// Returns the first request for a token.
    fn token_request(&self) -> Asked {
        let asked = self.asked.lock().unwrap();
        let mut asked = asked.iter();
        let found = asked.find(|asked| asked.path.starts_with("/token?"));
        found.cloned().unwrap()
    }
}

fn challenge(address: &str) -> String {
    format!(
        "HTTP/1.1 401 Unauthorized\r\nConnection: close\r\nContent-Length: 0\r\nWww-Authenticate: Bearer \
         realm=\"http://{address}/token\",service=\"registry.docker.io\",\
         scope=\"repository:tools/it:pull\"\r\n\r\n"
    )
}

fn made() -> Made {
    Made::of(&[&[("greeting", Regular, "hello")]])
}

#[test]
fn token_is_accepted_under_both_header_schemes() {
    for token in [
        json!({"token": "t0ken", "access_token": "t0ken", "expires_in": 300}),
        json!({"token": "t0ken", "access_token": null}),
        json!({"access_token": "t0ken"}),
    ] {
        let hub = Hub::start(made(), token, vec![]);
        assert_eq!(hub.bring().unwrap().image.entrypoint, ["/bin/run"]);
        let asked = hub.asked.lock().unwrap();
        let query = "/token?service=registry.docker.io&scope=repository%3Atools%2Fit%3Apull";
        assert_eq!(asked[1].path.replace(':', "%3A").replace("tools/", "tools%2F"), query);
    }
    let hub = Hub::start(made(), json!({"expires_in": 300}), vec![]);
    assert!(matches!(hub.bring(), Err(ImageError::NoToken(_))));
}

#[test]
fn busy_registry_is_retried_after_the_given_delay() {
    let busy = "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 0\r\nConnection: close\r\n\
                Content-Length: 0\r\n\r\n";
    let down = "HTTP/1.1 503 Service Unavailable\r\nRetry-After: 0\r\nConnection: close\r\n\
                Content-Length: 0\r\n\r\n";
    let hitches = vec![("/v2/", busy), ("/token", down), ("/v2/", ""), ("/v2/", busy)];
    let hub = Hub::start(made(), json!({"token": "t0ken"}), hitches);
    hub.bring().unwrap();

    let never = "HTTP/1.1 429 Too Many Requests\r\nRetry-After: 86400\r\nConnection: close\r\n\
                 Content-Length: 15\r\n\r\ntoomanyrequests";
    let hub = Hub::start(made(), json!({"token": "t0ken"}), vec![("/v2/", never)]);
    match hub.bring() {
        Err(ImageError::Refused { status, said, .. }) => {
            assert_eq!((status, said.as_str()), (429, "toomanyrequests"));
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(hub.asked.lock().unwrap().len(), 1);
}

#[test]
fn identity_token_is_exchanged_for_a_token() {
    let hub = Hub::start(made(), json!({"access_token": "t0ken"}), vec![]);
    hub.bring_with(with_identity(&hub)).unwrap();
    let form = hub.token_request().path;
    for field in [
        "grant_type=refresh_token",
        "refresh_token=identity",
        "service=registry.docker.io",
        "scope=repository",
    ] {
        assert!(form.contains(field), "{form}");
    }
    let expired = "HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    let hub = Hub::start(made(), json!({}), vec![("/token", expired)]);
    let refused = hub.bring_with(with_identity(&hub));
    assert!(matches!(refused, Err(ImageError::Unauthorized(_))), "{refused:?}");
}

fn with_identity(hub: &Hub) -> Credentials {
    let entry = json!({"auth": "", "identitytoken": "identity"});
    let known = json!({"auths": {&hub.address: entry}});
    Credentials::read(&known.to_string()).unwrap()
}

/// A program that prints credentials for one registry. Fails if its environment is not clean.
const HELPER: &str = r#"#!/bin/sh
read -r registry
[ "$1" = get ] && [ -z "$CARGO_MANIFEST_DIR" ] && [ -n "$HOME" ] && [ "$PROFILE" = shop ] || exit 2
case "$registry" in
    REGISTRY) echo '{"ServerURL": "", "Username": "USER", "Secret": "secret"}' ;;
    *) echo "credentials not found in native keychain"; exit 1 ;;
esac
"#;

#[test]
fn credentials_are_read_from_a_helper_program() {
    let directory = tempfile::tempdir().unwrap();
    let install = |name: &str, text: &str| {
        let program = directory.path().join(format!("docker-credential-{name}"));
        // Written by another process: a file cannot be executed while a child of this process has it open for writing.
        let script = "printf %s \"$1\" > \"$0\" && chmod 755 \"$0\"";
        let mut shell = Command::new("sh");
        let written = shell.args(["-c", script]).arg(program).arg(text).status();
        assert!(written.unwrap().success());
    };
    let path = format!("{}:/usr/bin:/bin", directory.path().display());
    let read = |config: Value| {
        let credentials = Credentials::read(&config.to_string()).unwrap();
        let profile = [("PROFILE".to_owned(), "shop".to_owned())];
        credentials.with_programs(&path).with_environment(profile)
    };
    let hub = Hub::start(made(), json!({"token": "t0ken"}), vec![]);
    let helper = HELPER.replace("REGISTRY", &hub.address);
    install("password", &helper.replace("USER", "me"));
    install("token", &helper.replace("USER", "<token>"));
    install("broken", "#!/bin/sh\necho 'the vault is locked'; exit 1\n");

    hub.bring_with(read(json!({"credHelpers": {&hub.address: "password"}}))).unwrap();
    assert_eq!(hub.token_request().authorization, "Basic bWU6c2VjcmV0");

    let hub = Hub::start(made(), json!({"token": "t0ken"}), vec![]);
    install("token", &HELPER.replace("REGISTRY", &hub.address).replace("USER", "<token>"));
    hub.bring_with(read(json!({"credsStore": "token"}))).unwrap();
    assert!(hub.token_request().path.contains("refresh_token=secret"));

    // Public images need no credentials.
    let hub = Hub::start(made(), json!({"token": "t0ken"}), vec![]);
    hub.bring_with(read(json!({"credsStore": "broken"}))).unwrap();
    assert_eq!(hub.token_request().authorization, "");

    let refusal = "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 0\r\n\r\n";
    for (program, reason) in [("broken", "the vault is locked"), ("missing", "not installed")] {
        let hub = Hub::start(made(), json!({}), vec![("/token", refusal)]);
        let refused = hub.bring_with(read(json!({"credsStore": program})));
        let error = refused.unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}
