//! Prints the medians of all peers, comparisons, and limits.

use std::fmt::Write as _;

use message_benches::measure::page::time;
use message_benches::measure::spread::Spread;

use crate::figures::{Figures, Key, Part};
use crate::limits::Verdict;
use crate::peers::{LIBPROC, PEERS};

/// Returns a table of medians, with a row for each name and number of threads.
#[must_use]
pub fn medians(figures: &Figures, remote: bool, names: &[String], threads: &[usize]) -> String {
    let took_part =
        |name: &str| figures.iter().any(|(key, _)| key.remote == remote && key.peer == name);
    let peers: Vec<&str> =
        PEERS.iter().map(|peer| peer.name).filter(|name| took_part(name)).collect();
    if peers.is_empty() {
        return String::new();
    }
    let rivals: Vec<&str> = peers.iter().copied().filter(|peer| *peer != LIBPROC).collect();
    let mut text = String::from("| | threads |");
    peers.iter().for_each(|peer| text += &format!(" {peer} |"));
    text += " best peer |\n|---|---|";
    peers.iter().for_each(|_| text += "---|");
    text += "---|\n";
    for name in names {
        for &threads in threads {
            let key = |peer: &str| {
                let (name, peer) = (name.clone(), peer.to_owned());
                Key { remote, name, threads, peer }
            };
            let Some(row) = row(figures, &peers, &rivals, key) else {
                continue;
            };
            let _ = writeln!(text, "| {name} | {threads} |{row}");
        }
    }
    text
}

/// Returns a table of libproc's results divided by those of each peer: the median of the rounds, and their range.
#[must_use]
pub fn ratios(figures: &Figures, remote: bool, names: &[String]) -> String {
    let ours = |name: &String| {
        let is_ours = |key: &&Key| key.remote == remote && key.peer == LIBPROC && key.name == *name;
        figures.iter().map(|(key, _)| key).filter(is_ours).collect::<Vec<_>>()
    };
    let keys: Vec<&Key> = names.iter().flat_map(ours).collect();
    let is_compared = |peer: &&str| {
        *peer != LIBPROC && keys.iter().any(|key| figures.ratio(key, Part::Value, peer).is_some())
    };
    let peers: Vec<&str> = PEERS.iter().map(|peer| peer.name).filter(is_compared).collect();
    if peers.is_empty() {
        return String::new();
    }
    let mut text = format!("| libproc divided by | threads | {} |\n", peers.join(" | "));
    let _ = writeln!(text, "|---|---|{}", "---|".repeat(peers.len()));
    for key in keys {
        for (part, suffix) in [(Part::Value, ""), (Part::P50, ", p50"), (Part::P99, ", p99")] {
            let ratios: Vec<_> = peers.iter().map(|peer| figures.ratio(key, part, peer)).collect();
            if ratios.iter().any(Option::is_some) {
                let cell =
                    |ratio: &Option<Spread>| ratio.map_or("-".to_owned(), |it| it.to_string());
                let cells = ratios.iter().map(cell).collect::<Vec<_>>().join(" | ");
                let _ = writeln!(text, "| {}{suffix} | {} | {cells} |", key.name, key.threads);
            }
        }
    }
    text + "\n"
}

/// Returns one row without its first columns, or `None` if there are no results.
fn row(
    figures: &Figures,
    peers: &[&str],
    rivals: &[&str],
    key: impl Fn(&str) -> Key,
) -> Option<String> {
    let mut row = String::new();
    let mut some = false;
    for peer in peers {
        let key = key(peer);
        let cell = figures.of(&key, Part::Value).map(|value| {
            some = true;
            cell(figures, &key, value)
        });
        row += &format!(" {} |", cell.unwrap_or_else(|| "-".to_owned()));
    }
    let ours = figures.of(&key(LIBPROC), Part::Value);
    let best = figures.best(&key(LIBPROC), Part::Value, rivals);
    if let (Some(ours), Some((rival, theirs))) = (ours, best) {
        row += &format!(" {rival}, {:.2}x ours", theirs / ours);
    }
    some.then(|| row + " |")
}

fn cell(figures: &Figures, key: &Key, value: f64) -> String {
    if key.name.contains("memory") {
        return format!("{value:.0} B");
    }
    let percentiles = (figures.of(key, Part::P50), figures.of(key, Part::P99));
    match percentiles {
        (Some(p50), Some(p99)) => {
            format!("{} (p50 {}, p99 {})", time(value), time(p50), time(p99))
        }
        _ => time(value),
    }
}

/// Returns a table of all limits, and whether they are met.
#[must_use]
pub fn limits(verdicts: &[Verdict]) -> String {
    let mut text = String::from("| limit | threads | compared with | ratio | maximum | |\n");
    text += "|---|---|---|---|---|---|\n";
    for verdict in verdicts {
        let Verdict { what, threads, beside, ratio, limit } = verdict;
        let word = if verdict.holds() { "holds" } else { "**fails**" };
        let _ =
            writeln!(text, "| {what} | {threads} | {beside} | {ratio:.3} | {limit:.3} | {word} |");
    }
    text
}
