//! The order of files and variables. The end-to-end tests compare many more projects with Docker Compose.

use std::io;

use super::*;
use crate::compose::Target;

/// Files below `/shop`, by their relative paths.
struct Memory<'a>(&'a [(&'a str, &'a str)]);

impl Files for Memory<'_> {
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let found = self.0.iter().find(|(name, _)| Path::new("/shop").join(name) == path);
        Ok(found.ok_or(io::ErrorKind::NotFound)?.1.into())
    }

    fn exists(&self, path: &Path) -> bool {
        self.read(path).is_ok()
    }

    fn is_directory(&self, _: &Path) -> bool {
        false
    }
}

fn load(
    files: &Memory<'_>,
    env_files: &[&str],
    variables: &[(&str, &str)],
) -> Result<Project, Flaw> {
    let variables = variables.iter();
    let request = Request {
        here: "/shop".into(),
        env_files: env_files.iter().map(PathBuf::from).collect(),
        variables: variables
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect(),
        ..Request::default()
    };
    let mut project = Project::load(&request, files)?;
    project.select(&[], false)?;
    Ok(project)
}

#[test]
fn last_file_with_variables_wins() {
    let files = Memory(&[
        (
            "compose.yaml",
            "include: [{path: db.yaml, env_file: [.env, prod.env]}]\nservices: {web: {image: '${TAG:-none}'}}",
        ),
        ("db.yaml", "services: {db: {image: $TAG}}"),
        (".env", "TAG=dev"),
        ("prod.env", "TAG=after-$TAG"),
    ]);
    let images = |env_files: &[&str], variables: &[(&str, &str)]| {
        let project = load(&files, env_files, variables).unwrap();
        ["web", "db"].map(|name| project.all[name]["image"].clone())
    };
    let (both, last) = ([".env", "prod.env"], "after-dev");
    assert_eq!(images(&[], &[]), ["dev", "dev"]);
    assert_eq!(images(&both, &[]), [last, last]);
    assert_eq!(images(&both, &[("TAG", "shell")]), ["shell", "shell"]);
    assert_eq!(images(&[], &[("COMPOSE_ENV_FILES", ".env,prod.env")]), [last, last]);
    assert_eq!(images(&[], &[("COMPOSE_DISABLE_ENV_FILE", "1")]), ["none", last]);
}

#[test]
fn tags_apply_to_included_services() {
    let files = Memory(&[
        ("compose.yaml", "include: [db.yaml]\nservices: {a: {ports: !reset []}}"),
        ("compose.override.yaml", "services: {b: {ports: !override [2]}, c: !reset null}"),
        ("db.yaml", "services: {a: {ports: [1]}, b: {ports: [1]}, c: {}}"),
    ]);
    let port = json!({"mode": "ingress", "protocol": "tcp", "target": 2});
    let services = json!(load(&files, &[], &[]).unwrap().all);
    assert_eq!(services, json!({"a": {}, "b": {"ports": [port]}}));
}

#[test]
fn apps_get_the_variables_of_files_and_of_their_included_project() {
    let web = "services: {web: {image: a, env_file: [a.env, b.env], environment: [USER, HOST=db], secrets: [key]}}\n\
               secrets: {key: {environment: KEY}}";
    let files = Memory(&[
        ("compose.yaml", "include: [web/compose.yaml]"),
        ("web/compose.yaml", web),
        ("web/.env", "USER=shop\nKEY=hidden"),
        ("web/a.env", "WORD=word"),
        ("web/b.env", "URL=$USER:$WORD@$HOST"),
    ]);
    let project = load(&files, &[], &[]).unwrap();
    let converted = project.convert(Target::default(), &files).unwrap();
    assert_eq!(converted.group()["apps"][0]["env"]["URL"], "shop:word@db");
    assert_eq!(converted.files[0].content, b"hidden");
    let printed = project.resolved(&files, &mut Vec::new()).unwrap().to_string();
    assert!(printed.contains("shop:word@db") && !printed.contains("hidden"), "{printed}");
}

#[test]
fn unknown_keys_of_include_and_extends_get_a_warning() {
    let text =
        "include: [{path: a.yaml, envfile: b}]\nservices: {web: {extends: {service: a, fiel: b}}}";
    let files = Memory(&[("compose.yaml", text), ("a.yaml", "services: {a: {}}")]);
    let project = load(&files, &[], &[]).unwrap();
    let paths: Vec<&str> = project.warnings().iter().map(|it| it.path.as_str()).collect();
    assert_eq!(paths, ["/include(0)/envfile", "/services/web/extends/fiel"]);
}

#[test]
fn unset_variables_in_files_of_variables_get_a_warning() {
    let files = Memory(&[
        ("compose.yaml", "services: {web: {image: x, env_file: a.env, label_file: b.env}}"),
        (".env", "A=pass$word\nB='$literal'\nC=${D:-default}"),
        ("a.env", "URL=$A$HOST"),
        ("b.env", "team=$TEAM"),
    ]);
    let project = load(&files, &[], &[]).unwrap();
    let mut warnings = project.warnings().to_vec();
    project.resolved(&files, &mut warnings).unwrap();
    let expected =
        ["/.env: the variable word ", "a.env: the variable HOST ", "b.env: the variable TEAM "];
    assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
    for (warning, part) in warnings.iter().zip(expected) {
        assert!(warning.error.contains(part), "{warning:?}");
    }
}

#[test]
fn empty_file_is_refused() {
    let flaw = load(&Memory(&[("compose.yaml", "# nothing")]), &[], &[]).unwrap_err();
    assert!(flaw.error.contains("is empty"), "{}", flaw.error);
}
