//! Example frameworks. Each is a module to read, a program to run, and a `tepui example` command.
//!
//! | module | demonstrates |
//! | --- | --- |
//! | [`sleepers`] | the smallest framework: offers, tasks, status updates |
//! | [`search`] | an executor that keeps data in memory between tasks |
//! | [`primes`] | 10,000 actors on a cluster, restarted when their agent is lost |
//! | [`soak`] | a task on each agent all the time, also on those that join later |
//! | [`balloon`] | a task that exceeds its memory, and what the framework learns about it |
//! | [`reservations`] | resources that are reserved, used and released, with the outcome of each operation |
//! | [`shards`] | persistent volumes: tasks that continue with the data of earlier ones |
//! | [`topology`] | Storm components as actors: messages between hosts, at-least-once processing |
//! | [`wordcount`] | a map-reduce job over real files: retries, suppressing offers, a verified result |

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]
#![warn(clippy::match_bool)]

pub mod balloon;
mod logging;
pub mod primes;
mod progress;
pub mod reservations;
pub mod search;
pub mod shards;
pub mod sleepers;
pub mod soak;
mod texts;
pub mod topology;
pub mod wordcount;

#[cfg(test)]
#[path = "../tests/released/mod.rs"]
#[allow(
    warnings,
    clippy::all,
    clippy::unwrap_used,
    reason = "they are as their readers have typed them"
)]
mod released;

/// Compiles the programs of the README.
#[cfg(doctest)]
#[doc = include_str!("../../../README.md")]
pub struct Readme;

/// Compiles the example frameworks, and runs their tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
pub struct Frameworks;

use anyhow::Context as _;

pub use logging::{exit, init as init_logging};

/// Returns the command line with which agents run this program again. `program`: its beginning. If empty, the path of the
/// running executable.
fn again(mut program: Vec<String>, flag: String) -> anyhow::Result<Vec<String>> {
    if program.is_empty() {
        let own = std::env::current_exe().context("could not find this program")?;
        program.push(own.display().to_string());
    }
    program.push(flag);
    Ok(program)
}

/// Reserves plain resources for a role, in the name of a principal.
fn reserved(
    role: &sdk::types::Role,
    principal: Option<String>,
    plain: &sdk::types::Resources,
) -> sdk::types::Resources {
    let reservation = sdk::types::Reservation::dynamic(role.clone(), principal);
    let reserved = plain.push_reservation(&reservation);
    reserved.expect("plain resources can be reserved for a role")
}

/// Checks that resources can be reserved for a role.
fn check_role(role: &sdk::types::Role) -> anyhow::Result<()> {
    anyhow::ensure!(
        *role != sdk::types::Role::any(),
        "resources cannot be reserved for the role `*`: name another one with `--role`"
    );
    Ok(())
}

/// Returns the options of an example: the given master and security, or those of the environment.
fn options(master: Option<String>, security: Option<sdk::Security>, http: bool) -> sdk::Options {
    let options = sdk::Options::default().master_or_env(master).http(http);
    match security {
        Some(security) => options.security(security),
        None => options,
    }
}

/// Returns the path of this program and its arguments. Agents have `tepui` at the same path, so it need not be uploaded.
fn installed_command() -> std::io::Result<Vec<String>> {
    let path = std::env::current_exe()?.to_string_lossy().into_owned();
    Ok([path].into_iter().chain(std::env::args().skip(1)).collect())
}
