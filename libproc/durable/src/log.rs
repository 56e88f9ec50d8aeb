//! Prints the log of a host to standard error, unless its program has set up a log.

use tracing::level_filters::LevelFilter;
use tracing::{Span, info_span};
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::SubscriberExt as _;

/// Crates of the runtime. Their information concerns their own developers.
const RUNTIME: [&str; 6] = ["libproc", "entities", "delivery", "replog", "state", "foca"];

/// Returns the span of a method or a step, which names its entity in each line.
pub(crate) fn span(kind: &str, key: &str) -> Span {
    info_span!(target: "entity", "entity", kind = %kind, key = %key.escape_debug())
}

/// Prints information of the program, and warnings of the runtime. `RUST_LOG` replaces these levels.
pub(crate) fn install() {
    let chosen = std::env::var("RUST_LOG").ok().filter(|text| !text.is_empty());
    let chosen = chosen.map(|text| text.parse::<Targets>());
    let levels = chosen.as_ref().and_then(|chosen| chosen.as_ref().ok()).cloned();
    let levels = levels.unwrap_or_else(|| {
        let runtime = RUNTIME.map(|name| (format!("{name}::"), LevelFilter::WARN));
        Targets::new().with_default(LevelFilter::INFO).with_targets(runtime)
    });
    // A full disk must not end the host.
    let lines =
        tracing_subscriber::fmt::layer().with_writer(std::io::stderr).log_internal_errors(false);
    let log = tracing_subscriber::registry().with(lines.with_ansi(false));
    let log = log.with(levels.with_target("entity", LevelFilter::INFO));
    if tracing::subscriber::set_global_default(log).is_ok()
        && let Some(Err(error)) = chosen
    {
        tracing::warn!(%error, "RUST_LOG is invalid, and the default levels apply: use a list such as `info,shop=debug`");
    }
}
