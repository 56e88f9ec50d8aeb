//! Generated clients and Schemathesis against a program of `durable` that returns values of many types. The program and
//! the scripts are in `libproc/durable/tests/clients`.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;
use test_rig::{Program, built, finish};

use super::get;
use super::openapi::GENERATOR;
use super::python::PythonClient;
use crate::console::{check, install_packages, repository};

/// The cases for a seed also depend on the version of Hypothesis.
const SCHEMATHESIS: PythonClient = PythonClient {
    name: "schemathesis-4.32.5",
    requirements: &["schemathesis==4.32.5", "hypothesis==6.179.0", "jsonschema-rs==0.60.3"],
    ..GENERATOR
};

/// The running program, and a directory with its `openapi.json` and the scripts.
struct Echo {
    _program: Program,
    url: String,
    directory: TempDir,
}

impl Echo {
    fn start() -> Echo {
        let (directory, executable) = (tempfile::tempdir().unwrap(), built::example("echo_types"));
        for file in
            fs::read_dir(repository().join("libproc/durable/tests/clients")).unwrap().flatten()
        {
            fs::copy(file.path(), directory.path().join(file.file_name())).unwrap();
        }
        let command = |option| {
            let mut command = Command::new(&executable);
            command.current_dir(&directory).arg(option);
            command
        };
        let document = finish(command("--openapi"));
        assert_eq!((document.code, &*document.stderr), (Some(0), ""));
        fs::write(directory.path().join("openapi.json"), document.stdout).unwrap();
        let program = Program::start(command("--listen=127.0.0.1:0"));
        let line = program.line(|line| line.starts_with("echo serves http://"));
        let url = format!("http://{}", line.split(['/', ',']).nth(2).unwrap());
        Echo { _program: program, url, directory }
    }

    fn run(&self, program: impl AsRef<Path>, words: &[&str]) {
        let mut command = Command::new(program.as_ref());
        command.current_dir(&self.directory).args(words).env("ECHO", &self.url);
        command.envs([
            ("no_proxy", "*"),
            ("DO_NOT_TRACK", "1"),
            ("npm_config_update_notifier", "false"),
        ]);
        command.env("PYTHONHASHSEED", "0"); // the order of sets must not change the generated cases
        check(command);
    }
}

#[test]
fn python_client_sends_and_receives_each_type() {
    let Some(python) = GENERATOR.get() else { return };
    Echo::start().run(python, &["round_trip.py"]);
}

#[test]
fn typescript_client_sends_and_receives_each_type() {
    let example = repository().join("libproc/durable/examples/agent/typescript");
    let install = || install_packages("typescript", &example);
    let Some(packages) = get("the generator of TypeScript clients", install) else { return };
    let echo = Echo::start();
    let file = |name| echo.directory.path().join(name);
    for name in ["package.json", "tsconfig.json", "retrying.ts"] {
        fs::copy(example.join(name), file(name)).unwrap();
    }
    symlink(packages.join("node_modules"), file("node_modules")).unwrap();
    // As literals, the values are checked against the generated types. An imported JSON file has wider types.
    let values = fs::read_to_string(file("values.json")).unwrap();
    let source = format!(
        "import type {{ Replies, Requests }} from './round_trip.js';
         export const requests: Requests = {values};
         export const replies: Replies = {values};"
    );
    fs::write(file("values.ts"), source).unwrap();
    echo.run("npm", &["run", "build", "--", "--skipLibCheck"]);
    echo.run("node", &["built/round_trip.js"]);
}

#[test]
fn schemathesis_finds_no_difference_between_document_and_program() {
    let Some(python) = SCHEMATHESIS.get() else { return };
    let echo = Echo::start();
    echo.run(python, &["-m", "schemathesis.cli", "run", "openapi.json", "--url", &echo.url]);
}
