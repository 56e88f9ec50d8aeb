//! Measures what methods cost: `cargo run --release -p durable-bench [states | delays | page | values | instructions]`.
//!
//! Entities use three replicas of the log in this process, with their files in a temporary directory.
//! `durable-bench database URL [ENTITIES]` uses three hosts and PostgreSQL instead.

#[cfg(feature = "postgres")]
mod database;
mod encoding;
mod entities;
mod processes;
mod rates;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> Result {
    #[cfg(feature = "postgres")]
    if std::env::var_os(database::HOST).is_some() {
        return Ok(database::app().serve()?);
    }
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => ["states", "delays", "page", "values", "instructions"].into_iter().try_for_each(run),
        [name] => run(name),
        #[cfg(feature = "postgres")]
        ["database", url] => durable::libproc::run_main(database::run(url, 10_000_000)),
        #[cfg(feature = "postgres")]
        ["database", url, count] => durable::libproc::run_main(database::run(url, count.parse()?)),
        // Run under callgrind by `.ci/instructions`.
        ["in-memory", kind, count] => {
            Ok(durable::libproc::run_alone(rates::in_memory(kind, count.parse()?))?)
        }
        [kind, count] => durable::libproc::run_main(rates::only(kind, count.parse()?)),
        // Run under callgrind by `instructions`.
        [written, pattern, count] => processes::send(written, pattern, count.parse()?),
        _ => Err("expected one of states, delays, page, values and instructions".into()),
    }
}

fn run(name: &str) -> Result {
    if cfg!(debug_assertions) {
        eprintln!(
            "this build is not optimized, so its figures are not representative: add --release"
        );
    }
    match name {
        "rates" | "calls" => Err("`tepui bench bank` measures the rates of calls".into()),
        "states" => durable::libproc::run_main(entities::states()),
        "delays" => durable::libproc::run_main(entities::delays()),
        "page" => durable::libproc::run_main(entities::page()),
        "values" => encoding::run(),
        "instructions" => processes::instructions(),
        _ => Err(format!(
            "unknown benchmark `{name}`: expected states, delays, page, values or instructions"
        )
        .into()),
    }
}
